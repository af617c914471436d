// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestProjectLimit limits a tree on one mount, and fills it on another through the kernel.
func TestProjectLimit(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	dir := filepath.Join(a.Mnt, "p")
	a.Sh("mkdir -p p/old outside; head -c 8192 /dev/zero | tee p/old/f >outside/f; ln -s f p/old/link")
	out := a.Must("project", "set", dir, "--limit", "1M")
	if !strings.HasSuffix(out, "  8.00KiB  1.00MiB  8.00KiB  none   4       none   counted  p\n") {
		t.Errorf("set: %q", out)
	}
	df := func(want string) {
		t.Helper()
		if got := strings.Fields(b.Sh("df -k --output=size,used,avail p | tail -1")); strings.Join(got, " ") != want {
			t.Errorf("df: %q, want %q", got, want)
		}
	}
	df("1024 8 1016")
	b.Sh("mv outside p/") // copies
	df("1024 16 1008")
	if out, err := b.TrySh("head -c 2M /dev/zero >p/big"); err == nil ||
		!strings.Contains(out+err.Error(), "Disk quota exceeded") {
		t.Errorf("write beyond the limit: %q, %v", out, err)
	}
	b.Sh("truncate -s 4096 p/mapped")
	page := MapShared(t, b.On("p/mapped"), unix.O_RDWR, ReadWrite, PageSize)
	WantErr(t, "store in a full project", page.Store(0, []byte{1}), ErrBus)
	page.Unmap()
	df("1024 1024 0")
	a.Must("project", "set", dir, "--limit", "2M")
	b.Sh("head -c 4096 /dev/zero >>p/big")
	df("2048 1028 1020")
	a.Must("project", "remove", dir)
	b.Sh("head -c 2M /dev/zero >>p/big")
	if out := a.Must("project", "list", "--json", a.Mnt) + a.Must("quota-list", "-p", a.Mnt); out != "" {
		t.Errorf("left: %q", out)
	}
}

// TestProjectUsageAsksOnce counts the messages of a mount that does not lead. Others come between,
// so it takes the least of some repetitions.
func TestProjectUsageAsksOnce(t *testing.T) {
	leader := NewVolume(t).Mount()
	member := leader.NewPeer("").Mount()
	for i := range 5 {
		dir := leader.On(fmt.Sprint("p", i))
		leader.Sh("mkdir " + dir)
		leader.Must("project", "set", dir, "--limit", "1M")
	}
	used := func() uint64 {
		var st unix.Statfs_t
		NoError(t, "statfs", unix.Statfs(member.On("p0"), &st))
		return st.Blocks - st.Bfree
	}
	list := func() string { return member.Must("project", "list", "--json", member.Mnt) }
	for name, row := range map[string]struct {
		call func()
		want int
	}{
		// The server asks the mounts when it gets STATFS.
		"statfs": {func() { used() }, 1},
		// Each command opens the mount with INTENTS and GET_LAST_SEQ. The search then sends INTENTS
		// and GET_ROOTS, and a project costs nothing.
		"project list": {func() { list() }, 4},
	} {
		least := math.MaxInt
		for range 5 {
			before := member.Counter("net_send_messages")
			row.call()
			least = min(least, member.Counter("net_send_messages")-before)
		}
		if least != row.want {
			t.Errorf("%s sends %d messages, want %d", name, least, row.want)
		}
	}

	// Both still see what only a record has made durable.
	records := leader.Counter("txn_records")
	const write = "dd if=/dev/zero bs=4K count=1 conv=fsync status=none of="
	for i := range uint64(3) {
		leader.Sh(fmt.Sprint(write, "p0/f", i))
		if got := used(); got != i+1 {
			t.Errorf("statfs shows %d blocks, want %d", got, i+1)
		}
		leader.Sh(fmt.Sprint(write, "p1/f", i))
		if got := list(); !strings.Contains(got, fmt.Sprintf(`"path":"p1","bytes":%d,`, (i+1)*4096)) {
			t.Errorf("the list lacks file %d: %s", i, got)
		}
	}
	if leader.Counter("txn_records") == records {
		t.Error("no fsync has written a record")
	}
}
