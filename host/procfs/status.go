// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const sigkill = 1 << (unix.SIGKILL - 1)

// status is the text of a file "status". The library does not read its groups and signals.
type status string

func readStatus(path string) (status, error) { return readStatusAt(unix.AT_FDCWD, path) }

func readStatusAt(dir int, path string) (status, error) {
	b, err := readFileAt(dir, path)
	return status(b), err
}

// field returns the value of a line other than the first, or "".
func (s status) field(name string) string {
	_, rest, _ := strings.Cut(string(s), "\n"+name+":")
	line, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(line)
}

// signals returns the union of sets of signals.
func (s status) signals(names ...string) (all uint64) {
	for _, name := range names {
		set, _ := strconv.ParseUint(s.field(name), 16, 64)
		all |= set
	}
	return all
}

func (s status) isZombie() bool {
	state := s.field("State")
	return strings.HasPrefix(state, "Z") || strings.HasPrefix(state, "X")
}

// fileID returns the last of the four numbers of the line "Uid" or "Gid".
func (s status) fileID(name string) (uint32, error) {
	ids := s.field(name)
	id, err := strconv.ParseUint(ids[strings.LastIndexByte(ids, '\t')+1:], 10, 32)
	return uint32(id), err
}

// FileIDs returns the user and the group as which a thread accesses files.
func FileIDs(tid int32) (uid, gid uint32, err error) {
	s, err := readStatus(threadDir(tid) + "/status")
	if err != nil {
		return 0, 0, err
	}
	if uid, err = s.fileID("Uid"); err != nil {
		return 0, 0, err
	}
	gid, err = s.fileID("Gid")
	return uid, gid, err
}

// HasGroup reports whether gid is one of the supplementary groups of a thread.
func HasGroup(tid int32, gid uint32) bool { return slices.Contains(Groups(tid), gid) }

// Groups returns the supplementary groups of a thread in ascending order, or none if the thread
// cannot be inspected.
func Groups(tid int32) []uint32 {
	s, _ := readStatus(threadDir(tid) + "/status")
	return s.groups()
}

func (s status) groups() (groups []uint32) {
	for word := range strings.FieldsSeq(s.field("Groups")) {
		if gid, err := strconv.ParseUint(word, 10, 32); err == nil {
			groups = append(groups, uint32(gid))
		}
	}
	slices.Sort(groups)
	return groups
}

// IsKilled reports whether a thread is gone or will never return to its program. The kernel turns
// each signal that terminates a program without a core dump into a pending SIGKILL.
func IsKilled(tid int32) bool {
	s, err := readStatus(threadDir(tid) + "/status")
	return err != nil || s.isZombie() || s.signals("SigPnd", "ShdPnd")&sigkill != 0
}

// SleepsWithSignal reports whether a thread is in an uninterruptible sleep, and has a signal to
// handle.
func SleepsWithSignal(tid int32) bool {
	s, err := readStatus(threadDir(tid) + "/status")
	return err == nil && strings.HasPrefix(s.field("State"), "D") &&
		s.signals("SigPnd", "ShdPnd")&^s.signals("SigBlk", "SigIgn") != 0
}
