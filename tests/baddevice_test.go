// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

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
)

// TestOneBadDevice lets one device of one host hang or fail while its mount has dirty data under a
// lock. The other mounts continue without an error, and health names the mount on every host.
//
// The short form has two cases with short timeouts. With more than 3 rounds the test runs all cases
// with the default options, and requires waits below 45 s.
func TestOneBadDevice(t *testing.T) {
	long, options := rounds(t) > 3, ""
	if !long {
		shortenTimeouts(t)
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
					waited := surviveBadDevice(newHangingHosts(t, 3, options), role == "leader", fault, long)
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
	out, err := runAlone(os.TempDir(), "^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
	result := regexp.MustCompile(`campaign: .*`).Find(out)
	if err != nil || result == nil {
		t.Errorf("%v\n%s", err, out)
	}
	t.Logf("%s", result)
}

func (f routeFault) String() string {
	if f.fails {
		return f.device + "-" + f.kind + "-fail"
	}
	return f.device + "-" + f.kind + "-hang"
}

func routeFaults() (list []routeFault) {
	for _, device := range []string{"meta", "data"} {
		list = append(list, routeFault{device, "all", false}, routeFault{device, "writes", false})
		for _, kind := range []string{"all", "reads", "writes", "flushes"} {
			list = append(list, routeFault{device, kind, true})
		}
	}
	return list
}

// surviveBadDevice returns how long the other mounts have waited. With health it also checks that
// each host names the mount in that time, which is long enough only with the default options.
func surviveBadDevice(h *hangingHosts, leads bool, fault routeFault, health bool) (waited time.Duration) {
	t := h.t
	x := victim(t, h.nodes, leads)
	rest := others(h.nodes, x)
	rid := field(t, x.must("statfs", "-s", "rid", "-p", x.mnt))
	x.sh("mkdir d; echo old > d/f; sync d/f")
	for _, v := range rest {
		v.sh("ls")
	}
	x.sh("echo dirty > d/g; echo own | dd of=d/f conv=notrunc")
	h.routes[x].fault.Store(&fault)
	h.routes[x].hang()
	began, done := time.Now(), make(chan struct{})
	var work, watchers sync.WaitGroup
	const healthDue = 20 * time.Second
	named, said := make([]bool, len(h.nodes)), make([]string, len(h.nodes))
	namedWhenDue := make([]bool, len(h.nodes))
	for i, v := range h.nodes {
		culprit := regexp.MustCompile(`(?m)^critical .*(` + rid +
			"|" + regexp.QuoteMeta(h.routes[x].dir+"/"+fault.device) + ")")
		// One call of the loop below may wait for a lock until the mount is fenced.
		watchers.Go(func() {
			select {
			case <-done:
			case <-time.After(healthDue):
				namedWhenDue[i] = health && culprit.MatchString(v.outputOf("health")())
			}
		})
		watchers.Go(func() {
			for missed := false; health && !named[i]; {
				select {
				case <-done:
					return
				case <-time.After(2 * time.Second):
					due := time.Since(began) > healthDue
					said[i] = v.outputOf("health")()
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
				if out, err := v.trySh(strings.ReplaceAll(script, "N", fmt.Sprint("n", i))); err != nil {
					t.Errorf("a healthy mount: %v %s", err, out)
				}
			})
		}
	}
	within(t, h.nodes, fenceLimit, work.Wait)
	waited = time.Since(began)
	close(done)
	h.routes[x].release() // what still hangs must not overwrite the new data
	watchers.Wait()
	for i, v := range h.nodes {
		if health && waited > healthDue && !named[i] && !namedWhenDue[i] {
			t.Errorf("health on the host of slot %d has not named the mount:\n%s", v.slot, said[i])
		}
	}
	for _, v := range rest {
		v.sh(`[ "$(dd if=d/f iflag=direct bs=4k)" = new ]`)
	}
	return waited
}

// TestAgentOfKernelModule: an agent that looks for the mount where the kernel module has it is
// refused. A stopped mount keeps its locks, and health on the other hosts says why.
func TestAgentOfKernelModule(t *testing.T) {
	shortenTimeouts(t)
	nodes := newCluster(t, 3, quickDeath)
	h := separate(t, nodes)
	defer endAll(nodes) // before the directories of the hosts are removed
	h.fenced(`! sh -c "grep -qs $SCOUTFS_FENCED_REQ_RID /sys/fs/scoutfs/f.*/rid"`)
	x := victim(t, nodes, false)
	rest, pid := others(nodes, x), x.pid()
	x.sh("echo kept > f")
	noError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	awaitText(t, func() (logs string) {
		for _, v := range rest {
			b, _ := os.ReadFile(filepath.Join(v.run, "fenced.log"))
			logs += string(b)
		}
		return logs
	}, `could not be fenced.*the fence agent is refused`)
	for _, v := range rest {
		awaitText(t, v.outputOf("health"), `^warning fence_agent_refused .*scoutfs-fence-ssh`)
	}
	noError(t, "continue", syscall.Kill(pid, syscall.SIGCONT))
	within(t, nodes, fenceLimit, func() {
		rest[0].sh("[ $(cat f) = kept ]")
		x.sh("echo more >> f; sync f")
	})
}
