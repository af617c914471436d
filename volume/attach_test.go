// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"errors"
	"syscall"
	"testing"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/volume"
)

func TestAttachedFile(t *testing.T) {
	w := newWorld(t, 2)
	a, b := w.mount(mountOptions{}), w.mount(mountOptions{})
	ino := a.create(t, "f", make([]byte, 4*blockSize)).Ino
	spare := a.create(t, "g", make([]byte, blockSize)).Ino
	at := must[*volume.Attachment](t)(a.v().Attach(root, ino, 1, false))
	buf := block.AlignedBuf(blockSize)
	defer block.FreeBuf(buf)
	version := must[volume.Attr](t)(b.v().Getattr(root, ino)).DataVersion
	for _, v := range []*volume.Volume{a.v(), b.v()} {
		_, _, direct := v.Write(root, ino, 0, buf, volume.WriteDirect)
		_, _, buffered := v.Write(root, ino, 1, buf, 0)
		_, truncate := v.Setattr(root, ino, &volume.SetAttr{Valid: volume.SetSize})
		for what, err := range map[string]error{
			"overwrite": direct, "write": buffered, "truncate": truncate,
			"punch":     v.Fallocate(root, ino, volume.FallocPunchHole|volume.FallocKeepSize, 0, blockSize),
			"release":   v.Release(root, ino, 0, blockSize, version),
			"move from": v.MoveBlocks(root, &volume.Move{From: ino, To: spare, ToOff: blockSize, Len: blockSize}),
			"move to":   v.MoveBlocks(root, &volume.Move{From: spare, To: ino, ToOff: 4 * blockSize, Len: blockSize}),
			"retention": v.SetAttrX(root, ino, &format.IocAttrX{
				Mask: format.IocAttrBits, Bits: format.IocAttrRetention,
			}),
			"unlink": v.Unlink(root, rootIno, "f"),
			"unmark": v.Removexattr(root, ino, "scoutfs.hide.block"),
		} {
			if !errors.Is(err, syscall.ETXTBSY) {
				t.Errorf("%s: %v, want ETXTBSY", what, err)
			}
		}
		if _, err := v.Attach(root, ino, 2, false); !errors.Is(err, syscall.EBUSY) {
			t.Errorf("second attach: %v, want EBUSY", err)
		}
	}
	ok(t, at.Write(0, buf))
	if now := must[volume.Attr](t)(b.v().Getattr(root, ino)).DataVersion; now <= version {
		t.Errorf("data version %d after a write, %d before", now, version)
	}
	must[volume.Attr](t)(a.v().Setattr(root, ino, &volume.SetAttr{Valid: volume.SetSize, Size: 8 * blockSize}))
	ok(t, at.Detach(root))
	b.write(t, ino, 0, buf)
	b.close()
	a.close()
	w.check()
}

func TestAttachmentAfterDeath(t *testing.T) {
	w := newWorld(t, 2)
	a := w.mount(mountOptions{})
	buf, got := block.AlignedBuf(blockSize), block.AlignedBuf(blockSize)
	defer block.FreeBuf(buf)
	defer block.FreeBuf(got)
	kept, changed := a.create(t, "kept", nil).Ino, a.create(t, "changed", nil).Ino
	released := a.create(t, "released", nil).Ino
	for _, ino := range []format.Ino{released, changed, kept} {
		at := must[*volume.Attachment](t)(a.v().Attach(root, ino, 1, false))
		for _, text := range []string{"into a hole", "in place"} { // and no Sync
			copy(buf, text)
			ok(t, at.Write(0, buf))
		}
	}
	a.kill()
	b := w.mount(mountOptions{vol: func(o *volume.Options) {
		o.IsMounted = func(rid format.Rid) (bool, error) { return rid != a.rid, nil }
	}})
	b.write(t, changed, 0, []byte("x"))
	version := must[volume.Attr](t)(b.v().Getattr(root, released)).DataVersion
	if err := b.v().Release(root, released, 0, blockSize, version); !errors.Is(err, syscall.ESTALE) {
		t.Errorf("release of a file whose version may lack overwrites: %v, want ESTALE", err)
	}
	ok(t, b.v().Release(root, released, 0, blockSize, version+1))
	for ino, token := range map[format.Ino]uint64{released: 1, changed: 1, kept: 2} {
		if _, err := b.v().Attach(root, ino, token, true); err != volume.ErrChanged {
			t.Errorf("resume inode %d with token %d: %v, want ErrChanged", ino, token, err)
		}
	}
	at := must[*volume.Attachment](t)(b.v().Attach(root, kept, 1, true))
	ok(t, at.Read(0, got))
	if !bytes.Equal(got, buf) {
		t.Errorf("the file begins with %q after the recovery", got[:16])
	}
	ok(t, at.Detach(root))
	b.close()
	w.check()
}
