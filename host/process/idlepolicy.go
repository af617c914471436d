// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"errors"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/host/procfs"
)

// A reply wakes its application while the daemon's thread still runs. Linux therefore moves the
// application to an idle CPU, which costs more than the request. It leaves the application in place
// if only threads with the policy SCHED_IDLE run on its CPU.
//
// That policy lowers the share of a thread only within its scheduling group. So a daemon that has a
// group to itself, and gives the policy to all of its threads, keeps its share of the host. But
// such threads preempt no other thread when they wake, so the policy suits only a host with idle
// CPUs. A busy host does not move applications anyway.
//
// One thread, the watcher, makes these decisions and keeps the normal policy.

// watchInterval is the time between two decisions.
const watchInterval = 250 * time.Millisecond

// The reasons for which the threads have the normal policy.
const (
	reasonStarting = "the daemon is starting"
	reasonBusy     = "the host is busy"
	reasonShared   = "the daemon shares its scheduling group with other processes"
	reasonChild    = "the daemon runs another program, such as the periodic check"
	reasonForeign  = "the daemon was given another scheduling policy"
	reasonNoRight  = "the daemon lacks CAP_SYS_NICE, and could not return to the normal policy"
	reasonNoProc   = "the daemon cannot read /proc"
)

// policy is the state of the process.
var policy struct {
	reason atomic.Pointer[string] // why the threads have the normal policy, or ""; nil at the start

	mu      sync.Mutex
	threads *threadList // nil until the watcher runs
	isIdle  bool
	holds   int // the running calls of WithNormalPolicy
	// unsettled says that the last call has changed the policy. A thread that was being created at
	// that moment may have the earlier one.
	unsettled bool
}

// IdlePolicy reports whether the threads have the policy SCHED_IDLE, or why they do not.
func IdlePolicy() (on bool, reason string) {
	r := policy.reason.Load()
	if r == nil {
		return false, reasonStarting
	}
	return *r == "", *r
}

// KeepCallersInPlace gives this process the policy SCHED_IDLE whenever that is useful and safe. It
// returns only if the policy can never be used.
func KeepCallersInPlace() {
	runtime.LockOSThread() // the thread exits with the goroutine, whatever its policy is then
	w, reason := newWatcher()
	if w == nil {
		policy.reason.Store(&reason)
		return
	}
	for {
		// The runtime would need another thread, which may be starving, to end a time.Sleep.
		pause := unix.NsecToTimespec(int64(watchInterval))
		for unix.Nanosleep(&pause, &pause) == unix.EINTR {
		}
		w.decide()
	}
}

// WithNormalPolicy calls start, which starts or executes a program, so that the program does not
// inherit SCHED_IDLE. start may take any time.
func WithNormalPolicy(start func() error) error {
	addHolds(1)
	defer addHolds(-1)
	return start()
}

func addHolds(n int) {
	policy.mu.Lock()
	defer policy.mu.Unlock()
	policy.holds += n
	for n > 0 && (policy.isIdle || policy.unsettled) { // a second pass finds the newest threads
		setPolicyLocked(&reasons.child)
	}
}

// reasons has the values of policy.reason, so that a decision allocates nothing.
var reasons = struct{ none, busy, shared, child, foreign string }{
	busy: reasonBusy, shared: reasonShared, child: reasonChild, foreign: reasonForeign,
}

// setPolicyLocked gives the threads SCHED_IDLE, unless there is a reason against it.
func setPolicyLocked(reason *string) {
	idle := *reason == ""
	isChange := idle != policy.isIdle
	if isChange || policy.unsettled {
		policy.threads.setPolicy(idle)
	}
	policy.isIdle = idle
	policy.unsettled = isChange
	policy.reason.Store(reason)
}

// watcher decides on the policy. Busy processes that enter the daemon's group starve all of its
// other threads, including those of the garbage collector. So the watcher allocates nothing on its
// way from a busy host to the normal policy.
type watcher struct {
	load   *hostLoad
	groups *procfs.CPUGroups
}

// newWatcher runs on the watcher's thread. It returns nil and the reason if there can be none.
func newWatcher() (*watcher, string) {
	if policyOf(0) != unix.SCHED_NORMAL {
		return nil, reasonForeign
	}
	load, loadErr := openHostLoad()
	threads, threadsErr := openThreadList(unix.Gettid())
	if errors.Join(loadErr, threadsErr) != nil {
		return nil, reasonNoProc
	}
	// Any thread may take the policy, but only a privileged one may leave it.
	if threads.setOne(0, true) != nil || threads.setOne(0, false) != nil {
		return nil, reasonNoRight
	}
	policy.mu.Lock()
	defer policy.mu.Unlock()
	policy.threads = threads
	return &watcher{load: load, groups: procfs.NewCPUGroups()}, ""
}

func (w *watcher) decide() {
	hasIdleCPUs := w.load.hasIdleCPUs()
	isExclusive := hasIdleCPUs && w.hasExclusiveGroup()
	policy.mu.Lock()
	defer policy.mu.Unlock()
	switch {
	case hasForeignPolicyLocked():
		setPolicyLocked(&reasons.foreign)
	case !hasIdleCPUs:
		setPolicyLocked(&reasons.busy)
	case policy.holds > 0 || hasChildren():
		setPolicyLocked(&reasons.child)
	case !isExclusive:
		setPolicyLocked(&reasons.shared)
	default:
		setPolicyLocked(&reasons.none)
	}
}

func (w *watcher) hasExclusiveGroup() bool {
	session, _ := unix.Getsid(0) // it cannot fail for this process
	return w.groups.IsExclusive(session == os.Getpid())
}

// hasForeignPolicyLocked reports whether an administrator has changed the policy of the first
// thread, as chrt does.
func hasForeignPolicyLocked() bool {
	first := policyOf(os.Getpid())
	isOurs := first == unix.SCHED_NORMAL || first == unix.SCHED_IDLE && policy.isIdle
	return !isOurs
}

func hasChildren() bool {
	var info unix.Siginfo
	return unix.Waitid(unix.P_ALL, 0, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil) != unix.ECHILD
}
