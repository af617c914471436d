// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"syscall"
	"time"

	"scoutfs/internal/changes"
	"scoutfs/internal/cmdline"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

func newWatchCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "watch [-p PATH] [--from SEQ] [--once] [--interval DURATION]",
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
a short time is printed, and deletions are not printed: a removed file has no entry. To
find deletions, compare with a list of all files.`,
		Example: `  scoutfs watch -p /mnt/archive --once  # the last change of each inode
  scoutfs watch -p /mnt/archive --from 81230 | jq -r 'select(.changed == "data") | .path'`,
		Args: cobra.NoArgs,
		RunE: runWatch,
	}
	addPathOption(c)
	c.Flags().String("from", "0", "begin with the changes of `SEQ`")
	c.Flags().Bool("once", false, "exit when all stable changes have been printed")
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
		show := func(c changes.Change) error { return printChange(out, c) }
		for {
			err := feed.CatchUp(ctx, show, out.Flush)
			if errors.Is(err, syscall.ENOTTY) {
				return fmt.Errorf("'%s' is not in a mounted ScoutFS file system", t.path)
			}
			if err != nil || once {
				return err
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(interval):
			}
		}
	})
}

// watchLine is the printed line of a change.
type watchLine struct {
	Seq     uint64 `json:"seq"`
	Ino     uint64 `json:"ino"`
	Changed string `json:"changed"`
	Type    string `json:"type"`
	Size    int64  `json:"size"`
	Path    string `json:"path"`
	Raw     []byte `json:"path_base64,omitempty"`
	TooLong bool   `json:"path_too_long,omitempty"`
}

func printChange(w io.Writer, c changes.Change) error {
	line := watchLine{
		c.Seq, uint64(c.Ino), "metadata", typeName(c.Type), c.Size, c.Path, notText([]byte(c.Path)), c.Deep,
	}
	if c.Data {
		line.Changed = "data"
	}
	return printJSON(w, &line)
}

func typeName(mode uint32) string {
	switch mode & unix.S_IFMT {
	case unix.S_IFREG:
		return "file"
	case unix.S_IFDIR:
		return "dir"
	case unix.S_IFLNK:
		return "symlink"
	}
	return "other"
}
