// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package past

import (
	"slices"
	"time"

	"scoutfs/archive/catalog"
	"scoutfs/archive/restore"
)

// maxTrees is how many trees stay open.
const maxTrees = 4

// tree is the names of one time, as one session shows them.
type tree struct {
	restore.State
	at      time.Time
	dispute error // the answer to a question on which the rival differs
	session *session
	visit   *visit // the last one that it has served
}

func (t *tree) close() {
	t.Close()
	t.session.release()
}

// agreed returns the answer to a question, unless the rival has another one.
func (t *tree) agreed(ask func(*catalog.Tree) ([]catalog.Node, error)) ([]catalog.Node, error) {
	nodes, err := ask(t.Tree)
	if err != nil || t.Rival == nil {
		return nodes, err
	}
	others, err := ask(t.Rival)
	if err != nil {
		return nil, err
	}
	if t.DigestOf(nodes...) != t.Rival.DigestOf(others...) {
		return nil, t.dispute
	}
	return nodes, nil
}

// serves reports whether a tree may answer for a visit. The tree of a past time stays for a whole
// visit, so that an object which arrives late changes nothing below a running program.
func (l *Library) serves(t *tree, v *visit) bool {
	wasPast := !t.at.IsZero() && !t.at.After(t.session.listed)
	hasAllDestinations := len(t.session.addresses) == len(l.o.Addresses)
	if t.visit == v && wasPast && hasAllDestinations {
		return true
	}
	return t.session == l.session && t.session.suits(v)
}

// inTree calls fn with the tree of a time, and after a failure with a new one.
func (l *Library) inTree(at time.Time, fn func(*tree) error) error {
	v, release := l.visits.hold(at)
	defer release()
	defer l.turn.Acquire()()
	ask := func(t *tree) error {
		err := fn(t)
		if isAnswer(err) {
			l.keepTree(t, v)
		} else {
			t.close()
		}
		return err
	}
	if t := l.takeTree(v); t != nil {
		if err := ask(t); isAnswer(err) {
			return err
		}
		l.endSession()
	}
	if l.session != nil && !l.session.suits(v) {
		l.endSession()
	}
	return l.inSession(func(s *session) error {
		t, err := l.openTree(s, at)
		if err != nil {
			return err
		}
		return ask(t)
	})
}

// takeTree takes the tree for a visit out of the list. It returns nil if none can serve.
func (l *Library) takeTree(v *visit) *tree {
	i := slices.IndexFunc(l.trees, func(t *tree) bool { return t.at.Equal(v.at) })
	if i < 0 {
		return nil
	}
	t := l.trees[i]
	l.trees = slices.Delete(l.trees, i, i+1)
	if !l.serves(t, v) {
		t.close()
		return nil
	}
	return t
}

// keepTree puts a tree into the list. If that is full, it closes a tree in which nothing is
// open, or otherwise the one that was used longest ago.
func (l *Library) keepTree(t *tree, v *visit) {
	t.visit = v
	if len(l.trees) == maxTrees {
		i := max(slices.IndexFunc(l.trees, func(t *tree) bool { return !l.visits.isHeld(t.visit) }), 0)
		l.trees[i].close()
		l.trees = slices.Delete(l.trees, i, i+1)
	}
	l.trees = append(l.trees, t)
}

// refresh makes the next question list the destinations again.
func (l *Library) refresh() {
	defer l.turn.Acquire()()
	for _, t := range l.trees {
		t.close()
	}
	l.trees = nil
	l.endSession()
}

func (l *Library) openTree(s *session, at time.Time) (*tree, error) {
	start := time.Now()
	from, err := l.openAsOf(s, at)
	if err != nil {
		return nil, err
	}
	state, err := from.Browse(l.ctx)
	if err != nil {
		return nil, err
	}
	t := &tree{State: state, at: at, session: s, dispute: from.Dispute()}
	s.users++
	s.cost = max(s.cost, time.Since(start))
	return t, nil
}
