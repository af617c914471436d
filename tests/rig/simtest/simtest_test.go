// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/testvolume"
)

func TestWaitingWriterHoldsTheKernelsLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewSite(t).Host("a", testvolume.New(t, testvolume.Options{}))
		v := h.Process().Env.Volume
		h.Write("d/f", []byte("old"))
		a := h.Stat("d/f")
		if err := v.Release(a.Ino, a.Version, a.Size); err != nil {
			t.Fatal(err)
		}
		writer := h.Go(func(u User) { u.Append("d/f", []byte("new")) })
		synctest.Wait()
		chmod := make(chan error, 1)
		go func() { chmod <- v.Chmod(a.Ino, 0o600) }()
		time.Sleep(time.Minute)
		if inos, _ := v.Waiting(); len(inos) != 1 || len(chmod) != 0 {
			t.Errorf("programs wait for %v, and %d calls have passed the lock", inos, len(chmod))
		}
		if err := errors.Join(v.Stage(a.Ino, a.Version, 0, []byte("old")), <-writer, <-chmod); err != nil {
			t.Fatal(err)
		}
		h.Rot("d/f", 1)
		if got := string(h.Read("d/f")); got != "o\x93dnew" {
			t.Errorf("the file has %q", got)
		}
	})
}

func TestRemovedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, vol := NewSite(t), testvolume.New(t, testvolume.Options{})
		a, b := s.Host("a", vol), s.Host("b", vol)
		a.Write("d/f", nil)
		dir := b.Stat("d/f/..").Ino
		b.Stat("d/f")
		a.Remove("d")
		synctest.Wait() // the inode is deleted in the background
		for h, want := range map[*Host]error{a: syscall.ESTALE, b: syscall.ENOENT} {
			if _, err := h.Process().Env.Volume.Mknod(dir, "g", syscall.S_IFREG, 0); err != want {
				t.Errorf("on %s: %v, want %v", h.Name, err, want)
			}
		}
	})
}

func TestHook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewSite(t).Host("a", testvolume.New(t, testvolume.Options{}))
		p, start := h.Process(), time.Now()
		p.SetHook(func(c Call, do func() error) error {
			switch c.Name {
			case "paused":
				p.Pause(time.Minute)
			case "last":
				defer p.Kill()
			}
			return do()
		})
		for i, name := range []string{"paused", "last", "never"} {
			_, err := p.Env.Volume.Mknod(format.RootIno, name, syscall.S_IFREG, 0)
			if (err == ErrKilled) != (i > 0) || h.Exists(name) != (i < 2) {
				t.Errorf("%s: error %v, exists %v", name, err, h.Exists(name))
			}
		}
		if waited := time.Since(start); waited < time.Minute || p.Env.Process.Exists(p.Env.Process.PID) {
			t.Errorf("the pause took %v, or the process still exists", waited)
		}
	})
}
