// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package coherence

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/format"
)

// round is one pass over the directories that another mount may have moved. Only one runs at a
// time, so that no late reply of an older one can take a directory back to a former parent.
type round struct {
	failed []format.Ino // the directories that have made calls fail
	done   chan struct{}
}

// joinRoundLocked returns a round that has not begun yet, and that moves ino.
func (n *NameRules) joinRoundLocked(ino format.Ino) *round {
	p := &n.places
	if p.next == nil {
		p.next = &round{done: make(chan struct{})}
	}
	if !slices.Contains(p.next.failed, ino) {
		p.next.failed = append(p.next.failed, ino)
	}
	if !p.isMoving {
		p.isMoving = true
		n.tasks.Go(n.runRounds)
	}
	return p.next
}

func (n *NameRules) runRounds() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for p := &n.places; p.next != nil; {
		r := p.next
		p.next = nil
		n.unlocked(func() { n.moveAll(r.failed) })
		close(r.done)
	}
	n.places.isMoving = false
}

// maxMovers is how many directories a round handles at once. They share each wait for a cluster
// lock and for the kernel's locks, which can take as long as the renames of all other threads.
const maxMovers = 64

// errNameHeld says that the kernel may have another directory under a name that a move needs.
var errNameHeld = errors.New("another directory has to move first")

// mover brings the kernel's directories to their present parents.
type mover struct {
	names    *NameRules
	deadline time.Time
	holders  map[Name]format.Ino // the directories that the kernel may have under a wrong name
	isSerial bool                // only one task is left, so it may move a holder and change holders
}

// moveAll moves the directories that have made calls fail, and all others that have another parent.
// The calls may meet those too, and the kernel would not repeat them again.
func (n *NameRules) moveAll(failed []format.Ino) {
	m := mover{names: n, deadline: time.Now().Add(moveWait.Duration), holders: make(map[Name]format.Ino)}
	doubted := make(map[format.Ino]place)
	n.mu.Lock()
	for ino := range n.places.suspects {
		if p := n.places.of[ino]; p.unsure || n.leases.isLostSince(p.name.Dir, p.losses) {
			doubted[ino] = p
			m.holders[p.name] = ino
		}
	}
	n.mu.Unlock()
	for _, ino := range failed {
		delete(doubted, ino)
	}
	inos := slices.Concat(failed, slices.Sorted(maps.Keys(doubted)))
	errs := make([]error, len(inos))
	n.eachAtOnce(len(inos), func(i int) {
		if p, isDoubted := doubted[inos[i]]; isDoubted && !p.unsure {
			errs[i] = m.verify(inos[i], p)
		} else {
			errs[i] = m.move(inos[i], 0)
		}
	})
	m.isSerial = true
	for i, ino := range inos {
		if errs[i] == errNameHeld {
			_ = m.move(ino, 0)
		}
	}
}

// eachAtOnce calls fn with each number below count, in up to maxMovers tasks.
func (n *NameRules) eachAtOnce(count int, fn func(int)) {
	var next atomic.Int64
	var tasks []chan struct{}
	for range min(count, maxMovers) {
		done := make(chan struct{})
		tasks = append(tasks, done)
		n.tasks.Go(func() {
			defer close(done)
			for i := next.Add(1) - 1; i < int64(count); i = next.Add(1) - 1 {
				fn(int(i))
			}
		})
	}
	for _, done := range tasks {
		n.tasks.Wait(noLimit, done, nil)
	}
}

// verify moves a directory if it has left the parent of p, and otherwise ends the doubt.
func (m *mover) verify(ino format.Ino, p place) error {
	n := m.names
	q := n.Begin(p.name.Dir)
	// IsRemoved takes the directory's own lock back, so that the mount notices the next move.
	if !n.volume.IsRemoved(ino, m.deadline) && !n.volume.LeadsTo(p.name, ino, m.deadline) {
		return m.move(ino, p.name.Dir)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.places.of[ino] == p && time.Now().Before(m.deadline) {
		n.placeLocked(ino, p.name, q.losses)
	}
	return nil
}

// move looks up the path of a directory, unless that is removed or its parent is still oldParent.
func (m *mover) move(ino, oldParent format.Ino) error {
	n := m.names
	for time.Now().Before(m.deadline) {
		path := n.volume.PathOf(ino, m.deadline)
		if len(path) == 0 || path[len(path)-1].Dir == oldParent {
			return nil
		}
		if err := m.walk(path, ino); !errors.Is(err, syscall.ESTALE) && !errors.Is(err, syscall.EINTR) {
			return err
		}
		n.tasks.Wait(lookupPause, nil, nil)
	}
	return syscall.ETIMEDOUT
}

// walk starts at the root, because the kernel moves no directory below its own descendant.
func (m *mover) walk(path []Name, last format.Ino) error {
	for i, name := range path {
		ino := last
		if i+1 < len(path) {
			ino = path[i+1].Dir
		}
		// The lookup would unmount all that is below another directory which still has this name.
		if holder, ok := m.holders[name]; ok && holder != ino {
			if !m.isSerial {
				return errNameHeld
			}
			delete(m.holders, name)
			_ = m.move(holder, 0) // the name is needed in any case
		}
		if err := m.bring(ino, name); err != nil {
			return err
		}
	}
	return nil
}

// bring gives a directory its name in the kernel. Threads that take turns at the kernel's locks
// could keep a lookup out for ever, so after a refusal it queues for the locks as they do.
func (m *mover) bring(ino format.Ino, name Name) error {
	conn := m.names.conn
	if err := conn.LookUp(name); !errors.Is(err, syscall.ESTALE) {
		return err
	}
	_ = conn.MoveName(ino, name) // it fails for a mount point, which only a lookup can move
	return conn.LookUp(name)
}
