// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"syscall"
	"time"

	"scoutfs/base/syncs"
	"scoutfs/client/scan"
	"scoutfs/cmd/cmdline"
	"scoutfs/query/changes"

	"github.com/spf13/cobra"
)

func newWatchCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "watch [-p PATH] [--from SEQ] [--once] [--deletes] [--interval DURATION]",
		Short: "print changes of all mounts as they become stable",
		Long: `Print a JSON object for each inode that any mount of the volume has changed, one on each
line, in the order of sequence numbers, as soon as the change is committed everywhere. The
command runs until it is interrupted, and waits for a slow reader.

  seq      sequence number of the transaction
  ino      inode number
  changed  "data" if the contents or the size changed, otherwise "metadata", for changes of
           attributes, names or xattrs, and for release and stage
  type     file, dir, symlink or other
  size     in bytes, as it is now
  path     one of its paths, as it is now, below the root of the volume; path_base64
           has a path that is not UTF-8. It is empty, and path_too_long is true, if it has
           about 64 KiB or more; ino-path prints such a path

To continue after an interruption, pass the last printed seq to --from. The lines of that
seq are repeated, so that no change is missed.

The volume keeps only the last change of an inode. So only the last of several changes in
a short time is printed, and a removed file has no entry.

--deletes compares views of the metadata device, which needs root, and adds lines with
these values of changed:

  deleted  the name in path is gone; links is the number of names that remain
  renamed  the name in old_path is now path; a directory takes all below it along
  gap      deletions and renames before this line may be missing: compare your list of
           files with that of scoutfs find. The reason is "resumed" after --from, or
           "reused" if the volume has overwritten the older view

The deletions and renames up to a line with batch_end are simultaneous: their old paths are
those before the batch, and their new paths are those after it.

With --deletes, each further hard link of a file also gets a line, as a change of "metadata".`,
		Example: `  scoutfs watch -p /mnt/archive --once  # the last change of each inode
  scoutfs watch -p /mnt/archive --from 81230 | jq -r 'select(.changed == "data") | .path'
  scoutfs watch -p /mnt/archive --deletes | jq -c 'select(.changed != "metadata")'`,
		Args: cobra.NoArgs,
		RunE: runWatch,
	}
	addPathOption(c)
	c.Flags().String("from", "0", "begin with the changes of `SEQ`")
	c.Flags().Bool("once", false, "exit when all stable changes have been printed")
	c.Flags().Bool("deletes", false, "also print deletions and renames, with their old names")
	c.Flags().Duration("interval", time.Second, "how often to check for new changes: `DURATION`")
	return c
}

func runWatch(c *cobra.Command, _ []string) error {
	from, err := cmdline.Signed("--from", c.Flags().Lookup("from").Value.String())
	if err != nil {
		return err
	}
	once, _ := c.Flags().GetBool("once")
	interval, _ := c.Flags().GetDuration("interval")
	if interval <= 0 {
		return fmt.Errorf("--interval %v is not positive", interval)
	}
	ctx := c.Context()
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	return onMount(c, func(t *target, out *bufio.Writer) error {
		feed := changes.NewFeed(t.File, from)
		show := func(l *changes.Line) error { return printJSON(out, l) }
		catchUp := func() error {
			return feed.CatchUp(ctx, func(c changes.Change) error { return show(c.Line()) }, out.Flush)
		}
		if deletes, _ := c.Flags().GetBool("deletes"); deletes {
			follower, done, err := followViews(c, t, from)
			if err != nil {
				return err
			}
			defer done()
			catchUp = func() error { return follower.CatchUp(ctx, show, out.Flush) }
		}
		for {
			err := catchUp()
			if errors.Is(err, syscall.ENOTTY) {
				return fmt.Errorf("'%s' is not in a mounted ScoutFS file system", t.path)
			}
			if err != nil || once {
				return err
			}
			if !syncs.Sleep(ctx, interval) {
				return nil
			}
		}
	})
}

// followViews is the feed of --deletes. The caller must call done.
func followViews(c *cobra.Command, t *target, from uint64) (_ *changes.Follower, done func(), err error) {
	if _, err := t.StatfsMore(); err != nil {
		return nil, nil, t.explain(err)
	}
	vol, err := scan.Open(t.path)
	if err != nil {
		return nil, nil, err
	}
	f := changes.NewFollower(t.File, vol, from, c.Flags().Changed("from"))
	return f, func() { f.Close(); vol.Close() }, nil
}
