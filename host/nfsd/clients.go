// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package nfsd

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"

	"scoutfs/host/process"
)

// Clients has a directory for each client of version 4.
const Clients = "/proc/fs/nfsd/clients"

// Client is such a directory.
type Client string

// LapsedHolders returns the clients in dir whose lease has run out, and that have taken locks on
// the file system with a device number. The server calls them courtesy clients.
func LapsedHolders(dir string, major, minor uint32) (holders []Client) {
	entries, _ := os.ReadDir(dir) // most hosts have no server
	for _, e := range entries {
		c := Client(filepath.Join(dir, e.Name()))
		// The client may come back while its long list of states is read.
		if c.hasLapsed() && c.hasLocks(major, minor) && c.hasLapsed() {
			holders = append(holders, c)
		}
	}
	return holders
}

// find returns the first group of a pattern in one of the client's files, or "". A client whose
// files cannot be read has gone.
func (c Client) find(file string, pattern *regexp.Regexp) string {
	text, _ := os.ReadFile(filepath.Join(string(c), file))
	if m := pattern.FindSubmatch(text); m != nil {
		return string(m[1])
	}
	return ""
}

var (
	statusLine  = regexp.MustCompile(`(?m)^status: (\w+)$`)
	addressLine = regexp.MustCompile(`(?m)^address: "(.*)"$`)
)

func (c Client) hasLapsed() bool { return c.find("info", statusLine) == "courtesy" }

func (c Client) hasLocks(major, minor uint32) bool {
	lock := fmt.Sprintf(`(?m)^- \w+: \{ type: (lock), superblock: "%02x:%02x:`, major, minor)
	return c.find("states", regexp.MustCompile(lock)) != ""
}

// Address returns the client's address and port.
func (c Client) Address() string { return c.find("info", addressLine) }

// Expire makes the server drop all that the client holds. The thread that asks for it closes the
// client's files. That is left to a child process, because a daemon that waits for its own mount
// can neither exit nor be upgraded.
func (c Client) Expire() error {
	out, err := process.CombinedOutput(exec.Command("/bin/sh", "-c", `echo expire >"$0"/ctl`, string(c)))
	if err != nil {
		return fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}
