// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testenv"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/txn"
	"scoutfs/volume"
)

// quietMount returns a mount that commits only when it has a reason, and that can run transfers. It
// has no intent log, so each fsync is such a reason.
func (w *world) quietMount() *mount { return w.quietMountWith(false) }

// loggingMount is quietMount with an intent log.
func (w *world) loggingMount() *mount { return w.quietMountWith(true) }

func (w *world) quietMountWith(hasLog bool) *mount {
	return w.mount(mountOptions{
		meta: w.meta, data: submitter{w.data},
		txn: func(o *txn.Options) {
			o.CommitInterval = time.Hour
			if !hasLog {
				o.Intents = nil
			}
		},
		vol: func(o *volume.Options) { o.IsMounted = func(format.Rid) (bool, error) { return false, nil } },
	})
}

type fileVersion struct {
	ino     format.Ino
	version uint64
}

// versionRun changes files at random, from one power cut to the next.
type versionRun struct {
	t    *testing.T
	rng  *rand.Rand
	seen map[fileVersion][]byte // the contents that programs have found, before all power cuts so far
	buf  []byte

	w        *world
	m, other *mount
	files    []format.Ino

	mu    sync.Mutex
	left  int // writes and flushes before the power fails
	image *crashImage
	cut   *rand.Rand
}

const versionFileBlocks = 40

// TestVersionsSurviveCrashes cuts the power again and again. No data version may ever show two
// different contents.
func TestVersionsSurviveCrashes(t *testing.T) {
	r := &versionRun{rng: testenv.Rand(t), seen: map[fileVersion][]byte{}, buf: block.AlignedBuf(8 * blockSize)}
	defer block.FreeBuf(r.buf)
	r.cut = rand.New(rand.NewPCG(r.rng.Uint64(), 0))
	for i := 0; i < max(fewer(30), 6) && !t.Failed(); i++ {
		synctest.Test(t, r.live)
	}
}

// live mounts what the last power cut has left, and works until the next one.
func (r *versionRun) live(t *testing.T) {
	if r.t = t; r.image == nil {
		r.w = newWorld(t, 2)
	} else {
		r.w = openWorld(t, r.image.meta, r.image.data)
	}
	defer r.w.confirmDeath()()
	r.m, r.other, r.image, r.files = r.w.loggingMount(), r.w.quietMount(), nil, nil
	for i := range 3 {
		a, err := r.m.v().Lookup(root, rootIno, fmt.Sprint(i))
		if err != nil {
			a = r.m.create(t, fmt.Sprint(i), random(r.rng, versionFileBlocks*blockSize-100))
		}
		r.files = append(r.files, a.Ino)
		r.look(r.m, a.Ino)
	}
	r.left = 1 + r.rng.IntN(300)
	r.w.meta.SetFault(r.beforeIO)
	r.w.data.SetFault(r.beforeIO)
	for n := 1 + r.rng.IntN(30); n > 0 && !r.isCut(); n-- {
		r.step()
	}
	if !r.isCut() {
		ok(t, r.m.Data.Flush()) // as writeback does
	}
	r.mu.Lock()
	r.cutLocked()
	r.mu.Unlock()
	r.other.close()
	r.m.close()
	r.w.check()
	ok(t, testvolume.FitsOriginal(r.w.meta, nil))
}

// beforeIO keeps all other I/O waiting while it takes the image.
func (r *versionRun) beforeIO(op simdisk.FaultOp) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if op.Write || op.Flush {
		if r.left--; r.left == 0 {
			r.cutLocked()
		}
	}
	return nil
}

func (r *versionRun) cutLocked() {
	if r.image == nil {
		r.image = &crashImage{meta: r.w.meta.Crash(r.cut, r.cut.IntN(101)), data: r.w.data.Crash(r.cut, 80)}
	}
}

func (r *versionRun) isCut() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.image != nil
}

// look does what an archive does: it reads the version and the contents, and stages offline data.
func (r *versionRun) look(m *mount, ino format.Ino) volume.Attr {
	a := must[volume.Attr](r.t)(m.v().GetVersion(root, ino))
	key := fileVersion{ino, a.DataVersion}
	before, isKnown := r.seen[key]
	if a.OfflineBlocks > 0 {
		if !isKnown {
			r.t.Fatalf("inode %d is offline with version %d, which no archive has", ino, a.DataVersion)
		}
		must[int](r.t)(m.v().Stage(root, ino, a.DataVersion, 0, len(before), from(before)))
	}
	now := m.read(r.t, ino)
	m.addSums(r.t, ino, now) // so each later read is also a test for false alarms
	switch {
	case r.isCut(): // the program has not lived to see it
	case isKnown && !bytes.Equal(now, before):
		r.t.Errorf("inode %d has other contents than it had with version %d", ino, a.DataVersion)
	default:
		r.seen[key] = now
	}
	return a
}

// blocks returns up to n aligned blocks of new data.
func (r *versionRun) blocks(n int) []byte {
	return r.buf[:copy(r.buf, random(r.rng, (1+r.rng.IntN(n))*blockSize))]
}

func (r *versionRun) write(c *volume.Caller, ino format.Ino, off int64, data []byte, flags uint32) {
	_, _, err := r.m.v().Write(c, ino, off, data, flags)
	ok(r.t, err)
}

func (r *versionRun) step() {
	t, rng, v, ino := r.t, r.rng, r.m.v(), pick(r.rng, r.files)
	size := int64(must[volume.Attr](t)(v.Getattr(root, ino)).Size)
	off, n := rng.Int64N(size+1), 1+rng.Int64N(3*blockSize)
	aligned := off &^ (blockSize - 1)
	switch rng.IntN(23) {
	case 0, 1:
		r.look(r.m, ino)
	case 2:
		r.look(r.other, ino)
	case 3, 20, 21:
		ok(t, v.Fsync(root, ino))
	case 4:
		r.write(root, ino, off, random(rng, int(n)), 0)
	case 5:
		r.write(root, ino, aligned, r.blocks(8), volume.WriteDirect)
	case 6:
		r.write(&volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}, ino, aligned, r.blocks(2), 0)
	case 7:
		r.write(root, ino, 0, random(rng, int(n)), volume.WriteAppend)
	case 8: // more runs than are relocated
		for b := range int64(versionFileBlocks / 2) {
			r.write(root, ino, 2*b*blockSize, r.blocks(1), volume.WriteDirect)
		}
	case 9, 10:
		r.transfer(ino, aligned) // the first write of a transaction goes the usual way
		r.transfer(ino, 0)
	case 11:
		must[volume.Attr](t)(v.Setattr(root, ino, &volume.SetAttr{Valid: volume.SetSize, Size: uint64(max(0, size-n))}))
		r.write(root, ino, max(0, size-n)+rng.Int64N(2)*n, random(rng, int(n)), 0)
	case 12:
		ok(t, v.Fallocate(root, ino, volume.FallocPunchHole|volume.FallocKeepSize, off, n))
	case 13:
		ok(t, v.Fallocate(root, ino, volume.FallocZeroRange, off, 2*n))
		r.write(root, ino, aligned+blockSize, r.blocks(1), volume.WriteDirect)
	case 14:
		ok(t, v.Fallocate(root, ino, 0, size, n))
		r.look(r.m, ino)
	case 15: // the blocks change while the last commit still has them in the old file
		to := must[volume.Attr](t)(v.Tmpfile(root, rootIno, 0o600)).Ino
		ok(t, v.MoveBlocks(root, &volume.Move{From: ino, To: to, FromOff: uint64(aligned), Len: 2 * blockSize}))
		r.write(root, to, 0, r.blocks(2), volume.WriteDirect)
	case 16:
		a := must[*volume.Attachment](t)(v.Attach(root, ino, 1, false))
		r.look(r.m, ino)
		ok(t, a.Write(aligned, r.blocks(1)))
		ok(t, a.Write(0, r.blocks(1)))
		ok(t, a.Detach(root))
	case 17:
		if a := r.look(r.m, ino); !r.isCut() {
			err := v.Release(root, ino, 0, uint64(size)&^(blockSize-1), a.DataVersion)
			if err != syscall.ESTALE { // the mark of a dead block device moves the version
				ok(t, err)
			}
			r.look(r.m, ino)
		}
	case 18:
		r.m, r.other = r.other, r.m
	case 19:
		r.m.close()
		r.m = r.w.loggingMount()
	case 22:
		r.replace()
	}
}

// replace puts a new file in the place of one, and overwrites it after a program has seen it. A
// record may come before or after that.
func (r *versionRun) replace() {
	v, i := r.m.v(), r.rng.IntN(len(r.files))
	maybeSync := func() {
		if r.rng.IntN(2) == 0 {
			ok(r.t, v.Fsync(root, 0))
		}
	}
	ok(r.t, v.Unlink(root, rootIno, fmt.Sprint(i)))
	r.files[i] = r.m.create(r.t, fmt.Sprint(i), nil).Ino
	r.write(root, r.files[i], 0, r.blocks(8), volume.WriteDirect)
	maybeSync()
	r.look(r.m, r.files[i])
	maybeSync()
	r.write(root, r.files[i], 0, r.blocks(1), volume.WriteDirect)
}

// transfer overwrites a block as a pipeline does.
func (r *versionRun) transfer(ino format.Ino, off int64) {
	var x volume.Transfer
	if data := r.blocks(1); !r.m.v().StartTransfer(&x, root, ino, off, data, true) {
		r.write(root, ino, off, data, volume.WriteDirect)
		return
	}
	x.Op.Err = r.m.Data.Do([]block.Op{x.Op})
	if !x.Finish() {
		r.t.Error("a transfer has failed")
	}
}
