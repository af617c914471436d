// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

// volume is a formatted pair of devices and one place to mount it.
type volume struct {
	t          *testing.T
	meta, data string
	mnt        string
	port       int
	slot       int       // quorum slot, < 0: none
	options    string    // more mount options
	flags      []string  // more flags of the mount command
	run        string    // run directory of its host
	enter      []string  // command that runs other commands on its host; none: this host
	damaged    bool      // intentionally: not checked at the end
	peers      []*volume // other mounts of the same devices, which end with this one
}

// runDir is the run directory of this machine.
const runDir = "/run/scoutfs"

// newVolume makes two sparse files, 32 and 16 GiB unless sizes are given, and
// formats them. At the test's end the mount is ended and the volume checked.
func newVolume(t *testing.T, sizes ...int64) *volume {
	t.Helper()
	v := unformatted(t, sizes...)
	v.must("mkfs", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), v.meta, v.data)
	return v
}

func unformatted(t *testing.T, sizes ...int64) *volume {
	t.Helper()
	dir := openDir(t)
	v := &volume{
		t: t, meta: filepath.Join(dir, "meta"), data: filepath.Join(dir, "data"), mnt: filepath.Join(dir, "mnt"),
		port: freePort(t), run: runDir,
	}
	size := []int64{32 << 30, 16 << 30}
	copy(size, sizes)
	for i, p := range []string{v.meta, v.data} {
		if err := os.WriteFile(p, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(p, size[i]); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(v.mnt, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.cleanup)
	return v
}

// openDir is a temporary directory that every user can enter.
func openDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "scoutfs-test")
	if err == nil {
		err = os.Chmod(dir, 0o755)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// freePort returns a port that is free on all addresses, since each test has its own network.
func freePort(t *testing.T) int { return int(testenv.FreePort(t).Port()) }

// command runs the program with a time limit, so that a hang fails the test.
func command(limit time.Duration, name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	c := exec.CommandContext(ctx, name, args...)
	var out bytes.Buffer
	c.Stdout, c.Stderr = &out, &out
	c.WaitDelay = 10 * time.Second // a busy test may need seconds to read the output
	err := c.Run()
	if ctx.Err() != nil {
		err = fmt.Errorf("no end within %v: %w", limit, err)
	}
	return out.String(), err
}

const limit = 2 * time.Minute

func (v *volume) scoutfs(args ...string) (string, error) { return v.scoutfsOf(bin, args...) }

// scoutfsOf runs a program, which may be that of a release, on the host of the mount.
func (v *volume) scoutfsOf(program string, args ...string) (string, error) {
	args = slices.Concat(v.enter, []string{program}, args)
	return command(limit, args[0], args[1:]...)
}

func (v *volume) must(args ...string) string {
	v.t.Helper()
	out, err := v.scoutfs(args...)
	if err != nil {
		v.t.Fatalf("scoutfs %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (v *volume) mountArgs() []string {
	o := "metadev_path=" + v.meta
	if v.slot >= 0 {
		o += fmt.Sprintf(",quorum_slot_nr=%d", v.slot)
	}
	if v.options != "" {
		o += "," + v.options
	}
	return append(append([]string{"mount", "--run-dir=" + v.run}, v.flags...), "-o", o, v.data, v.mnt)
}

func (v *volume) mount() *volume {
	v.t.Helper()
	v.mountWith(bin)
	return v
}

func (v *volume) mountWith(program string) {
	v.t.Helper()
	if out, err := v.scoutfsOf(program, v.mountArgs()...); err != nil {
		v.t.Fatalf("%s %s: %v\n%s", program, strings.Join(v.mountArgs(), " "), err, out)
	}
}

func (v *volume) umount() {
	v.t.Helper()
	v.must("umount", "--run-dir="+v.run, v.mnt)
}

// log is the log of all daemons of this mount point.
func (v *volume) log() string {
	b, _ := os.ReadFile(v.run + "/log/" + v.escaped() + ".log")
	return string(b)
}

// escaped is the mount point as part of a file name.
func (v *volume) escaped() string {
	return strings.ReplaceAll(strings.ReplaceAll(v.mnt[1:], "_", "__"), "/", "_")
}

// pid is the daemon's process, 0 if there is none.
func (v *volume) pid() int {
	b, err := os.ReadFile(v.run + "/mounts/" + v.escaped() + ".json")
	if err != nil {
		return 0
	}
	var r struct{ PID int }
	if json.Unmarshal(b, &r) != nil || syscall.Kill(r.PID, 0) != nil {
		return 0
	}
	return r.PID
}

func (v *volume) check() {
	v.t.Helper()
	out, err := v.scoutfs("check", "-v", "--no-progress", v.meta, v.data)
	if err != nil || foreignOddity.MatchString(out) {
		v.t.Errorf("check: %v\n%s", err, out)
	}
}

func (v *volume) cleanup() {
	endAll(append(v.peers, v))
	if b := make([]byte, 4); formatted(v.meta, b) && !v.damaged {
		v.check()
		v.checkForOriginal()
	}
}

// endOf waits in the background for a command that was started, and sends its error.
func endOf(c *exec.Cmd) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- c.Wait() }()
	return ended
}

// endAll unmounts in parallel: the last majority can only leave together.
func endAll(nodes []*volume) {
	var wg sync.WaitGroup
	for _, v := range nodes {
		wg.Go(v.end)
	}
	wg.Wait()
}

// end ends the mount by any method that works.
func (v *volume) end() {
	if pid := v.pid(); pid != 0 {
		if out, err := v.scoutfs("umount", "--run-dir="+v.run, v.mnt); err != nil {
			v.t.Logf("umount at the end: %v %s", err, out)
			_ = syscall.Kill(pid, syscall.SIGKILL)
			// a daemon that waits for its own mount cannot be cut off once that is detached
			_ = syscall.Unmount(v.mnt, syscall.MNT_FORCE)
		}
	}
	_ = syscall.Unmount(v.mnt, syscall.MNT_DETACH)
	log := v.log()
	for line := range strings.Lines(log) {
		if strings.Contains(line, "report this as a bug") {
			v.t.Errorf("the daemon of %s has found a bug: %s", v.mnt, line)
		}
	}
	if v.t.Failed() {
		v.t.Logf("the log of the daemon of %s:\n%s", v.mnt, log[max(len(log)-8192, 0):])
	}
}

// formatted reports whether the file has a super block.
func formatted(path string, magic []byte) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = f.ReadAt(magic, 64<<10+4)
	return err == nil && bytes.Equal(magic, []byte{0x8b, 0x42, 0x3c, 0x10})
}

// sh runs a script in the mount, after [strictBash].
func (v *volume) sh(script string) string {
	v.t.Helper()
	out, err := v.trySh(script)
	if err != nil {
		v.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

func (v *volume) trySh(script string) (string, error) {
	return command(5*time.Minute, "bash", "-c", strictBash+"cd "+v.mnt+"; "+script)
}

// prepareScript starts the shell for a script that has to run while a write of the test waits. A
// new process closes the files that it has inherited, and on old kernels that waits for the write.
func prepareScript(t *testing.T, script string, args ...string) (run func()) {
	script = "echo; exec >&2; read -r; " + script
	c := exec.CommandContext(t.Context(), "bash", append([]string{"-c", strictBash + script, "bash"}, args...)...)
	var out bytes.Buffer
	c.Stderr = &out
	proceed, err := c.StdinPipe()
	noError(t, "pipe", err)
	started, err := c.StdoutPipe()
	if !noError(t, "pipe", err) || !noError(t, "start", c.Start()) {
		t.FailNow()
	}
	_, err = started.Read(make([]byte, 1))
	noError(t, "wait for the shell", err)
	return func() {
		fmt.Fprintln(proceed)
		if err := c.Wait(); err != nil {
			t.Errorf("%s: %v\n%s", script, err, &out)
		}
	}
}
