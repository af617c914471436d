// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Rights is what decides about a thread's access to files, beside its capabilities.
type Rights struct {
	UID, GID, Umask uint32
	Groups          []uint32 // in ascending order
	// Confinement names what lets a security module have further rules, or is empty. Landlock does
	// not show itself, but an ordinary user can only use it together with no_new_privs.
	Confinement string
	HasSELinux  bool // the thread has a label of SELinux
}

// RightsOf returns the rights of a thread.
func RightsOf(tid int32) (Rights, error) { return readRights(threadDir(tid)) }

func readRights(dir string) (Rights, error) {
	s, err := readStatus(dir + "/status")
	uid, uidErr := s.fileID("Uid")
	gid, gidErr := s.fileID("Gid")
	umask, umaskErr := strconv.ParseUint(s.field("Umask"), 8, 32)
	label := readLabel(dir + "/attr/current")
	r := Rights{
		UID: uid, GID: gid, Umask: uint32(umask), Groups: s.groups(), HasSELinux: seLinuxType(label) != "",
		Confinement: cmp.Or(confinementBy(label), confinementBy(readLabel(dir+"/attr/apparmor/current"))),
	}
	if s.field("NoNewPrivs") != "0" {
		r.Confinement = "the flag no_new_privs"
	}
	return r, cmp.Or(err, uidErr, gidErr, umaskErr)
}

// Capabilities returns a bit for each capability that a thread has in the user namespace of this
// process. A thread that cannot be looked at has none.
func Capabilities(tid int32) uint64 {
	head, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3, Pid: tid}, [2]unix.CapUserData{}
	if tid == 0 || unix.Capget(&head, &sets[0]) != nil {
		return 0
	}
	effective := uint64(sets[1].Effective)<<32 | uint64(sets[0].Effective)
	if ours := ownUserNamespace(); effective == 0 || ours == "" || Process(tid).Namespace("user") != ours {
		return 0
	}
	return effective
}

// readLabel returns a label of SELinux, Smack or AppArmor.
func readLabel(path string) string {
	b, err := readFile(path)
	switch err {
	case nil:
		return strings.TrimRight(string(b), "\x00\n")
	case syscall.EINVAL, syscall.ENOENT:
		return "unconfined"
	}
	return "unknown"
}

// confinementBy describes a label that rules can apply to, and returns "" for others. SELinux
// without a policy calls each thread "kernel". Its targeted policy does not restrict the two types.
func confinementBy(label string) string {
	kind := seLinuxType(label)
	if label == "unconfined" || label == "kernel" || kind == "unconfined_t" || kind == "unconfined_service_t" {
		return ""
	}
	return "the security label '" + label + "'"
}

// seLinuxType returns the type in a label of the form USER:ROLE:TYPE[:LEVEL], or "". The labels of
// AppArmor can have colons too, but they end with a space and a mode.
func seLinuxType(label string) string {
	fields := strings.Split(label, ":")
	if len(fields) < 3 || strings.Contains(label, " ") {
		return ""
	}
	return fields[2]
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
