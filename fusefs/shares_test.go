// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"scoutfs/mount"
)

func TestShareOfStatusFiles(t *testing.T) {
	contents := make([]byte, 1<<20)
	tree := newStatusFS(&mount.Node{Read: func() ([]byte, error) { return contents, nil }})
	read := func(user uint32, handle uint64) fuse.Status {
		in := fuse.ReadIn{Fh: handle}
		in.NodeId, in.Uid = 1, user
		_, status := tree.Read(nil, &in, make([]byte, 1))
		return status
	}
	for handle := range uint64(100) {
		want := fuse.OK
		if handle >= 32 {
			want = fuse.Status(syscall.ENOMEM)
		}
		if user, root := read(1, handle), read(0, 100+handle); user != want || root != fuse.OK {
			t.Fatalf("file %d: a user gets %v, root %v", handle, user, root)
		}
	}
	tree.Release(nil, &fuse.ReleaseIn{Fh: 0})
	if again, next, other := read(1, 1), read(1, 50), read(2, 200); !again.Ok() || !next.Ok() || !other.Ok() {
		t.Errorf("a second read: %v, one after a close: %v, one of another user: %v", again, next, other)
	}
}

func TestFailingCallsDoNotFloodTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		f := New(nil, Options{Log: slog.New(slog.NewTextHandler(&log, nil))})
		for range 3 {
			for i := range 1000 {
				f.errno(fmt.Errorf("inode %d: %w", i, syscall.EIO))
			}
			time.Sleep(complaintTime)
		}
		if n := strings.Count(log.String(), "\n"); n != 3*maxComplaints {
			t.Errorf("the log has %d lines", n)
		}
	})
}
