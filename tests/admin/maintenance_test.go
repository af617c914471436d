// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// stamps calls fn for a block in each 64 MiB of a file, with the block's expected contents.
func stamps(path string, size int64, fn func(f *os.File, text []byte, off int64) error) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	for off := int64(0); off < size; off += 64 << 20 {
		text := fmt.Appendf(nil, "%s at %d", filepath.Base(path), off)
		if err := fn(f, text, off); err != nil {
			return fmt.Errorf("offset %d: %w", off, err)
		}
	}
	return f.Sync()
}

// TestResizeDevices: a volume that is full for one of its mounts gets larger devices. Each mount
// then needs more than was left of the old size, and reads the files of the other mounts.
func TestResizeDevices(t *testing.T) {
	nodes := NewCluster(t, 3)
	v := Leader(t, nodes)
	rest := Others(nodes, v)
	rest[0].Sh("for i in $(seq 200); do fallocate -l 256M full$i || { rm -f full$i; break; }; done 2>/dev/null; sync .")
	Refused(t, []string{"leader", "grow it there"}, "resize-devices", "-p", rest[0].Mnt, "-d", "48G")
	Refused(t, []string{"data", "cannot shrink"}, "resize-devices", "-p", rest[0].Mnt, "-d", "8G")
	Refused(t, []string{"metadata", "cannot shrink"}, "resize-devices", "-p", v.Mnt, "-m", "1G")
	Grow(t, v.Meta, 33<<30)
	Grow(t, v.Data, 48<<30)
	for range 2 { // the second time changes nothing
		if out := rest[0].Must("resize-devices", "-p", rest[0].Mnt, "-m", "33G", "-d", "48G"); out != "" {
			t.Errorf("resize-devices says %q", out)
		}
	}
	const size = 9 << 30 // two mounts may have had a quarter of the old size each
	for _, n := range nodes {
		if m, d := n.Total("total_meta_blocks"), n.Total("total_data_blocks"); m != fmt.Sprint(33<<14) ||
			d != fmt.Sprint(48<<18) {
			t.Errorf("%s has %s metadata and %s data blocks", n.Mnt, m, d)
		}
		n.Sh(fmt.Sprintf("[ $(stat -f -c %%b .) = %d ]; fallocate -l %d new%d", 33<<18+48<<18, int64(size), n.Slot))
		err := stamps(fmt.Sprintf("%s/new%d", n.Mnt, n.Slot), size, func(f *os.File, text []byte, off int64) error {
			_, err := f.WriteAt(text, off)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for i, n := range nodes {
		path := fmt.Sprintf("%s/new%d", n.Mnt, (i+1)%len(nodes))
		err := stamps(path, size, func(f *os.File, text []byte, off int64) error {
			got := make([]byte, len(text))
			if _, err := f.ReadAt(got, off); err != nil || string(got) != string(text) {
				return fmt.Errorf("read %q, want %q: %v", got, text, err)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// TestResizeFailover: the leader dies while the volume grows. The command gets its answer from
// the next leader, and the space is added once.
func TestResizeFailover(t *testing.T) {
	nodes := NewCluster(t, 3)
	size := int64(16)
	for range 3 {
		dying := Leader(t, nodes)
		asks := Others(nodes, dying)[0]
		size++
		Grow(t, dying.Data, size<<30)
		done := make(chan error, 1)
		go func() {
			out, err := asks.Scoutfs("resize-devices", "-p", asks.Mnt, "-d", fmt.Sprintf("%dG", size))
			if err != nil {
				err = fmt.Errorf("resize-devices: %w %s", err, out)
			}
			done <- err
		}()
		dying.Kill()
		if err := <-done; err != nil {
			t.Error(err)
		}
		dying.Mount()
		for _, n := range nodes {
			if d := n.Total("total_data_blocks"); d != fmt.Sprint(size<<18) {
				t.Errorf("%s has %s data blocks, want %d", n.Mnt, d, size<<18)
			}
		}
	}
}

// TestChangeFormatVersion upgrades a volume with files from version 1 to 2.
func TestChangeFormatVersion(t *testing.T) {
	v := Unformatted(t)
	v.Must("mkfs", "-A", "-V", "1", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	v.Mount()
	v.Sh("for i in $(seq 300); do echo $i > f$i; done; setfattr -n user.a -v b f1; sync .")
	if out, err := v.TrySh("setfattr -n scoutfs.indx.x.1.2 f1"); err == nil {
		t.Errorf("version 1 takes an indx xattr: %s", out)
	}
	change := []string{"change-format-version", "-F", v.Meta, v.Data}
	Refused(t, []string{"in use", "scoutfs umount " + v.Mnt}, change...)
	v.Kill()
	Refused(t, []string{"in use by mount", "quorum slot 0", "mount the volume once more"}, change...)
	v.Mount().Umount()

	old := Peek(t, v.Data, SuperOff, 4096)
	if out := v.Must(change...); !strings.Contains(out, "Successfully updated format version") {
		t.Errorf("output: %s", out)
	}
	now := Peek(t, v.Data, SuperOff, 4096)
	Poke(t, v.Data, SuperOff, old) // as after a power failure before the second write
	Refused(t, []string{"version 2", "has 1", "change-format-version again"}, v.MountArgs()...)
	v.Must(change...)
	if string(Peek(t, v.Data, SuperOff, 4096)) != string(now) {
		t.Error("the repeated change wrote something else")
	}
	v.Mount()
	if out := v.Must(change...); !strings.Contains(out, "version 2 already") {
		t.Errorf("a volume that has the version: %s", out)
	}
	if got := v.Get("format_version"); got != "2\n" {
		t.Errorf("format_version is %q", got)
	}
	v.Sh(
		`for i in $(seq 300); do [ "$(cat f$i)" = $i ]; done; for i in $(seq 1 3 300); do echo more >> f$i; done; getfattr -n user.a f1
		touch new; setfattr -n scoutfs.indx.7.42 new; setfattr -n scoutfs.indx.7.43 f2; sync .`)
	v.Umount()
	v.Check()
	v.Mount()
	v.Sh(`for i in $(seq 1 3 300); do [ "$(tail -1 f$i)" = more ]; done; [ "$(cat f2)" = 2 ]`)
}

// TestChangeQuorumConfig moves a volume to other slots, and to another number of them.
func TestChangeQuorumConfig(t *testing.T) {
	nodes := NewCluster(t, 3)
	v := nodes[0]
	v.Sh("echo kept > f; sync .")
	slot := func(nr, host int) string { return fmt.Sprintf("%d,127.0.0.%d,%d", nr, host, v.Port) }
	one := []string{"change-quorum-config", "-F", "-Q", slot(5, 6), v.Meta}
	Refused(t, []string{"in use", "scoutfs umount"}, one...)

	// The host of the last member is gone for good; the other mounts reclaim its space and locks.
	nodes[2].Kill()
	v.Sh("echo more >> f; sync .")
	nodes[1].Sh("[ $(wc -l < f) = 2 ]")
	EndAll(nodes[:2])
	Refused(t, []string{"in use by mount", "quorum slot 2", "--dead-slot"}, one...)
	v.Must(append(one, "--dead-slot", "2")...)
	Refused(t, []string{"slot 0", "not configured"}, v.MountArgs()...)
	v.Slot = 5
	v.Mount()
	v.Sh("[ $(wc -l < f) = 2 ]; echo third >> f; sync .")
	v.Umount()

	v.Must("change-quorum-config", "-F", "-Q", slot(1, 1), "-Q", slot(7, 2), "-Q", slot(14, 3), v.Meta)
	for i, n := range nodes {
		n.Slot = []int{1, 7, 14}[i]
	}
	MountAll(nodes)
	for _, n := range nodes {
		n.Sh("[ $(wc -l < f) = 3 ]")
	}
	// A leader of the new slots leaves, and another member takes over.
	l := Leader(t, nodes)
	l.Umount()
	Others(nodes, l)[0].Sh("echo fourth >> f; sync f")
	l.Mount()
	l.Sh("[ $(wc -l < f) = 4 ]")
}

// TestPrepareEmptyDataDevice replaces the data device of a volume without data.
func TestPrepareEmptyDataDevice(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("mkdir d; for i in $(seq 100); do touch d/empty$i; done; dd if=/dev/urandom of=d/full bs=1M count=8 " +
		"status=none; sync .")
	data := filepath.Join(filepath.Dir(v.Data), "new")
	if err := os.WriteFile(data, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	Grow(t, data, 16<<30-4096)
	prepare := []string{"prepare-empty-data-device", v.Meta, data}
	Refused(t, []string{"in use", "scoutfs umount " + v.Mnt}, prepare...)
	v.Umount()
	Refused(t, []string{"2048 (8.00 MB) data blocks"}, prepare...)
	if out, err := v.Scoutfs("prepare-empty-data-device", "-c", v.Meta); err == nil || strings.Count(out, "\n") != 1 ||
		!strings.Contains(out, "2048") {
		t.Errorf("check with file data: %v %s", err, out)
	}
	v.Mount().Sh("rm d/full; sync .")
	v.Umount()
	Refused(t, []string{data, "the volume needs"}, prepare...)
	Grow(t, data, 20<<30)
	if out := v.Must("prepare-empty-data-device", "-c", v.Meta, data); out != "All checks passed.\n" {
		t.Errorf("check: %s", out)
	}
	Refused(t, []string{data, "not a ScoutFS device"},
		MountWith("metadev_path="+v.Meta+",quorum_slot_nr=0", data, v.Mnt)...)
	for range 2 {
		v.Must(prepare...)
	}
	v.Data = data
	v.Mount()
	v.Must("resize-devices", "-p", v.Mnt, "-d", "20G")
	v.Sh("[ $(ls d | wc -l) = 100 ]; dd if=/dev/urandom of=d/full bs=1M count=8 status=none; " +
		"sha256sum d/full > sum; sync .")
	v.Umount()
	v.Mount().Sh("sha256sum --quiet -c sum")
}

func TestCounters(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo x > f; sync -f f")
	dir := filepath.Dir(v.Status("fsid"))
	var object map[string]uint64
	if err := json.Unmarshal([]byte(v.Must("counters", "--json", dir)), &object); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(v.Must("counters", dir)), "\n")
	if len(lines) != len(object) || len(lines) < 202 || object["trans_commit_written"] == 0 {
		t.Errorf("%d lines, %d values, %d transactions", len(lines), len(object), object["trans_commit_written"])
	}
	last := ""
	for _, l := range lines {
		f := strings.Fields(l)
		if len(f) != 2 || f[0] <= last || len(l) != len(lines[0]) {
			t.Errorf("line %q after %q", l, last)
		}
		last = f[0]
	}
}
