// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"

	"scoutfs/mount/mountstate"

	"github.com/spf13/cobra"

	"scoutfs/archive/tape"
	"scoutfs/base/text"
	"scoutfs/daemon/tapeservice"
)

func newTapeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "tape COMMAND",
		Short: "keep an archive on the cartridges of a tape library",
		Long: `Run and command the tape server, which makes an LTO library or a single drive a destination
of 'scoutfs archive'. The commands run on the host of the server. All users can use status,
and ls without a cartridge. The other commands need root.

No real drive has been tried. Prove yours with 'scoutfs tape test'.`,
		Example: "  scoutfs tape label tape1 A00001L9 A00002L9\n  scoutfs tape status",
		RunE:    listCommands,
	}
	for _, sub := range []*cobra.Command{
		newTapeDevices(), newTapeServe(), newTapeTest(), newTapeLabel(), newTapeLs(), newTapeStatus(), newTapeEject(),
		newTapeVerify(), newTapeReclaim(), newTapeRebuild(), newTapeCall(),
	} {
		if sub.Name() != "devices" {
			sub.Flags().String("run-dir", mountstate.DefaultRunDir, "directory of the server's sockets")
		}
		if sub.Name() != "serve" && sub.Name() != "call" {
			addJSONOption(sub, "JSON, an object on each line")
		}
		prepare(sub)
		c.AddCommand(sub)
	}
	return c
}

func tapeDir(c *cobra.Command) tapeservice.Dir {
	return tapeservice.Dir(runDirOf(c))
}

func askTape(c *cobra.Command, r tapeservice.Request) error {
	r.Command = cmp.Or(r.Command, c.Name())
	r.JSON = wantsJSON(c)
	return tapeDir(c).Do(r, nil, c.OutOrStdout())
}

func onCartridges(c *cobra.Command, args []string) error {
	return askTape(c, tapeservice.Request{Args: args})
}

func newTapeServe() *cobra.Command {
	c := &cobra.Command{
		Use:   "serve [--config FILE]",
		Short: "run the tape server",
		Long: `Drive the library until SIGINT or SIGTERM arrives. The unit scoutfs-tape.service runs this
command. The configuration is a TOML file with these settings:

  drives        the serial numbers of the drives, as a list
  changer       that of the changer; none for a single drive
  spool         the directory of the spool and the catalogue: /var/lib/scoutfs-tape
  spool_size    the room for objects on their way: "512G"
  min_blank     health warns if a pool has fewer blank cartridges: 2
  write_drives  how many drives a pool may write with at once: 1
  wait          how long agents collect files that do not fill an object: "4h"
  verify_every  the age at which a cartridge is read again, or "0" for never: "365d"
  metrics       the address at which Prometheus can scrape; none by default
  virtual       for a trial, the loopback address and port of a virtual library of tgtd`,
		Example: "  scoutfs tape serve --config /etc/scoutfs/tape.toml",
		Args:    cobra.ExactArgs(0),
	}
	path := c.Flags().String("config", "/etc/scoutfs/tape.toml", "read the configuration from `FILE`")
	c.RunE = func(c *cobra.Command, _ []string) error {
		config, err := tape.ReadConfig(*path)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		defer programOf(c).OnInterrupt(cancel)()
		log := newDaemonLog(c.ErrOrStderr(), "tape")
		defer log.Flush()
		return tapeDir(c).Serve(ctx, config, config.Open, slog.New(slog.NewTextHandler(log, nil)))
	}
	return c
}

func newTapeCall() *cobra.Command {
	c := &cobra.Command{
		Use:   "call [--ssh] POOL [VERB ARGUMENT...]",
		Short: "be the program of an exec: destination",
		Long: `Pass a call of the archiver to the tape server. A script in /etc/scoutfs/destinations runs
this command. With --ssh it is the forced command of a key of ssh, which can then use only
that pool.`,
		Example: "  scoutfs tape call tape1 list objects/",
		Args:    cobra.MinimumNArgs(1),
	}
	c.Flags().SetInterspersed(false)
	isRemote := c.Flags().Bool("ssh", false, "take the verb and its arguments from the lines of $SSH_ORIGINAL_COMMAND")
	c.RunE = func(c *cobra.Command, args []string) error {
		r := tapeservice.Request{Command: "call", Pool: args[0], Args: args[1:]}
		if *isRemote {
			r.Args = strings.Split(os.Getenv("SSH_ORIGINAL_COMMAND"), "\n")
		}
		if slices.Equal(r.Args, []string{"list"}) { // a shell drops an empty last line
			r.Args = append(r.Args, "")
		}
		err := tapeDir(c).Do(r, c.InOrStdin(), text.Unwrap(c.OutOrStdout()))
		if code, ok := err.(tape.Exit); ok {
			return &exitError{int(code), err}
		}
		return err
	}
	return c
}

func newTapeTest() *cobra.Command {
	c := &cobra.Command{
		Use:   "test [--drive SERIAL] [--size SIZE] CARTRIDGE",
		Short: "prove a drive on a scratch cartridge",
		Long: `Label a cartridge, write to it, load it again, append, and read all back. The cartridge must
be blank, or have only served for this test. It can be labelled for a pool afterwards.`,
		Example: "  scoutfs tape test --drive 10WT012345 A00009L9",
		Args:    cobra.ExactArgs(1),
	}
	drive := c.Flags().String("drive", "", "use the drive with this `SERIAL` number")
	size := c.Flags().String("size", "16G", "write `SIZE` bytes")
	c.RunE = func(c *cobra.Command, args []string) error {
		n, err := text.ParseSize(*size)
		if err != nil || n > 1<<40 {
			return usagef("--size takes a size of up to 1T, such as 16G")
		}
		return askTape(c, tapeservice.Request{Args: args, Drive: *drive, Size: int64(n)})
	}
	return c
}

func newTapeLabel() *cobra.Command {
	c := &cobra.Command{
		Use:   "label [--erase [--yes]] POOL CARTRIDGE...",
		Short: "give cartridges to a pool",
		Long: `Write a label on each cartridge, with all drives at once. A pool has the cartridges of one
destination. CARTRIDGE is the barcode, or without a changer the name that the cartridge in the
drive gets. A drive may take two hours to load a new LTO-9 cartridge.

The command refuses a cartridge that has data or partitions. With --erase it asks, and then
destroys both. It never erases a cartridge that has objects, that has a label of ScoutFS which
the catalogue lacks, or whose start cannot be read.`,
		Example: "  scoutfs tape label tape1 A00001L9 A00002L9",
		Args:    cobra.MinimumNArgs(2),
	}
	erases := c.Flags().Bool("erase", false, "destroy what the cartridges have")
	isSure := c.Flags().Bool("yes", false, "with --erase: do not ask")
	c.RunE = func(c *cobra.Command, args []string) error {
		r := tapeservice.Request{Pool: args[0], Args: args[1:]}
		if *erases {
			r.Command = "erase"
		} else if *isSure {
			return usagef("--yes needs --erase")
		}
		if *erases && !*isSure {
			if _, err := tapeDir(c).Status(); err != nil {
				return err
			}
			fmt.Fprintf(c.ErrOrStderr(), "Destroy all data on %s? Type yes to go on.\n", strings.Join(r.Args, " "))
			answer, _ := bufio.NewReader(io.LimitReader(c.InOrStdin(), 100)).ReadString('\n')
			if strings.TrimSpace(answer) != "yes" {
				return errors.New("nothing was erased: answer yes, or add --yes")
			}
		}
		return askTape(c, r)
	}
	return c
}

func newTapeEject() *cobra.Command {
	c := &cobra.Command{
		Use:   "eject [CARTRIDGE... | --pool POOL [--close]]",
		Short: "move cartridges to the mail slots",
		Long: `Read back what was not read back yet, and move each cartridge to a mail slot. A single drive
ejects its cartridge, and needs no name. With --pool the command ejects all full cartridges of
a pool for the vault, and waits whenever the mail slots must be emptied.`,
		Example: "  scoutfs tape eject A00001L9\n  scoutfs tape eject --pool tape2 --close",
	}
	pool := c.Flags().String("pool", "", "eject the full cartridges of `POOL`")
	closes := c.Flags().Bool("close", false, "with --pool: also close and eject those that are partly filled")
	c.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case *pool != "" && len(args) == 0:
			return askTape(c, tapeservice.Request{Command: "vault", Pool: *pool, Closes: *closes})
		case *pool != "" || *closes:
			return usagef("--close needs --pool, and --pool takes no cartridge")
		case len(args) == 0:
			args = []string{""}
		}
		return onCartridges(c, args)
	}
	return c
}

func newTapeVerify() *cobra.Command {
	return &cobra.Command{
		Use:   "verify CARTRIDGE...",
		Short: "read whole cartridges, and compare their checksums",
		Long: `Read each cartridge in one pass. What fails is read again, in another drive if there is one.
A faulty cartridge that passes is used again, and so is an object that was unreadable.`,
		Example: "  scoutfs tape verify A00001L9",
		Args:    cobra.MinimumNArgs(1),
		RunE:    onCartridges,
	}
}

func newTapeReclaim() *cobra.Command {
	return &cobra.Command{
		Use:   "reclaim CARTRIDGE...",
		Short: "move the objects off cartridges, and erase them",
		Long: `Copy the objects of each cartridge to others of its pool, read them back, and erase the
cartridge. A faulty cartridge is emptied, but not erased. An object that no clean drive can read
counts as lost from then on, and 'scoutfs archive verify' replaces its copies. The command waits
if the pool has no room. It can be interrupted and run again.`,
		Example: "  scoutfs tape reclaim A00001L9",
		Args:    cobra.MinimumNArgs(1),
		RunE:    onCartridges,
	}
}

func newTapeRebuild() *cobra.Command {
	c := &cobra.Command{
		Use:   "rebuild [--give-up] [CARTRIDGE...]",
		Short: "recover the catalogue from the cartridges",
		Long: `Read the listings of cartridges into the catalogue: by default of all at hand that it lacks.
The command writes to no cartridge. It fails until it has seen all that the others name.

With --give-up the pool goes on without what cannot be read from the named cartridges. All
objects of an absent one count as lost. A rebuild that names the cartridge undoes this.`,
		Example: "  scoutfs tape rebuild",
	}
	givesUp := c.Flags().Bool("give-up", false, "stop waiting for these cartridges")
	c.RunE = func(c *cobra.Command, args []string) error {
		if !*givesUp {
			return onCartridges(c, args)
		} else if len(args) == 0 {
			return usagef("--give-up needs the names of cartridges")
		}
		return askTape(c, tapeservice.Request{Command: "give-up", Args: args})
	}
	return c
}
