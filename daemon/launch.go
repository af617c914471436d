// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/daemon/health"
	"scoutfs/daemon/systemd"
	"scoutfs/host/process"
	"scoutfs/host/procfs"
)

// A mount's daemon is this program again with the same arguments, in a session of its own. It
// reports the result of the mount over a socket to the command that started it: a line "ok",
// which the command confirms, or a line with errno and text of the error. If the command dies or
// is interrupted before that, the socket closes and the daemon unmounts: a mount whose command
// has failed never appears later.

// readyEnv names the descriptor of the socket in the daemon's environment.
const readyEnv = "SCOUTFS_READY_FD"

// launch starts the daemon and waits until it serves or has failed.
func (p *Program) launch(ctx context.Context, a *Args) error {
	exe, err := os.Executable()
	if err != nil {
		return err
	}
	ours, theirs, err := socketPair()
	if err != nil {
		return err
	}
	defer ours.Close()
	defer theirs.Close()
	log, err := a.runDir().OpenLog(a.Dir)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(exe, a.commandLine()...)
	cmd.Env = append(os.Environ(), readyEnv+"=3")
	cmd.ExtraFiles = []*os.File{theirs}
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	// Without this the daemon would inherit the caller's open files, and with them locks and busy
	// mounts, for as long as it lives.
	if unix.CloseRange(3, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) != nil {
		closeOnExec()
	}
	defer context.AfterFunc(ctx, func() { _ = ours.SetReadDeadline(time.Now()) })()
	if err := process.Start(cmd); err != nil {
		return fmt.Errorf("start the daemon: %w", err)
	}
	theirs.Close()
	stopTelling := tellWaits(func() health.Facts { return askWaiting(a) }, func(why string) {
		fmt.Fprintf(a.Say, "%s: still waiting for the volume: %s\n", a.Dir, why)
	})
	line, err := bufio.NewReader(ours).ReadString('\n')
	stopTelling()
	warning, hasWarning := strings.CutPrefix(line, "ok ")
	switch {
	case line == "ok\n" || hasWarning:
		if hasWarning {
			fmt.Fprintf(a.Say, "%s: warning: %s", a.Dir, warning)
		}
		if _, err = ours.WriteString("ok\n"); err == nil {
			return nil
		}
	case line != "":
		p.waitChild(cmd)
		return parseFailure(strings.TrimSuffix(line, "\n"))
	case errors.Is(err, os.ErrDeadlineExceeded):
		ours.Close() // the daemon notices it
		p.waitChild(cmd)
		return fmt.Errorf("mount on %s: %w", a.Dir, syscall.EINTR)
	}
	if errors.Is(err, io.EOF) {
		err = cmd.Wait()
	}
	return fmt.Errorf("the daemon ended before the mount was usable (%v); its log is %s", err, log.Name())
}

// waitChild waits for a daemon that ends. A daemon that waits for a device that hangs cannot end
// and is left running.
func (p *Program) waitChild(cmd *exec.Cmd) {
	ended := make(chan error, 1)
	p.children.Add(1)
	go func() {
		defer p.children.Add(-1)
		ended <- cmd.Wait()
	}()
	select {
	case <-ended:
	case <-time.After(forceWait):
	}
}

// socketPair returns two connected sockets. The first supports deadlines.
func socketPair() (ours, theirs *os.File, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("socketpair: %w", err)
	}
	_ = unix.SetNonblock(fds[0], true)
	return os.NewFile(uintptr(fds[0]), "daemon"), os.NewFile(uintptr(fds[1]), "command"), nil
}

// readiness reports the result of the mount to the command that started the daemon. A mount in
// the foreground has no such command.
type readiness struct {
	socket    *os.File // the connection to the command
	reported  atomic.Bool
	abandoned context.Context // done when the command has died before the mount was usable
}

func (p *Program) readiness() *readiness {
	r := &readiness{abandoned: context.Background()}
	if p.launched && p.successor == nil {
		var cancel context.CancelFunc
		r.abandoned, cancel = context.WithCancel(r.abandoned)
		r.socket = os.NewFile(3, "ready")
		syscall.CloseOnExec(3)
		os.Unsetenv(readyEnv)
		os.Unsetenv("NOTIFY_SOCKET") // it belongs to the service that runs the mount command, if any
		go r.watch(cancel)
	}
	return r
}

// watch calls cancel when the command closes its socket before the report.
func (r *readiness) watch(cancel context.CancelFunc) {
	fds := []unix.PollFd{{Fd: 3}}
	for !r.reported.Load() {
		if n, err := unix.Poll(fds, 200); n > 0 && err == nil && !r.reported.Load() {
			cancel()
			return
		}
	}
}

// done reports that the mount is usable, with a warning for the command to print, or "". It returns
// false if the command no longer waits.
func (r *readiness) done(warning string) bool {
	r.report(strings.TrimSpace("ok " + warning))
	if r.socket != nil {
		n, err := r.socket.Read(make([]byte, 1))
		r.socket.Close()
		return n == 1 && err == nil
	}
	systemd.Notify("READY=1") // systemd then starts the units that need the mount
	return true
}

func (r *readiness) failed(err error) { r.report(mountFailureLine(err)) }

func (r *readiness) report(line string) {
	// Set the flag first: the command may exit as soon as it has the line.
	if !r.reported.Swap(true) && r.socket != nil {
		_, _ = r.socket.WriteString(line + "\n")
	}
}

// closeOnExec keeps programs that this process starts from inheriting its open files, as
// CLOSE_RANGE_CLOEXEC does since Linux 5.11.
func closeOnExec() {
	open, _ := procfs.Current.Descriptors()
	for _, d := range open {
		if d.FD > 2 {
			unix.CloseOnExec(d.FD)
		}
	}
}
