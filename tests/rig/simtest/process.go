// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/base/spill"
	"scoutfs/base/stats"
	"scoutfs/base/syncs"
	"scoutfs/format"
)

// ErrKilled is the error of all calls of a process after its death. So its goroutines finish, and
// have no more effect.
var ErrKilled = errors.New("the simulated process was killed")

// Call is a call of a process to the volume or to a store.
type Call struct {
	// Op is the name of a method of [env.Volume], or "store." and that of a method of
	// [objects.Store]. Each read of an open object is a "store.Read". "OpenView" opens a view,
	// whose reads only [Process.SetDeviceFault] sees.
	Op    string
	Ino   format.Ino // the inode or the directory, if the call has one
	Name  string     // the name of the entry or the xattr, or the key or prefix in the store
	Store string     // the address

	IsBatched bool  // the call has no request of its own
	Request   int64 // numbers the request of a batched call, from 1
}

// Hook stands in for each call of a process, on the caller's goroutine. do makes the call. A hook
// can return an error without it, and wait, [Process.Pause] or [Process.Kill] before or after it.
type Hook func(c Call, do func() error) error

// Process is a program that works on the archive.
type Process struct {
	Env  *env.Env
	Host *Host
	// Ctx is done when the process is killed, or its host.
	Ctx context.Context

	kill    context.CancelFunc
	hook    atomic.Pointer[Hook]
	fault   atomic.Pointer[func(format.Blkno) error]
	batches atomic.Int64
	offset  atomic.Int64 // how far the clock of the process is ahead of the host's

	mu     sync.Mutex
	paused time.Time       // when the pause ends; guarded by mu
	log    strings.Builder // guarded by mu
}

// Process starts a process. A test that fails prints the end of its log.
func (h *Host) Process() *Process {
	s := h.site
	s.mu.Lock()
	s.pids++
	pid := s.pids
	s.mu.Unlock()
	p := &Process{Host: h}
	p.Ctx, p.kill = context.WithCancel(h.ctx)
	log := slog.New(slog.NewTextHandler(env.WriterFunc(p.writeLog), nil))
	p.Env = &env.Env{
		Volume: mount{p: p}, Projects: mount{p: p}, OpenView: p.openView, OpenStore: p.openStore,
		OpenSource: p.openSource, FileSystemOf: s.fileSystemOf,
		Log: log, Rare: stats.NewRateLog(log),
		Now: func() time.Time { return h.Mount.Now().Add(time.Duration(p.offset.Load()) + s.tick()) },
		Uptime: func() env.Uptime {
			return env.Uptime{Boot: fmt.Sprint(h.Mount.Rid), Elapsed: time.Duration(time.Now().UnixNano())}
		},
		PieceSize: s.PieceSize,
		Spill:     spill.Options{Memory: spillMemory, Create: p.createTemp},
		Process:   env.Process{Host: h.Name, PID: pid, Space: fmt.Sprint(h.Name, " ", h.Mount.Rid), Exists: h.exists},
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.processes[pid] = p
	s.t.Cleanup(func() {
		if text := p.Log(); s.t.Failed() && text != "" {
			s.t.Logf("log of process %d on %s:\n%s", pid, h.Name, text[max(0, len(text)-4000):])
		}
	})
	return p
}

func (h *Host) exists(pid int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.processes[pid] != nil && !h.processes[pid].Dead()
}

func (p *Process) writeLog(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.Dead() {
		return len(b), nil
	}
	return p.log.Write(b)
}

// Log returns what the process has logged.
func (p *Process) Log() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.String()
}

// SetHook replaces the hook. nil removes it.
func (p *Process) SetHook(h Hook) { p.hook.Store(&h) }

// JumpClock moves the clock of this process alone. [testvolume.Mount.JumpClock] moves that of a
// host.
func (p *Process) JumpClock(d time.Duration) { p.offset.Add(int64(d)) }

// Kill kills the process. Calls that the mount serves already still take effect.
func (p *Process) Kill() { p.kill() }

// Dead reports whether the process was killed.
func (p *Process) Dead() bool { return p.Ctx.Err() != nil }

// Pause stops the process for a time, as SIGSTOP does: no call begins or returns. Pause itself
// returns at once. A later Pause replaces the time, so Pause(0) takes effect within a second.
func (p *Process) Pause(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.paused = time.Now().Add(d)
}

// proceed waits while the process is paused.
func (p *Process) proceed() error {
	for !p.Dead() {
		p.mu.Lock()
		left := time.Until(p.paused)
		p.mu.Unlock()
		if left <= 0 {
			return nil
		}
		syncs.Sleep(p.Ctx, min(left, time.Second))
	}
	return ErrKilled
}

func (p *Process) call(c Call, fn func() error) error {
	do := func() error {
		if err := p.proceed(); err != nil {
			return err
		}
		return fn()
	}
	err := p.proceed()
	if err != nil {
		return err
	}
	if hook := p.hook.Load(); hook != nil && *hook != nil {
		err = (*hook)(c, do)
	} else {
		err = do()
	}
	return cmp.Or(p.proceed(), err)
}

func (p *Process) openStore(_ context.Context, address string, opts objects.Options) (objects.Store, error) {
	if s := p.Host.site.Real[address]; s != nil {
		return s, p.proceed()
	}
	return storeClient{p: p, address: address, throttle: new(objects.Throttle)}, p.proceed()
}

// Callers returns the innermost n lines of the archiver that have led to the call that a hook sees,
// as in "state/workers.go:120 < state/workers.go:104".
func Callers(n int) string {
	var pcs [32]uintptr
	var list []string
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs[:])])
	for more := true; more && len(list) < n; {
		var f runtime.Frame
		f, more = frames.Next()
		dir, file := path.Base(path.Dir(f.File)), path.Base(f.File)
		isRig := dir == "simtest" || dir == "env" || file == "together.go" || strings.HasSuffix(file, "_test.go")
		if strings.HasPrefix(f.Function, "scoutfs/archive") && !isRig {
			list = append(list, fmt.Sprintf("%s/%s:%d", dir, file, f.Line))
		}
	}
	return strings.Join(list, " < ")
}
