// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package procfs

import (
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// Process is the number of a process, or of one of its threads, in /proc. No method accesses a
// file system that the process uses, so none waits for a mount that hangs.
type Process int

// Current is the calling process. It is also right where /proc belongs to another PID namespace.
const Current Process = -1

// All returns the processes that are visible from here.
func All() ([]Process, error) {
	procs, err := procfs.AllProcs()
	return numbers(procs), err
}

func numbers(procs procfs.Procs) []Process {
	list := make([]Process, len(procs))
	for i, p := range procs {
		list[i] = Process(p.PID)
	}
	return list
}

// Path returns the path of a file in the directory of the process, such as "root" or "fd/3".
func (p Process) Path(name string) string {
	if p == Current {
		return "/proc/self/" + name
	}
	return "/proc/" + strconv.Itoa(int(p)) + "/" + name
}

// read calls one of the library's readers for a process.
func read[T any](p Process, reader func(procfs.Proc) (T, error)) (value T, err error) {
	var proc procfs.Proc
	if p == Current {
		proc, err = procfs.Self()
	} else {
		proc, err = procfs.NewProc(int(p))
	}
	if err != nil {
		return value, err
	}
	return reader(proc)
}

// Name returns the short name of the process, as ps shows it.
func (p Process) Name() (string, error) { return read(p, procfs.Proc.Comm) }

// Program returns the path of the file that the process runs, also if that has been replaced.
func (p Process) Program() (string, error) {
	path, err := os.Readlink(p.Path("exe"))
	return strings.TrimSuffix(path, " (deleted)"), err
}

// KernelName returns the name of a thread of the kernel, and "" for any other process. Unlike
// [Process.Name], no program can choose it.
func (p Process) KernelName() (string, error) {
	const kernelThread = 0x00200000 // PF_KTHREAD
	stat, err := read(p, procfs.Proc.Stat)
	if err != nil || stat.Flags&kernelThread == 0 {
		return "", err
	}
	return stat.Comm, nil
}

// Args returns the command line, with the name of the program. A zombie has none.
func (p Process) Args() ([]string, error) { return read(p, procfs.Proc.CmdLine) }

// Threads returns the threads of the process.
func (p Process) Threads() ([]Process, error) {
	threads, err := read(p, func(proc procfs.Proc) (procfs.Procs, error) { return procfs.AllThreads(proc.PID) })
	return numbers(threads), err
}

// Namespace names a namespace of the process, such as "mnt:[4026531841]" for the kind "mnt". It
// returns "" if the process has exited or may not be inspected.
func (p Process) Namespace(kind string) string {
	name, err := os.Readlink(p.Path("ns/" + kind))
	if err != nil {
		return ""
	}
	return name
}

// State says whether a process still runs.
type State struct {
	Start   uint64 // clock ticks since boot; with the number it identifies the process
	Stopped bool   // a signal has stopped the process
	Killed  bool   // it exits as soon as the kernel lets it
	Exited  bool   // all its threads have exited, and its parent has not waited for it
}

// State returns the state of the process.
func (p Process) State() (State, error) {
	// The start time is read last. If it is the expected one, the signals are of that process too.
	status, err := readStatus(p.Path("status"))
	if err != nil {
		return State{}, err
	}
	stat, err := read(p, procfs.Proc.Stat)
	if err != nil {
		return State{}, err
	}
	s := State{Start: stat.Starttime, Stopped: stat.State == "T"}
	s.Exited = (stat.State == "Z" || stat.State == "X") && stat.NumThreads <= 1 // the state is that of the first thread
	s.Killed = !s.Exited && (stat.State == "Z" || status.signals("SigPnd")&sigkill != 0)
	return s, nil
}

// HasExited reports whether a process is gone or a zombie. dir is a descriptor of its directory,
// which never refers to a later process with the same number.
func HasExited(dir int) bool {
	status, err := readStatusAt(dir, "status")
	if err != nil {
		return true
	}
	threads := status.field("Threads")
	return status.isZombie() && (threads == "0" || threads == "1")
}

// Status has the figures and numbers of a process or thread.
type Status struct {
	Leader       Process // the process to which the thread belongs
	InnermostPID int     // the PID in the process's own namespace; 0 if the kernel does not tell
	FileUID      uint32  // the user as which it accesses files
	Resident     uint64  // bytes
	PeakResident uint64  // bytes
	Mapped       uint64  // bytes of address space
	Data         uint64  // bytes of that which are private and writable
}

// Status returns the status of the process.
func (p Process) Status() (Status, error) {
	st, err := read(p, procfs.Proc.NewStatus)
	if err != nil {
		return Status{}, err
	}
	s := Status{Leader: Process(st.TGID), FileUID: uint32(st.UIDs[3]), Resident: st.VmRSS, PeakResident: st.VmHWM}
	s.Mapped, s.Data = st.VmSize, st.VmData
	if n := len(st.NSpids); n > 0 {
		s.InnermostPID = int(st.NSpids[n-1])
	}
	return s, nil
}

// Descriptor is an open file of a process.
type Descriptor struct {
	FD     int
	Target string // a path, or a text such as "socket:[1234]"
}

// Descriptors returns the open files of the process.
func (p Process) Descriptors() ([]Descriptor, error) {
	fds, err := read(p, procfs.Proc.FileDescriptors)
	var open []Descriptor
	for _, fd := range fds {
		if target, err := os.Readlink(p.Path("fd/" + strconv.Itoa(int(fd)))); err == nil {
			open = append(open, Descriptor{int(fd), target})
		}
	}
	return open, err
}

// ThreadDescriptors returns the open files of the calling thread, which may have a table of its
// own.
func ThreadDescriptors() ([]Descriptor, error) {
	const dir = "/proc/thread-self/fd/"
	entries, err := os.ReadDir(dir)
	var open []Descriptor
	for _, e := range entries {
		fd, _ := strconv.Atoi(e.Name())
		if target, err := os.Readlink(dir + e.Name()); err == nil {
			open = append(open, Descriptor{fd, target})
		}
	}
	return open, err
}

// PathsInUse returns the paths of the open files, the working directory and the root directory of
// the process, as far as they may be inspected.
func (p Process) PathsInUse() []string {
	paths, _ := read(p, procfs.Proc.FileDescriptorTargets)
	cwd, _ := read(p, procfs.Proc.Cwd)
	root, _ := read(p, procfs.Proc.RootDir)
	return slices.DeleteFunc(append(paths, cwd, root), func(path string) bool { return path == "" })
}

// MapsFileOf reports whether the process maps a file of the file system with the number dev, which
// is given as MAJOR:MINOR.
func (p Process) MapsFileOf(dev string) bool {
	maps, _ := read(p, procfs.Proc.ProcMaps)
	return slices.ContainsFunc(maps, func(m *procfs.ProcMap) bool {
		return devName(unix.Major(m.Dev), unix.Minor(m.Dev)) == dev
	})
}

func devName[T int | uint32](major, minor T) string {
	return strconv.Itoa(int(major)) + ":" + strconv.Itoa(int(minor))
}
