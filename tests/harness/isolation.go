// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Each top-level test runs in a process of its own, with its own mount namespace, network
// namespace, /run, registry and temporary directory. So tests run in parallel without t.Parallel,
// may use any address, and may change their environment. No test keeps another test's mount busy
// with an inherited descriptor, or interrupts its system calls with SIGCHLD. All other directories
// of the host are read-only for it.

// isolatedEnv is set in the process of one test.
const isolatedEnv = "SCOUTFS_TEST_ISOLATED"

// testsPerCPU is how many tests run at once for each CPU, unless -parallel is given. Tests spend
// most of their time waiting.
const testsPerCPU = 3

// crowdSlack is how late the timers of tests may expire when there are more tests than can run at
// once. Each Go program wakes its monitor thread every 20 µs while it is busy, which takes a
// seventh of the processor time in a virtual machine. A busy processor delays a timer far longer.
const crowdSlack = 500 * time.Microsecond

// Schedule names the tests of a package that do not start in their order.
type Schedule struct {
	// Long tests start first, so that none of them is left to run alone at the end.
	Long []string
	// Alone are the tests that depend on state of the kernel that no namespace separates. They run
	// one at a time, while no other test does.
	Alone []string
}

// runIsolated runs the tests that the flags select, prints the output of each when it has
// finished, and reports whether all have passed. The tests get directories in dir.
func runIsolated(dir string, s Schedule) (passed bool, err error) {
	top, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	names, err := s.list(top)
	if err != nil {
		return false, err
	}
	if len(names) == 0 && top != "^$" {
		return false, fmt.Errorf("no test matches %q", top)
	}
	var mu sync.Mutex
	passed = true
	run := func(name string, t turn) {
		defer t.end()
		if len(names) > parallelTests() {
			runtime.LockOSThread() // a process inherits the slack of the thread that starts it
			defer runtime.UnlockOSThread()
			_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(crowdSlack), 0, 0, 0) // only saves time
		}
		out, err := RunAlone(dir, "^"+name+"$/"+subtests)
		mu.Lock()
		defer mu.Unlock()
		os.Stdout.Write(withoutVerdict(out))
		if err != nil {
			passed = false
			fmt.Printf("%s: %v\n", name, err)
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, name := range names {
		t, err := awaitTurn(slices.Contains(s.Alone, name))
		if err != nil {
			return false, err
		}
		wg.Go(func() { run(name, t) })
	}
	wg.Wait()
	return passed, nil
}

// turn has the file locks of a test that runs. The packages are programs of their own, and share
// the processors through these locks.
type turn []*os.File

func (t turn) end() {
	for _, f := range t {
		f.Close()
	}
}

// awaitTurn takes one of the places for tests, or all of them at once.
func awaitTurn(isAlone bool) (turn, error) {
	places, wanted := parallelTests(), 1
	if isAlone {
		wanted = places
	}
	for {
		var t turn
		for n := 0; n < places && len(t) < wanted; n++ {
			f, err := os.Create(fmt.Sprintf("/run/scoutfs-test-%d.lock", n))
			if err != nil {
				t.end()
				return nil, err
			}
			if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
				t = append(t, f)
			} else {
				f.Close()
			}
		}
		if len(t) == wanted {
			return t, nil
		}
		t.end()
		time.Sleep(20*time.Millisecond + rand.N(60*time.Millisecond))
	}
}

func parallelTests() int {
	n := testsPerCPU * runtime.NumCPU()
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "test.parallel" {
			n, _ = strconv.Atoi(f.Value.String())
		}
	})
	return max(n, 1)
}

// list returns the top-level tests that match a pattern, in the order in which they start.
func (s Schedule) list(pattern string) ([]string, error) {
	all, err := listTests("")
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(s.Long, s.Alone) {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("the schedule names %s, which is no test of this package", name)
		}
	}
	rank := func(name string) int {
		switch {
		case slices.Contains(s.Long, name):
			return -1
		case slices.Contains(s.Alone, name):
			return 1
		}
		return 0
	}
	names, err := listTests(pattern)
	slices.SortStableFunc(names, func(a, b string) int { return rank(a) - rank(b) })
	return names, err
}

func listTests(pattern string) ([]string, error) {
	out, err := exec.Command(os.Args[0], "-test.list=(?:"+pattern+")").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list the tests: %w: %s", err, out)
	}
	isOther := func(name string) bool { return !strings.HasPrefix(name, "Test") }
	return slices.DeleteFunc(strings.Fields(string(out)), isOther), nil
}

// RunAlone runs the test that a pattern names in new namespaces, and returns its output.
func RunAlone(dir, pattern string) ([]byte, error) {
	tmp, err := os.MkdirTemp(dir, "")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(tmp)
	if err := os.Chmod(tmp, 0o1777); err != nil {
		return nil, err
	}
	out, err := os.Create(filepath.Join(tmp, "output")) // a pipe would wait for leaked daemons
	if err != nil {
		return nil, err
	}
	defer out.Close()
	c := exec.Command(os.Args[0], slices.Concat(os.Args[1:], []string{"-test.run=" + pattern, "-test.testlogfile="})...)
	c.Env = append(os.Environ(), isolatedEnv+"=1", "SCOUTFS="+Bin, "TMPDIR="+tmp)
	c.Stdout, c.Stderr = out, out
	c.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET}
	if err := c.Start(); err != nil {
		return nil, err
	}
	for _, kind := range []string{"mnt", "net"} {
		if ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/%s", c.Process.Pid, kind)); err == nil {
			defer ns.Close() // while it is open, no other namespace gets its number
			defer killAllIn(ns, kind)
		}
	}
	err = c.Wait()
	text, readErr := os.ReadFile(out.Name())
	return text, errors.Join(err, readErr)
}

// killAllIn kills the processes that a test has left in its namespace, as after a panic.
func killAllIn(ns *os.File, kind string) {
	own, err := ns.Stat()
	if err != nil {
		return
	}
	links, _ := filepath.Glob("/proc/[0-9]*/ns/" + kind)
	for _, link := range links {
		if other, err := os.Stat(link); err == nil && os.SameFile(own, other) {
			pid, _ := strconv.Atoi(strings.Split(link, "/")[2])
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

// withoutVerdict removes the lines by which a test program sums up its run. They start with a
// control character under go test -json.
func withoutVerdict(out []byte) (rest []byte) {
	for line := range bytes.Lines(out) {
		switch string(bytes.Trim(line, "\x16\n")) {
		case "PASS", "FAIL", "testing: warning: no tests to run":
		default:
			rest = append(rest, line...)
		}
	}
	return rest
}
