// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

const (
	scriptCalls = 150
	mostWrong   = 8 // limit of reported scripts
)

// side is a file system with the processes that work in it.
type side struct {
	dirs  []string // of each process, where it sees the scripts' directories
	hands []*Helper
	seen  map[uint64][3]int64 // times of inodes when they were last seen
}

// duel makes the same calls on both sides.
type duel struct {
	ours, local side
	runs        int
	now         []call // the calls of the current script so far
	worked      bool   // the last of them did not fail
	failed, all map[string]int
}

func newDuel(t *testing.T, nodes []*Volume) *duel {
	d := &duel{failed: map[string]int{}, all: map[string]int{}}
	local := LocalFS(t)
	for _, v := range nodes {
		d.ours.dirs, d.ours.hands = append(d.ours.dirs, v.Mnt), append(d.ours.hands, StartHelper(t, handRole))
		d.local.dirs, d.local.hands = append(d.local.dirs, local), append(d.local.hands, StartHelper(t, handRole))
	}
	return d
}

// both makes a call on each side at the same time.
func (d *duel) both(c, l call) (ours, local answer, err error) {
	a, b := d.ours.hands[c.By], d.local.hands[c.By]
	if err = cmp.Or(a.In.Encode(c), b.In.Encode(l)); err == nil {
		err = cmp.Or(a.Out.Decode(&ours), b.Out.Decode(&local))
	}
	if err != nil {
		err = fmt.Errorf("%v: %w %s %s", c, err, a.Errs.String(), b.Errs.String())
	}
	return ours, local, err
}

// serve makes a call that must succeed on both sides, with the script's directory.
func (d *duel) serve(c call) error {
	l := c
	c.Path, l.Path = filepath.Join(d.ours.dirs[c.By], d.dir()), filepath.Join(d.local.dirs[c.By], d.dir())
	a, b, err := d.both(c, l)
	if e := max(a.Errno, b.Errno); err == nil && e != 0 {
		err = fmt.Errorf("%v: %w", c, e)
	}
	return err
}

// play makes calls in a directory of its own until there are no more, or the sides return
// different answers: then it returns the difference.
func (d *duel) play(next func() (call, bool)) (diff string, err error) {
	d.runs++
	d.now = nil
	d.ours.seen, d.local.seen = map[uint64][3]int64{}, map[uint64][3]int64{}
	if err := cmp.Or(d.serve(call{Kind: "mkdir", Mode: 0o777}), d.each("enter")); err != nil {
		return "", err
	}
	for diff == "" {
		c, ok := next()
		if !ok {
			break
		}
		d.now = append(d.now, c)
		ours, local, err := d.both(c, c)
		if err != nil {
			return "", err
		}
		if d.all[c.Kind]++; local.Errno != 0 {
			d.failed[c.Kind]++
		}
		d.worked = local.Errno == 0
		if diff = d.compare(&ours, &local); diff != "" && d.meant(&c, &ours, &local) {
			diff = ""
		}
	}
	return diff, cmp.Or(d.each("leave"), d.serve(call{Kind: "clear", By: d.runs % len(d.ours.hands)}))
}

// playSeed plays a random script.
func (d *duel) playSeed(seed uint64) (diff string, err error) {
	p := newPicker(seed, len(d.ours.hands))
	return d.play(func() (call, bool) {
		if n := len(d.now); n > 0 && d.worked {
			p.worked(&d.now[n-1])
		}
		p.look(filepath.Join(d.local.dirs[0], d.dir()))
		return p.next(len(d.now), scriptCalls)
	})
}

// replay plays a given script.
func (d *duel) replay(script []call) (diff string, err error) {
	return d.play(func() (c call, ok bool) {
		if len(d.now) < len(script) {
			return script[len(d.now)], true
		}
		return c, false
	})
}

// dir is the name of the script's directory.
func (d *duel) dir() string { return fmt.Sprint("s", d.runs) }

func (d *duel) each(kind string) error {
	for by := range d.ours.hands {
		if err := d.serve(call{Kind: kind, By: by}); err != nil {
			return err
		}
	}
	return nil
}

// compare returns the difference, if there is one.
func (d *duel) compare(ours, local *answer) string {
	switch {
	case ours.Errno != local.Errno:
		return fmt.Sprintf("%v, on ext4 %v", errText(ours.Errno), errText(local.Errno))
	case ours.N != local.N:
		return fmt.Sprintf("returned %d, on ext4 %d", ours.N, local.N)
	case !bytes.Equal(ours.Data, local.Data):
		return fmt.Sprintf("%d bytes, on ext4 %d; they differ from %d on", len(ours.Data), len(local.Data),
			differ(ours.Data, local.Data))
	}
	byPath := func(a, b node) int { return cmp.Compare(a.Path, b.Path) }
	slices.SortFunc(ours.Nodes, byPath)
	slices.SortFunc(local.Nodes, byPath)
	same := map[uint64]uint64{}
	for i := range min(len(ours.Nodes), len(local.Nodes)) {
		a, b := &ours.Nodes[i], &local.Nodes[i]
		if diff := d.compareNodes(a, b); diff != "" {
			return fmt.Sprintf("%s: %s", a.Path, diff)
		}
		if ino, ok := same[b.Ino]; ok && ino != a.Ino {
			return fmt.Sprintf("%s: is not the same inode as its other names", a.Path)
		}
		same[b.Ino] = a.Ino
	}
	if len(ours.Nodes) != len(local.Nodes) {
		return fmt.Sprintf("%d entries, on ext4 %d", len(ours.Nodes), len(local.Nodes))
	}
	return ""
}

// did reports whether the script has had a kind of call.
func (d *duel) did(kind string) bool {
	return slices.ContainsFunc(d.now, func(c call) bool { return c.Kind == kind })
}

// leftWhiteout reports whether the script has had a rename that leaves a whiteout. ext4 makes that
// before it finds out that the new name is a directory with entries: the call fails, and the times
// of the old directory have moved.
func (d *duel) leftWhiteout() bool {
	return slices.ContainsFunc(d.now, func(c call) bool {
		return c.Kind == "rename" && c.Flags&unix.RENAME_WHITEOUT != 0
	})
}

func errText(e unix.Errno) string {
	if e == 0 {
		return "no error"
	}
	return unix.ErrnoName(e)
}

// compareNodes compares attributes. Sizes of directories are in doc/reference/semantics.md.
func (d *duel) compareNodes(a, b *node) string {
	size := b.Size
	if b.Mode&unix.S_IFMT == unix.S_IFDIR {
		size = a.Size
	}
	for _, f := range []struct {
		what string
		a, b any
	}{
		{"path", a.Path, b.Path}, {"mode", fmt.Sprintf("%o", a.Mode), fmt.Sprintf("%o", b.Mode)},
		{"links", a.Nlink, b.Nlink},
		{"user", a.UID, b.UID}, {"group", a.GID, b.GID}, {"device", a.Rdev, b.Rdev}, {"size", a.Size, size},
		{"contents", a.Text, b.Text},
	} {
		if f.a != f.b {
			return fmt.Sprintf("%s %v, on ext4 %v", f.what, f.a, f.b)
		}
	}
	if a.Ino == 0 {
		return ""
	}
	ours, local := d.ours.moved(a), d.local.moved(b)
	if d.did("store") { // changes times when the kernel writes the page back
		return ""
	}
	for i, what := range []string{"atime", "mtime", "ctime"} {
		x, y := [...]int64{a.Atime, a.Mtime, a.Ctime}[i], [...]int64{b.Atime, b.Mtime, b.Ctime}[i]
		switch {
		case min(x, y) < 1e18 && x != y: // it was set to that
			return fmt.Sprintf("%s %d, on ext4 %d", what, x, y)
		case local[i] && !ours[i] && b.Mode&unix.S_IFMT == unix.S_IFDIR && d.leftWhiteout():
		case ours[i] != local[i]:
			return fmt.Sprintf("%s moved: %v, on ext4 %v", what, ours[i], local[i])
		}
	}
	return ""
}

// moved returns which times of an inode have changed since it was last seen. An inode number that
// ext4 uses again has other times.
func (s *side) moved(n *node) (moved [3]bool) {
	old, now := s.seen[n.Ino], [3]int64{n.Atime, n.Mtime, n.Ctime}
	for i := range moved {
		moved[i] = now[i] != old[i]
	}
	s.seen[n.Ino] = now
	return moved
}

// meant reports whether the answers to a call may differ. Preallocated space is a hole here, on
// ext4 only until it is read; data stored through a mapping is data here once the kernel has
// written it back. A kernel that does not know that an open directory was removed checks the
// permission first. The calls are made so that they avoid other known differences.
func (d *duel) meant(c *call, ours, local *answer) bool {
	if c.Dir != 0 && local.Errno == unix.ENOENT {
		return ours.Errno == unix.EACCES || ours.Errno == unix.EPERM
	}
	return c.Kind == "seek" && c.Flags >= unix.SEEK_DATA && (d.did("fallocate") || d.did("store"))
}

// shorten removes calls that are not needed for a difference, as far as time allows.
func (d *duel) shorten(script []call, diff string) ([]call, string, error) {
	end := time.Now().Add(10 * time.Second)
	for part := len(script) / 2; part > 0 && time.Now().Before(end); {
		shorter := false
		for at := len(script) - part; at > -part && time.Now().Before(end); at -= part {
			try := slices.Delete(slices.Clone(script), max(at, 0), at+part)
			found, err := d.replay(try)
			if err != nil {
				return script, diff, err
			}
			if found != "" {
				script, diff, shorter = d.now, found, true
				at = min(at, len(script))
			}
		}
		if !shorter || part > len(script)/2 {
			part /= 2
		}
	}
	return script, diff, nil
}

func texts(script []call) string {
	var b strings.Builder
	for _, c := range script {
		fmt.Fprintf(&b, "\n  %v", c)
	}
	return b.String()
}

// TestDifferential runs the same random scripts in three processes on three mounts and in
// three processes in an ext4 directory, one call after the other. All answers are the same.
// Log trees are merged meanwhile.
func TestDifferential(t *testing.T) {
	seed, _ := Seeded(t)
	nodes := NewCluster(t, 3, "nodev,noatime")
	d := newDuel(t, nodes)
	keepMerging(t, nodes)
	scripts, wrong := 20*Rounds(t), 0
	for i := range scripts {
		if !d.duelOnce(t, nodes, seed+uint64(i)) {
			if wrong++; wrong == mostWrong {
				t.Fatal("and so on")
			}
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(d.all)) {
		t.Logf("%-11s %5d calls, %3d%% succeed", kind, d.all[kind], 100-100*d.failed[kind]/d.all[kind])
	}
	t.Logf("campaign: three mounts against ext4: seeds from %d, %d scripts of %d calls", seed, scripts, scriptCalls)
}

// duelOnce plays the script of a seed and reports a difference with a shortened script.
func (d *duel) duelOnce(t *testing.T, nodes []*Volume, seed uint64) (same bool) {
	t.Helper()
	ended := false
	defer func() {
		if !ended {
			t.Logf("seed %d hangs in the last of:%s", seed, texts(d.now))
		}
	}()
	var diff string
	var script []call
	var err error
	Within(t, nodes, time.Minute, func() {
		if diff, err = d.playSeed(seed); diff != "" && err == nil {
			script, diff, err = d.shorten(d.now, diff)
		}
	})
	ended = true
	if err != nil {
		t.Fatalf("seed %d: %v:%s", seed, err, texts(d.now))
	}
	if diff != "" {
		t.Errorf("repeat with SEED=%d SCOUTFS_ROUNDS=1: %s, after:%s", seed, diff, texts(script))
	}
	return diff == ""
}

// TestOnceDifferent plays short scripts that once had different results.
func TestOnceDifferent(t *testing.T) {
	nodes := NewCluster(t, 3, "nodev,noatime")
	d := newDuel(t, nodes)
	create := call{Kind: "open", Path: "f", Flags: unix.O_CREAT | unix.O_RDWR, Mode: 0o666}
	for what, script := range map[string][]call{
		"fallocate takes set-user-id away, which another mount has set": {
			create, {Kind: "chmod", By: 2, Path: "f", Mode: 0o6777}, {Kind: "fallocate", User: 1000, Len: 5000},
			{Kind: "tree", By: 1},
		},
		"a stranger's write takes set-group-id away that runs nothing": {
			create, {Kind: "chmod", By: 1, Path: "f", Mode: 0o2606}, {Kind: "pwrite", User: 1001, Len: 5000},
			{Kind: "tree", By: 1},
		},
		"a write takes capabilities away, which another mount has set": {
			create, {Kind: "pwrite", Len: 5000}, {
				Kind: "setxattr", By: 1, Path: "f", Name: "security.capability",
				Data: append([]byte{0, 0, 0, 2, 1}, make([]byte, 15)...),
			},
			{Kind: "pwrite", Len: 100}, {Kind: "tree", By: 2},
		},
		"an earlier owner may not change the mode": {
			create, {Kind: "chown", Path: "f", UID: 1000, GID: 1000}, {Kind: "fstat"},
			{Kind: "chown", By: 1, Path: "f"}, {Kind: "chmod", User: 1000, Mode: 0o777}, {Kind: "tree", By: 2},
		},
		"nor the ACL": {
			create, {Kind: "chown", Path: "f", UID: 1000, GID: 1000}, {Kind: "fstat"},
			{Kind: "chown", By: 1, Path: "f"}, {Kind: "removexattr", User: 1000, Name: "system.posix_acl_access"},
			{Kind: "tree", By: 2},
		},
		"stores through a mapping of a file that is open for appending": {
			create, {Kind: "pwrite", Len: 5000}, {Kind: "open", By: 2, Path: "f", Flags: unix.O_RDWR | unix.O_APPEND},
			{Kind: "map", By: 2},
			{Kind: "load", By: 2, Len: 100}, {Kind: "pread", Len: 100}, {Kind: "store", By: 2, Len: 100, Fill: 9},
			{Kind: "pread", Len: 100},
		},
	} {
		Within(t, nodes, stormLimit, func() {
			if diff, err := d.replay(script); diff != "" || err != nil {
				t.Errorf("%s: %s %v:%s", what, diff, err, texts(d.now))
			}
		})
	}
}
