// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"scoutfs/daemon/notify"
)

func newNotifyCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "notify [--test] [--program FILE] [--state FILE]",
		Short: "send a message when the health has changed",
		Long: `Check all volumes of this host, and run the site's program if a finding of 'scoutfs health'
has appeared or gone for 30 s, and once a day while one is critical. The unit
scoutfs-notify.timer runs this command each minute.

The program gets the subject as its argument, the text on its standard input, and ok,
warning or critical in the variable SCOUTFS_STATUS. If it fails or takes more than a minute,
the next run repeats the message. This program sends an e-mail:

  #!/bin/sh
  exec mail -s "$1" root

Exit codes:
  0   nothing was due, or all messages were sent
  1   a message was not sent, or the state cannot be stored
  64  wrong arguments`,
		Example: `  scoutfs notify --test
  systemctl enable --now scoutfs-notify.timer`,
		Args: cobra.ExactArgs(0),
	}
	isTest := c.Flags().Bool("test", false, "send the present findings now, as a trial")
	path := c.Flags().String("program", "/etc/scoutfs/notify", "the site's program is `FILE`")
	state := c.Flags().String("state", "/var/lib/scoutfs-notify/state.json", "remember the last message in `FILE`")
	var runDir string
	addRunDirOption(c, &runDir)
	c.RunE = func(c *cobra.Command, _ []string) error {
		absolute, err := filepath.Abs(*path)
		if err != nil {
			return err
		}
		program := notify.Program(absolute)
		if err := program.Check(); err != nil {
			return err
		}
		host, _ := os.Hostname() // it cannot fail on Linux
		n := notify.Notifier{
			Host: host, StateFile: *state, Send: program.Send,
			Check: func(ctx context.Context) notify.Report { return notify.CheckHealth(ctx, runDir) },
		}
		if !*isTest {
			return n.Run(context.Background())
		}
		m, err := n.Test(context.Background())
		if err == nil {
			fmt.Fprintf(c.OutOrStdout(), "sent: %s\n", m.Subject)
		}
		return err
	}
	return c
}
