// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/fuseconn"
	"scoutfs/fusefs"
	"scoutfs/internal/daemonlog"
	"scoutfs/internal/rundir"
	"scoutfs/internal/workgate"
	"scoutfs/kernelcache"
	"scoutfs/mount"
	"scoutfs/ublk"
)

// This file is the old program's part of an upgrade, successor.go the new one's. See doc/upgrade.md.

// stateVersion has to change when a program could misread the handoverState of an earlier one, or needs other flags in the reply
// to INIT. A new field whose zero value is right needs no change, unless earlier programs must not ignore it.
const (
	stateVersion       = 3
	kernelLocksVersion = 2 // suffices if the kernel keeps the file locks
	oldestStateVersion = 1 // that this program reads: it has no block devices
)

// stateVersion is the oldest version that describes this mount. The kernel cannot take file locks
// back from a daemon, so a program without them would fail every call of flock.
func (d *Daemon) stateVersion() int {
	if d.m.FileLocks() == nil {
		return kernelLocksVersion
	}
	return stateVersion
}

// handoverState is what the new program gets, encoded by package gob.
type handoverState struct {
	Began   time.Time // of the pause
	Reply   int       // socket of the command
	Program int       // descriptor of the new program
	Meta    string    // absolute path of the metadata device

	Conn   *fuseconn.State
	Kernel kernelcache.State
	FS     fusefs.State
	Status []fusefs.StatusState
	Mount  *mount.State
	Blocks []ublk.State
}

// descriptors returns those that stay open across the exec.
func (h *handoverState) descriptors() []int {
	fds := slices.Concat([]int{h.Reply, h.Program}, h.Conn.Descriptors(), h.Mount.Descriptors())
	for _, s := range h.Status {
		fds = append(append(fds, s.Lock), s.Conn.Descriptors()...)
	}
	for _, b := range h.Blocks {
		fds = append(fds, b.Lock)
	}
	return fds
}

const (
	checkWait   = 20 * time.Second // for the new program's answer, which may first be read from a slow disk
	prepareWait = 5 * time.Second  // for a healthy cluster and the end of background work, while programs go on
	retryPause  = 100 * time.Millisecond
)

// pauseLimits are how long each attempt may hold programs until the mount is at rest.
var pauseLimits = []time.Duration{400 * time.Millisecond, 400 * time.Millisecond, time.Second, 3 * time.Second}

// upgradeRequest is a command that waits, with a program that has passed the check.
type upgradeRequest struct{ reply, program *os.File }

func (r *upgradeRequest) refuse(d *Daemon, err error) {
	d.log.Warn("refused an upgrade, and the mount continues unchanged: remove the cause, then try again", "dir", d.args.Dir, "err", err)
	errno := syscall.EBUSY
	errors.As(err, &errno)
	answer(int(r.reply.Fd()), fmt.Sprintf("%d %s is not upgraded and continues: %v", int(errno), d.args.Dir, err))
	r.reply.Close()
	r.program.Close()
}

// answer sends the command its line, unless it has ended.
func answer(fd int, line string) {
	_ = unix.Send(fd, []byte(strings.ReplaceAll(line, "\n", "; ")+"\n"), unix.MSG_NOSIGNAL)
}

// listenForUpgrades returns the requests of commands until stop is called.
func (d *Daemon) listenForUpgrades() (requests <-chan *upgradeRequest, stop func()) {
	l, err := rundir.Dir(d.args.RunDir).Listen(rundir.Upgrades, d.m.ID())
	if err != nil {
		d.log.Warn("scoutfs upgrade will not reach this daemon: check the run directory", "err", err)
		return nil, func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	checked := make(chan *upgradeRequest)
	go func() {
		for ctx.Err() == nil {
			r, err := acceptUpgrade(l.UnixListener)
			if err != nil {
				time.Sleep(retryPause)
			} else if err := d.checkProgram(ctx, r.program); err != nil {
				r.refuse(d, err)
			} else {
				select {
				case checked <- r:
				case <-ctx.Done():
					r.refuse(d, fuseconn.ErrNotServed)
				}
			}
		}
	}()
	return checked, func() {
		cancel()
		l.Close()
	}
}

func acceptUpgrade(l *net.UnixListener) (*upgradeRequest, error) {
	c, err := l.AcceptUnix()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(sayAfter))
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := c.ReadMsgUnix(make([]byte, 1), control)
	if err != nil {
		return nil, err
	}
	messages, err := unix.ParseSocketControlMessage(control[:n])
	if err != nil || len(messages) != 1 {
		return nil, syscall.EPROTO
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) == 0 {
		return nil, syscall.EPROTO
	}
	r := &upgradeRequest{program: os.NewFile(uintptr(fds[0]), "program")}
	if r.reply, err = c.File(); err != nil {
		r.program.Close()
		return nil, err
	}
	return r, nil
}

// checkProgram runs the new program once: it has to start, and to understand the state and the arguments of this daemon.
func (d *Daemon) checkProgram(ctx context.Context, program *os.File) error {
	ctx, cancel := context.WithTimeout(ctx, checkWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/proc/self/fd/3", append([]string{"upgrade", fmt.Sprint("--check-state=", d.stateVersion()), "--"}, d.args.commandLine()[1:]...)...)
	cmd.Args[0], cmd.ExtraFiles, cmd.WaitDelay = "scoutfs", []*os.File{program}, time.Second
	out, err := cmd.CombinedOutput()
	if err == nil && string(out) == fitAnswer {
		return nil
	}
	why, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	if cause := errors.Unwrap(err); why == "" && cause != nil {
		why = cause.Error()
	} else if why == "" && err != nil {
		why = err.Error()
	}
	return fmt.Errorf("the new program cannot take a mount over (it answers %.200q): %w", why, syscall.ENOEXEC)
}

// upgrade replaces this program. It returns only if the mount continues with it. ctx ends when a signal asks the daemon to end.
func (d *Daemon) upgrade(ctx context.Context, fs *fusefs.FS, r *upgradeRequest) error {
	live, stop := signal.NotifyContext(ctx, syscall.SIGUSR1, mount.FenceSignal)
	defer stop()
	previous, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer previous.Close()
	fd, err := unix.MemfdCreate("scoutfs-handover", unix.MFD_CLOEXEC)
	if err != nil {
		return fmt.Errorf("memory for the mount's state: %w", err)
	}
	file := os.NewFile(uintptr(fd), "state")
	defer file.Close()
	defer d.m.ResumeWork()
	defer d.blocks.ResumeChanges()
	for _, limit := range pauseLimits {
		if err = d.prepareUpgrade(live); err != nil {
			break
		}
		h := &handoverState{Began: time.Now(), Reply: int(r.reply.Fd()), Program: int(r.program.Fd()), Meta: d.opts.MetadevPath}
		if err = d.whileAtRest(live, limit, fs, h, func() { d.execute(ctx, h, file, int(previous.Fd())) }); live.Err() != nil {
			break
		}
		d.log.Info("the mount did not come to rest for an upgrade", "paused", time.Since(h.Began).Round(time.Millisecond), "reason", err)
		time.Sleep(retryPause)
	}
	if live.Err() != nil {
		return errors.New("its daemon was told to end")
	}
	return err
}

// prepareUpgrade does what needs no pause. Its commit leaves little to the one in the pause.
func (d *Daemon) prepareUpgrade(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, prepareWait)
	defer cancel()
	for ; ; time.Sleep(10 * time.Millisecond) {
		if err = d.m.CanHandOver(); err == nil {
			workgate.Await(ctx, func() bool { err = d.conn.CanPause(); return err == nil })
		}
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	if err == nil {
		err = d.blocks.PauseChanges(ctx)
	}
	if err == nil {
		err = d.m.PauseWork(ctx)
	}
	if err == nil {
		err = d.m.Commit(ctx)
	}
	return err
}

// whileAtRest stops the mount, fills h and calls last. After an error the mount continues.
func (d *Daemon) whileAtRest(live context.Context, limit time.Duration, fs *fusefs.FS, h *handoverState, last func()) (err error) {
	ctx, cancel := context.WithTimeout(live, limit)
	defer cancel()
	if err := d.conn.Hold(); err != nil {
		return err
	}
	defer d.conn.Continue()
	if locks := d.m.FileLocks(); locks != nil {
		locks.Pause()
		defer locks.Resume()
	}
	_ = d.blocks.PauseRequests() // isQuiet waits for those that run
	defer d.blocks.ResumeRequests()
	defer d.m.Volume().RestartWaits()()
	isQuiet := func() error {
		if err := d.blocks.PauseRequests(); err != nil {
			return err
		}
		if d.kernel.IsPinning() {
			return errors.New("the kernel is dropping names for a file system that was just mounted below")
		}
		return d.m.IsQuiet()
	}
	// A revocation may need requests to be served. So the commit comes before the freeze, and leaves little time for one to begin.
	if err := d.conn.Drain(ctx, isQuiet); err != nil {
		return err
	}
	if err := d.m.Commit(ctx); err != nil {
		return err
	}
	status, resume, err := d.status.Freeze(ctx)
	defer resume()
	if err != nil {
		return fmt.Errorf("status tree: %w", err)
	}
	if err := d.conn.Drain(ctx, isQuiet); err != nil {
		return err
	}
	if h.Conn, err = d.conn.Freeze(ctx); err != nil {
		return err
	}
	defer d.m.Reconnect()
	if h.Mount, err = d.m.Suspend(ctx); err != nil {
		return err
	}
	if d.kernel.IsPinning() || live.Err() != nil {
		return fuseconn.ErrNotServed
	}
	h.Status, h.Kernel, h.FS, h.Blocks = status, d.kernel.State(), fs.State(), d.blocks.State()
	last()
	return nil
}

// execute ends this program. If neither the new program nor this one can be started, the daemon ends as in a crash, after its commit.
func (d *Daemon) execute(ctx context.Context, h *handoverState, file *os.File, previous int) {
	d.m.HandOver(h.Mount)
	d.flushLog()
	w := bufio.NewWriter(file)
	err := errors.Join(gob.NewEncoder(w).Encode(h), w.Flush())
	if err == nil {
		args := d.args.commandLine()
		if d.args.Foreground {
			args = slices.Insert(args, 1, "-f")
		}
		syscall.ForkLock.Lock() // no child may get the descriptors
		for _, fd := range append(h.descriptors(), int(file.Fd()), previous) {
			_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFD, 0) // fails only for one that is not open
		}
		next := succession{State: int(file.Fd()), Previous: previous, Args: args, Foreground: d.args.Foreground, Leave: ctx.Err() != nil}
		d.log.Error("cannot start the new program, starting the previous one: check the program's file", "err", next.exec(h.Program))
		d.flushLog()
		next.Failed = true
		err = next.exec(previous)
	}
	d.log.Error("the upgrade failed and the daemon ends: all changes are committed, mount again", "dir", d.args.Dir, "err", err)
	d.flushLog()
	os.Exit(1)
}

// flushLog writes the lines that are still queued, which an exec would lose.
func (d *Daemon) flushLog() {
	if log, ok := d.args.Say.(*daemonlog.Output); ok {
		log.Flush()
	}
}
