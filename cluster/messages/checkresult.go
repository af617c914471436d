// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package messages

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"scoutfs/host/hostdir"
)

// This file has the summary of a check of a whole volume. Mounts pass the newest one to
// each other through the server, and each host keeps it in a file. The volume itself is the wrong
// place for the news that it is damaged. See doc/guide/repair.md#check-a-mounted-volume.

// CheckResultSize is the length of an encoded [CheckResult].
const CheckResultSize = 40

// CheckResult is what a check has found. The zero value says that there was none. Commands of other
// versions read its JSON, so the field names must not change.
type CheckResult struct {
	Nr       uint64 `json:"nr"`   // greater for a later check, whatever the clocks say
	Time     int64  `json:"time"` // when it finished, in seconds since 1970
	Secs     uint32 `json:"secs"` // the duration of the check
	Errors   uint32 `json:"errors"`
	Warnings uint32 `json:"warnings"`
	Leaks    uint32 `json:"leaks"`
	// Salvage says that trees have damage that --repair cannot fix.
	Salvage bool `json:"salvage"`
	// Unlocated says that structures contradict each other, and that the check lacked the memory to
	// find out where.
	Unlocated bool `json:"unlocated"`
	_         [6]byte
}

// Damaged reports whether the check has found more than warnings and leaks, which do no harm.
func (r CheckResult) Damaged() bool { return r.Errors > 0 || r.Unlocated }

// Remedy is the option of scoutfs check that fixes the damage.
func (r CheckResult) Remedy() string {
	if r.Salvage {
		return "--salvage"
	}
	return "--repair"
}

// After returns the result as that of a check that has just finished, later than the one of last.
func (r CheckResult) After(last CheckResult) CheckResult {
	now := time.Now()
	r.Nr, r.Time = max(uint64(now.UnixNano()), last.Nr+1), now.Unix()
	return r
}

// Append appends the encoded result to b.
func (r CheckResult) Append(b []byte) []byte {
	b, _ = binary.Append(b, binary.LittleEndian, r) // it fails only for types without a fixed size
	return b
}

// ParseCheckResult decodes the start of b.
func ParseCheckResult(b []byte) (r CheckResult, ok bool) {
	_, err := binary.Decode(b, binary.LittleEndian, &r)
	return r, err == nil
}

// CheckStatus is what a mount knows of the checks of its volume.
type CheckStatus struct {
	// IntervalSecs is the option check_interval_secs of the leader; 0 if it makes no checks.
	IntervalSecs uint32      `json:"interval_secs"`
	Overdue      bool        `json:"overdue"`
	Last         CheckResult `json:"last,omitzero"`
}

// CheckFile has the last result of a volume that this host has heard of.
type CheckFile struct {
	Registry string // the directory in which the mounts of this host are registered
	Fsid     uint64
}

func (f CheckFile) volume() string { return fmt.Sprintf("%016x", f.Fsid) }
func (f CheckFile) path() string   { return filepath.Join(f.Registry, f.volume(), "check.json") }

// Load returns the zero result if the file is missing or unusable: the next check replaces it.
func (f CheckFile) Load() (r CheckResult) {
	if hostdir.Check(f.Registry, f.volume()) != nil {
		return CheckResult{}
	}
	if b, err := os.ReadFile(f.path()); err != nil || json.Unmarshal(b, &r) != nil {
		return CheckResult{}
	}
	return r
}

// Save stores a result, unless the file has it already or a later one. After a power cut the file
// has either this result or the one before.
func (f CheckFile) Save(r CheckResult) error {
	if f.Load().Nr >= r.Nr {
		return nil
	}
	if err := hostdir.Check(f.Registry, f.volume()); err != nil {
		return err
	}
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return hostdir.WriteDurable(f.path(), append(b, '\n'), 0o644)
}
