// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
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

// longTests start first, so that none of them is left to run alone at the end.
var longTests = []string{
	"TestHosts", "TestDifferential", "TestFenceByAgent", "TestDamagedMetadata", "TestPrograms", "TestReleasedRecall",
	"TestAgeingBesideExt4", "TestReleasedRestore", "TestCallsByPath",
}

// hostTests depend on state of the kernel that no namespace separates. They run one at a time,
// after all others.
var hostTests = []string{"TestSync", "TestSyncBesideRelease", "TestSyncOnHungDevice", "TestDeviceNumber"}

// runIsolated runs the tests that the flags select, prints the output of each when it has
// finished, and reports whether all have passed. The tests get directories in dir.
func runIsolated(dir string) (passed bool, err error) {
	top, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	names, err := listTests(top)
	if err != nil {
		return false, err
	}
	if len(names) == 0 && top != "^$" {
		return false, fmt.Errorf("no test matches %q", top)
	}
	var mu sync.Mutex
	passed = true
	run := func(name string) {
		if len(names) > parallelTests() {
			runtime.LockOSThread() // a process inherits the slack of the thread that starts it
			defer runtime.UnlockOSThread()
			_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(crowdSlack), 0, 0, 0) // only saves time
		}
		out, err := runAlone(dir, "^"+name+"$/"+subtests)
		mu.Lock()
		defer mu.Unlock()
		os.Stdout.Write(withoutVerdict(out))
		if err != nil {
			passed = false
			fmt.Printf("%s: %v\n", name, err)
		}
	}
	var wg sync.WaitGroup
	slots := make(chan struct{}, parallelTests())
	for _, name := range names {
		if slices.Contains(hostTests, name) {
			defer run(name)
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			run(name)
			<-slots
		})
	}
	wg.Wait()
	return passed, nil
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

// listTests returns the top-level tests that match a pattern, in the order in which they start.
func listTests(pattern string) ([]string, error) {
	out, err := exec.Command(os.Args[0], "-test.list=(?:"+pattern+")").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("list the tests: %w: %s", err, out)
	}
	var first, rest []string
	names := strings.Fields(string(out))
	for _, name := range longTests {
		if slices.Contains(names, name) {
			first = append(first, name)
		}
	}
	for _, name := range names {
		if strings.HasPrefix(name, "Test") && !slices.Contains(first, name) {
			rest = append(rest, name)
		}
	}
	return append(first, rest...), nil
}

// runAlone runs the test that a pattern names in new namespaces, and returns its output.
func runAlone(dir, pattern string) ([]byte, error) {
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
	c.Env = append(os.Environ(), isolatedEnv+"=1", "SCOUTFS="+bin, "TMPDIR="+tmp)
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

// TestScheduledTestsExist keeps the lists above true when a test is renamed.
func TestScheduledTestsExist(t *testing.T) {
	names, err := listTests("")
	noError(t, "list", err)
	for _, name := range slices.Concat(longTests, hostTests) {
		if !slices.Contains(names, name) {
			t.Errorf("there is no test %s", name)
		}
	}
}
