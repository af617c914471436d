// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package btree

import (
	"sync"

	"scoutfs/format"
)

const (
	maxAhead = 32 // the most leaves that one read adds to its batch: 2 MiB
	nearby   = 32 // the number of leaves on each side of a leaf that are its neighbours
	growth   = 4  // leaves to read ahead for each neighbour that a scan has used
	fewUses  = 2  // the number of first lookups in a leaf that take only a few items from it
	scanRun  = 4  // lookups count as a scan when they have entered so many leaves in a row
)

// Reading ahead costs credit. It pays for itself if four of five leaves are used, and guesses that
// always fail add only a sixteenth to the reads.
const (
	leafCost   = 16
	hitReward  = 20 // the credit for a leaf that was read ahead and is then used
	missReward = 1  // the credit for a leaf that a scan has to wait for
)

// guess is a reason for reading ahead. Each has its own credit, so that one that fails does not
// stop the others.
type guess uint8

const (
	noGuess guess = iota
	inOrder       // a scan goes from leaf to leaf
	around        // a scan jumps between neighbours
	entries       // a listing continues in the same directory
	names         // a program uses the names that it has listed
	guesses
)

// leafUse is what has happened to a leaf lately.
type leafUse struct {
	ahead   guess // why it was read ahead, if it was not used yet
	uses    uint8 // the number of reads of any kind, up to fewUses
	scanned bool  // a scan has used it
	run     uint8 // how many leaves in a row, up to this one, were entered at their start
}

// history decides which leaves are read ahead, and how much is taken from a leaf. It affects only
// the cost of a read.
type history struct {
	size   int // blocks that the cache has room for
	cached func(format.BlockRef) bool

	mu sync.Mutex
	// When young has as many leaves as the cache, it replaces old.
	young, old map[format.BlockRef]leafUse // guarded by mu
	credit     [guesses]int                // guarded by mu
	listedDir  uint64                      // the last directory with a listing of several leaves; guarded by mu
	// listed counts the leaves of that listing, minus the leaves of the directory's names that were
	// read ahead. It is guarded by mu.
	listed int
}

func (h *history) init(size int, cached func(format.BlockRef) bool) {
	h.size, h.cached = size, cached
	for g := range guesses {
		h.credit[g] = h.maxCredit()
	}
	h.young, h.old = make(map[format.BlockRef]leafUse), make(map[format.BlockRef]leafUse)
}

// maxCredit pays for a quarter of the cache, or in a small cache for two batches.
func (h *history) maxCredit() int { return max(h.size/4, 2*h.batch()) * leafCost }

func (h *history) batch() int { return min(maxAhead, h.size/3) }

func (h *history) rewardLocked(g guess, amount int) {
	h.credit[g] = min(h.credit[g]+amount, h.maxCredit())
}

func (h *history) getLocked(ref *format.BlockRef) (use leafUse, known bool) {
	if use, known = h.young[*ref]; !known {
		use, known = h.old[*ref]
	}
	return use, known
}

func (h *history) putLocked(ref *format.BlockRef, use leafUse) {
	h.young[*ref] = use
	if len(h.young) >= h.size {
		h.young, h.old = h.old, h.young
		clear(h.young)
	}
}

// visit notes that q is about to use the leaf in a slot of the parent n, and completes q.
func (h *history) visit(n *node, slot uint16, q *request) {
	h.mu.Lock()
	defer h.mu.Unlock()
	ref := n.child(slot)
	use, _ := h.getLocked(ref)
	scan, listing := q.scan, hasType(&q.key, format.TypeReaddir)
	if prev := n.prev(slot); prev != 0 && follows(&n.item(prev).Key, &q.key) {
		before, _ := h.getLocked(n.child(prev))
		use.run = min(before.run+1, scanRun)
		scan = scan || use.run == scanRun
		if q.scan && listing {
			h.noteListingLocked(q.key.First)
		}
	}
	switch {
	case h.cached(*ref):
		h.rewardLocked(use.ahead, hitReward)
	case scan && listing && use.run > 0 && n.item(slot).Key.First == q.key.First:
		h.chooseLocked(n, slot, q, entries, maxAhead)
	case scan && !listing && use.run > 1:
		h.chooseLocked(n, slot, q, inOrder, growth*h.scannedNearLocked(n, slot))
	case scan:
		h.chooseLocked(n, slot, q, around, growth*h.scannedNearLocked(n, slot))
	case hasType(&q.key, format.TypeDirent) && q.key.First == h.listedDir:
		// Names are sorted by their hashes, so a program that works through a listing needs their
		// leaves in no order.
		h.listed -= h.chooseLocked(n, slot, q, names, h.listed)
	}
	q.few = q.few || !scan && !use.scanned && use.uses < fewUses
	h.putLocked(ref, leafUse{uses: min(use.uses+1, fewUses), scanned: use.scanned || scan, run: use.run})
}

func (h *history) noteListingLocked(dir uint64) {
	if h.listedDir != dir {
		h.listedDir, h.listed = dir, 1
	}
	h.listed++
}

// scannedNearLocked counts the neighbours of a leaf that scans have used. The exact order does not
// matter: a walk of a directory tree jumps between the lock groups of its directories.
func (h *history) scannedNearLocked(n *node, slot uint16) (count int) {
	for _, step := range [...]func(*node, uint16) uint16{(*node).next, (*node).prev} {
		for i, at := 0, step(n, slot); i < nearby && at != 0; i, at = i+1, step(n, at) {
			if use, _ := h.getLocked(n.child(at)); use.scanned {
				count++
			}
		}
	}
	return count
}

// chooseLocked adds up to want neighbours of a leaf to q.ahead, and returns how many. It prefers
// those that follow.
func (h *history) chooseLocked(n *node, slot uint16, q *request, g guess, want int) (count int) {
	h.rewardLocked(g, missReward)
	want = min(want, h.credit[g]/leafCost, h.batch()-len(q.ahead))
	s := g.span(&q.key)
	take := func(at uint16) {
		// A known leaf that is not cached has either been used, or was damaged, or found no room.
		ref := n.child(at)
		if _, known := h.getLocked(ref); !known && !h.cached(*ref) {
			h.putLocked(ref, leafUse{ahead: g})
			q.ahead = append(q.ahead, *ref)
			count++
		}
	}
	for i, at := 0, slot; i < nearby && count < want && n.item(at).Key.Less(&s.hi); i++ {
		if at = n.next(at); at == 0 {
			break
		}
		take(at)
	}
	for i, at := 0, slot; i < nearby && count < want; i++ {
		if at = n.prev(at); at == 0 || n.item(at).Key.Less(&s.lo) {
			break
		}
		take(at)
	}
	h.credit[g] -= count * leafCost
	return count
}

// follows reports whether key is the next thing after a leaf that ends at last: the next inode, or
// the next position among items of one type.
func follows(last, key *format.Key) bool {
	switch {
	case key.Zone != last.Zone, hasType(key, format.TypeDirent):
		return false
	case hasType(key, format.TypeInode):
		return key.First-last.First <= 1
	}
	return key.First == last.First && (key.Type != last.Type || key.Second-last.Second <= 1)
}

func hasType(key *format.Key, typ uint8) bool { return key.Zone == format.ZoneFS && key.Type == typ }

// span is the keys that are worth reading ahead at key.
func (g guess) span(key *format.Key) span {
	s := span{*key, format.KeyMax}
	if g == entries || g == names || key.Zone != format.ZoneFS { // stay within one directory or one index
		s.hi.Zone, s.hi.First, s.hi.Type = key.Zone, key.First, key.Type
	}
	if g == names {
		s.lo = format.Key{Zone: key.Zone, First: key.First, Type: key.Type}
	}
	return s
}
