// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// procStat is the part of /proc/PID/stat that matters here.
type procStat struct {
	state  byte
	killed bool   // it ends as soon as the kernel lets it
	ended  bool   // a zombie: its parent has not waited for it
	start  uint64 // clock ticks since boot
}

func processStat(pid int) (procStat, error) { return readStat(strconv.Itoa(pid)) }

// readStat reads /proc/NAME/stat.
func readStat(name string) (procStat, error) {
	text, err := os.ReadFile("/proc/" + name + "/stat")
	if err != nil {
		return procStat{}, err
	}
	// The name in parentheses may contain anything; fields 3.. follow it.
	end := strings.LastIndexByte(string(text), ')')
	fields := strings.Fields(string(text[end+1:]))
	if end < 0 || len(fields) < 29 {
		return procStat{}, fmt.Errorf("/proc/%s/stat has an unknown form", name)
	}
	start, err := strconv.ParseUint(fields[19], 10, 64)
	if err != nil {
		return procStat{}, fmt.Errorf("/proc/%s/stat: %w", name, err)
	}
	pending, err := strconv.ParseUint(fields[28], 10, 64)
	if err != nil {
		return procStat{}, fmt.Errorf("/proc/%s/stat: %w", name, err)
	}
	st := procStat{state: fields[0][0], start: start}
	if st.state == 'Z' || st.state == 'X' { // of the first thread
		st.ended = fields[17] == "0" || fields[17] == "1"
	}
	st.killed = !st.ended && (st.state == 'Z' || pending&(1<<(unix.SIGKILL-1)) != 0)
	return st, nil
}

// Process identifies a process for programs of all PID namespaces of its host.
type Process struct {
	PID       int    // in its own namespace
	Namespace string // as /proc/PID/ns/pid reads; empty: unknown, taken as the reader's
	Start     uint64 // clock ticks since boot
}

// ThisProcess identifies the calling process.
func ThisProcess() (Process, error) {
	st, err := readStat("self") // /proc may be that of another PID namespace
	if err != nil {
		return Process{}, err
	}
	return Process{PID: os.Getpid(), Namespace: pidNamespace("self"), Start: st.start}, nil
}

func pidNamespace(name string) string {
	ns, err := os.Readlink("/proc/" + name + "/ns/pid")
	if err != nil {
		return ""
	}
	return ns
}

// ProcessOf identifies the process that has a number in the PID namespace of the caller.
func ProcessOf(pid int) (Process, error) {
	st, err := processStat(pid)
	if err != nil {
		return Process{}, err
	}
	return Process{PID: pid, Namespace: pidNamespace("self"), Start: st.start}, nil
}

// LocalPID is the number that the process has in the PID namespace of the caller, or 0 if it is
// not visible from there. The process may have ended if it is of the same namespace.
func (p Process) LocalPID() int {
	if p.Namespace == "" || p.Namespace == pidNamespace("self") {
		return p.PID
	}
	dir, err := os.Open("/proc")
	if err != nil {
		return 0
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(-1)
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err == nil && innermostPID(name) == p.PID && pidNamespace(name) == p.Namespace {
			if st, err := processStat(pid); err == nil && st.start == p.Start {
				return pid
			}
		}
	}
	return 0
}

// Lives reports whether the process is visible from here and has not ended.
func (p Process) Lives() bool {
	st, err := processStat(p.LocalPID())
	return err == nil && st.start == p.Start
}

// innermostPID is the number that a process of /proc has in its own PID namespace.
func innermostPID(name string) int {
	b, err := os.ReadFile("/proc/" + name + "/status")
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(b), "\nNSpid:")
	line, _, _ := strings.Cut(rest, "\n")
	numbers := strings.Fields(line)
	if len(numbers) == 0 {
		return 0
	}
	pid, _ := strconv.Atoi(numbers[len(numbers)-1])
	return pid
}
