// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/objects"
)

// Each counter of verifications is an empty file DESTINATION.RESULT.COUNT in countsDir. A rename changes it, and fails
// if another process was first, so processes on all hosts count without a lock and a late one cannot lower a count.
// If a counter has several files, the greatest count is valid.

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

// countVerification counts in memory. The error is that of reading a copy.
func (f *fetcher) countVerification(destination string, err error) {
	key := countKey{destination, resultOK}
	switch {
	case err == nil:
	case f.ctx.Err() != nil || errors.Is(err, objects.ErrCold):
		return
	case isLost(err):
		key.result = resultDamaged
	default:
		key.result = resultUnreadable
	}
	f.a.addUnsaved(key, 1)
}

func (a *Archive) addUnsaved(key countKey, n uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unsaved == nil {
		a.unsaved = make(map[countKey]uint64)
	}
	a.unsaved[key] += n
}

// saveCounts adds the counts in memory to those of the volume.
func (a *Archive) saveCounts() (err error) {
	a.mu.Lock()
	unsaved := a.unsaved
	a.unsaved = nil
	a.mu.Unlock()
	if len(unsaved) == 0 {
		return nil
	}
	for key, n := range unsaved {
		if addErr := addCount(a.path(countsDir), key, n); addErr != nil {
			a.addUnsaved(key, n)
			err = wrap(addErr, "count verifications in %s", a.path(countsDir))
		}
	}
	return cmp.Or(err, a.m.commit()) // else a crash would take back a count that a scrape has seen
}

func addCount(dir string, key countKey, n uint64) error {
	path := func(count uint64) string { return fmt.Sprint(dir, "/", key.destination, ".", key.result, ".", count) }
	for {
		counts, err := readCounts(dir)
		if err != nil {
			return err
		}
		if old, ok := counts[key]; ok {
			if err := unix.Rename(path(old), path(old+n)); err != unix.ENOENT {
				return err
			}
		} else if err := cmp.Or(ignore(os.Mkdir(dir, 0o700), unix.EEXIST), ignore(unix.Mknod(path(0), unix.S_IFREG|0o600, 0), unix.EEXIST)); err != nil {
			return err
		}
	}
}

// readCounts returns no counts if the directory does not exist.
func readCounts(dir string) (map[countKey]uint64, error) {
	list, err := os.ReadDir(dir)
	counts := make(map[countKey]uint64)
	for _, e := range list {
		if parts := strings.Split(e.Name(), "."); len(parts) == 3 {
			if n, err := strconv.ParseUint(parts[2], 10, 64); err == nil && fmt.Sprint(n) == parts[2] {
				key := countKey{parts[0], parts[1]}
				counts[key] = max(counts[key], n)
			}
		}
	}
	return counts, ignore(err, unix.ENOENT)
}

// verifications returns all results for each destination of the policy: increase() of Prometheus misses the first
// step of a series that does not start at 0.
func (a *Archive) verifications() (list []Verifications, _ error) {
	counts, err := readCounts(a.path(countsDir))
	for _, name := range a.policy.Load().Names() {
		for _, result := range []string{resultOK, resultDamaged, resultUnreadable} {
			list = append(list, Verifications{name, result, counts[countKey{name, result}]})
		}
	}
	return list, err
}
