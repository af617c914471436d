// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// TestOneBadDevice lets one device of one host hang or fail while its mount has dirty data under a
// lock. The other mounts continue without an error, and health names the mount on every host.
//
// The short form has two cases with short timeouts. With more than 3 rounds the test runs all cases
// with the default options, and requires waits below 45 s.
func TestOneBadDevice(t *testing.T) {
	long, options := Rounds(t) > 3, ""
	if !long {
		ShortenTimeouts(t)
		options = "lock_revoke_timeout_ms=20000"
	}
	alone := os.Getenv(oneCaseEnv) != ""
	t.Setenv(oneCaseEnv, "1")
	var wg sync.WaitGroup
	slots := make(chan struct{}, 8) // the cases sleep most of the time
	for _, role := range []string{"leader", "member"} {
		for _, fault := range routeFaults() {
			name := role + "-" + fault.String()
			if !long && name != "leader-data-all-hang" && name != "leader-meta-writes-fail" {
				continue
			}
			slots <- struct{}{}
			wg.Go(func() {
				defer func() { <-slots }()
				t.Run(name, func(t *testing.T) {
					if !alone {
						runCaseAlone(t)
						return
					}
					waited := surviveBadDevice(NewHangingHosts(t, 3, options), role == "leader", fault, long)
					fmt.Printf("campaign: bad device: %s: %.1f s\n", name, waited.Seconds())
					if long && waited >= 45*time.Second {
						t.Error("the other mounts have waited too long")
					}
				})
			})
		}
	}
	wg.Wait()
}

// oneCaseEnv is set in the process that runs one case of a test.
const oneCaseEnv = "SCOUTFS_TEST_ONE_CASE"

// runCaseAlone runs a subtest in a process and in namespaces of its own, and logs its result.
func runCaseAlone(t *testing.T) {
	out, err := RunAlone(os.TempDir(), "^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
	result := regexp.MustCompile(`campaign: .*`).Find(out)
	if err != nil || result == nil {
		t.Errorf("%v\n%s", err, out)
	}
	t.Logf("%s", result)
}

func routeFaults() (list []RouteFault) {
	for _, device := range []string{"meta", "data"} {
		list = append(list, RouteFault{Device: device, Kind: "all", Fails: false},
			RouteFault{Device: device, Kind: "writes", Fails: false})
		for _, kind := range []string{"all", "reads", "writes", "flushes"} {
			list = append(list, RouteFault{Device: device, Kind: kind, Fails: true})
		}
	}
	return list
}

// surviveBadDevice returns how long the other mounts have waited. With health it also checks that
// each host names the mount in that time, which is long enough only with the default options.
func surviveBadDevice(h *HangingHosts, leads bool, fault RouteFault, health bool) (waited time.Duration) {
	t := h.T
	x := Victim(t, h.Nodes, leads)
	rest := Others(h.Nodes, x)
	rid := Field(t, x.Must("statfs", "-s", "rid", "-p", x.Mnt))
	x.Sh("mkdir d; echo old > d/f; sync d/f")
	for _, v := range rest {
		v.Sh("ls")
	}
	x.Sh("echo dirty > d/g; echo own | dd of=d/f conv=notrunc")
	h.Routes[x].Fault.Store(&fault)
	h.Routes[x].Hang()
	began, done := time.Now(), make(chan struct{})
	var work, watchers sync.WaitGroup
	const healthDue = 20 * time.Second
	named, said := make([]bool, len(h.Nodes)), make([]string, len(h.Nodes))
	namedWhenDue := make([]bool, len(h.Nodes))
	for i, v := range h.Nodes {
		culprit := regexp.MustCompile(`(?m)^critical .*(` + rid +
			"|" + regexp.QuoteMeta(h.Routes[x].Dir+"/"+fault.Device) + ")")
		// One call of the loop below may wait for a lock until the mount is fenced.
		watchers.Go(func() {
			select {
			case <-done:
			case <-time.After(healthDue):
				namedWhenDue[i] = health && culprit.MatchString(v.OutputOf("health")())
			}
		})
		watchers.Go(func() {
			for missed := false; health && !named[i]; {
				select {
				case <-done:
					return
				case <-time.After(2 * time.Second):
					due := time.Since(began) > healthDue
					said[i] = v.OutputOf("health")()
					// The fence agent may end the daemon before that can know of its device.
					fenced := v == x && !missed && strings.Contains(said[i], "the daemon has ended")
					named[i], missed = fenced || culprit.MatchString(said[i]), due
				}
			}
		})
	}
	for i, v := range rest {
		for _, script := range []string{
			"echo new > d/f; sync d/f", "mkdir N; head -c 4M /dev/zero > N/f; sync N/f; stat -f .",
		} {
			work.Go(func() {
				if out, err := v.TrySh(strings.ReplaceAll(script, "N", fmt.Sprint("n", i))); err != nil {
					t.Errorf("a healthy mount: %v %s", err, out)
				}
			})
		}
	}
	Within(t, h.Nodes, FenceLimit, work.Wait)
	waited = time.Since(began)
	close(done)
	h.Routes[x].Release() // what still hangs must not overwrite the new data
	watchers.Wait()
	for i, v := range h.Nodes {
		if health && waited > healthDue && !named[i] && !namedWhenDue[i] {
			t.Errorf("health on the host of slot %d has not named the mount:\n%s", v.Slot, said[i])
		}
	}
	for _, v := range rest {
		v.Sh(`[ "$(dd if=d/f iflag=direct bs=4k)" = new ]`)
	}
	return waited
}

// TestAgentOfKernelModule: an agent that looks for the mount where the kernel module has it is
// refused. A stopped mount keeps its locks, and health on the other hosts says why.
func TestAgentOfKernelModule(t *testing.T) {
	ShortenTimeouts(t)
	nodes := NewCluster(t, 3, QuickDeath)
	h := Separate(t, nodes)
	defer EndAll(nodes) // before the directories of the hosts are removed
	h.Fenced(`! sh -c "grep -qs $SCOUTFS_FENCED_REQ_RID /sys/fs/scoutfs/f.*/rid"`)
	x := Victim(t, nodes, false)
	rest, pid := Others(nodes, x), x.PID()
	x.Sh("echo kept > f")
	NoError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	AwaitText(t, func() (logs string) {
		for _, v := range rest {
			b, _ := os.ReadFile(filepath.Join(v.Run, "fenced.log"))
			logs += string(b)
		}
		return logs
	}, `could not be fenced.*the fence agent is refused`)
	for _, v := range rest {
		AwaitText(t, v.OutputOf("health"), `^warning fence_agent_refused .*scoutfs-fence-ssh`)
	}
	NoError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
	Within(t, nodes, FenceLimit, func() {
		rest[0].Sh("[ $(cat f) = kept ]")
		x.Sh("echo more >> f; sync f")
	})
}
