// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build reservations

package reservations_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const keySetting = "reservation_key file"

// udevRules give a new path the identity that [pathHost.addPath] has chosen. So one multipathd
// keeps separate maps and keys for the hosts, although they share a kernel and their disks.
const udevRules = `SUBSYSTEM=="block", IMPORT{db}="ID_WWN"
SUBSYSTEM=="block", ACTION=="add", KERNELS=="*:0:0:0", IMPORT{file}="/run/lun0"
SUBSYSTEM=="block", ACTION=="add", KERNELS=="*:0:0:1", IMPORT{file}="/run/lun1"
KERNEL=="dm-*", ACTION=="change", ENV{DM_NAME}="$attr{dm/name}", ENV{DM_UUID}="$attr{dm/uuid}"
ENV{DM_NAME}=="?*", SYMLINK+="mapper/$env{DM_NAME}"
`

const multipathConf = `defaults {
	find_multipaths no
	polling_interval 1
	%s
}
overrides {
	uid_attribute ID_WWN
	path_grouping_policy multibus
	path_selector "round-robin 0"
	path_checker tur
	detect_prio no
	prio const
	no_path_retry queue
}
`

// startService runs a daemon until the test has finished.
func startService(t *testing.T, c *exec.Cmd) {
	var log strings.Builder
	c.Stdout = &log
	c.Stderr = &log
	c.Env = append(os.Environ(), "LD_LIBRARY_PATH=/bin")
	must(t, c.Start())
	t.Cleanup(func() {
		must(t, c.Process.Signal(syscall.SIGTERM))
		if err := c.Wait(); t.Failed() {
			t.Logf("log of %s (%v):\n%s", c.Path, err, &log)
		}
	})
}

// awaitOutput repeats a command until it succeeds with a text in its output.
func awaitOutput(t *testing.T, text string, args ...string) {
	t.Helper()
	await(t, fmt.Sprintf("%q from %s", text, args), func() bool {
		out, err := try(args...)
		return err == nil && strings.Contains(out, text)
	})
}

func configureMultipathd(t *testing.T, setting string) {
	configure(t, "/etc", "multipath.conf="+fmt.Sprintf(multipathConf, setting))
}

// startMultipathd also starts udev, from which multipathd learns of new paths.
func startMultipathd(t *testing.T, setting string) {
	for _, dir := range []string{"/lib", "/usr/lib"} { // the guest has the plugins among its programs
		link := configure(t, dir) + "/multipath"
		must(t, os.Symlink("/bin", link))
		t.Cleanup(func() { must(t, os.Remove(link)) })
	}
	configure(t, "/etc/udev/rules.d", "50-paths.rules="+udevRules)
	startService(t, &exec.Cmd{Path: "/bin/udevadm", Args: []string{"systemd-udevd"}})
	awaitOutput(t, "", "udevadm", "control", "--ping")
	configureMultipathd(t, setting)
	startService(t, exec.Command("multipathd", "-d"))
	awaitOutput(t, "idle", "multipathd", "show", "daemon")
}

// pathHost is a host whose maps multipathd makes.
type pathHost struct {
	*host
	disks scsiDisks
	maps  [2]string
	paths [][2]string // for each session, its devices
}

func newPathHost(t *testing.T, disks scsiDisks, paths int) *pathHost {
	maps := [2]string{fmt.Sprint("meta", next()), fmt.Sprint("data", next())}
	devices := [2]string{"/dev/mapper/" + maps[0], "/dev/mapper/" + maps[1]}
	h := &pathHost{host: newHost(t, devices), disks: disks, maps: maps}
	for range paths {
		h.addPath()
	}
	for _, device := range devices {
		await(t, device, func() bool { return unix.Access(device, unix.F_OK) == nil })
	}
	return h
}

func (h *pathHost) addPath() {
	configure(h.t, "/run", "lun0=ID_WWN="+h.maps[0], "lun1=ID_WWN="+h.maps[1])
	h.paths = append(h.paths, h.disks.login(h.t))
	h.awaitPath(len(h.paths)-1, "active")
}

// awaitPath waits until both maps have the path with this number in a state.
func (h *pathHost) awaitPath(n int, state string) {
	for i, device := range h.paths[n] {
		line := fmt.Sprintln(filepath.Base(device), h.maps[i], state)
		awaitOutput(h.t, line, "multipathd", "show", "paths", "raw", "format", "%d %m %t")
	}
}

func (h *pathHost) setPath(n int, state string) {
	for _, device := range h.paths[n] {
		configure(h.t, "/sys/block/"+filepath.Base(device)+"/device", "state="+state+"\n")
	}
}

func (h *pathHost) losePath(n int) {
	h.setPath(n, "offline")
	h.awaitPath(n, "failed")
}

func (h *pathHost) restorePath(n int) {
	h.setPath(n, "running")
	h.awaitPath(n, "active")
}

// expectPathWrites writes to each path past the maps.
func (h *pathHost) expectPathWrites(want error) {
	h.t.Helper()
	for _, devices := range h.paths {
		newHost(h.t, devices).expectWrites(want)
	}
}

func (h *pathHost) setupArgs() []string {
	return append(h.offline("setup", "--dry-run", "--no-cluster-key"), h.dir)
}

// expectAdvice checks whether reserve, setup and health name the setting for new paths.
func (h *pathHost) expectAdvice(want bool) {
	h.t.Helper()
	for _, args := range [][]string{h.offline("reserve"), h.setupArgs()} {
		if out := run(h.t, args...); strings.Contains(out, keySetting) != want {
			h.t.Errorf("want advice %v from %s:\n%s", want, args, out)
		} else {
			h.t.Log(out)
		}
	}
	await(h.t, "health to follow the setting", func() bool {
		time.Sleep(5 * time.Second) // the mount asks once a minute, and commands are slow here
		return strings.Contains(h.health(), keySetting) == want
	})
}

// TestMultipathLostPath runs each command while the first path is down.
func TestMultipathLostPath(t *testing.T) {
	startMultipathd(t, keySetting)
	h := newPathHost(t, newSCSIDisks(t), 2)
	h.mkfs(local)
	h.losePath(0)
	run(t, h.offline("reserve")...)
	for round := range 2 { // in the second round, the lost path has the key of the first mount
		h.mount(0)
		must(t, h.appendLine(fmt.Sprint("one path ", round)))
		h.restorePath(0)
		h.expectPathWrites(nil)
		must(t, h.appendLine(fmt.Sprint("two paths ", round)))
		h.losePath(0)
		h.expectLines("one path 0", "two paths 0")
		h.umount()
	}
	run(t, h.offline("reserve", "--clear")...)
	run(t, h.offline("check")...)
}

// TestMultipathNewPath follows the advice of the commands while the volume is mounted.
func TestMultipathNewPath(t *testing.T) {
	startMultipathd(t, "")
	h := newPathHost(t, newSCSIDisks(t), 1)
	h.mkfs(local)
	run(t, h.offline("reserve")...)
	h.mount(0)
	h.expectAdvice(true)
	if out := run(t, h.setupArgs()...); !strings.Contains(out, "lock_revoke_timeout_ms=") {
		t.Errorf("setup sets no time for a failover:\n%s", out)
	}

	configureMultipathd(t, keySetting)
	run(t, "multipathd", "reconfigure")
	awaitOutput(t, "reservation_key", "multipathd", "show", "config")
	h.expectAdvice(false)
	h.addPath()
	h.expectPathWrites(nil)
	h.losePath(0)
	must(t, h.appendLine("on the new path"))
	h.umount()
	run(t, h.offline("check")...)
}

func TestMultipathFence(t *testing.T) {
	startMultipathd(t, keySetting)
	disks := newSCSIDisks(t)
	a := newPathHost(t, disks, 2)
	b := newPathHost(t, disks, 2)
	fenceEachOther(t, a.host, b.host)
	b.umount()
	a.umount()
	run(t, a.offline("check")...)
}

// TestMultipathStaysFenced shows that multipathd gives a fenced host no way back to the disks.
func TestMultipathStaysFenced(t *testing.T) {
	startMultipathd(t, keySetting)
	disks := newSCSIDisks(t)
	a := newPathHost(t, disks, 2)
	b := newPathHost(t, disks, 2)
	a.mkfs(local, local)
	run(t, a.offline("reserve")...)
	a.mount(0)
	b.mount(1)
	b.umount()
	a.losePath(0)
	b.losePath(0) // it has the key of the earlier mount
	b.mount(1)
	a.outlive(b.host, "follower, with a path down on both hosts")
	b.restorePath(0)
	b.addPath()
	b.expectPathWrites(unix.EBADE)
	a.umount()
	run(t, a.offline("check")...)
}
