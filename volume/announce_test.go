// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/volume"
	"scoutfs/volume/coherence"
)

// sizingKernel is a growingKernel that counts the corrections of its sizes.
type sizingKernel struct {
	*growingKernel
	unlocked atomic.Uint64 // the last size of GrowUnlocked
	shrinks  atomic.Int32
}

func (k *sizingKernel) GrowUnlocked(_ format.Ino, size uint64) { k.unlocked.Store(size) }

func (k *sizingKernel) Cover(ino format.Ino, _ int32, end uint64) (least uint64) {
	k.GrowUnlocked(ino, end)
	return end
}

func (k *sizingKernel) Correct(c coherence.Correction) coherence.Corrected {
	if c.ForRead {
		k.shrinks.Add(1)
	}
	return k.growingKernel.Correct(c)
}

// TestAnnouncedSizes counts the requests by which a writer tells another mount of new pages.
func TestAnnouncedSizes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, k := newWorld(t, 2), &sizingKernel{growingKernel: newGrowingKernel()}
		reader := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }})
		var sent atomic.Int32
		var hangs atomic.Bool
		m := w.mount(mountOptions{vol: func(o *volume.Options) {
			o.Kernel.Kernel = newGrowingKernel()
			o.AnnounceSize = func(ctx context.Context, ino format.Ino, size uint64, _ bool) ([16]uint64, error) {
				sent.Add(1)
				if hangs.Load() {
					<-ctx.Done()
					return [16]uint64{}, ctx.Err()
				}
				return reader.v().Grown(ino, size), nil
			}
		}})
		f, near := m.create(t, "f", nil).Ino, m.create(t, "near", nil).Ino
		add := func(ino format.Ino, off int64) func() { return func() { m.write(t, ino, off, []byte("x")) } }
		for _, c := range []struct {
			what string
			do   func()
			sent int32
			size uint64 // that the other kernel is told
		}{
			{"a new file", add(f, 0), 0, 0},
			{"the other mount opens it", func() { must[volume.Attr](t)(reader.v().Lookup(root, rootIno, "f")) }, 0, 0},
			{"a byte in the last page", add(f, 1), 0, 0},
			{"a file that only this mount uses", add(near, 0), 1, 0},
			{"that file again", add(near, blockSize), 0, 0},
			{"a new page", add(f, blockSize), 1, blockSize + 1},
			{"fallocate", func() { ok(t, m.v().Fallocate(root, f, 0, 0, 3*blockSize)) }, 1, 3 * blockSize},
			{"a truncation", func() {
				must[volume.Attr](t)(m.v().Setattr(root,
					f, &volume.SetAttr{Valid: volume.SetSize, Size: 4 * blockSize}))
			}, 1, 4 * blockSize},
			{"the other mount closes it", func() { reader.v().Forget(f, 1); add(f, 5*blockSize)() }, 1, 0},
			{"a page after that", add(f, 6*blockSize), 0, 0},
		} {
			c.do()
			if n, size := sent.Swap(0), k.unlocked.Swap(0); n != c.sent || size != c.size {
				t.Errorf("%s: %d requests and a size of %d, want %d and %d", c.what, n, size, c.sent, c.size)
			}
		}
		reader.read(t, f)
		hangs.Store(true)
		began := time.Now()
		add(f, 7*blockSize)()
		add(f, 8*blockSize)()
		synctest.Wait() // for the repetition of the first request in the background
		if took := time.Since(began); took > 4*time.Second || sent.Load() != 2 {
			t.Errorf("without a server, two writes took %v and sent %d requests", took, sent.Load())
		}
		m.close()
		reader.close()
		w.check()
	})
}

// The kernel's size is checked only where another thread or mount has changed it.
func TestSizesThatTheKernelMayIgnore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, k := newWorld(t, 2), &sizingKernel{growingKernel: newGrowingKernel()}
		m, other := w.mount(mountOptions{vol: func(o *volume.Options) { o.Kernel.Kernel = k }}), w.mount(mountOptions{})
		v, f := m.v(), m.create(t, "f", nil).Ino
		ok(t, v.OpenForWriting(root, f, true))
		const writer, reader = 10, 11
		resize := func(v *volume.Volume, size uint64) {
			must[volume.Attr](t)(v.Setattr(&volume.Caller{PID: writer},
				f, &volume.SetAttr{Valid: volume.SetSize, Size: size}))
		}
		stat := func(thread int32) {
			must[volume.Attr](t)(v.Getattr(&volume.Caller{PID: thread, Kernel: &volume.KernelRequest{Stat: true}}, f))
		}
		readEnd := func(thread int32) {
			c := &volume.Caller{PID: thread, Kernel: &volume.KernelRequest{Pages: true, SizeReply: true}}
			must[int](t)(v.Read(c, f, 0, make([]byte, 4*blockSize)))
			v.Answered(c)
		}
		for _, c := range []struct {
			what           string
			do             func()
			grows, shrinks int
		}{
			{"the writer's own calls", func() { resize(v, 9000); stat(writer); readEnd(writer) }, 0, 0},
			{"those of another thread", func() { stat(reader); stat(reader); readEnd(reader) }, 1, 0},
			{"the writer reads what it has cut", func() { resize(v, 100); readEnd(writer) }, 0, 0},
			{"another thread reads that", func() { readEnd(reader) }, 0, 1},
			{"the file has grown since", func() { resize(v, 200); readEnd(reader) }, 0, 0},
			{"another mount had the lock", func() { resize(other.v(), 50); readEnd(writer); readEnd(writer) }, 0, 1},
			{"stat after that", func() { stat(writer); stat(writer) }, 1, 0},
		} {
			c.do()
			grows, _ := k.counts(f)
			if shrinks := int(k.shrinks.Swap(0)); grows != c.grows || shrinks != c.shrinks {
				t.Errorf("%s: %d Grows and %d Shrinks, want %d and %d", c.what, grows, shrinks, c.grows, c.shrinks)
			}
		}
		v.CloseWritable(f)
		m.close()
		other.close()
		w.check()
	})
}
