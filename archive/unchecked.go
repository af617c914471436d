// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/inode"
)

// ReadUnchecked writes the contents of an online file to w as the data device has them, even if
// they do not have their read checksums. It writes zeros for what the device cannot read, and then
// fails with EIO.
func (a *Archive) ReadUnchecked(ctx context.Context, path string, w io.Writer) error {
	rel, err := a.Env.Volume.Relative(path)
	if err != nil {
		return err
	}
	st, err := inode.Resolve(a.Env.Volume, rel)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	f, err := a.Inodes.Nameless(st.Ino)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if f.Type() != unix.S_IFREG {
		return fmt.Errorf("%s is not a regular file: %w", path, unix.EINVAL)
	}
	online, err := a.Inodes.OnlineRanges(f)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	out := container.NewStream(w, container.Whole(f.Size))
	buf := make([]byte, 1<<20)
	missing := online.Bytes() + f.Offline
	for r := range online.Cut(int64(len(buf))) {
		err := a.Inodes.ReadAround(f, r.Off, buf[:r.End-r.Off], func(b []byte, off int64) error {
			n, err := out.WriteAt(b, off)
			missing -= int64(n)
			return err
		})
		if err := cmp.Or(ctx.Err(), err); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	if err := out.Fill(f.Size); err != nil || missing == 0 {
		return err
	}
	return fmt.Errorf("%s: %d bytes are offline or unreadable, and were written as zeros: %w", path,
		min(missing, f.Size), unix.EIO)
}

// Accept heals what it can of the damaged files at and below the paths, and takes the rest of their
// online data for right, so that they get new copies. The report has the files that it has
// accepted.
func (a *Archive) Accept(ctx context.Context, paths []string) (r Report, err error) {
	if len(paths) == 0 {
		return r, fmt.Errorf("no file is named: %w", unix.EINVAL)
	}
	err = a.As(ctx, "accept", func(own *Parts) error { return own.Tasks.Accept(ctx, paths, &r) })
	r.Time = a.Env.Now()
	return r, err
}
