// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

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

// set writes a file of the status tree with one system call, as echo does.
func (v *volume) set(name, text string) error {
	f, err := os.OpenFile(v.status(name), os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

func (v *volume) get(name string) string {
	v.t.Helper()
	b, err := os.ReadFile(v.status(name))
	if err != nil {
		v.t.Error(err)
	}
	return string(b)
}

// TestOptionFiles: default, format, range and syntax of every option's file, and the same values
// as mount options.
func TestOptionFiles(t *testing.T) {
	v := newVolume(t).mount()
	var options []string
	for _, o := range liveOptions {
		file := "mount_options/" + o.name
		if got := v.get(file); got != fmt.Sprint(o.def) {
			t.Errorf("%s: default %q, want %d without newline", o.name, got, o.def)
		}
		for text, want := range map[string]uint64{
			fmt.Sprint(o.min): o.min, fmt.Sprint(o.max, "\n"): o.max, fmt.Sprintf("%#x\n", o.max): o.max,
			fmt.Sprintf("0%o", o.min): o.min,
		} {
			if err := v.set(file, text); err != nil || v.get(file) != fmt.Sprint(want) {
				t.Errorf("%s: after writing %q it is %q, %v", o.name, text, v.get(file), err)
			}
		}
		before := v.get(file)
		bad := []string{"", "\n", "x", "1x", "1 1", "-1", fmt.Sprint(o.max + 1), "18446744073709551616"}
		if o.min > 0 {
			bad = append(bad, fmt.Sprint(o.min-1))
		}
		for _, text := range bad {
			if err := v.set(file, text); text != "" && !errors.Is(err, syscall.EINVAL) || v.get(file) != before {
				t.Errorf("%s: writing %q: %v, now %q", o.name, text, err, v.get(file))
			}
			refused(t, []string{o.name},
				mountWith("metadev_path="+v.meta+","+o.name+"="+strings.TrimSpace(text), v.data, v.mnt)...)
		}
		options = append(options, fmt.Sprintf("%s=%#x", o.name, o.max))
	}
	for name, want := range map[string]string{"metadev_path": v.meta, "quorum_slot_nr": "0\n"} {
		if got := v.get("mount_options/" + name); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
		if err := v.set("mount_options/"+name, "1"); !errors.Is(err, syscall.EACCES) {
			t.Errorf("write to %s: %v", name, err)
		}
	}
	files, err := os.ReadDir(v.status("mount_options"))
	if len(files) != len(liveOptions)+2 || err != nil {
		t.Errorf("%d files %v: no acl and no tcp_keepalive_timeout_ms", len(files), err)
	}
	v.umount()
	v.options = strings.Join(options, ",")
	v.mount()
	for _, o := range liveOptions {
		if got := v.get("mount_options/" + o.name); got != fmt.Sprint(o.max) {
			t.Errorf("%s given to mount reads %q", o.name, got)
		}
	}
}

// usedData is how many data blocks the allocators have handed out.
func (v *volume) usedData() int {
	v.t.Helper()
	var lines []struct{ Used int }
	if err := json.Unmarshal([]byte(v.must("df", "--json", "-p", v.mnt)), &lines); err != nil || len(lines) != 2 {
		v.t.Fatal(err)
	}
	return lines[1].Used
}

// TestOptionEffects: a value takes effect when it is written.
func TestOptionEffects(t *testing.T) {
	v := newVolume(t).mount()
	must := func(name string, value int) {
		t.Helper()
		if err := v.set("mount_options/"+name, fmt.Sprint(value)); err != nil {
			t.Fatal(err)
		}
	}
	// taken is how many blocks a script allocates on the data device.
	taken := func(script string) int {
		t.Helper()
		v.sh("sync -f .; sync .")
		before := v.usedData()
		v.sh(script + "; sync .")
		return v.usedData() - before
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
		v.sh("dd if=/dev/zero of=c bs=4k count=64 status=none")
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
			n, err := strconv.Atoi(strings.TrimSpace(v.sh("touch " + name + "; stat -c %i " + name)))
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
		locks := func() int { return strings.Count(v.debug("client_locks"), "\n") }
		v.sh("for i in $(seq 100); do touch many$i; done") // each with its own lock
		if n := locks(); n < 100 {
			t.Errorf("%d locks", n)
		}
		must("lock_idle_count", 32)
		for began := time.Now(); locks() > 50; {
			v.sh("stat many* >/dev/null")
			if time.Since(began) > time.Minute {
				t.Fatalf("%d locks stay", locks())
			}
		}
	})
	t.Run("orphan_scan_delay_ms", func(t *testing.T) {
		scans := func() string { return v.get("counters/orphan_scan") }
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

// debug reads a file of the debug tree.
func (v *volume) debug(name string) string {
	v.t.Helper()
	b, err := os.ReadFile(strings.Replace(v.status(name), "/sysfs/", "/debugfs/", 1))
	if err != nil {
		v.t.Error(err)
	}
	return string(b)
}

// TestHeartbeatOption: a follower waits for its leader as long as the file says, from the next
// heartbeat on.
func TestHeartbeatOption(t *testing.T) {
	nodes := newCluster(t, 3)
	v := others(nodes, leader(t, nodes))[0]
	for _, ms := range []int{2000, 30000} {
		if err := v.set("mount_options/quorum_heartbeat_timeout_ms", fmt.Sprint(ms)); err != nil {
			t.Fatal(err)
		}
		for began := time.Now(); ; time.Sleep(20 * time.Millisecond) {
			var left float64
			_, line, _ := strings.Cut(v.get("quorum/status"), "timeout_in_secs ")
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
	v := newVolume(t)
	v.options = "tcp_keepalive_timeout_ms=7000"
	v.mount()
	fds := copyFiles(t, v.pid(), "socket:")
	defer closeFiles(fds)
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
	nodes := newCluster(t, 2)
	a, b := nodes[0], nodes[1]
	if got := a.get(file); got != "" {
		t.Errorf("unset: %q", got)
	}
	for text, want := range map[string]error{"1048576\n": nil, "1048575": syscall.EINVAL, "4194305": syscall.EINVAL,
		"x":                                  syscall.EINVAL,
		"0000000000000000000000000001048577": syscall.ERANGE} {
		if err := a.set(file, text); !errors.Is(err, want) {
			t.Errorf("writing %q: %v, want %v", text, err, want)
		}
	}
	if got := b.get(file); got != "1048576" {
		t.Errorf("the other mount reads %q", got)
	}
	endAll(nodes)
	mountAll(nodes)
	if got := b.get(file); got != "1048576" {
		t.Errorf("after the next mount: %q", got)
	}
	if err := b.set(file, "\n"); err != nil || a.get(file) != "" {
		t.Errorf("cleared: %v, %q", err, a.get(file))
	}
}
