// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/bench/measure"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// AwaitCleared waits until health has a verdict in which no code matches.
func (v *Volume) AwaitCleared(codes string) {
	v.T.Helper()
	finding := regexp.MustCompile(`(?m)^\w+ (daemon_unresponsive|` + codes + `) `)
	AwaitText(v.T, func() string {
		health := v.OutputOf("health")()
		return finding.FindString(health) + health
	}, `\ASCOUTFS (OK|WARNING)`)
}

// Counters reads counters of the mount's status tree.
func (v *Volume) Counters(names ...string) []int64 {
	v.T.Helper()
	out := make([]int64, len(names))
	for i, n := range names {
		b, err := os.ReadFile(v.Status("counters/" + n))
		if err == nil {
			out[i], err = strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
		}
		if err != nil {
			v.T.Fatal(err)
		}
	}
	return out
}

// Field returns the 16 hex digits that a command has printed.
func Field(t *testing.T, s string) string {
	t.Helper()
	s = strings.TrimSpace(s)
	if len(s) != 16 {
		t.Fatalf("%q is not 16 hex digits", s)
	}
	return s
}

// WantText fails unless a text has all the parts.
func WantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// Refusal returns the output of a command that has to fail.
func (v *Volume) Refusal(args ...string) string {
	v.T.Helper()
	out, err := v.Scoutfs(args...)
	if err == nil {
		v.T.Fatalf("scoutfs %s has succeeded:\n%s", strings.Join(args, " "), out)
	}
	return out
}

// AwaitText repeats get until its text has all patterns.
func AwaitText(t *testing.T, get func() string, patterns ...string) {
	t.Helper()
	var text string
	var missing int
	if !testenv.Until(time.Minute, func() bool {
		text = get()
		lacks := func(p string) bool { return !regexp.MustCompile("(?m)" + p).MatchString(text) }
		missing = slices.IndexFunc(patterns, lacks)
		return missing < 0
	}) {
		t.Fatalf("no %q in:\n%s", patterns[missing], text)
	}
}

// OutputOf returns a function that runs a command on the mount, and ends its output with the exit
// code.
func (v *Volume) OutputOf(args ...string) func() string {
	return func() string {
		out, err := v.Scoutfs(append(args, "--run-dir", v.Run, "-p", v.Mnt)...)
		if exit := new(exec.ExitError); errors.As(err, &exit) {
			return fmt.Sprint(out, "exit ", exit.ExitCode())
		}
		return fmt.Sprint(out, "exit ", err)
	}
}

// Set writes a file of the status tree with one system call, as echo does.
func (v *Volume) Set(name, text string) error {
	f, err := os.OpenFile(v.Status(name), os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// Get returns the text of a status file.
func (v *Volume) Get(name string) string {
	v.T.Helper()
	b, err := os.ReadFile(v.Status(name))
	if err != nil {
		v.T.Error(err)
	}
	return string(b)
}

// Debug reads a file of the debug tree.
func (v *Volume) Debug(name string) string {
	v.T.Helper()
	b, err := os.ReadFile(strings.Replace(v.Status(name), "/sysfs/", "/debugfs/", 1))
	if err != nil {
		v.T.Error(err)
	}
	return string(b)
}

// RequestTrace is a trace buffer of the test's own.
type RequestTrace struct {
	t     *testing.T
	trace *measure.Trace
}

// NewRequestTrace traces FUSE requests in the kernel.
func NewRequestTrace(t *testing.T) *RequestTrace {
	trace, err := measure.OpenTrace(t.TempDir())
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { NoError(t, "remove the trace buffer", trace.Close()) })
	return &RequestTrace{t, trace}
}

// Follow chooses the mount that has path.
func (r *RequestTrace) Follow(path string) { NoError(r.t, "trace", r.trace.Follow(path)) }

// Count returns the requests that call causes, by their names.
func (r *RequestTrace) Count(call func()) map[string]int {
	n, err := r.trace.Count(func() error { call(); return nil })
	NoError(r.t, "read the trace", err)
	return n
}

// Counter reads a counter of the mount.
func (v *Volume) Counter(name string) int {
	v.T.Helper()
	b, err := os.ReadFile(v.Status("counters/" + name))
	NoError(v.T, name, err)
	n, err := strconv.Atoi(strings.TrimSpace(string(b)))
	NoError(v.T, name, err)
	return n
}

// Backlog is the work that waits for a merge.
type Backlog struct {
	Trees, Final int // log trees with items, and those of them that are final
	Height       int // of the tallest
	Merging      bool
}

// String describes the backlog for the log of a test.
func (b Backlog) String() string {
	return fmt.Sprintf("%d log trees, %d of them final, height %d, merge %t", b.Trees, b.Final, b.Height, b.Merging)
}

// Backlog reads the devices of a volume that is in use.
func (v *Volume) Backlog() (b Backlog, err error) {
	dev, err := block.Open(v.Meta, block.OpenOptions{ReadOnly: true})
	if err != nil {
		return b, err
	}
	defer dev.Close()
	for range 50 { // blocks may be reused while they are read
		if b, err = readBacklog(dev); !errors.Is(err, unix.ESTALE) {
			return b, err
		}
	}
	return b, err
}

func readBacklog(dev block.Device) (b Backlog, err error) {
	sup, err := block.ReadSuper(dev)
	if err != nil {
		return b, err
	}
	c := block.NewCache(dev, block.CacheOptions{Fsid: sup.Hdr.Fsid, Budget: 1 << 20})
	status := format.KeyMergeStatus()
	if _, err := btree.Lookup(c, &sup.LogMerge, &status, nil); err == nil {
		b.Merging = true
	} else if !errors.Is(err, btree.ErrNotFound) {
		return b, err
	}
	to := format.KeyLogTrees(^format.Rid(0), ^uint64(0))
	return b, btree.Walk(c, &sup.LogsRoot, &format.Key{}, &to, func(it *btree.Item) error {
		lt, _ := format.Load[format.LogTrees](it.Val)
		if lt.ItemRoot.Ref.IsNull() {
			return nil
		}
		b.Trees++
		b.Height = max(b.Height, int(lt.ItemRoot.Height))
		if lt.Flags&format.LogTreesFinalized != 0 {
			b.Final++
		}
		return nil
	})
}

// ForceMerge is the trigger of the leader's mount that makes the server finalize the next
// requested log trees, so that a merge starts.
const ForceMerge = "log_merge_force_finalize_ours"

// Trigger is the path of a trigger of the mount.
func (v *Volume) Trigger(name string) string {
	return strings.Replace(v.Status("trigger/"+name), "/sysfs/", "/debugfs/", 1)
}

// Arm arms a trigger of the mount.
func (v *Volume) Arm(trigger string) error {
	return os.WriteFile(v.Trigger(trigger), []byte("1"), 0o644)
}
