// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package ownership

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"scoutfs/archive/container"
)

// The generations of this volume, of an earlier owner, and of a volume that was never one.
const self, earlier, bidder container.Sum = 1, 2, 3

var (
	errNoAnswer = errors.New("no answer")
	bid         = Stranger{"1", "bid", bidder}
)

// vary returns each of the facts with each of the values.
func vary[T any](all []Facts, field func(*Facts) *T, values ...T) (varied []Facts) {
	for _, f := range all {
		for _, value := range values {
			*field(&f) = value
			varied = append(varied, f)
		}
	}
	return varied
}

func allFacts() []Facts {
	lists := [][]Stranger{nil}
	for _, s := range []Stranger{bid, {"2", "object", 0}, {"3", "dump of a clone", self}, {"4", "late dump", earlier}} {
		for _, list := range lists {
			lists = append(lists, append(slices.Clone(list), s))
		}
	}
	all := []Facts{{Address: "/store", Mount: "/mnt", Generation: self}}
	all = vary(all, func(f *Facts) *bool { return &f.IsRestoring }, false, true)
	all = vary(all, func(f *Facts) *Divergence { return &f.Noted },
		Divergence{}, Divergence{Owner: earlier}, Divergence{ID: "0", Key: "noted"})
	all = vary(all, func(f *Facts) *error { return &f.Failure }, nil, errNoAnswer)
	all = vary(all, func(f *Facts) *bool { return &f.IsOwnerDamaged }, false, true)
	all = vary(all, func(f *Facts) *container.Sum { return &f.Owner }, 0, self, earlier, bidder)
	all = vary(all, func(f *Facts) *bool { return &f.IsAudited }, false, true)
	all = vary(all, func(f *Facts) *[]Stranger { return &f.Strangers }, lists...)
	return vary(all, func(f *Facts) *[]container.Sum { return &f.AllOwners }, nil, []container.Sum{earlier, self})
}

// promises returns what must hold for a verdict, without the use of its state.
func promises(f Facts, v Verdict) map[string]bool {
	isSeen := f.Failure == nil
	isNamed := isSeen && f.Owner == self
	isOfAnother := isSeen && f.Owner > self
	isHarmless := func(s Stranger) bool { return s == bid && f.AllOwners != nil }
	harmful := slices.DeleteFunc(slices.Clone(f.Strangers), isHarmless)
	hasForked := isNamed && len(harmful) > 0
	isProven := isNamed && f.IsAudited && !hasForked
	isFree := isSeen && f.Owner == 0
	isIllegible := !isSeen && f.IsOwnerDamaged
	note := f.Noted
	switch {
	case isProven:
		note = Divergence{}
	case hasForked:
		note = Divergence{ID: harmful[0].ID, Key: harmful[0].Key}
	case isOfAnother && !f.IsRestoring:
		note = Divergence{Owner: f.Owner}
	}
	advises := errors.Is(v.Refusal, ErrDiverged) && strings.Contains(v.Refusal.Error(), "init --take-over /mnt")
	return map[string]bool{
		"only a proven owner writes":             (v.Refusal == nil) == isProven,
		"a failure is reported as it is":         isSeen || v.Refusal == errNoAnswer,
		"only a finding changes the note":        v.Divergence == note,
		"only a finding advises a take-over":     advises == (isFree || isOfAnother || hasForked),
		"init claims only what has no owner":     v.MayClaim(false) == isFree,
		"a take-over claims nothing unseen":      v.MayClaim(true) == (isFree || isOfAnother || isIllegible),
		"health is in doubt without any finding": (v.Doubt() == nil) == (isProven || isOfAnother || hasForked),
	}
}

func TestEveryCombination(t *testing.T) {
	reached := make(map[State]bool)
	for _, f := range allFacts() {
		v := Judge(f)
		reached[v.State] = true
		for promise, holds := range promises(f, v) {
			if !holds {
				t.Fatalf("%s: but %+v gives %+v", promise, f, v)
			}
		}
	}
	if len(reached) != int(Own)+1 {
		t.Errorf("only these states are reached: %v", reached)
	}
}
