// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"

	"github.com/spf13/cobra"

	"scoutfs/format"
	"scoutfs/internal/cmdline"
	"scoutfs/internal/fenced"
	"scoutfs/mount"
)

// agentOptions are the options of the command fence that reach other hosts.
type agentOptions struct {
	agent, test bool
	runDir      string
}

func (o *agentOptions) add(c *cobra.Command) {
	c.Long += "\n\n" + fenced.HostsHelp
	c.Example += "\n  scoutfs fence --test"
	c.Flags().BoolVar(&o.test, "test", false, "try the fence agent on every host, without switching anything off")
	c.Flags().BoolVar(&o.agent, "agent", false, "act as the fence agent, which may switch another host off")
	c.Flags().StringVar(&o.runDir, "run-dir", mount.DefaultRunDir, "directory of the status tree")
	_ = c.Flags().SetAnnotation("run-dir", cmdline.Exact, nil) // it fails only for an unknown option
}

// tries reports whether the command only tests. So does an agent that is run without a mount.
func (o *agentOptions) tries(args []string) bool {
	return o.test || o.agent && len(args) == 0 && os.Getenv(fenced.RidEnv) == ""
}

func (o *agentOptions) fence(c *cobra.Command, registry string, rid format.Rid) error {
	a := fenced.HostsAgent{Env: os.Environ(), RunDir: o.runDir, Registry: registry, Say: c.ErrOrStderr()}
	return a.Fence(c.Context(), rid)
}
