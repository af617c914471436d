// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/mount"
	"scoutfs/tests/rig/testenv"
)

// TestTriggers arms triggers by their files. Each fires once.
func TestTriggers(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	m := v.open(v.options(0))
	defer v.close(m)
	other := v.open(v.options(mountstate.NoSlot))
	defer v.close(other)
	dir := m.Status().Find("debugfs/trigger")
	state := func(name string) string {
		b, err := dir.Child(name).Read()
		if err != nil {
			t.Error(err)
		}
		return string(b)
	}
	for _, c := range []struct {
		text, want string
		err        error
	}{{"1", "1\n", nil}, {"x", "1\n", syscall.EINVAL}, {"0\n", "0\n", nil}, {"0x10\n", "1\n", nil}} {
		if err := dir.Child("reclaim_skip_finalize").Write([]byte(c.text)); !errors.Is(err, c.err) {
			t.Errorf("write %q: %v", c.text, err)
		}
		if got := state("reclaim_skip_finalize"); got != c.want {
			t.Errorf("after %q it is %q", c.text, got)
		}
	}

	mkfile(t, m, "a")
	mkfile(t, other, "b")
	before := m.Counters()
	for _, f := range []string{"log_merge_force_finalize_ours", "block_remove_stale"} {
		if err := dir.Child(f).Write([]byte("1")); err != nil {
			t.Error(err)
		}
	}
	mkfile(t, m, "c")
	fired := func() bool { return state("log_merge_force_finalize_ours")+state("block_remove_stale") == "0\n0\n" }
	for end := time.Now().Add(waitAll); !fired() || m.Counters()["log_merge_start"] == before["log_merge_start"]; {
		if time.Now().After(end) {
			t.Fatalf("not fired: %v", m.Counters())
		}
		// The server gives a merge up if the other mount commits late, as on a busy machine.
		if n := m.Counters()["log_merge_wait_timeout"]; n != before["log_merge_wait_timeout"] {
			before["log_merge_wait_timeout"] = n
			if err := dir.Child("log_merge_force_finalize_ours").Write([]byte("1")); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.Volume().Fsync(&root, 1); err != nil {
			t.Fatal(err)
		}
	}
	if n := m.Counters()["block_cache_remove_stale"] - before["block_cache_remove_stale"]; n == 0 {
		t.Error("no block was read again")
	}
	if err := dir.Child("statfs_lock_purge").Write([]byte("1")); err != nil {
		t.Error(err)
	}
	held := lockCount(t, m)
	if _, err := m.Volume().Statfs(&root); err != nil {
		t.Error(err)
	}
	testenv.Await(t, "the purge frees locks", func() bool { return lockCount(t, m) < held })
	mkfile(t, m, "d")
	if got := names(t, other); len(got) != 4 {
		t.Errorf("files %q", got)
	}
}

// TestSrchTriggers pads a block when logs of search entries are compacted, and stops the
// merge of the files in front of its last entry. Searches find the xattrs then, and the
// checker sees an entry for each.
func TestSrchTriggers(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	m := v.open(v.options(0))
	write := func(path string) {
		if err := m.Status().Find(path).Write([]byte("1000")); err != nil {
			t.Fatal(err)
		}
	}
	wait := func(name string) {
		testenv.Await(t, name+" fires", func() bool {
			b, err := m.Status().Find("debugfs/trigger/" + name).Read()
			must(t, err)
			return string(b) == "0\n"
		})
	}
	write("sysfs/srch/compact_delay_ms")
	write("debugfs/trigger/srch_compact_logs_pad_safe")
	write("debugfs/trigger/srch_merge_stop_safe")
	const perLog, logs = 2000, 16 // four logs make more than one block
	name := func(i int) string { return fmt.Sprint("scoutfs.srch.", i) }
	for i := range perLog * logs {
		must(t, m.Volume().Setxattr(&root, 1, name(i), nil, 0))
		if i%perLog == perLog-1 {
			write("debugfs/trigger/srch_force_log_rotate")
			must(t, m.Volume().Fsync(&root, 1))
		}
	}
	wait("srch_compact_logs_pad_safe")
	wait("srch_merge_stop_safe")
	// Logs become four files, these one in two pieces, and after each time the old ones are
	// deleted.
	const pieces = logs/4*2 + 3
	testenv.Await(t, "the merge goes on", func() bool { return m.Counters()["srch_compact_flush"] >= pieces })
	for i := 0; i < perLog*logs; i += 100 {
		if inos, _, err := m.Volume().SearchXattrs(&root, name(i), 1, 1, 2); err != nil || len(inos) != 1 {
			t.Fatalf("search for %s: %v, %v", name(i), inos, err)
		}
	}
	v.close(m)
	v.check()
}

// lockCount is how many locks the mount has.
func lockCount(t *testing.T, m *mount.Mount) int {
	t.Helper()
	b, err := m.Status().Find("debugfs/client_locks").Read()
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for line := range strings.Lines(string(b)) {
		if !strings.Contains(line, " mode 0 ") {
			n++
		}
	}
	return n
}

// TestTriggersOfSmallVolumes: the triggers also fire where there is little to work on, and counters
// show that they did.
func TestTriggersOfSmallVolumes(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	m := v.open(v.options(0))
	arm := func(name string) { must(t, m.Status().Find("debugfs/trigger/"+name).Write([]byte("1"))) }
	must(t, m.Status().Find("sysfs/srch/compact_delay_ms").Write([]byte("1000")))
	names := []string{"alloc_fill_freed_list", "srch_compact_logs_pad_safe"}
	for _, name := range names {
		arm(name)
	}
	const logs = 4
	for i := range logs {
		must(t, m.Volume().Setxattr(&root, 1, fmt.Sprint("scoutfs.srch.", i), nil, 0))
		arm("srch_force_log_rotate")
		must(t, m.Volume().Fsync(&root, 1))
	}
	for _, name := range names {
		testenv.Await(t, name, func() bool {
			b, _ := m.Status().Find("debugfs/trigger/" + name).Read()
			return string(b) == "0\n"
		})
	}
	if c := m.Counters(); c["alloc_freed_fill"] != 2 || c["trans_commit_fsync"] != logs {
		t.Errorf("%d lists were filled, and %d calls of fsync were counted", c["alloc_freed_fill"],
			c["trans_commit_fsync"])
	}
	v.close(m)
	v.check()
}

// TestRevocationCounters: a writer on another mount makes a mount commit and drop its items.
func TestRevocationCounters(t *testing.T) {
	t.Parallel()
	v := newVol(t, 1)
	m, other := v.open(v.options(0)), v.open(v.options(mountstate.NoSlot))
	must(t, m.Volume().Setxattr(&root, 1, "user.a", nil, 0))
	must(t, other.Volume().Setxattr(&root, 1, "user.b", nil, 0))
	if c := m.Counters(); c["lock_invalidate_sync"]+c["trans_commit_timer"] == 0 || c["lock_invalidate_coverage"] == 0 {
		t.Errorf("counters %v", c)
	}
	v.close(other)
	v.close(m)
	v.check()
}
