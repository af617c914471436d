// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/daemon/lifecycle"
	"scoutfs/fusefs/fuseconn"
	"scoutfs/host/hostdir"
	"scoutfs/host/process"
	"scoutfs/mount"
)

// The command asks a daemon through a socket that only root can reach. It sends one byte with the
// open program, so that the file that was checked is the file that runs, whatever happens to its
// name. The answer is a line: "ok" and a text, or errno and text of an error. A daemon that cannot
// be upgraded has no socket.

// fitAnswer is the output of a program that can take a mount over.
const fitAnswer = "can take over\n"

// CheckSuccession is what a daemon has the new program run before it depends on it. options are
// those of the mount command.
func CheckSuccession(out io.Writer, version int, options []string) error {
	if version < oldestStateVersion || version > stateVersion {
		return fmt.Errorf("it reads versions %d to %d of a mount's state, and the daemon writes version %d: %w",
			oldestStateVersion, stateVersion, version, syscall.EPROTO)
	}
	o, err := parseMountOptions(options)
	if err != nil {
		return err
	}
	if _, err := mount.ParseOptions(o.ours); err != nil {
		return err
	}
	_, err = io.WriteString(out, fitAnswer)
	return err
}

// Upgrade makes the daemon of dir run another program.
func Upgrade(run rundir.Dir, dir, program string, out, say io.Writer) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("only root can upgrade a mount: run the command as root: %w", text.Explained(syscall.EPERM))
	}
	return askUpgrade(run, dir, program, out, say)
}

func askUpgrade(run rundir.Dir, dir, program string, out, say io.Writer) error {
	r, proc, err := run.Find(dir)
	if err != nil {
		return refusal(syscall.ENOENT, "no daemon serves %s%s", dir, daemonsOf(run, dir))
	}
	proc.Close()
	if r.Waiting() {
		return fmt.Errorf("%s is not mounted yet, its daemon waits for the volume: %w", dir, syscall.EAGAIN)
	}
	if err := r.CheckRelease(); err != nil {
		return err
	}
	file, err := openProgram(program, r)
	if err != nil {
		return err
	}
	defer file.Close()
	socket, err := run.Dial(rundir.Upgrades, r.ID)
	if errors.Is(err, syscall.ENOENT) {
		return fmt.Errorf("the daemon of %s does not offer upgrades: unmount, and mount with the new program: %w",
			dir, syscall.EOPNOTSUPP)
	}
	if err == nil {
		defer socket.Close()
		_, _, err = socket.WriteMsgUnix([]byte{0}, unix.UnixRights(int(file.Fd())), nil)
	}
	if err != nil {
		return fmt.Errorf("cannot reach the daemon of %s, which may be ending or in another upgrade: %w", dir, err)
	}
	late := time.AfterFunc(3*sayAfter, func() {
		fmt.Fprintf(say, "%s: still waiting for its daemon; `scoutfs quorum-status -p %[1]s` may show the reason\n",
			dir)
	})
	defer late.Stop()
	line, err := bufio.NewReader(socket).ReadString('\n')
	if err != nil {
		return fmt.Errorf("the daemon of %s ended or was replaced without an answer: see its log, "+
			"and mount again if the mount is dead: %w", dir, syscall.ECONNRESET)
	}
	text, ok := strings.CutPrefix(line, "ok ")
	if !ok {
		return parseFailure(strings.TrimSuffix(line, "\n"))
	}
	_, err = io.WriteString(out, text)
	return err
}

// openProgram opens the new program of r's daemon.
func openProgram(path string, r *rundir.Record) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	var st unix.Stat_t
	err = unix.Fstat(int(f.Fd()), &st)
	switch {
	case err != nil:
	case st.Mode&unix.S_IFMT != unix.S_IFREG || st.Mode&0o111 == 0:
		err = fmt.Errorf("%s is not an executable file: %w", path, syscall.ENOEXEC)
	case devOf(&st) == r.Dev:
		err = fmt.Errorf("the new program lies on %s, which it has to serve: copy it elsewhere: %w",
			r.Dir, syscall.EDEADLK)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// listenForUpgrades makes the socket. Commands that connect wait there for offerUpgrades.
func (d *Daemon) listenForUpgrades() {
	l, err := d.args.runDir().Listen(rundir.Upgrades, d.m.ID())
	if err != nil {
		d.log.Warn("scoutfs upgrade will not reach this daemon: check the run directory", "err", err)
		return
	}
	d.upgrades = l
	d.atExit = append(d.atExit, func() { l.Close() })
}

func (d *Daemon) offerUpgrades() {
	if d.upgrades != nil {
		ctx, cancel := context.WithCancel(context.Background())
		d.atExit = append(d.atExit, cancel)
		go d.acceptLoop(ctx)
	}
}

// acceptLoop passes the requests of commands to the daemon's loop.
func (d *Daemon) acceptLoop(ctx context.Context) {
	for ctx.Err() == nil {
		u, err := acceptUpgrade(d.upgrades)
		if err != nil {
			time.Sleep(retryPause)
		} else if !d.loop.post(event{kind: lifecycle.Upgrade, upgrade: u}) {
			d.refuse(u, fuseconn.ErrNotServed)
		}
	}
}

// refuse tells a command that the mount continues with this program.
func (d *Daemon) refuse(u *upgrade, why error) {
	d.log.Warn("refused an upgrade, and the mount continues unchanged: remove the cause, then try again",
		"dir", d.args.Dir, "err", why)
	text := fmt.Sprintf("%s is not upgraded and continues: %v", d.args.Dir, why)
	answer(int(u.reply.Fd()), failureLine(errnoOf(why, syscall.EBUSY), text))
	u.reply.Close()
	u.program.Close()
}

func acceptUpgrade(l *hostdir.Listener) (*upgrade, error) {
	c, err := l.AcceptTrusted()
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
	r := &upgrade{program: os.NewFile(uintptr(fds[0]), "program")}
	if r.reply, err = c.File(); err != nil {
		r.program.Close()
		return nil, err
	}
	return r, nil
}

// checkProgram runs the new program once: it has to start, and to understand the arguments of this
// daemon and a version of the state. The program's file may lie on a device that hangs, so the
// check is abandoned when ctx is done.
func (d *Daemon) checkProgram(ctx context.Context, program *os.File, version int) error {
	fd, err := unix.FcntlInt(program.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("descriptor for the new program: %w", err)
	}
	result := make(chan error, 1)
	go func() {
		own := os.NewFile(uintptr(fd), "program")
		defer own.Close()
		result <- d.runCheck(ctx, own, version)
	}()
	select {
	case err = <-result:
	case <-ctx.Done():
	}
	return cmp.Or(context.Cause(ctx), err)
}

func (d *Daemon) runCheck(ctx context.Context, program *os.File, version int) error {
	ctx, cancel := context.WithTimeout(ctx, checkWait)
	defer cancel()
	args := append([]string{"upgrade", fmt.Sprint("--check-state=", version), "--"},
		d.successorArgs(d.opts.QuorumSlot)[1:]...)
	cmd := exec.CommandContext(ctx, "/proc/self/fd/3", args...)
	cmd.Args[0], cmd.ExtraFiles, cmd.WaitDelay = "scoutfs", []*os.File{program}, time.Second
	out, err := process.CombinedOutput(cmd)
	if err == nil && string(out) == fitAnswer {
		return nil
	}
	why, _, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	if cause := errors.Unwrap(err); why == "" && cause != nil {
		why = cause.Error()
	} else if why == "" && err != nil {
		why = err.Error()
	}
	err = fmt.Errorf("the new program cannot take a mount over (it answers %.200q): %w", why, syscall.ENOEXEC)
	if version > directSyncsVersion && strings.Contains(why, "of a mount's state") {
		return fmt.Errorf("%w; unmount, and mount with that program", err)
	}
	return err
}
