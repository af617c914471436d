// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package fenced is the fence daemon. It finds the fence requests in the status trees of all mounts
// of its host, runs the fence agent for each, and reports the result to the server that asked. See
// doc/reference/interfaces.md#fence-agents.
package fenced

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/base/text"
	"scoutfs/client/rundir"
	"scoutfs/fence/proof"
	"scoutfs/host/hostdir"
)

const (
	// agentLimit is how long a run of the agent may take. The server has repeated its request
	// by then, and a success answers that one. The agents for clouds wait for minutes.
	agentLimit = 10 * time.Minute
	// agentsMax limits how many agents run at once.
	agentsMax = 16
)

// Options are the surroundings of a [Daemon].
type Options struct {
	RunDir string
	Log    *slog.Logger
	Output io.Writer // gets the output of the agents
}

// Daemon is the fence daemon.
type Daemon struct {
	runDir string
	log    *slog.Logger
	out    io.Writer // output of the agents
	config *configuration
	trees  map[string]*tree // status trees by name
	limit  time.Duration    // the time limit for a system call in a status tree

	reach   *proof.Reach // the reach that was announced last
	limited *os.File     // open once a reach was announced

	neverLeads atomic.Bool // this host has mounts, and none of them has a quorum slot

	wg    sync.WaitGroup // running agents and system calls
	slots chan struct{}  // one for each running agent

	mu        sync.Mutex
	state     map[string]agentState // keyed by rid; guarded by mu
	refused   *os.File              // open while the agent is refused; guarded by mu
	inspected *configuration        // the configuration that was inspected last; guarded by mu
}

// agentState is the state of the agent for one mount.
type agentState uint8

const (
	agentIdle agentState = iota // the agent has not started yet, or has failed
	agentRuns
	agentSuccess // succeeded: the mount can never write again
)

// New reads the configuration and returns a daemon that does not serve yet.
func New(o Options) (*Daemon, error) {
	config, err := readConfig()
	if err != nil {
		return nil, err
	}
	if err := rundir.Dir(o.RunDir).Check(); err != nil {
		return nil, err
	}
	return &Daemon{
		runDir: o.RunDir, log: o.Log, out: o.Output, config: config, trees: make(map[string]*tree),
		limit: rundir.StatusWait, slots: make(chan struct{}, agentsMax), state: make(map[string]agentState),
	}, nil
}

// Serve handles requests until ctx is done, and then waits for running agents. A signal on again
// makes it read the configuration.
func (d *Daemon) Serve(ctx context.Context, again <-chan os.Signal) {
	defer func() { d.announceRefusal(d.config, nil) }()
	defer func() { _ = d.limited.Close() }() // it may be nil
	defer d.wg.Wait()
	d.log.Info("waiting for fence requests", "dir", rundir.Dir(d.runDir).StatusTrees(), "agent", d.config.run,
		"delay", d.config.delay)
	d.announceReach() // first, so that the daemon never looks more able than it is
	d.startProbes(ctx)
	if f, err := proof.DaemonRuns.Set(d.runDir); err != nil {
		d.log.Warn("scoutfs health will not see that this daemon runs: check the run directory", "err", err)
	} else {
		defer f.Close()
	}
	d.inspectAgent()
	d.wg.Go(func() { d.inspectLoop(ctx) })
	d.wg.Go(func() { d.deathLoop(ctx) })
	d.wg.Go(func() { d.announceReboot(ctx) })
	d.wg.Go(func() { d.powerOnLoop(ctx) })
	called := d.calls(ctx)
	for {
		for _, r := range d.requests() {
			d.handle(ctx, r)
		}
		d.announceReach()
		select {
		case <-ctx.Done():
			return
		case <-called:
		case <-again:
			config, err := readConfig()
			if err != nil {
				d.log.Error("still using the old configuration: correct the file and reload", "err", err)
				continue
			}
			d.config = config
			d.log.Info("read the configuration again", "agent", config.run, "delay", config.delay)
			d.inspectAgent()
		case <-time.After(d.config.delay):
		}
	}
}

// calls returns a channel that receives a value for each [Call] until ctx is done.
func (d *Daemon) calls(ctx context.Context) <-chan struct{} {
	called := make(chan struct{}, 1)
	f, err := watchDir(d.runDir)
	if err != nil {
		d.log.Warn("cannot watch for fence requests, polling instead: check the limits in /proc/sys/fs/inotify",
			"delay", d.config.delay, "err", err)
		return called
	}
	context.AfterFunc(ctx, func() { f.Close() })
	d.wg.Go(func() {
		events := make([]byte, 4096)
		for {
			if _, err := f.Read(events); err != nil {
				return
			}
			syncs.Wake(called)
		}
	})
	return called
}

// watchDir returns a file that becomes readable when a file in dir was written.
func watchDir(dir string) (*os.File, error) {
	if err := hostdir.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("inotify: %w", err)
	}
	if _, err := unix.InotifyAddWatch(fd, dir, unix.IN_CLOSE_WRITE); err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("watch %s: %w", dir, err)
	}
	return os.NewFile(uintptr(fd), "inotify"), nil
}

// request is a fence request: a directory of the status tree.
type request struct {
	dir, rid, ip, reason string
	tree                 *tree
}

// requests returns the unanswered requests of all mounts of this host.
func (d *Daemon) requests() (open []request) {
	names, err := os.ReadDir(rundir.Dir(d.runDir).StatusTrees())
	if err == nil {
		err = hostdir.Check(d.runDir, "sysfs") // a forged request would switch a host off
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		names = nil
		d.log.Error("cannot read the fence requests: check --run-dir", "err", err)
	}
	seen := make(map[string]*tree)
	neverLeads := len(names) > 0
	for _, name := range names {
		t := d.trees[name.Name()]
		if t == nil {
			t = &tree{dir: filepath.Join(rundir.Dir(d.runDir).StatusTree(name.Name()), "fence"), limit: d.limit}
		}
		seen[name.Name()] = t
		open = append(open, t.open()...)
		neverLeads = neverLeads && t.lacksSlot
	}
	d.neverLeads.Store(neverLeads)
	d.trees = seen
	return open
}

// handle starts the agent, unless it already runs for this mount or has fenced it.
func (d *Daemon) handle(ctx context.Context, r request) {
	d.mu.Lock()
	state := d.state[r.rid]
	d.mu.Unlock()
	switch state {
	case agentRuns:
	case agentSuccess:
		d.answer(r, nil)
	case agentIdle:
		select {
		case d.slots <- struct{}{}:
		default:
			return // the next poll handles it
		}
		d.setState(r.rid, agentRuns)
		config := d.config
		d.wg.Go(func() {
			defer func() { <-d.slots }()
			d.setState(r.rid, d.fence(ctx, config, r))
		})
	}
}

func (d *Daemon) setState(rid string, state agentState) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.state[rid] = state
}

// fence runs the agent for a request and answers it.
func (d *Daemon) fence(ctx context.Context, config *configuration, r request) agentState {
	log := d.log.With("rid", r.rid, "ip", r.ip, "reason", r.reason)
	log.Warn("fencing a mount: check its host, and mount again there", "agent", config.run)
	err := config.runAgent(ctx, r, d.runDir, d.out)
	if _, refused := errors.AsType[*refusedError](err); refused || err == nil {
		d.announceRefusal(config, err)
	}
	if err == nil {
		log.Info("the mount is fenced")
		d.answer(r, nil)
		return agentSuccess
	}
	if errors.Is(err, errNotOpen) {
		log.Info("stopped the agent", "why", err)
		return agentIdle
	}
	log.Error("the mount could not be fenced: switch its host off, then run scoutfs fence --confirm RID here",
		"err", err)
	if ctx.Err() == nil { // otherwise the agent was killed at exit: the next daemon tries again
		d.answer(r, err)
	}
	return agentIdle
}

// answer reports the result of the agent to the server. The request may have vanished.
func (d *Daemon) answer(r request, failure error) {
	name := "fenced"
	if failure != nil {
		name = "error"
	}
	err := r.tree.do(func() error { return rundir.WriteStatusUnbounded(filepath.Join(r.dir, name), "1") })
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.log.Warn("cannot answer the request: see scoutfs quorum-status", "rid", r.rid, "err", err)
	}
}

// tree is the fence directory in the status tree of one mount. If the mount's daemon is stopped,
// system calls there do not return.
type tree struct {
	dir       string
	limit     time.Duration
	lacksSlot bool // the mount had no quorum slot at the last call of open

	mu   sync.Mutex
	busy chan struct{} // closed when the last call has returned, nil before the first one; guarded by mu
}

// do runs fn, which makes system calls in the tree, one at a time. It returns ETIMEDOUT if fn or
// the call before it takes too long; that call continues in the background.
func (t *tree) do(fn func() error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	limit := time.After(t.limit)
	if t.busy != nil {
		select {
		case <-t.busy:
		default:
			return fmt.Errorf("%s does not answer: %w", t.dir, syscall.ETIMEDOUT)
		}
	}
	done, result := make(chan struct{}), make(chan error, 1)
	t.busy = done
	go func() {
		defer close(done)
		result <- fn()
	}()
	select {
	case err := <-result:
		<-done
		return err
	case <-limit:
		return fmt.Errorf("%s does not answer: %w", t.dir, syscall.ETIMEDOUT)
	}
}

// open returns the unanswered requests. It skips a request that vanishes meanwhile.
func (t *tree) open() []request {
	found := make(chan []request, 1)
	err := t.do(func() error {
		dirs, err := os.ReadDir(t.dir)
		var open []request
		for _, e := range dirs {
			if r, err := readRequest(filepath.Join(t.dir, e.Name())); err == nil && r != nil {
				r.tree = t
				open = append(open, *r)
			}
		}
		found <- open
		return err
	})
	t.lacksSlot = errors.Is(err, fs.ErrNotExist)
	if err != nil {
		return nil
	}
	return <-found
}

// readRequest returns nil for a directory that is no request or has been answered.
func readRequest(dir string) (*request, error) {
	r := &request{dir: dir}
	var fenced, failed string
	for name, to := range map[string]*string{
		"rid": &r.rid, "ipv4_addr": &r.ip, "reason": &r.reason, "fenced": &fenced, "error": &failed,
	} {
		b, err := text.ReadFile(filepath.Join(dir, name), text.MaxConfig)
		if err != nil {
			return nil, err
		}
		*to = strings.TrimSpace(string(b))
	}
	if fenced == "1" || failed == "1" || r.rid != filepath.Base(dir) {
		return nil, nil
	}
	return r, nil
}

// Call makes the fence daemon of this host, if there is one, check for requests now.
func Call(runDir string, log *slog.Logger) {
	if err := rundir.Dir(runDir).CallFenced(); err != nil {
		log.Warn("cannot notify the fence daemon: it finds the request at its next poll; check the run directory",
			"err", err)
	}
}
