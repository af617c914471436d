// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package clusterkey

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

var noSlots format.QuorumConfig

func blocksOn(d block.Device) Blocks { return Blocks{Dev: d, Fsid: 0x5c07f5, UUID: [16]byte{1, 2, 3}} }

func newDisk() *simdisk.Disk { return simdisk.New(1<<20, simdisk.Options{Torn: true}) }

func newRing(t testing.TB, op Op) *Ring {
	b := blocksOn(newDisk())
	s, err := b.Change(&noSlots, op)
	if err != nil {
		t.Fatal(err)
	}
	return NewRing(b, s, slog.New(slog.DiscardHandler))
}

// TestPowerCuts cuts the power after each write of each step, with torn sectors, on a device that
// had other contents. The next step then starts from what is left.
func TestPowerCuts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(1, 2))
		for range 20 {
			disk, state := newDisk(), State{}
			disk.Corrupt(offset(0), 2*format.SmallSize)
			for state.generation < 8 {
				next := state.Finish()
				if mode := state.Mode(); mode == Off {
					next, _ = state.Begin(OpOn)
				} else if mode == On {
					next, _ = state.Begin(OpOff + Op(rng.IntN(2)))
				}
				var cuts []*simdisk.Disk
				disk.OnWrite(func(simdisk.FaultOp) { cuts = append(cuts, disk.Crash(rng, 50)) })
				if err := blocksOn(disk).write(next); err != nil {
					t.Fatal(err)
				}
				if c := blocksOn(disk.Crash(rng, 0)).Read(); c[0].State != next || c[1].State != next {
					t.Fatalf("after writing %v: %v", next, c)
				}
				old, chosen := state, rng.IntN(len(cuts))
				for i, cut := range cuts {
					got, err := blocksOn(cut).Load(&noSlots)
					if err != nil || got != next && got != old && (old.generation != 0 || got.Mode() != Off) {
						t.Fatalf("from %v to %v, write %d: %v, %v", old, next, i, got, err)
					}
					if i == chosen {
						disk, state = cut, got
					}
				}
			}
		}
	})
}

// TestDamageKeepsTheKey damages each byte of the head of one block, then of both.
func TestDamageKeepsTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t, OpOn)
		for at := range int64(160) {
			for first := range 2 {
				disk := r.blocks.Dev.(*simdisk.Disk).Clone()
				disk.Corrupt(offset(first)+at, 1)
				if got, err := blocksOn(disk).Load(&noSlots); err != nil || got != r.State() {
					t.Fatalf("byte %d of one block: %v, %v", at, got, err)
				}
				disk.Corrupt(offset(1-first)+at, 1)
				if got, err := blocksOn(disk).Load(&noSlots); !errors.Is(err, ErrDamaged) {
					t.Fatalf("byte %d of both blocks: %v, %v", at, got, err)
				}
			}
		}
	})
}

func TestSyncRewritesADamagedBlock(t *testing.T) {
	r := newRing(t, OpOn)
	r.blocks.Dev.(*simdisk.Disk).Corrupt(offset(0)+60, 1)
	if err := r.Sync(func() error { return os.ErrPermission }); !errors.Is(err, os.ErrPermission) {
		t.Errorf("a server that may not write: %v", err)
	}
	if err := r.Sync(func() error { return nil }); err != nil {
		t.Fatal(err)
	}
	if c := r.blocks.Read(); c[0].State != r.State() || c[1].State != r.State() {
		t.Errorf("blocks %v", c)
	}
}

func TestKeyOfAnotherVolume(t *testing.T) {
	for _, change := range []func(*Blocks){func(b *Blocks) { b.Fsid++ }, func(b *Blocks) { b.UUID[0]++ }} {
		b := newRing(t, OpOn).blocks
		change(&b)
		if s, err := b.Load(&noSlots); err != nil || s != (State{}) {
			t.Errorf("%v, %v", s, err)
		}
	}
}

// TestSecretStaysHidden: it is not printed, and not on the device after a rotation or off.
func TestSecretStaysHidden(t *testing.T) {
	for _, op := range []Op{OpRotate, OpOff} {
		r := newRing(t, OpOn)
		secret := r.State().current.Secret
		c := r.blocks.Read()
		text := fmt.Sprintf("%v %+v %#v %x", c, c, c, c[0].State)
		if strings.Contains(text, hex.EncodeToString(secret[:])) || strings.Contains(text, "Secret") {
			t.Errorf("printed %s", text)
		}
		if _, err := r.blocks.Change(&noSlots, op); err != nil {
			t.Fatal(err)
		}
		buf := block.AlignedBuf(2 * format.SmallSize)
		if err := block.ReadAt(r.blocks.Dev, buf, offset(0)); err != nil || bytes.Contains(buf, secret[:]) {
			t.Errorf("%s has left the secret, or failed: %v", op, err)
		}
		block.FreeBuf(buf)
	}
}

// FuzzParsers gives the same bytes to each parser of the package.
func FuzzParsers(f *testing.F) {
	r := newRing(f, OpOn)
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(r.blocks.Dev, buf, offset(0)); err != nil {
		f.Fatal(err)
	}
	f.Add(bytes.Clone(buf[:144]))
	f.Add([]byte("rotate 7"))
	f.Add(append([]byte("sfCluKey"), make([]byte, DatagramSize-8)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		whole := make([]byte, format.SmallSize)
		copy(whole, b)
		var m format.NetOpenInoMap
		copy(format.Bytes(&m)[16:], b)
		if report, err := ParseAnswer(m.Bits); err == nil && report.Mode == "" {
			t.Error("an answer without a mode")
		}
		format.SetChecksum(whole)
		if s, damaged := r.blocks.decode(whole, FirstBlkno); s.generation != 0 {
			if damaged || len(r.derive(s).forms) == 0 {
				t.Errorf("state %v, damaged %t", s, damaged)
			}
		}
		if _, ok := r.Open(b); ok {
			t.Error("a datagram has passed without the key")
		}
		if req, err := ParseText(string(b)); err == nil {
			if back, ok := ParseRequest(req.Args()); !ok || back != req {
				t.Errorf("%v came back as %v", req, back)
			}
		}
	})
}
