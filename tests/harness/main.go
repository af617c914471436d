// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"testing"
	"time"
)

// Bin is the program under test: the one that SCOUTFS names, or one that is built like the
// program that ships.
var Bin = os.Getenv("SCOUTFS")

// Emulated is set in an emulated machine: see tests/guest. Tests run there one at a time, in one
// process, and may change settings of the kernel.
var Emulated = os.Getenv("SCOUTFS_TEST_GUEST") != ""

// Slowness is how much longer everything may take, in an emulated machine.
var Slowness time.Duration = 1

// Main is the TestMain of each package of system tests.
func Main(m *testing.M, s Schedule) {
	flag.Parse()
	passed, err := runTests(m, s)
	if err != nil {
		fmt.Fprintln(os.Stderr, "tests on real mounts:", err)
	}
	if !passed {
		os.Exit(1)
	}
}

func runTests(m *testing.M, s Schedule) (passed bool, err error) {
	if flag.Lookup("test.list").Value.String() != "" {
		return m.Run() == 0, nil
	}
	if os.Getuid() != 0 {
		return false, errors.New("they need root")
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		return false, fmt.Errorf("they need FUSE: %w", err)
	}
	os.Setenv("SCOUTFS_LOG_FILE", os.DevNull) // not the host's journal or /var/log
	os.Unsetenv("GOGC")                       // which make sets for the compiler
	os.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	os.Setenv("SCOUTFS_ALLOW_TMPFS", "1") // the temporary directory may be in memory
	switch {
	case Emulated:
		Slowness = 10
	case os.Getenv(isolatedEnv) != "":
		if err := furnishNamespaces(); err != nil {
			return false, err
		}
	default:
		return runAll(s)
	}
	return m.Run() == 0, nil
}

// runAll runs each test in a process of its own.
func runAll(s Schedule) (passed bool, err error) {
	if signal.Ignored(os.Interrupt) { // in a background job; the programs of the tests would inherit that
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	}
	if os.Args[0], err = os.Executable(); err != nil {
		return false, err
	}
	if err := os.Chdir("../../tests"); err != nil { // the tests of all packages name files from there
		return false, err
	}
	dir, err := os.MkdirTemp("", "scoutfs")
	if err != nil {
		return false, err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // some tests act as other users
		return false, err
	}
	if err := provideProgram(filepath.Join(dir, "bin")); err != nil {
		return false, err
	}
	if passed, err = runIsolated(dir, s); passed {
		fmt.Println("PASS")
	} else {
		fmt.Println("FAIL")
	}
	return passed, err
}

// provideProgram puts the program under test into dir, where every user can run it and where no
// build replaces it meanwhile.
func provideProgram(dir string) error {
	to := filepath.Join(dir, "scoutfs")
	c := exec.Command("install", "-D", Bin, to)
	if Bin == "" {
		c = exec.Command("go", "build", "-trimpath", "-o", to, "../cmd/scoutfs")
		c.Env = append(os.Environ(), "CGO_ENABLED=0")
	}
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", c, err, out)
	}
	Bin = to
	return nil
}
