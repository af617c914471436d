// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// liveOptions are the files of mount_options that take numbers.
var liveOptions = []struct {
	name          string
	min, max, def uint64
}{
	{"check_interval_secs", 0, 31536000, 604800},
	{"check_memory_mb", 64, 1048576, 1024},
	{"check_rate_mb", 1, 65536, 32},
	{"data_prealloc_blocks", 1, 1<<52 - 1, 2048},
	{"data_prealloc_contig_only", 0, 1, 1},
	{"enospc_wait_ms", 0, 86400000, 0},
	{"ino_alloc_per_lock", 1, 1024, 1024},
	{"lock_idle_count", 32, 100000, 10000},
	{"lock_revoke_timeout_ms", 20000, 3600000, 25000},
	{"lock_turn_ms", 0, 1000, 100},
	{"log_merge_wait_timeout_ms", 100, 60000, 500},
	{"norecall_gid", 0, 1<<32 - 2, 0},
	{"orphan_scan_delay_ms", 100, 60000, 10000},
	{"quorum_heartbeat_timeout_ms", 2000, 60000, 10000},
}

// TestOptionFiles: default, format, range and syntax of every option's file, and the same values
// as mount options.
func TestOptionFiles(t *testing.T) {
	v := NewVolume(t).Mount()
	var options []string
	for _, o := range liveOptions {
		file := "mount_options/" + o.name
		if got := v.Get(file); got != fmt.Sprint(o.def) {
			t.Errorf("%s: default %q, want %d without newline", o.name, got, o.def)
		}
		for text, want := range map[string]uint64{
			fmt.Sprint(o.min): o.min, fmt.Sprint(o.max, "\n"): o.max, fmt.Sprintf("%#x\n", o.max): o.max,
			fmt.Sprintf("0%o", o.min): o.min,
		} {
			if err := v.Set(file, text); err != nil || v.Get(file) != fmt.Sprint(want) {
				t.Errorf("%s: after writing %q it is %q, %v", o.name, text, v.Get(file), err)
			}
		}
		before := v.Get(file)
		bad := []string{"", "\n", "x", "1x", "1 1", "-1", fmt.Sprint(o.max + 1), "18446744073709551616"}
		if o.min > 0 {
			bad = append(bad, fmt.Sprint(o.min-1))
		}
		for _, text := range bad {
			if err := v.Set(file, text); text != "" && !errors.Is(err, syscall.EINVAL) || v.Get(file) != before {
				t.Errorf("%s: writing %q: %v, now %q", o.name, text, err, v.Get(file))
			}
			Refused(t, []string{o.name},
				MountWith("metadev_path="+v.Meta+","+o.name+"="+strings.TrimSpace(text), v.Data, v.Mnt)...)
		}
		options = append(options, fmt.Sprintf("%s=%#x", o.name, o.max))
	}
	for name, want := range map[string]string{"metadev_path": v.Meta, "quorum_slot_nr": "0\n"} {
		if got := v.Get("mount_options/" + name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
		if err := v.Set("mount_options/"+name, "1"); !errors.Is(err, syscall.EACCES) {
			t.Errorf("write to %s: %v", name, err)
		}
	}
	files, err := os.ReadDir(v.Status("mount_options"))
	if len(files) != len(liveOptions)+2 || err != nil {
		t.Errorf("%d files %v: no acl and no tcp_keepalive_timeout_ms", len(files), err)
	}
	v.Umount()
	v.Options = strings.Join(options, ",")
	v.Mount()
	for _, o := range liveOptions {
		if got := v.Get("mount_options/" + o.name); got != fmt.Sprint(o.max) {
			t.Errorf("%s given to mount reads %q", o.name, got)
		}
	}
}

// usedData is how many data blocks the allocators have handed out.
func usedData(v *Volume) int {
	v.T.Helper()
	var lines []struct{ Used int }
	if err := json.Unmarshal([]byte(v.Must("df", "--json", "-p", v.Mnt)), &lines); err != nil || len(lines) != 2 {
		v.T.Fatal(err)
	}
	return lines[1].Used
}

// TestOptionEffects: a value takes effect when it is written.
func TestOptionEffects(t *testing.T) {
	v := NewVolume(t).Mount()
	must := func(name string, value int) {
		t.Helper()
		if err := v.Set("mount_options/"+name, fmt.Sprint(value)); err != nil {
			t.Fatal(err)
		}
	}
	// taken is how many blocks a script allocates on the data device.
	taken := func(script string) int {
		t.Helper()
		v.Sh("sync -f .; sync .")
		before := usedData(v)
		v.Sh(script + "; sync .")
		return usedData(v) - before
	}
	t.Run("data_prealloc_blocks", func(t *testing.T) {
		if n := taken("dd if=/dev/zero of=plain bs=4k count=300 status=none"); n != 300 {
			t.Errorf("%d blocks for 300, without the option", n)
		}
		must("data_prealloc_blocks", 2048)
		if n := taken("dd if=/dev/zero of=a bs=4k count=300 status=none"); n <= 300 {
			t.Errorf("%d blocks for 300 that are written in a row", n)
		}
		must("data_prealloc_blocks", 1)
		if n := taken("dd if=/dev/zero of=b bs=4k count=300 status=none"); n != 300 {
			t.Errorf("%d blocks for 300, without preallocation", n)
		}
	})
	t.Run("data_prealloc_contig_only", func(t *testing.T) {
		must("data_prealloc_blocks", 64)
		v.Sh("dd if=/dev/zero of=c bs=4k count=64 status=none")
		const one = "dd if=/dev/zero of=c bs=4k count=1 seek=%d conv=notrunc status=none"
		if n := taken(fmt.Sprintf(one, 640)); n != 1 {
			t.Errorf("%d blocks for one in a hole", n)
		}
		must("data_prealloc_contig_only", 0)
		if n := taken(fmt.Sprintf(one, 1280)); n != 64 {
			t.Errorf("%d blocks for one in a region of 64", n)
		}
	})
	t.Run("ino_alloc_per_lock", func(t *testing.T) {
		group := func(name string) int {
			n, err := strconv.Atoi(strings.TrimSpace(v.Sh("touch " + name + "; stat -c %i " + name)))
			if err != nil {
				t.Fatal(err)
			}
			return n / 1024
		}
		if group("e") != group("f") {
			t.Error("two files in a row are under two locks")
		}
		must("ino_alloc_per_lock", 1)
		group("g") // the number may be taken already
		if group("h") == group("i") {
			t.Error("two files are under one lock")
		}
	})
	t.Run("lock_idle_count", func(t *testing.T) {
		locks := func() int { return strings.Count(v.Debug("client_locks"), "\n") }
		v.Sh("for i in $(seq 100); do touch many$i; done") // each with its own lock
		if n := locks(); n < 100 {
			t.Errorf("%d locks", n)
		}
		must("lock_idle_count", 32)
		for began := time.Now(); locks() > 50; {
			v.Sh("stat many* >/dev/null")
			if time.Since(began) > time.Minute {
				t.Fatalf("%d locks stay", locks())
			}
		}
	})
	t.Run("orphan_scan_delay_ms", func(t *testing.T) {
		scans := func() string { return v.Get("counters/orphan_scan") }
		must("orphan_scan_delay_ms", 60000)
		before := scans()
		must("orphan_scan_delay_ms", 100)
		for began := time.Now(); scans() == before; time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > 50*time.Second {
				t.Fatal("the scan that was waiting did not come forward")
			}
		}
	})
}

// TestHeartbeatOption: a follower waits for its leader as long as the file says, from the next
// heartbeat on.
func TestHeartbeatOption(t *testing.T) {
	nodes := NewCluster(t, 3)
	v := Others(nodes, Leader(t, nodes))[0]
	for _, ms := range []int{2000, 30000} {
		if err := v.Set("mount_options/quorum_heartbeat_timeout_ms", fmt.Sprint(ms)); err != nil {
			t.Fatal(err)
		}
		for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
			var left float64
			_, line, _ := strings.Cut(v.Get("quorum/status"), "timeout_in_secs ")
			_, _ = fmt.Sscan(line, &left)
			if most := float64(ms) / 1000; left > most/2 && left <= most {
				break
			}
			if time.Since(began) > time.Minute {
				t.Fatalf("with %d ms the deadline is in %v s", ms, left)
			}
		}
	}
}

// TestKeepaliveOption: the daemon's sockets have the timeout, those of the server
// and the one of the client.
func TestKeepaliveOption(t *testing.T) {
	v := NewVolume(t)
	v.Options = "tcp_keepalive_timeout_ms=7000"
	v.Mount()
	fds := CopyFiles(t, v.PID(), "socket:")
	defer CloseFiles(fds)
	sockets := 0
	for _, fd := range fds {
		// the socket to the mount command may still be open
		domain, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DOMAIN)
		if _, err := unix.Getpeername(fd); err == nil && domain == unix.AF_INET {
			sockets++
			if ms, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT); ms != 7000 || err != nil {
				t.Errorf("a socket has a timeout of %d ms, %v", ms, err)
			}
		}
	}
	if sockets != 2 {
		t.Errorf("%d connected sockets", sockets)
	}
}

// TestVolumeOption: the option belongs to the volume, all mounts see it, and it
// stays.
func TestVolumeOption(t *testing.T) {
	const file = "volume_options/data_alloc_zone_blocks"
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	if got := a.Get(file); got != "" {
		t.Errorf("unset: %q", got)
	}
	for text, want := range map[string]error{"1048576\n": nil, "1048575": syscall.EINVAL, "4194305": syscall.EINVAL,
		"x":                                  syscall.EINVAL,
		"0000000000000000000000000001048577": syscall.ERANGE} {
		if err := a.Set(file, text); !errors.Is(err, want) {
			t.Errorf("writing %q: %v, want %v", text, err, want)
		}
	}
	if got := b.Get(file); got != "1048576" {
		t.Errorf("the other mount reads %q", got)
	}
	EndAll(nodes)
	MountAll(nodes)
	if got := b.Get(file); got != "1048576" {
		t.Errorf("after the next mount: %q", got)
	}
	if err := b.Set(file, "\n"); err != nil || a.Get(file) != "" {
		t.Errorf("cleared: %v, %q", err, a.Get(file))
	}
}
