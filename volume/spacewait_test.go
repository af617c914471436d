// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/host/callers"
	"scoutfs/host/procfs"
	"scoutfs/txn"
	"scoutfs/volume"
)

const spaceWait = 10 * time.Second

// fullVolume is two mounts in fake time without a free data block. Calls of a wait for spaceWait.
type fullVolume struct {
	t       *testing.T
	a, b    *mount
	pages   *mappedFile // of a
	file    format.Ino  // a hole of 1 MiB
	small   format.Ino  // one block
	ballast format.Ino  // 16 MiB, in the same lock group
}

func withFullVolume(t *testing.T, fn func(t *testing.T, f *fullVolume)) {
	synctest.Test(t, func(t *testing.T) {
		w := newSized(t, 2, diskSize, 256<<20)
		f := &fullVolume{t: t, pages: &mappedFile{t: t}}
		onDemand := func(o *txn.Options) { o.CommitInterval = time.Hour }
		f.a = w.mount(mountOptions{txn: onDemand, vol: func(o *volume.Options) { o.Kernel.Kernel = f.pages }})
		v := f.a.v()
		f.file, f.ballast = f.a.create(t, "file", nil).Ino, f.a.create(t, "ballast", nil).Ino
		f.small = f.a.create(t, "small", pattern(4096, 1)).Ino
		f.pages.v, f.pages.ino = v, f.file
		must[volume.Attr](t)(v.Setattr(root, f.file, &volume.SetAttr{Valid: volume.SetSize, Size: 1 << 20}))
		ok(t, v.Fallocate(root, f.ballast, 0, 0, 16<<20))
		f.a.fill(t, "rest", 1<<30)
		f.b = w.mount(mountOptions{txn: onDemand})
		f.a.tun.SpaceWait.Store(int64(spaceWait))
		fn(t, f)
		f.b.close()
		f.wantWaiters(0)
		f.a.close()
		w.check()
	})
}

// free frees the blocks of a file.
func (f *fullVolume) free(m *mount, ino format.Ino) {
	must[volume.Attr](f.t)(m.v().Setattr(root, ino, &volume.SetAttr{Valid: volume.SetSize}))
}

func (f *fullVolume) wantWaiters(n int) {
	f.t.Helper()
	if got := f.a.v().SpaceWaiters(); got != n {
		f.t.Errorf("%d calls wait for space, want %d", got, n)
	}
	if _, longest := f.a.v().LongestWaits(); n == 0 && longest != 0 {
		f.t.Errorf("no call waits, but the longest wait is %v", longest)
	}
}

// start makes a call, and returns when it has waited for a second.
func (f *fullVolume) start(call func() error) <-chan error {
	f.t.Helper()
	done, before := make(chan error, 1), f.a.v().SpaceWaiters()
	go func() { done <- call() }()
	time.Sleep(time.Second)
	f.wantWaiters(before + 1)
	if _, longest := f.a.v().LongestWaits(); longest <= time.Duration(before)*time.Second {
		f.t.Errorf("the first of %d calls has waited for %v", before+1, longest)
	}
	return done
}

// ends checks the result of a call, which has to come long before its time is over.
func (f *fullVolume) ends(done <-chan error, want error) {
	f.t.Helper()
	start := time.Now()
	if err := <-done; err != want || time.Since(start) > spaceWait/4 {
		f.t.Errorf("the call has ended after %v with %v, want %v", time.Since(start), err, want)
	}
}

// write returns a call that writes a block of the file.
func (f *fullVolume) write(c *volume.Caller, block int64) func() error {
	return func() error {
		_, _, err := f.a.v().Write(c, f.file, block*4096, pattern(4096, 7), 0)
		return err
	}
}

func writeback() *volume.Caller { return &volume.Caller{Kernel: &volume.KernelRequest{Pages: true}} }

func TestWritersGetFreedSpace(t *testing.T) {
	for _, elsewhere := range []bool{false, true} {
		withFullVolume(t, func(t *testing.T, f *fullVolume) {
			calls := []<-chan error{
				f.start(f.write(root, 0)),
				f.start(f.write(root, 1)),
				f.start(func() error { return f.a.v().Fallocate(root, f.file, 0, 1<<20, 1<<20) }),
			}
			if elsewhere {
				rest := must[volume.Attr](t)(f.b.v().Lookup(root, rootIno, "rest")).Ino
				f.free(f.b, must[volume.Attr](t)(f.b.v().Lookup(root, rest, "0")).Ino)
			} else {
				f.free(f.a, f.ballast)
			}
			for _, done := range calls {
				f.ends(done, nil)
			}
			want := append(bytes.Repeat(pattern(4096, 7), 2), make([]byte, 2<<20-8192)...)
			if !bytes.Equal(f.b.read(t, f.file), want) {
				t.Error("the file lacks what the calls have written")
			}
		})
	}
}

// TestSpaceWaitEnds tries all that ends a wait although there is no space.
func TestSpaceWaitEnds(t *testing.T) {
	withFullVolume(t, func(t *testing.T, f *fullVolume) {
		v, start := f.a.v(), time.Now()
		wantErr(t, "write", f.write(root, 0)(), syscall.ENOSPC)
		if waited := time.Since(start); waited < spaceWait || waited > spaceWait+2*time.Second {
			t.Errorf("the write has waited for %v", waited)
		}

		signal := make(chan struct{})
		done := f.start(f.write(&volume.Caller{Cancel: signal, Dying: func(*volume.Caller) bool { return false }}, 0))
		close(signal)
		f.ends(done, syscall.EINTR)

		done = f.start(f.write(root, 0))
		stop := v.RestartWaits()
		f.ends(done, volume.ErrRestart)
		stop()

		done = f.start(f.write(root, 0))
		f.a.tun.SpaceWait.Store(0)
		f.ends(done, syscall.ENOSPC)
		f.a.tun.SpaceWait.Store(int64(spaceWait))

		done = f.start(f.write(root, 0))
		v.Abort()
		f.ends(done, syscall.ENOLINK)
	})
}

// TestAppendAfterSpaceWait: the rest of an append must not overwrite what another mount has put
// there.
func TestAppendAfterSpaceWait(t *testing.T) {
	for _, moved := range []bool{false, true} {
		withFullVolume(t, func(t *testing.T, f *fullVolume) {
			f.free(f.a, f.small)
			data, n := pattern(8192, 3), 0
			done := f.start(func() (err error) {
				n, _, err = f.a.v().Write(root, f.small, 0, data, volume.WriteAppend)
				return err
			})
			want, wantN := data, 8192
			if moved {
				must[volume.Attr](t)(f.b.v().Setattr(root, f.small, &volume.SetAttr{Valid: volume.SetSize, Size: 5000}))
				want, wantN = append(data[:4096:4096], make([]byte, 5000-4096)...), 4096
			}
			f.free(f.b, f.ballast)
			f.ends(done, nil)
			if n != wantN || !bytes.Equal(f.b.read(t, f.small), want) {
				t.Errorf("moved %t: the count is %d, want %d, or the contents are wrong", moved, n, wantN)
			}
		})
	}
}

// TestStageDoesNotWaitForSpace: the archive stages with the threads that would have to free space.
func TestStageDoesNotWaitForSpace(t *testing.T) {
	withFullVolume(t, func(t *testing.T, f *fullVolume) {
		v := f.a.v()
		version := must[volume.Attr](t)(v.Getattr(root, f.small)).DataVersion
		ok(t, v.Release(root, f.small, 0, 4096, version))
		ok(t, f.write(root, 0)()) // takes the block
		done := make(chan error, 1)
		go func() {
			_, err := v.Stage(root, f.small, version, 0, 4096, from(pattern(4096, 1)))
			done <- err
		}()
		f.ends(done, syscall.ENOSPC)
	})
}

// TestWaitersShareAttempts: many waiting calls take turns, and writeback does not wait.
func TestWaitersShareAttempts(t *testing.T) {
	withFullVolume(t, func(t *testing.T, f *fullVolume) {
		const limit = 192
		f.a.tun.SpaceWait.Store(int64(time.Hour))
		f.b.close() // the server then answers at once that there is no space
		var wg sync.WaitGroup
		for i := range int64(limit) {
			wg.Go(func() {
				if err := f.write(root, i)(); err != nil {
					t.Errorf("write %d: %v", i, err)
				}
			})
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(time.Second)
		f.wantWaiters(limit)
		wantErr(t, "writeback", f.write(writeback(), limit)(), syscall.ENOSPC)
		before := f.a.Engine.Metrics().Commits
		time.Sleep(5 * time.Second)
		if n := f.a.Engine.Metrics().Commits - before; n > 2*21 { // an attempt commits twice at most
			t.Errorf("%d commits in 5 s", n)
		} else {
			t.Logf("%d commits in 5 s", n)
		}
		f.free(f.a, f.ballast)
		wg.Wait()
		f.b = f.a.w.mount(mountOptions{})
	})
}

// TestWaitsBeyondShare: of two users, only the one without a share is refused, and an exit ends a
// wait.
func TestWaitsBeyondShare(t *testing.T) {
	withFullVolume(t, func(t *testing.T, f *fullVolume) {
		var exited atomic.Bool
		table := callers.NewWaits(callers.Host{
			AccountOf: func(id int32) procfs.Account {
				return procfs.Account{User: uint32(id), Process: procfs.Process(id - 1)}
			},
			HasLeft: func(procfs.Process) bool { return exited.Load() }, Waiting: func(int) {},
		}, slog.New(slog.DiscardHandler))
		for err := error(nil); err == nil; {
			_, err = table.Begin(1, callers.HandlerBytes)
		}
		greedy, other := &volume.Caller{PID: 1, Waits: table}, &volume.Caller{PID: 2, Waits: table}
		v := f.a.v()
		start := time.Now()
		if err := f.write(greedy, 0)(); !errors.Is(err, syscall.ENOSPC) || time.Since(start) >= spaceWait {
			t.Errorf("a write without space: %v after %v", err, time.Since(start))
		}
		forSpace := f.start(f.write(other, 0))
		exited.Store(true)
		if err := <-forSpace; err != syscall.EINTR {
			t.Errorf("a write without space whose process has exited: %v", err)
		}
		ok(t, v.Release(root, f.small, 0, 4096, must[volume.Attr](t)(v.Getattr(root, f.small)).DataVersion))
		for c, want := range map[*volume.Caller]error{greedy: syscall.EAGAIN, other: syscall.EINTR} {
			if _, _, err := v.Write(c, f.small, 0, []byte{1}, 0); err != want {
				t.Errorf("a write of user %d to offline data: %v, want %v", c.PID, err, want)
			}
		}
		if list := v.DataWaiting(0, 0, 1); len(list) != 0 {
			t.Errorf("%v still waits", list)
		}
		time.Sleep(time.Minute) // the table stops looking at processes
	})
}
