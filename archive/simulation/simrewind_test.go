// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"scoutfs/archive/objects"
	"scoutfs/archive/users"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// simPast is a file that was overwritten, outside of the model of the writers.
type simPast struct {
	at   time.Time // when the archive had the good contents; zero if it never had
	made []string  // the files that an undelete of that time has acknowledged
}

const simPastOwner = 999

var simGood, simBad = Contents("good", 3000), Contents("bad", 3000)

// rewindStep overwrites a file, and brings its old contents back beside a dump.
func (r *simRun) rewindStep() {
	var at time.Time
	isCold := false // the first backup has failed, since a rotten copy needs a cold one
	for i, data := range [][]byte{simGood, simBad} {
		err := r.a.host().Try(func(u simtest.User) {
			u.As(simPastOwner, simPastOwner).Write("past/f", data)
			u.Sync()
		})
		if err != nil {
			return
		}
		r.together(0, r.try("backup", r.a, RunNow, func(err error) {
			r.locked(func() {
				isCold = isCold || i == 0 && err != nil && strings.Contains(err.Error(), objects.ErrCold.Error())
				if err == nil && i == 0 && at.IsZero() {
					at = time.Now().Add(time.Second)
				}
			})
		}))
		time.Sleep(2 * time.Second)
	}
	r.locked(func() { r.past.at = at })
	r.together(1, r.rewind("then", r.b), r.must("dump", r.a, Task("dump")))
	if s := r.pastNow(); len(s.made) == 0 && !r.hasFired() && !isCold {
		r.problem("the old contents do not come back")
	}
}

func (r *simRun) pastNow() (p simPast) {
	r.locked(func() { p = simPast{r.past.at, slices.Clone(r.past.made)} })
	return p
}

// rewind returns a job that puts the old contents into a directory.
func (r *simRun) rewind(to string, m *simMachine) simJob {
	at := r.pastNow().at
	if at.IsZero() {
		return func(func()) {}
	}
	c := UndeleteAt("past/f", at, to)
	if r.seed/2%2 == 1 { // the owner does it, and gives way to a repack
		to = "past/" + to
		c = SearchBy(simPastOwner, users.OpUndelete, "past/f", at, to, new(SearchResult))
	}
	return r.try("rewind", m, c, func(err error) {
		if err == nil {
			r.locked(func() { r.past.made = append(r.past.made, to+"/f") })
		}
	})
}

// checkPast checks that each file that has come back still has its data, whatever was repacked.
func (s *simSnapshot) checkPast(after string, found []*simFound, required []string) {
	for _, g := range found {
		isBad := bytes.Equal(g.data, simBad) && (g.names[0] == "past/f" || s.run.hasFired()) // clocks may jump
		isCutShort := g.names[0] == "past/f" && s.run.hasFired() && !g.isOffline
		if !bytes.Equal(g.data, simGood) && !isBad && !isCutShort {
			s.problem("after %s, %v does not have the contents of its time", after, g.names)
		}
		required = slices.DeleteFunc(slices.Clone(required), func(name string) bool { return name == g.names[0] })
	}
	if len(required) > 0 {
		s.problem("after %s, %v is gone", after, required)
	}
}
