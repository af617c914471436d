// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// smallBlocks is the end of the metadata device's single 4 KiB blocks: the format relies on
// atomic writes of these.
const smallBlocks = 128 << 10

// player makes images of the contents of recorded devices after a power cut.
type player struct {
	t       *testing.T
	base    [2]string // files before the recording
	events  []event
	at      int
	durable [2]map[int64][]byte // by page
	pending [2][]page           // written and not flushed, oldest first
}

type page struct {
	num  int64
	data []byte
}

func newPlayer(t *testing.T, base [2]string, events []event) *player {
	return &player{t: t, base: base, events: events, durable: [2]map[int64][]byte{{}, {}}}
}

// seek advances to event n.
func (p *player) seek(n int) {
	for ; p.at < n; p.at++ {
		e := &p.events[p.at]
		if e.flush {
			for _, w := range p.pending[e.disk] {
				p.durable[e.disk][w.num] = w.data
			}
			p.pending[e.disk] = nil
			continue
		}
		for at := 0; at+PageSize <= len(e.data); at += PageSize {
			p.pending[e.disk] = append(p.pending[e.disk], page{(e.off + int64(at)) / PageSize, e.data[at:][:PageSize]})
		}
	}
}

// image writes the contents of the devices after a power failure at this moment to paths. rng
// decides which of the unflushed writes are there.
func (p *player) image(paths [2]string, rng *rand.Rand) {
	p.t.Helper()
	how, torn := rng.IntN(4), rng.IntN(2) == 0
	for i, path := range paths {
		CopyImage(p.t, p.base[i], path)
		pages := maps.Clone(p.durable[i])
		for _, w := range keep(p.pending[i], how, rng) {
			if torn && rng.IntN(8) == 0 && (i != 0 || w.num*PageSize >= smallBlocks) {
				w.data = tear(p.durable[i][w.num], w.data, rng)
			}
			pages[w.num] = w.data
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			p.t.Fatal(err)
		}
		for _, num := range slices.Sorted(maps.Keys(pages)) {
			if _, err := f.WriteAt(pages[num], num*PageSize); err != nil {
				p.t.Fatal(err)
			}
		}
		if err := f.Close(); err != nil {
			p.t.Fatal(err)
		}
	}
}

func keep(pending []page, how int, rng *rand.Rand) (kept []page) {
	switch how {
	case 0:
		return nil
	case 1:
		return pending[:rng.IntN(len(pending)+1)]
	}
	pct := rng.IntN(101)
	for _, w := range pending {
		if rng.IntN(100) < pct {
			kept = append(kept, w)
		}
	}
	return kept
}

// tear mixes pieces of two versions of a page.
func tear(before, after []byte, rng *rand.Rand) []byte {
	mixed := slices.Clone(after)
	for at := 0; at < PageSize; at += TornSize {
		switch {
		case rng.IntN(2) == 0:
		case before == nil:
			clear(mixed[at : at+TornSize])
		default:
			copy(mixed[at:at+TornSize], before[at:])
		}
	}
	return mixed
}

// TestPowerCuts records the requests of a daemon under load to its devices, cuts the power at
// random moments of the recording, and mounts the resulting images.
func TestPowerCuts(t *testing.T) {
	for _, kind := range []string{"files", "loops", "zerocopy"} {
		t.Run(kind, func(t *testing.T) { powerCuts(t, kind) })
	}
}

func powerCuts(t *testing.T, kind string) {
	seed, rng := Seeded(t)
	v := Unformatted(t)
	v.Must("mkfs", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	v.Damaged = true // the files change below it
	dir := OpenDir(t)
	base := [2]string{filepath.Join(dir, "meta"), filepath.Join(dir, "data")}
	for i, p := range []string{v.Meta, v.Data} {
		CopyImage(t, p, base[i])
	}
	r := newRecorder(t, [2]string{v.Meta, v.Data})
	v.Meta, v.Data = r.path(0), r.path(1)
	if kind != "files" {
		v.Loops()
	}
	t.Cleanup(v.Cleanup) // runs before the recorder ends
	if kind == "zerocopy" {
		v.Options = kind
		v.Mount().NeedZeroCopy()
	} else {
		v.Mount()
	}
	l := begin(v, "p", seed, r.pos)
	time.Sleep(1500 * time.Millisecond)
	v.Kill() // the host's registry then has proof of its death, for all images
	l.wait()
	p := newPlayer(t, base, r.recording())
	begun := l.actors[len(l.actors)-1].at[0]
	t.Logf("%d events, %d actions", len(p.events), l.done())
	image := [2]string{filepath.Join(dir, "meta.cut"), filepath.Join(dir, "data.cut")}
	cuts := make([]int, Rounds(t))
	for i := range cuts {
		cuts[i] = begun/2 + rng.IntN(len(p.events)-begun/2+1)
	}
	slices.Sort(cuts)
	for _, cut := range cuts {
		p.seek(cut)
		p.image(image, rand.New(rand.NewPCG(seed, uint64(cut))))
		mountCut(t, v, image, l, cut)
		if t.Failed() {
			t.Fatalf("after a cut at %d of %d", cut, len(p.events))
		}
	}
	t.Logf("campaign: power cuts on a real device path, %s: seed %d, %d events, %d actions, %d cuts",
		strings.TrimPrefix(t.Name(), "TestPowerCuts/"), seed, len(p.events), l.done(), len(cuts))
}

// mountCut mounts an image in the place of the recorded volume and compares.
func mountCut(t *testing.T, v *Volume, image [2]string, l *load, cut int) {
	t.Helper()
	c := *v
	c.Meta, c.Data = image[0], image[1]
	c.Check()
	c.Mount()
	for _, a := range l.actors {
		first, last := a.window(cut)
		if _, err := os.Lstat(a.dir); err != nil && a.at[0] > cut {
			continue // not created yet
		}
		if err := a.verify(first, last, false); err != nil {
			t.Errorf("%v", err)
		}
	}
	c.Sh("echo works > after; sync after; rm after")
	c.Umount()
	c.Check()
}
