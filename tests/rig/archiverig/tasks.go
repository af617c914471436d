// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archiverig

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/objects"
	"scoutfs/archive/recall"
	"scoutfs/archive/state"
	"scoutfs/tests/rig/simtest"
)

// ColdBucket is what class=DEEP_ARCHIVE&verify=upload makes of a destination.
var ColdBucket = simtest.Condition{Cold: time.Minute, Traits: objects.Traits{TrustsUploads: true, WarmIndexes: true}}

// IsOfColdObject reports whether a call does op to an object of the second destination.
func IsOfColdObject(c simtest.Call, op string) bool {
	return c.Op == op && c.Store == Store2 && strings.HasPrefix(c.Name, destination.ObjectsPrefix)
}

// RunWithoutFetch runs commands that must succeed without a read of an object of copy2.
func (h *Node) RunWithoutFetch(commands ...Command) {
	h.T.Helper()
	for i, c := range commands {
		p := h.Process()
		p.SetHook(func(c simtest.Call, do func() error) error {
			if IsOfColdObject(c, "store.Open") {
				h.T.Errorf("command %d reads %s", i+1, c.Name)
			}
			return do()
		})
		if err := FailureOf(RunIn(p, c)); err != nil {
			h.T.Fatalf("command %d: %v", i+1, err)
		}
	}
}

// SetCopies replaces the copies of the last rule.
func (h *Node) SetCopies(list string) {
	h.T.Helper()
	old := regexp.MustCompile(`\ncopies = .*`).FindAllString(string(h.Read(simtest.PolicyFile)), -1)
	h.EditPolicy(old[len(old)-1], "\ncopies = ["+list+"]")
}

// WitnessPath is the file that reveals a replaced data device.
const WitnessPath = container.Dir + "/" + state.WitnessFile

// LockTime is how long [LockedBucket] locks an object.
const LockTime = 4 * time.Minute

// LockedBucket gives a store Object Lock.
var LockedBucket = simtest.Condition{Traits: objects.Traits{Lock: LockTime}}

// HasFault reports whether health shows a code.
func (h *Node) HasFault(code string) bool {
	h.T.Helper()
	return slices.ContainsFunc(h.Faults(), func(line string) bool { return strings.HasPrefix(line, code+" ") })
}

// KeepDeletedFor replaces the default of keep_deleted in the policy.
func (h *Node) KeepDeletedFor(value string) {
	h.T.Helper()
	h.EditPolicy("\nkeep_deleted = \"30d\"", fmt.Sprintf("\nkeep_deleted = %q", value))
}

// ArchiveAlone writes a file, and copies it into an object that has no other data.
func (h *Node) ArchiveAlone(name string, size int) []byte {
	h.T.Helper()
	data := Contents(name, size)
	h.Write(name, data)
	h.Run(BackUpOnly)
	return data
}

// StoreHolds reports whether any object has the bytes.
func StoreHolds(s *simtest.Store, data []byte) bool {
	return slices.ContainsFunc(s.Keys(destination.ObjectsPrefix), func(key string) bool {
		return bytes.Contains(s.Bytes(key), data)
	})
}

// DumpCount counts the dumps of a store.
func DumpCount(s *simtest.Store) int { return len(s.Keys(destination.DumpsPrefix)) / 2 }

// FillUp leaves a store so many free bytes, until something is deleted.
func FillUp(s *simtest.Store, free int64) {
	for _, key := range s.Keys("") {
		free += int64(len(s.Bytes(key)))
	}
	s.Set(simtest.Condition{Capacity: free})
}

// Findings returns the records of healed files.
func (h *Node) Findings() (list []recall.Finding) {
	h.T.Helper()
	h.Run(func(_ context.Context, a *archive.Archive) (_ archive.Report, err error) {
		list, err = recall.Findings(a.Env, a.Dir)
		return archive.Report{}, err
	})
	return list
}

// WithRotten returns data as it is after [simtest.User.Rot].
func WithRotten(data []byte, offsets ...int) []byte {
	data = slices.Clone(data)
	for _, off := range offsets {
		data[off] ^= 0xff
	}
	return data
}

// ArchiveAndRot makes a file with copies, whose online data then rots. It returns the good data.
func (h *Node) ArchiveAndRot(name string, size int, offsets ...int) []byte {
	h.T.Helper()
	data := Contents(name, size)
	h.Write(name, data)
	h.Run(RunNow)
	for _, off := range offsets {
		h.Rot(name, int64(off))
	}
	return data
}
