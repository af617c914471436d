// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"fmt"
	"io"
	"log/slog"

	"scoutfs/client/rundir"
	"scoutfs/fusefs/fuseconn"
)

// Args are the arguments of a mount command.
type Args struct {
	Data, Dir   string
	Options     []string // the options as given with -o
	Foreground  bool
	Verbose     bool
	CacheMiB    uint32 // 0: the default
	RunDir      string
	RegistryDir string
	Transport   fuseconn.Transport
	Supervise   string // the ID of a mount to supervise, see supervise.go

	Version string    // the version of this program
	Say     io.Writer // messages for the user while the command waits; the log of a daemon
}

func (a *Args) runDir() rundir.Dir { return rundir.Dir(a.RunDir) }

// commandLine returns the mount command with these arguments.
func (a *Args) commandLine() []string {
	args := []string{"mount"}
	for _, o := range a.Options {
		args = append(args, "-o", o)
	}
	if a.Verbose {
		args = append(args, "-v")
	}
	return append(args, fmt.Sprint("--cache-size=", a.CacheMiB), "--run-dir="+a.RunDir,
		"--registry-dir="+a.RegistryDir, "--transport="+a.Transport.String(), a.Data, a.Dir)
}

func (a *Args) logger() *slog.Logger {
	level := slog.LevelInfo
	if a.Verbose {
		level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(a.Say, &slog.HandlerOptions{Level: level}))
}
