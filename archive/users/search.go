// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package users

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
)

// The operations that take a [Search]. Each is the last one of its connection, and stops when the
// command closes that.
const (
	OpVersions = "versions"
	OpUndelete = "undelete"
)

// Patience is how long a command waits for an agent that does not greet, or that restarts.
const Patience = time.Minute

// Search asks about the past of a path. Its paths are bytes, since they need not be UTF-8.
type Search struct {
	Mount    []byte // where the command sees the volume; only for the paths in the reply
	Path, To []byte // both start at the root of the volume
	At       time.Time
	DryRun   bool
}

// Found is the reply to a [Search], with the types of package archive.
type Found[Version, Report any] struct {
	Error    string
	Versions []Version
	Made     [][]byte // paths
	Log      string
	Report   Report
}

// NewSearch converts paths of the host, which need not exist. to may be empty.
func NewSearch(path, to string) (*Search, error) {
	mount, rest, err := split(path)
	if err != nil {
		return nil, err
	}
	s := &Search{Mount: []byte(mount), Path: []byte(rest)}
	if to == "" {
		return s, nil
	}
	other, rest, err := split(to)
	if err == nil && other != mount {
		err = fmt.Errorf("the files share their copies, so '%s' must be below %s: %w", to, mount, unix.EXDEV)
	}
	s.To = []byte(rest)
	return s, err
}

// split returns the root of the volume that has a path, and the path from there.
func split(path string) (mount, rest string, _ error) {
	real, err := client.Resolve(path)
	if err != nil {
		return "", "", fmt.Errorf("'%s': %w", path, bare(err))
	}
	dev := uint64(0)
	for mount = real; ; mount = filepath.Dir(mount) {
		var st unix.Stat_t
		if unix.Lstat(mount, &st) == nil {
			dev = cmp.Or(dev, st.Dev)
		}
		if st.Dev == dev && format.Ino(st.Ino) == format.RootIno {
			rest, err = filepath.Rel(mount, real)
			return mount, rest, err
		}
		if mount == "/" {
			return "", "", fmt.Errorf("'%s' is not in a mount of a whole ScoutFS volume", path)
		}
	}
}

// Ask has the agent of the mount do a search. The reply says what was done before an error.
func Ask[Version, Report any](ctx context.Context, op string, s *Search) (f Found[Version, Report], _ error) {
	h, err := HostOf(string(s.Mount))
	if err != nil {
		return f, err
	}
	conn, err := h.Dial()
	if err != nil {
		return f, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	replies := json.NewDecoder(conn)
	impatient := time.AfterFunc(Patience, func() { conn.Close() })
	err = replies.Decode(&f) // the greeting
	impatient.Stop()
	if err == nil && f.Error == "" {
		if err = json.NewEncoder(conn).Encode(map[string]any{"Op": op, "Search": s}); err == nil {
			err = replies.Decode(&f)
		}
	}
	switch {
	case err != nil:
		return f, errors.New("the archive agent does not answer: repeat the command when it is back")
	case f.Error != "":
		return f, errors.New(f.Error)
	}
	return f, nil
}
