// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"os"
	"testing"

	"scoutfs/format"
)

// pageDrops is a kernel that counts the notifications which drop pages.
type pageDrops struct {
	Conn
	n int
}

func (*pageDrops) IsAttached() bool                            { return true }
func (*pageDrops) DropsBypassed() bool                         { return true }
func (*pageDrops) Grow(format.Ino, uint64)                     {}
func (*pageDrops) Notify(_ *Limit, send func(), _ func() bool) { send() }

func (*pageDrops) SyncPages([]format.Ino) {}

func (p *pageDrops) InvalInode(_ format.Ino, off, _ int64) bool {
	if off >= 0 {
		p.n++
	}
	return true
}

func countingCache() (*Cache, *pageDrops) {
	k, p := new(Cache), new(pageDrops)
	k.Init(p, Goroutines{})
	return k, p
}

// TestListingEvents lets each event happen while the kernel has yet to store a reply, and after the
// directory was closed. A wrong listing is dropped before its end, and the next handle keeps
// neither that nor one whose entries would each need a request.
func TestListingEvents(t *testing.T) {
	const dir, file, other = format.RootIno, 3 * format.LockGroup, 4 * format.LockGroup
	for _, c := range []struct {
		what        string
		event       func(k *Cache, d *Directory)
		wrong, kept bool
	}{
		{"nothing", func(*Cache, *Directory) {}, false, true},
		{"a loss elsewhere", func(k *Cache, _ *Directory) { k.NoteLoss(other) }, false, true},
		{"a revocation", func(k *Cache, _ *Directory) { k.InvalidateInode(dir, true) }, true, false},
		{"an ioctl", func(k *Cache, _ *Directory) { k.InvalidateInode(dir, false) }, true, false},
		{"a change", func(_ *Cache, d *Directory) { d.Version++ }, true, false},
		{"an upgrade", func(k *Cache, _ *Directory) { k.Restore(k.State()) }, true, false},
		{"a day", func(_ *Cache, d *Directory) { d.AtimeDue = true }, false, false},
		{"a file's revocation", func(k *Cache, _ *Directory) { k.InvalidateInode(file, true) }, false, false},
		{"a read", func(k *Cache, _ *Directory) { k.BeginRead(new(Transfer), Read{Ino: file}) }, false, false},
		{"a write", func(k *Cache, _ *Directory) { k.BeginWrite(new(Transfer), Write{Ino: file}) }, false, false},
	} {
		for _, early := range []bool{true, false} {
			k, drops := countingCache()
			d := Directory{Ino: dir, Known: true}
			k.OpenListing(d, 1)
			k.ExtendListing(dir, 1, 0, []Entry{{file, 1, 3}})
			if early {
				c.event(k, &d)
			}
			if use, keep := k.OpenListing(d, 2); use || !keep {
				t.Errorf("%s: a second handle touches the pages", c.what)
			}
			k.CloseListing(dir, 2)
			drops.n = 0
			k.EndListing(d, 1, 3)
			if (drops.n > 0) != (early && c.wrong) {
				t.Errorf("%s, early %t: %d drops at the end", c.what, early, drops.n)
			}
			k.CloseListing(dir, 1)
			if !early {
				c.event(k, &d)
			}
			for handle := range uint64(2) { // one that lists nothing changes nothing
				if use, keep := k.OpenListing(d, 3+handle); !use || keep != c.kept {
					t.Errorf("%s, early %t: use %t, keep %t", c.what, early, use, keep)
				}
				k.CloseListing(dir, 3+handle)
			}
		}
	}
}

func TestListingSize(t *testing.T) {
	page := os.Getpagesize()
	for _, c := range [][3]int{{0, 1, 32}, {0, 9, 40}, {page - 32, 8, page}, {page - 32, 9, page + 40}} {
		if got := sizeWithEntry(c[0], c[1]); got != c[2] {
			t.Errorf("%d bytes and a name of %d take %d, want %d", c[0], c[1], got, c[2])
		}
	}
}
