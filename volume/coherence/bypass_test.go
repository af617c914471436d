// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

func readFirstPage(k *Cache, ino format.Ino) {
	var r Transfer
	k.BeginRead(&r, Read{Ino: ino, N: pageSize})
	if r.End() {
		r.Replied()
	}
}

// TestDropsOfBypassingWrites counts the drops of many writes that arrive an hour after an event.
func TestDropsOfBypassingWrites(t *testing.T) {
	const writes = 2 * maxIdleDrops
	type step = func(*Cache, format.Ino)
	opens := func(k *Cache, ino format.Ino) { k.OpenWriter(ino, true) }
	closes, reads := (*Cache).CloseWriter, readFirstPage
	readsOther := func(k *Cache, ino format.Ino) { reads(k, ino+format.Ino(len(k.transfers))) }
	inheritsTwo := func(k *Cache, ino format.Ino) { k.RestoreWriters(map[format.Ino]int{ino: 2}) }
	for _, c := range []struct {
		event string
		steps []step
		want  int
	}{
		{"a read before the open", []step{reads, opens}, 0},
		{"a read of another file", []step{opens, readsOther}, 0},
		{"a read beside an earlier handle", []step{opens, reads, closes, opens}, 0},
		{"a read", []step{opens, reads}, maxIdleDrops + 1},
		{"a read and a second handle", []step{opens, reads, opens, closes}, maxIdleDrops + 1},
		{"an upgrade", []step{inheritsTwo, closes}, maxIdleDrops + 1},
		{"no known handle", nil, writes},
	} {
		synctest.Test(t, func(t *testing.T) {
			k, drops := countingCache()
			for _, step := range c.steps {
				step(k, theFile)
			}
			time.Sleep(time.Hour)
			for range writes {
				var w Transfer
				k.BeginWrite(&w, Write{Ino: theFile, N: 1, Bypass: true})
				k.written(&w, 1, 1)
				w.End()
			}
			if drops.n != c.want {
				t.Errorf("%d drops after %s, want %d", drops.n, c.event, c.want)
			}
			closes(k, theFile)
			if len(k.transfers.shard(theFile).written) > 0 {
				t.Errorf("the file stays in the table after %s", c.event)
			}
		})
	}
}

// The pages that were read count until their drop has ended, and so does a READ during that drop.
func TestReadWhileAllIsDropped(t *testing.T) {
	k, _ := countingCache()
	k.OpenWriter(theFile, true)
	readFirstPage(k, theFile)
	for range maxIdleDrops {
		k.transfers.countIdleDrop(theFile)
	}
	if !k.MayHavePages(theFile) {
		t.Error("the pages are forgotten before they are dropped")
	}
	readFirstPage(k, theFile)
	k.transfers.updateWritten(theFile, func(f *writtenFile) { f.clearing-- })
	if !k.MayHavePages(theFile) {
		t.Error("a READ during the drop is forgotten")
	}
}

// A page that buffered writes use stays, since its writeback could clear what they add.
func TestGrowDropsEmptyPage(t *testing.T) {
	for _, c := range []struct {
		buffered []bool // of each writable handle
		want     int
	}{{nil, 0}, {[]bool{false}, 1}, {[]bool{true}, 0}, {[]bool{true, false}, 0}} {
		k, drops := countingCache()
		for _, buffered := range c.buffered {
			k.OpenWriter(theFile, buffered)
		}
		k.Grow(theFile, 1)
		if drops.n != c.want {
			t.Errorf("%d drops beside the handles %v, want %d", drops.n, c.buffered, c.want)
		}
	}
}
