// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"syscall"
)

// Rights is what decides about a thread's access to files, beside its capabilities.
type Rights struct {
	UID, GID, Umask uint32
	Groups          []uint32 // in ascending order
	// IsConfined says that a security module may have further rules. Landlock does not show itself,
	// but an ordinary user can only use it together with no_new_privs.
	IsConfined bool
}

// RightsOf returns the rights of a thread.
func RightsOf(tid int32) (Rights, error) { return readRights(threadDir(tid)) }

func readRights(dir string) (Rights, error) {
	s, err := readStatus(dir + "/status")
	uid, uidErr := s.fileID("Uid")
	gid, gidErr := s.fileID("Gid")
	umask, umaskErr := strconv.ParseUint(s.field("Umask"), 8, 32)
	return Rights{
		UID: uid, GID: gid, Umask: uint32(umask), Groups: s.groups(),
		IsConfined: s.field("NoNewPrivs") != "0" || hasLabel(dir+"/attr/current") ||
			hasLabel(dir+"/attr/apparmor/current"),
	}, cmp.Or(err, uidErr, gidErr, umaskErr)
}

// hasLabel reports whether a file has a label of SELinux, Smack or AppArmor that rules can apply
// to. SELinux without a policy calls each thread "kernel".
func hasLabel(path string) bool {
	b, err := readFile(path)
	label := strings.TrimRight(string(b), "\x00\n")
	return err != syscall.EINVAL && err != syscall.ENOENT && label != "unconfined" && label != "kernel"
}

// FileSizeLimit returns RLIMIT_FSIZE of a thread, or 0 if it is not known. prlimit would need
// CAP_SYS_RESOURCE.
func FileSizeLimit(tid int32) uint64 {
	b, _ := readFile(threadDir(tid) + "/limits")
	_, rest, _ := strings.Cut(string(b), "Max file size")
	soft, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	if soft == "unlimited" {
		return math.MaxUint64
	}
	n, _ := strconv.ParseUint(soft, 10, 64)
	return n
}
