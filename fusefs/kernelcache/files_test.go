// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package kernelcache

import (
	"bytes"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

// withFile runs test on a file of one and a half pages. revoke has another mount write to the file,
// and returns a function that reports whether it has got the lock.
func withFile(t *testing.T, test func(t *testing.T, f *Files, ino format.Ino, revoke func() func() bool)) {
	synctest.Test(t, func(t *testing.T) {
		vol := testvolume.New(t, testvolume.Options{})
		m, other := vol.Mount(), vol.Mount()
		err := m.Use(func(v *volume.Volume) error {
			a, err := v.Create(&volume.Caller{}, format.RootIno, "f", 0o600)
			if err != nil {
				return err
			}
			f := NewFiles(v, New(slog.New(slog.DiscardHandler), nil))
			data := bytes.Repeat([]byte("x"), 3*pageSize/2)
			if _, err := f.Write(&volume.Caller{}, &Write{Ino: a.Ino}, data); err != nil {
				return err
			}
			test(t, f, a.Ino, func() func() bool {
				done := make(chan error, 1)
				go func() {
					done <- other.Use(func(v *volume.Volume) error {
						_, _, err := v.Write(&volume.Caller{}, a.Ino, 0, []byte("y"), 0)
						return err
					})
				}()
				return func() bool {
					time.Sleep(time.Second)
					return len(done) > 0 && <-done == nil
				}
			})
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}

// Another mount gets the lock only when the kernel has a reply whose size it goes by.
func TestLockLastsUntilReply(t *testing.T) {
	const unique = 10
	read := func(off int64) func(*Files, format.Ino) error {
		return func(f *Files, ino format.Ino) error {
			r := &Read{Unique: unique, Ino: ino, Off: off, Pages: true}
			_, err := f.Read(&volume.Caller{}, r, make([]byte, pageSize))
			return err
		}
	}
	getattr := func(open bool) func(*Files, format.Ino) error {
		return func(f *Files, ino format.Ino) error {
			_, err := f.Getattr(&volume.Caller{}, unique, ino, open)
			return err
		}
	}
	setattr := func(valid uint32) func(*Files, format.Ino) error {
		return func(f *Files, ino format.Ino) error {
			_, err := f.Setattr(&volume.Caller{}, unique, ino, &volume.SetAttr{Valid: valid, Size: 1, Mode: 0o644})
			return err
		}
	}
	for _, c := range []struct {
		name    string
		request func(*Files, format.Ino) error
		lasts   bool
	}{
		{"whole READ", read(0), false},
		{"short READ", read(pageSize), true},
		{"stat", getattr(false), false},
		{"GETATTR of a read", getattr(true), true},
		{"chmod", setattr(volume.SetMode), false},
		{"truncation", setattr(volume.SetSize), true},
	} {
		t.Run(c.name, func(t *testing.T) {
			withFile(t, func(t *testing.T, f *Files, ino format.Ino, revoke func() func() bool) {
				if err := c.request(f, ino); err != nil {
					t.Fatal(err)
				}
				reply, revoked := f.Follow(unique), revoke()
				if got := !revoked(); got != c.lasts || (reply != nil) != c.lasts {
					t.Errorf("the lock lasts: %t, the reply is followed: %t, want %t", got, reply != nil, c.lasts)
				}
				if reply != nil {
					reply.Replied()
					if !revoked() {
						t.Error("the lock lasts after the reply")
					}
				}
			})
		})
	}
}

// A WRITE that may have to drop a page waits until a READ of it has its reply and so has unlocked
// it.
func TestWriteWaitsForReplyToRead(t *testing.T) {
	withFile(t, func(t *testing.T, f *Files, ino format.Ino, _ func() func() bool) {
		f.cache.inodes.OpenWriter(ino, true)
		f.cache.InvalidateInode(ino, true)
		r := &Read{Unique: 10, Ino: ino, Pages: true}
		if _, err := f.Read(&volume.Caller{}, r, make([]byte, pageSize)); err != nil {
			t.Fatal(err)
		}
		reply, written := f.Follow(10), make(chan error, 1)
		if reply == nil {
			t.Fatal("the reply is not followed")
		}
		go func() {
			_, err := f.Write(&volume.Caller{}, &Write{Ino: ino}, []byte("y"))
			written <- err
		}()
		time.Sleep(100 * time.Millisecond)
		if len(written) > 0 {
			t.Error("the WRITE has not waited")
		}
		reply.Replied()
		time.Sleep(100 * time.Millisecond)
		if len(written) == 0 {
			t.Error("the WRITE still waits")
		}
		if err := <-written; err != nil {
			t.Error(err)
		}
	})
}
