// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"errors"
	"syscall"
	"testing"
)

var errCause = errors.New("the error of the attempt")

// waitCase is one combination of facts, and what has come of it.
type waitCase struct {
	waitFacts
	inGroup, unserved, fromNFS, isShareFull bool // the answers to the questions

	mode      waitMode
	err       error
	questions int // that may cost a system call
	shares    int // that were taken
}

// forWaitCases decides each combination of the facts.
func forWaitCases(fn func(c *waitCase)) {
	var c waitCase
	facts := []*bool{
		&c.onlyReads, &c.isReadahead, &c.hasPages, &c.canDefer, &c.isAttached, &c.isCrowded, &c.isExport, &c.isSnapshot,
		&c.hasAgent, &c.inGroup, &c.unserved, &c.fromNFS, &c.isShareFull,
	}
	ask := func(answer bool) bool {
		c.questions++
		return answer
	}
	questions := waitQuestions{
		mayRecall:  func() bool { return ask(!c.inGroup) },
		isUnserved: func() bool { return ask(c.unserved) },
		isNFS:      func() bool { return ask(c.fromNFS) },
		takeShare: func() bool {
			if !c.isShareFull {
				c.shares++
			}
			return ask(!c.isShareFull)
		},
	}
	for _, need := range []need{needsRecall, needsHealing, needsSpace, needsPages} {
		for bits := range 1 << len(facts) {
			c = waitCase{need: need, cause: errCause}
			for i, fact := range facts {
				*fact = bits>>i&1 != 0
			}
			c.mode, c.err = chooseWait(c.waitFacts, questions)
			fn(&c)
		}
	}
}

// waitPromise is a promise of the manual for one case.
type waitPromise struct {
	name           string
	applies, holds bool
}

func waitPromises(c *waitCase) []waitPromise {
	isRecall := c.need == needsRecall
	isHealing := c.need == needsHealing
	isSpace := c.need == needsSpace
	isBrief := c.need == needsPages
	isData := isRecall || isHealing
	isAsleep := c.mode == sleeps || c.mode == sleepsWithLimit
	isGuess := c.isReadahead && !isSpace
	isHopeless := isData && c.isSnapshot || isRecall && c.onlyReads && c.unserved || isHealing && !c.hasAgent
	isBarred := isRecall && c.inGroup
	mayWait := !isGuess && !isHopeless && !isBarred
	needsShare := mayWait && !isBrief && !c.fromNFS && !(isData && c.canDefer)
	isChange := isData && !c.onlyReads && !c.hasPages && !c.isAttached
	isLiveRecall := isRecall && !isGuess && !c.isSnapshot
	isUnserved := isLiveRecall && isHopeless && !isBarred
	mayDeferPages := c.canDefer && c.isCrowded
	return []waitPromise{
		{"only a failure has an error", true, (c.mode == fails) == (c.err != nil)},
		{"no call waits for what cannot come", isHopeless, c.mode == fails},
		{"no call fails without a reason", c.mode == fails, !mayWait || needsShare && c.isShareFull},
		{"readahead fails at no cost", isGuess, c.mode == fails && c.questions == 0},
		{"Linux repeats its readahead", isGuess && c.hasPages, c.err == syscall.EAGAIN},
		{"the archiver learns of offline data", isGuess && isRecall, c.err == syscall.EAGAIN},
		{"the archiver learns of a bad chunk", isGuess && isHealing && !c.hasPages, c.err == errCause},
		{"a bad chunk keeps its error", isHealing && isHopeless && !isGuess, c.err == errCause},
		{"a snapshot gives EIO", isRecall && !isGuess && c.isSnapshot, errors.Is(c.err, syscall.EIO)},
		{"the group norecall gets EACCES", isLiveRecall && isBarred, c.err == syscall.EACCES},
		{"a read-only mount gives ENODATA", isUnserved && !c.fromNFS, c.err == syscall.ENODATA},
		{"NFS gets EIO in place of ENODATA", isUnserved && c.fromNFS, c.err == syscall.EIO},
		{"exactly the NFS server gets JUKEBOX", mayWait && !isBrief, (c.mode == jukebox) == c.fromNFS},
		{"a wait for pages costs nothing", isBrief, c.questions == 0 && c.mode != jukebox},
		{"only a crowd for pages is deferred", mayWait && isBrief, (c.mode == isDeferred) == mayDeferPages},
		{"a read is deferred if it can be", mayWait && isData && !c.fromNFS, (c.mode == isDeferred) == c.canDefer},
		{"a wait for space is never deferred", isSpace, c.mode != isDeferred},
		{"a long sleep takes one share", isAsleep && !isBrief, c.shares == 1},
		{"nothing else takes a share", !isAsleep, c.shares == 0},
		{"a full share gives EAGAIN for data", needsShare && c.isShareFull && isData, c.err == syscall.EAGAIN},
		{"a full share leaves ENOSPC", needsShare && c.isShareFull && isSpace, c.err == errCause},
		{"exactly an export limits a change", isAsleep, (c.mode == sleepsWithLimit) == (c.isExport && isChange)},
	}
}

func TestEveryChoiceOfWait(t *testing.T) {
	applied := map[string]bool{}
	forWaitCases(func(c *waitCase) {
		for _, p := range waitPromises(c) {
			applied[p.name] = applied[p.name] || p.applies
			if p.applies && !p.holds {
				t.Fatalf("not true: %s: %+v", p.name, *c)
			}
		}
	})
	for name, hasApplied := range applied {
		if !hasApplied {
			t.Errorf("no case tests that %s", name)
		}
	}
}
