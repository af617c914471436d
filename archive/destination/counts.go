// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/state"
)

// Each counter of verifications is a file DESTINATION.RESULT.COUNT in [state.CountsDir]. A
// rename changes it, and fails if another process was first. So processes on all hosts count
// without a lock, and a late one cannot lower a count. If a counter has several files, the greatest
// is valid.

// Results of a verification.
const (
	resultOK         = "ok"
	resultDamaged    = "damaged"    // wrong or gone
	resultUnreadable = "unreadable" // the destination has failed
)

// Verifications counts the copies that were read back or verified.
type Verifications struct {
	Destination string `json:"destination"`
	Result      string `json:"result"` // ok, damaged or unreadable
	Copies      uint64 `json:"copies"`
}

type countKey struct{ destination, result string }

// CountVerification counts in memory. The error is that of reading a copy.
func (set *Set) CountVerification(destination string, err error) {
	key := countKey{destination, resultOK}
	switch {
	case err == nil:
	case errors.Is(err, objects.ErrCold):
		return
	case IsLost(err):
		key.result = resultDamaged
	default:
		key.result = resultUnreadable
	}
	set.addUnsaved(key, 1)
}

func (set *Set) addUnsaved(key countKey, n uint64) {
	set.mu.Lock()
	defer set.mu.Unlock()
	set.unsaved[key] += n
}

// SaveCounts adds the counts in memory to those of the volume.
func (set *Set) SaveCounts() (err error) {
	set.mu.Lock()
	unsaved := set.unsaved
	set.unsaved = make(map[countKey]uint64)
	set.mu.Unlock()
	if len(unsaved) == 0 {
		return nil
	}
	for key, n := range unsaved {
		if addErr := set.addCount(key, n); addErr != nil {
			set.addUnsaved(key, n)
			err = env.Wrap(addErr, "count verifications in %s", set.dir.Path(state.CountsDir))
		}
	}
	return env.First(err, set.env.Volume.Commit()) // otherwise a crash would take back a count that a scrape has seen
}

func (set *Set) addCount(key countKey, n uint64) error {
	name := func(count uint64) string { return fmt.Sprint(key.destination, ".", key.result, ".", count) }
	for v := set.env.Volume; ; {
		dir, err := set.dir.Sub(state.CountsDir)
		if err != nil {
			return err
		}
		counts, err := set.readCounts()
		if err != nil {
			return err
		}
		if old, ok := counts[key]; ok {
			if err := v.Rename(dir, name(old), dir, name(old+n)); !env.Is(err, unix.ENOENT, unix.ESTALE, unix.EEXIST) {
				return err
			}
		} else if _, err := state.MakeFile(v, dir, name(0)); env.Ignore(err, unix.EEXIST, unix.ENOENT) != nil {
			return err
		}
	}
}

func (set *Set) readCounts() (map[countKey]uint64, error) {
	_, list, err := set.dir.List(state.CountsDir)
	counts := make(map[countKey]uint64)
	for _, e := range list {
		if parts := strings.Split(e.Name, "."); len(parts) == 3 {
			if n, err := strconv.ParseUint(parts[2], 10, 64); err == nil && fmt.Sprint(n) == parts[2] {
				key := countKey{parts[0], parts[1]}
				counts[key] = max(counts[key], n)
			}
		}
	}
	return counts, err
}

// Verifications returns all results for each destination of the policy: increase() of Prometheus
// misses the first step of a series that does not start at 0.
func (set *Set) Verifications() (list []Verifications, _ error) {
	counts, err := set.readCounts()
	for _, name := range set.dir.Policy().Names() {
		for _, result := range []string{resultOK, resultDamaged, resultUnreadable} {
			list = append(list, Verifications{name, result, counts[countKey{name, result}]})
		}
	}
	return list, err
}
