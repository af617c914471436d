// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// feignLoad covers /proc/stat in the test's mount namespace, so that daemons see an idle host until
// the test says otherwise.
func feignLoad(t *testing.T) (isBusy *atomic.Bool) {
	stat, err := os.Create(filepath.Join(t.TempDir(), "stat"))
	NoError(t, "create", err)
	NoError(t, "cover /proc/stat", unix.Mount(stat.Name(), "/proc/stat", "", unix.MS_BIND, ""))
	isBusy = new(atomic.Bool)
	var writer sync.WaitGroup
	writer.Go(func() {
		for busy, idle := 1, 1; t.Context().Err() == nil; time.Sleep(20 * time.Millisecond) {
			if isBusy.Load() {
				busy++
			} else {
				idle++
			}
			_, _ = stat.WriteAt(fmt.Appendf(nil, "cpu  %d 0 0 %d 0 0 0 0 0 0\n", busy, idle), 0)
		}
	})
	t.Cleanup(func() {
		writer.Wait()
		stat.Close()
		NoError(t, "uncover /proc/stat", unix.Unmount("/proc/stat", unix.MNT_DETACH))
	})
	return isBusy
}

// newCPUGroup makes a cgroup with the CPU controller, and returns the function that moves a process
// into it.
func newCPUGroup(t *testing.T) (add func(pid int)) {
	top := "/sys/fs/cgroup/cpu"
	if _, err := os.Stat(top); err != nil {
		top = "/sys/fs/cgroup"
		controllers, _ := os.ReadFile(top + "/cgroup.subtree_control")
		if !strings.Contains(" "+strings.TrimSpace(string(controllers))+" ", " cpu ") {
			testenv.Missing(t, "needs the CPU controller of cgroups")
		}
	}
	dir, err := os.MkdirTemp(top, "scoutfs-test")
	NoError(t, "make a control group", err)
	t.Cleanup(func() { testenv.Await(t, "the removal of "+dir, func() bool { return RemoveCgroup(dir) == nil }) })
	return func(pid int) {
		NoError(t, "enter "+dir, os.WriteFile(dir+"/cgroup.procs", []byte(strconv.Itoa(pid)), 0))
	}
}

// threadPolicies counts the threads of a process by their scheduling policy.
func threadPolicies(pid int) map[uint32]int {
	counts := make(map[uint32]int)
	threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		if attr, err := unix.SchedGetAttr(id, 0); err == nil {
			counts[attr.Policy]++
		}
	}
	return counts
}

// awaitPolicy waits until the status file has a reason against SCHED_IDLE, or none for "", and the
// kernel agrees.
func awaitPolicy(v *Volume, reason string) {
	v.T.Helper()
	testenv.Await(v.T, fmt.Sprintf("the reason %q", reason), func() bool {
		var status struct {
			IdlePolicy bool `json:"idle_policy"`
			Reason     string
		}
		text, err := os.ReadFile(v.Status("scheduling.json"))
		NoError(v.T, "read the status", err)
		NoError(v.T, string(text), json.Unmarshal(text, &status))
		threads := threadPolicies(v.PID())
		if reason == "" {
			const watchers = 1
			return status.IdlePolicy && threads[unix.SCHED_NORMAL] == watchers && threads[unix.SCHED_IDLE] > 0
		}
		return !status.IdlePolicy && strings.Contains(status.Reason, reason) && threads[unix.SCHED_IDLE] == 0
	})
}

// The daemon has SCHED_IDLE only while the host has idle CPUs and its group has no other process.
func TestIdlePolicy(t *testing.T) {
	isBusy := feignLoad(t)
	addToGroup := newCPUGroup(t)
	v := NewVolume(t).Mount()
	addToGroup(v.PID())
	awaitPolicy(v, "")
	v.Sh(fmt.Sprintf("echo a >f; sync f; says best-effort ionice -p %d", v.PID()))

	isBusy.Store(true)
	awaitPolicy(v, "the host is busy")
	isBusy.Store(false)
	awaitPolicy(v, "")

	stranger := exec.Command("sleep", "infinity")
	NoError(t, "start", stranger.Start())
	addToGroup(stranger.Process.Pid)
	awaitPolicy(v, "shares its scheduling group")
	NoError(t, "kill", stranger.Process.Kill())
	_ = stranger.Wait() // it reports the signal
	awaitPolicy(v, "")

	// The watcher would overwrite a policy that arrives during one of its changes.
	isBusy.Store(true)
	awaitPolicy(v, "the host is busy")
	v.Sh(fmt.Sprint("chrt --batch --pid 0 ", v.PID()))
	isBusy.Store(false)
	awaitPolicy(v, "another scheduling policy")
}

func TestIdlePolicyStaysOff(t *testing.T) {
	feignLoad(t)
	addToGroup := newCPUGroup(t)
	v := NewVolume(t)
	v.Options = "noidlesched"
	addToGroup(v.Mount().PID())
	awaitPolicy(v, "noidlesched")
	v.Umount()

	v.Options = ""
	v.Enter = []string{"setpriv", "--bounding-set=-sys_nice", "prlimit", "--nice=0"}
	addToGroup(v.Mount().PID())
	awaitPolicy(v, "CAP_SYS_NICE")
}

// An earlier release would keep the policy for good.
func TestIdlePolicyBesideRelease(t *testing.T) {
	old := ReleaseProgram(t)
	feignLoad(t)
	addToGroup := newCPUGroup(t)
	v := NewVolume(t)
	v.Options = "plainroot"
	addToGroup(v.Mount().PID())
	awaitPolicy(v, "")
	out, err := v.Upgrade("--program", old)
	NoError(t, out, err)
	if threads := threadPolicies(v.PID()); threads[unix.SCHED_IDLE] > 0 || threads[unix.SCHED_NORMAL] == 0 {
		t.Errorf("the threads of the release, by their policy: %v", threads)
	}
	out, err = v.Upgrade("--program", Bin)
	NoError(t, out, err)
	awaitPolicy(v, "")
}
