// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/ioctl"
)

// watchBatch is how many entries of each index are read ahead. A slow reader of the output delays
// no more than these.
const watchBatch = 4096

func newWatchCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "watch [-p PATH] [--from SEQ] [--once] [--interval DURATION]",
		Short: "print changes of all mounts as they become stable",
		Long: `Print a JSON object for each inode that any mount of the volume has changed, one a line, in the order of sequence
numbers, as soon as the change is committed everywhere. It runs until it is interrupted, and waits for a slow reader.

  seq      sequence number of the transaction
  ino      inode number
  changed  "data" if the contents or the size changed, else "metadata": attributes, names, xattrs, release and stage
  type     file, dir, symlink or other
  size     in bytes, as it is now
  path     one of its paths, as it is now, below the root of the volume; path_base64 has one that is not UTF-8

To continue after an interruption, pass the last printed seq to --from. Lines of that seq are repeated; none is missing.

The volume keeps only the last change of an inode. So only the last of several changes in a short time is printed, and deletions
are not printed: a removed file has no entry. Compare with a list of all files to find them.`,
		Example: `  scoutfs watch -p /mnt/archive --once  # the last change of each inode
  scoutfs watch -p /mnt/archive --from 81230 | jq -r 'select(.changed == "data") | .path'`,
		Args: cobra.NoArgs,
		RunE: runWatch,
	}
	addPathOption(c)
	c.Flags().String("from", "0", "begin with the changes of `SEQ`")
	c.Flags().Bool("once", false, "end when all stable changes have been printed")
	c.Flags().Duration("interval", time.Second, "how often to check for new changes: `DURATION`")
	return c
}

func runWatch(c *cobra.Command, _ []string) error {
	from, err := parseSigned("--from", c.Flags().Lookup("from").Value.String())
	if err != nil {
		return err
	}
	once, _ := c.Flags().GetBool("once")
	interval, _ := c.Flags().GetDuration("interval")
	if interval <= 0 {
		return fmt.Errorf("--interval %v is not positive: %w", interval, syscall.EINVAL)
	}
	ctx := c.Context()
	if ctx == nil {
		ctx = context.Background()
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	return onMount(c, func(t *target, out *bufio.Writer) error {
		w := watcher{t: t, out: out, next: format.IocWalkEntry{Major: from}}
		for {
			if err := w.catchUp(ctx); err != nil || once {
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

// watcher prints the changes from next on.
type watcher struct {
	t    *target
	out  *bufio.Writer
	next format.IocWalkEntry
}

// catchUp prints the changes that are stable now. It reads the index only if there is something
// new, and leaves changes that become stable meanwhile for the next call: reading makes other
// mounts commit.
func (w *watcher) catchUp(ctx context.Context) error {
	var s format.IocStatfsMoreResult
	if _, err := w.t.ioctl(format.IocStatfsMore, format.Bytes(&s)); err != nil {
		return fmt.Errorf("statfs_more ioctl failed: %w", err)
	}
	for w.next.Major <= s.CommittedSeq && ctx.Err() == nil {
		if err := w.printSome(s.CommittedSeq); err != nil {
			return err
		}
	}
	return nil
}

// change is an entry of one or both indexes.
type change struct {
	format.IocWalkEntry
	data bool
}

// printSome prints changes from w.next up to a stable sequence number, at most watchBatch of each index.
//
// The index of data changes is read first. An inode that changes meanwhile moves to a later
// place, and must not seem to have changed only its metadata.
func (w *watcher) printSome(stable uint64) error {
	last := format.IocWalkEntry{Major: stable, Minor: math.MaxUint32, Ino: math.MaxUint64}
	data, last, err := w.read(1, last)
	if err != nil {
		return err
	}
	meta, last, err := w.read(0, last)
	if err != nil {
		return err
	}
	for _, ch := range merge(data, meta, last) {
		if err := w.print(&ch); err != nil {
			return err
		}
	}
	if err := w.out.Flush(); err != nil {
		return err
	}
	w.next, _ = nextWalkEntry(last)
	return nil
}

// read returns the entries of an index from w.next to last, and the entry up to which the list is
// complete.
func (w *watcher) read(index uint8, last format.IocWalkEntry) ([]format.IocWalkEntry, format.IocWalkEntry, error) {
	buf := make([]byte, watchBatch*format.Size[format.IocWalkEntry]())
	var pin runtime.Pinner
	defer pin.Unpin()
	n, err := w.t.ioctl(format.IocWalkInodes, format.Bytes(&format.IocWalkInodesArgs{
		First: w.next, Last: last, EntriesPtr: ioctl.Address(&pin, buf), NrEntries: watchBatch, Index: index,
	}))
	if err != nil {
		return nil, last, fmt.Errorf("walk_inodes ioctl failed: %w", err)
	}
	list := loadAll[format.IocWalkEntry](buf, n)
	if len(list) == watchBatch {
		last = list[len(list)-1]
	}
	return list, last, nil
}

func isBehind(a, b format.IocWalkEntry) bool {
	return a.Major > b.Major || a.Major == b.Major && a.Ino > b.Ino
}

// merge returns the entries up to last in order. An entry of both lists appears once.
func merge(data, meta []format.IocWalkEntry, last format.IocWalkEntry) (out []change) {
	for len(data) > 0 || len(meta) > 0 {
		var ch change
		if len(meta) == 0 || len(data) > 0 && !isBehind(data[0], meta[0]) {
			ch = change{data[0], true}
			data = data[1:]
			if len(meta) > 0 && meta[0] == ch.IocWalkEntry {
				meta = meta[1:]
			}
		} else {
			ch, meta = change{meta[0], false}, meta[1:]
		}
		if isBehind(ch.IocWalkEntry, last) {
			break
		}
		out = append(out, ch)
	}
	return out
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
}

// print prints a change, unless the inode or its last name has been removed meanwhile.
func (w *watcher) print(ch *change) error {
	st, err := w.t.statInode(ch.Ino)
	if errors.Is(err, syscall.ESTALE) || err == nil && st.Nlink == 0 {
		return nil
	}
	if err != nil {
		return fmt.Errorf("inode %d: %w", ch.Ino, err)
	}
	line := watchLine{Seq: ch.Major, Ino: uint64(ch.Ino), Changed: "metadata", Type: typeName(st.Mode), Size: st.Size}
	if ch.data {
		line.Changed = "data"
	}
	named := ch.Ino == format.RootIno
	err = inoPaths(w.t, ch.Ino, func(_ *format.IocInoPathResult, path []byte) error {
		line.Path, line.Raw, named = string(path), notText(path), true
		return errOnePath
	})
	if err != nil && err != errOnePath {
		return err
	}
	if !named {
		return nil
	}
	return printJSON(w.out, &line)
}

// errOnePath stops a list of paths after the first.
var errOnePath = errors.New("one path suffices")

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

// statInode returns the attributes of an inode by its number. It fails with ESTALE if there is
// none.
func (t *target) statInode(ino format.Ino) (st unix.Stat_t, err error) {
	if ino == format.RootIno { // its handle is a different one, and t may be any other inode
		st.Mode, st.Nlink = unix.S_IFDIR, 2
		return st, nil
	}
	fd, err := ioctl.OpenInode(t.fd, ino, unix.O_PATH)
	if err != nil {
		return st, err
	}
	defer unix.Close(fd)
	return st, unix.Fstat(fd, &st)
}
