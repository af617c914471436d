// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/internal/rundir"
	"scoutfs/mount"
)

// The command asks a daemon through a socket that only root can reach. It sends one byte with the open program, so that
// the file that was checked is the file that runs, whatever happens to its name. The answer is a line: "ok" and a text, or
// errno and text of an error. A daemon that cannot be upgraded has no socket.

// fitAnswer is the output of a program that can take a mount over.
const fitAnswer = "can take over\n"

// CheckSuccession is what a daemon has the new program run before it depends on it. options are those of the mount command.
func CheckSuccession(out io.Writer, version int, options []string) error {
	if version < oldestStateVersion || version > stateVersion {
		return fmt.Errorf("it reads versions %d to %d of a mount's state, and the daemon writes version %d: %w", oldestStateVersion, stateVersion, version, syscall.EPROTO)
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
func Upgrade(runDir, dir, program string, out, say io.Writer) error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("only root can upgrade a mount: %w", syscall.EPERM)
	}
	r, proc, err := rundir.Dir(runDir).Find(dir)
	if err != nil {
		return fmt.Errorf("no daemon serves %s: %w%s", dir, err, rundir.Dir(runDir).LivingMounts(func(r *rundir.Record) bool { return r.Dir == dir }))
	}
	proc.Close()
	if r.Waiting() {
		return fmt.Errorf("%s is not mounted yet, its daemon waits for the volume: %w", dir, syscall.EAGAIN)
	}
	file, err := openProgram(program, r)
	if err != nil {
		return err
	}
	defer file.Close()
	socket, err := rundir.Dir(runDir).Dial(rundir.Upgrades, r.ID)
	if errors.Is(err, syscall.ENOENT) {
		return fmt.Errorf("the daemon of %s does not offer upgrades: unmount, and mount with the new program: %w", dir, syscall.EOPNOTSUPP)
	}
	if err == nil {
		defer socket.Close()
		err = unix.Sendmsg(int(socket.Fd()), []byte{0}, unix.UnixRights(int(file.Fd())), nil, unix.MSG_NOSIGNAL)
	}
	if err != nil {
		return fmt.Errorf("cannot reach the daemon of %s, which may be ending or in another upgrade: %w", dir, err)
	}
	late := time.AfterFunc(3*sayAfter, func() {
		fmt.Fprintf(say, "%s: still waiting for its daemon; `scoutfs quorum-status -p %[1]s` may show the reason\n", dir)
	})
	defer late.Stop()
	line, err := bufio.NewReader(socket).ReadString('\n')
	if err != nil {
		return fmt.Errorf("the daemon of %s ended or was replaced without an answer: see its log, and mount again if the mount is dead: %w", dir, syscall.ECONNRESET)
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
	case fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev)) == r.Dev:
		err = fmt.Errorf("the new program lies on %s, which it has to serve: copy it elsewhere: %w", r.Dir, syscall.EDEADLK)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
