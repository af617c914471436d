// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package proof

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// Entry describes a mount in the [Registry].
type Entry struct {
	Host      string // machine id, or host name
	BootID    string
	PID       int
	PIDNS     string // namespace of that number; empty: the reader's
	StartTime uint64 // the start of the process, in clock ticks since boot

	Meta, Data string // absolute paths of its devices
	// Inodes are those of Meta and Data, see [InodeOf]. A mount's locks are visible only to a
	// process that opened the same inodes: another node of the same device has locks of its own.
	Inodes  []string
	Dir     string // where it is mounted; empty until then
	MountID uint64 // the [mountpoint.ID] of the mount on Dir; 0 if not known

	machine []string // see machineMarks
	pulse   string   // what is known of the mount's pulses on the data device
	slot    string   // the mount's quorum slot, negative if it has none; empty in old stored entries
}

// SetSlot records the mount's quorum slot, which is negative if it has none.
func (e *Entry) SetSlot(slot int) { e.slot = strconv.Itoa(slot) }

// HasSlot reports whether the mount has a quorum slot, and whether the entry says so at all.
func (e *Entry) HasSlot(slot int) (has, known bool) {
	return e.slot == strconv.Itoa(slot), e.slot != ""
}

// ExpectPulses records that the mount writes stamps or pulses as long as it lives.
func (e *Entry) ExpectPulses() { e.pulse = pulseExpected }

// text is the entry's file: a line for each field, a word and the value. Readers
// skip words that they do not know.
func (e *Entry) text() []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "host %s\nboot_id %s\npid %d\nstart_time %d\n", e.Host, e.BootID, e.PID, e.StartTime)
	if len(e.machine) > 0 {
		fmt.Fprintf(&b, "machine %s\n", strings.Join(e.machine, " "))
	}
	if e.pulse != "" {
		fmt.Fprintf(&b, "pulse %s\n", e.pulse)
	}
	if e.slot != "" {
		fmt.Fprintf(&b, "slot %s\n", e.slot)
	}
	if e.PIDNS != "" {
		fmt.Fprintf(&b, "pid_ns %s\n", e.PIDNS)
	}
	fmt.Fprintf(&b, "meta %q\ndata %q\ninodes %s\n", e.Meta, e.Data, strings.Join(e.Inodes, " "))
	if e.Dir != "" {
		fmt.Fprintf(&b, "dir %q\nmount_id %d\n", e.Dir, e.MountID)
	}
	return []byte(b.String())
}

// readEntry reads an entry's file. Stored entries from before release 0.7 may name neither
// devices nor directory.
func readEntry(path string) (e Entry, err error) {
	content, err := text.ReadFile(path, text.MaxConfig)
	if err != nil {
		return e, fmt.Errorf("mount: registry: %w", err)
	}
	for line := range strings.SplitSeq(string(content), "\n") {
		name, val, _ := strings.Cut(line, " ")
		if err := e.set(name, val); err != nil {
			return Entry{}, fmt.Errorf("mount: registry: %s: %w", path, err)
		}
	}
	if e.Host == "" || e.BootID == "" || e.PID <= 0 {
		return Entry{}, fmt.Errorf("mount: registry: %s is incomplete", path)
	}
	return e, nil
}

func (e *Entry) set(name, val string) (err error) {
	switch name {
	case "host":
		e.Host = val
	case "boot_id":
		e.BootID = val
	case "machine":
		e.machine = strings.Fields(val)
	case "pulse":
		e.pulse = val
	case "slot":
		e.slot = val
	case "pid":
		e.PID, err = strconv.Atoi(val)
	case "pid_ns":
		e.PIDNS = val
	case "start_time":
		e.StartTime, err = strconv.ParseUint(val, 10, 64)
	case "meta":
		e.Meta, err = strconv.Unquote(val)
	case "data":
		e.Data, err = strconv.Unquote(val)
	case "inodes":
		e.Inodes = strings.Fields(val)
	case "dir":
		e.Dir, err = strconv.Unquote(val)
	case "mount_id":
		e.MountID, err = strconv.ParseUint(val, 10, 64)
	}
	return err
}

// InodeOf identifies a file, also across mount namespaces. It is empty in simulations, which have
// no files.
func InodeOf(path string) string {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return ""
	}
	return fmt.Sprintf("%d:%d", st.Dev, st.Ino)
}

// localize translates PID into the number that the process has in this PID namespace. It returns
// false if the process is not visible from here.
func (e *Entry) localize() bool {
	pid := Process{PID: e.PID, Namespace: e.PIDNS, Start: e.StartTime}.LocalPID()
	if pid == 0 {
		return false
	}
	e.PID, e.PIDNS = pid, ""
	return true
}

// living returns the state of the process that still holds the entry's lock.
func (e *Entry) living() Verdict {
	st, err := procfs.Process(e.PID).State()
	switch {
	case err != nil || st.Start != e.StartTime || st.Killed || st.Exited:
		return Dying
	case st.Stopped:
		return Suspended
	}
	return Alive
}

// stuck reports whether the process was killed and has not ended.
func (e *Entry) stuck() bool {
	st, err := procfs.Process(e.PID).State()
	return err == nil && st.Start == e.StartTime && st.Killed
}

// signal sends a signal to the entry's process, but not to a later process with the same number.
// It fails if the process is the calling one or does not exist.
func (e *Entry) signal(sig unix.Signal) error {
	if e.PID == os.Getpid() {
		return fmt.Errorf("mount: process %d is this one", e.PID)
	}
	fd, err := unix.PidfdOpen(e.PID, 0)
	send := func() error { return unix.PidfdSendSignal(fd, sig, nil, 0) }
	switch err {
	case nil:
		defer unix.Close(fd)
	case unix.ENOSYS, unix.EPERM: // there is no pidfd before Linux 5.3, and sandboxes may forbid it
		send = func() error { return unix.Kill(e.PID, sig) }
	default:
		return fmt.Errorf("mount: signal process %d: %w", e.PID, err)
	}
	if st, err := procfs.Process(e.PID).State(); err != nil || st.Start != e.StartTime {
		return fmt.Errorf("mount: signal process %d: %w", e.PID, unix.ESRCH)
	}
	if err := send(); err != nil {
		return fmt.Errorf("mount: signal process %d: %w", e.PID, err)
	}
	return nil
}

// cut ends the connection of the entry's mount to the kernel. A daemon that was killed while it
// waited for its own mount can then exit and release its devices.
func (e *Entry) cut() error {
	if e.MountID == 0 {
		return errors.New("mount: the registry does not say where it is mounted")
	}
	return mountpoint.Abort(e.Dir, e.MountID)
}
