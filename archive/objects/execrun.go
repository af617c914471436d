// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/secrets"
	"scoutfs/base/text"
)

// exitErrors are the exit codes with a meaning, by verb. Common tools do not use these numbers, so
// a script that passes on the status of a failed command does not report an object as lost.
var exitErrors = map[string]map[int]error{
	"stat":   {110: syscall.ENOENT},
	"get":    {110: syscall.ENOENT, 111: ErrCold},
	"warm":   {110: syscall.ENOENT},
	"delete": {110: syscall.ENOENT},
	"put":    {113: syscall.ENOSPC},
	"commit": {112: syscall.EEXIST, 113: syscall.ENOSPC},

	"verified": {110: syscall.ENOENT, 111: ErrCold},
}

const (
	termTime = cleanupTime / 2 // the time between SIGTERM and SIGKILL
	maxLine  = 4096            // bytes of a line from the program
	pipeSize = 64 << 10
)

var errAbandoned = errors.New("the call was abandoned")

// process is one call of a program. One goroutine may write to it while another one reads. The
// caller must close it.
type process struct {
	ctx            context.Context
	cancel         context.CancelCauseFunc
	timeout, delay time.Duration

	stdin, stdout, stderr *os.File

	done chan struct{} // closed when the program is gone, or does not react to SIGKILL
	err  error         // valid when done is closed
}

// start runs the program in a process group of its own. delay is the silence that is normal.
func (p *program) start(ctx context.Context, delay time.Duration, args ...string) (*process, error) {
	if err := ended(ctx); err != nil {
		return nil, err
	}
	path, err := findProgram(p.name) // its owner or mode may have changed since the last call
	if err != nil {
		return nil, err
	}
	c := exec.Command(path, args...)
	c.Dir, c.Env = "/", programEnv(p.name)
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	r := &process{timeout: p.timeout, delay: delay, done: make(chan struct{})}
	exited, err := r.spawn(c)
	if err != nil {
		r.closePipes()
		return nil, fmt.Errorf("cannot start the program, check its first line and the limits of the service: %v", err)
	}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	go r.supervise(ctx, c, exited)
	return r, nil
}

// spawn returns a channel that is closed when the program has exited. The program is not reaped, so
// the number of its group stays reserved.
func (r *process) spawn(c *exec.Cmd) (_ <-chan struct{}, err error) {
	var theirs [3]*os.File
	var errs [3]error
	theirs[0], r.stdin, errs[0] = os.Pipe()
	r.stdout, theirs[1], errs[1] = os.Pipe()
	r.stderr, theirs[2], errs[2] = os.Pipe()
	for _, f := range theirs {
		defer f.Close()
	}
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	c.Stdin, c.Stdout, c.Stderr = theirs[0], theirs[1], theirs[2]
	started, exited := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // Pdeathsig comes when the thread exits
		defer runtime.UnlockOSThread()
		defer close(exited)
		err := c.Start()
		started <- err
		for err == nil && unix.Waitid(unix.P_PID, c.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil) == unix.EINTR {
		}
	}()
	return exited, <-started
}

// supervise waits for the program or stops it, and kills the children that it leaves behind.
func (r *process) supervise(caller context.Context, c *exec.Cmd, exited <-chan struct{}) {
	defer close(r.done)
	complaint := make(chan string, 1)
	go func() { complaint <- lastLine(r.stderr) }()
	signal := func(s syscall.Signal) {
		_ = syscall.Kill(-c.Process.Pid, s) // the group may be empty
		select {
		case <-exited:
		case <-time.After(termTime):
		}
	}
	select {
	case <-exited:
	case <-r.ctx.Done():
		if r.err = ended(caller); r.err == nil {
			r.err = context.Cause(r.ctx)
		}
		signal(syscall.SIGTERM)
	}
	signal(syscall.SIGKILL)
	for _, f := range []*os.File{r.stdin, r.stdout, r.stderr} {
		_ = f.SetDeadline(time.Unix(1, 0)) // a child that has left the group may hold the pipe open
	}
	if r.err != nil {
		go c.Wait() // a program that waits for a device may outlast SIGKILL
		return
	}
	if err := c.Wait(); err != nil {
		if r.err = exitErrors[c.Args[1]][c.ProcessState.ExitCode()]; r.err == nil {
			r.err = fmt.Errorf("the program failed (%v)%s", err, <-complaint)
		}
	}
}

// readPipe is Read, but after the deadline it returns what is in the pipe and then io.EOF.
func readPipe(f *os.File, b []byte) (int, error) {
	n, err := f.Read(b)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return n, err
	}
	if conn, err := f.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) { n, _ = unix.Read(int(fd), b) }) // it does not block
	}
	if n <= 0 {
		return 0, io.EOF
	}
	return n, nil
}

// lastLine drains a pipe, and returns its last line for an error message.
func lastLine(f *os.File) string {
	const keep = 500 // bytes
	var tail []byte
	buf := make([]byte, maxLine)
	// Reads after the deadline are limited, since a child that has left the group may write
	// forever.
	for late := 0; late <= pipeSize/maxLine; {
		n, err := f.Read(buf)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			n, err = readPipe(f, buf)
			late++
		}
		if tail = append(tail, buf[:n]...); err != nil {
			break
		}
		tail = tail[max(len(tail)-maxLine, 0):] // more than keep, since a part of a secret cannot be found
	}
	message := secrets.Hide(strings.TrimSpace(string(tail)))
	message = message[max(len(message)-keep, 0):]
	if message == "" {
		return ""
	}
	return ": " + text.SafeLine(message[strings.LastIndexByte(message, '\n')+1:])
}

// waiting applies the program's time limit until the result is called. Time in which the program
// waits for its caller does not count.
func (r *process) waiting() (done func()) {
	stop := keepWaiting(r.ctx, r.delay)
	timer := time.AfterFunc(r.timeout, func() {
		r.cancel(fmt.Errorf("the program made no progress for %v and was killed: check it, or raise its timeout: %w",
			r.timeout, syscall.ETIMEDOUT))
	})
	return func() {
		stop()
		if timer.Stop() {
			ReportProgress(r.ctx)
		}
	}
}

// Read returns io.EOF only if the program has succeeded.
func (r *process) Read(b []byte) (int, error) {
	defer r.waiting()()
	n, err := readPipe(r.stdout, b)
	if err == nil {
		return n, nil
	}
	<-r.done
	if r.err != nil {
		return 0, r.err
	}
	return 0, err
}

// write fails with the error of the program if that has stopped reading.
func (r *process) write(b []byte) error {
	defer r.waiting()()
	if _, err := r.stdin.Write(b); err == nil {
		return nil
	}
	<-r.done
	if r.err != nil {
		return r.err
	}
	return errors.New("the program exited with 0 before it had read its input: correct it")
}

// answer closes the input, and returns the short output of a program that has succeeded.
func (r *process) answer() (string, error) {
	r.stdin.Close()
	b, err := io.ReadAll(io.LimitReader(r, maxLine))
	if err == nil && len(b) == maxLine {
		err = badAnswer(string(b), "a short answer")
	}
	return strings.TrimSuffix(string(b), "\n"), err
}

// close stops the program before it closes the input, which would look like the end of the data.
func (r *process) close() {
	r.cancel(errAbandoned)
	<-r.done
	r.closePipes()
}

func (r *process) closePipes() {
	r.stdin.Close()
	r.stdout.Close()
	r.stderr.Close()
}

// call runs a verb without input, and returns its answer.
func (p *program) call(ctx context.Context, delay time.Duration, args ...string) (string, error) {
	r, err := p.start(ctx, delay, args...)
	if err != nil {
		return "", err
	}
	defer r.close()
	return r.answer()
}
