// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/internal/host/procfs"
)

// interpreter matches the names of programs whose arguments name scripts.
var interpreter = regexp.MustCompile(
	`^((a|ba|da|k|mk|z)?sh|busybox|[gm]?awk|expect|tclsh|lua|node|perl|php|python|ruby)[0-9.]*$`)

// traceOptions stop a process only when it starts a process, a thread or a program, so that an
// agent keeps its speed.
const traceOptions = unix.PTRACE_O_TRACEFORK | unix.PTRACE_O_TRACEVFORK | unix.PTRACE_O_TRACECLONE |
	unix.PTRACE_O_TRACEEXEC

// ErrNoTrace says that Watch has not started the agent, since this host forbids ptrace.
var ErrNoTrace = errors.New("this process may not use ptrace")

// Watch runs an agent like cmd.Run. start has to call cmd.Start, and cmd.SysProcAttr must be set.
// Watch returns where it has found the directory of the kernel module in a program that the agent
// ran, or "".
//
// Watch uses ptrace, which is the only way to see the arguments of a short process, such as the
// command that ssh gets. Unless the caller is root, set-user-ID programs lose their effect.
func Watch(cmd *exec.Cmd, start func() error) (where string, err error) {
	started, exited := make(chan error, 1), make(chan result, 1)
	cmd.SysProcAttr.Ptrace = true
	go func() {
		runtime.LockOSThread() // a tracer is a thread
		defer runtime.UnlockOSThread()
		err := start()
		if err != nil {
			started <- err
			return
		}
		agent := cmd.Process.Pid
		started <- nil
		trace(agent, exited)
	}()
	if err := <-started; errors.Is(err, unix.EPERM) || errors.Is(err, unix.ENOSYS) {
		return "", fmt.Errorf("%w: %w", ErrNoTrace, err)
	} else if err != nil {
		return "", err
	}
	r, ok := <-exited
	_ = cmd.Wait() // for the output: the tracer has taken the status
	_ = cmd.Process.Release()
	switch {
	case !ok:
		err = errors.New("its exit status is lost")
	case r.status.Signaled():
		err = fmt.Errorf("signal: %v", r.status.Signal())
	case r.status.ExitStatus() != 0:
		err = fmt.Errorf("exit status %d", r.status.ExitStatus())
	}
	return r.where, err
}

// result is what is known when an agent has exited.
type result struct {
	status unix.WaitStatus
	where  string
}

// onlyTraced makes wait4 ignore the ordinary children of this process, which are left to os/exec.
const onlyTraced = unix.WCLONE | unix.WNOTHREAD

// trace serves the stops of an agent and its descendants. It returns when all have exited, which
// is long after the agent if that leaves a shared ssh connection behind.
func trace(agent int, exited chan<- result) {
	defer close(exited)
	s, known, where := newScan(false), make(map[int]bool), ""
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, onlyTraced, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		} else if err != nil {
			return
		}
		if !status.Stopped() {
			delete(known, pid)
			if pid == agent {
				exited <- result{status, where}
				agent = 0
			}
			continue
		}
		signal, event := status.StopSignal(), int(status>>16)
		first := !known[pid] && (signal == unix.SIGSTOP || pid == agent && signal == unix.SIGTRAP)
		if first {
			known[pid] = true
			_ = unix.PtraceSetOptions(pid, traceOptions) // fails if the process was killed meanwhile
		}
		if where == "" && agent != 0 && (event == unix.PTRACE_EVENT_EXEC || first && pid == agent) {
			where = s.process(pid)
		}
		if first || event != 0 {
			signal = 0
		}
		_ = unix.PtraceCont(pid, int(signal)) // the same
	}
}

// process looks at a program that is about to start: its arguments, its file and its script.
func (s *scan) process(pid int) (where string) {
	p := procfs.Process(pid)
	line, _ := p.Args()
	exe, _ := p.Executable()
	args := line[min(1, len(line)):]
	if looks(withoutComments([]byte(strings.Join(line, "\n") + "\n"))) {
		return "the arguments of " + exe
	}
	files := []string{p.Path("exe")}
	if name := filepath.Base(exe); interpreter.MatchString(name) || name == "ssh" {
		files = append(files, p.Path("fd/0"))
	}
	for _, arg := range args {
		if arg != "" && arg[0] != '-' && interpreter.MatchString(filepath.Base(exe)) {
			if !filepath.IsAbs(arg) {
				arg = p.Path("cwd/" + arg)
			}
			files = append(files, arg)
			break // later arguments are those of the script
		}
	}
	for _, path := range files {
		if where = s.file(path); where != "" {
			break
		}
	}
	return where
}
