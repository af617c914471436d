// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build reservations

package reservations_test

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const local = "127.0.0.1"

// shared are the disks that both guests use.
var shared = nvmeDisks{"shared", "192.0.2.1", "4420"}

func linkUp(t *testing.T, addr string) {
	run(t, "ip", "address", "add", addr+"/24", "dev", "eth0")
	run(t, "ip", "link", "set", "eth0", "up")
}

// TestGuestWithTarget has the other guest frozen while that one leads, appends and syncs. The other
// guest reports each line that was acknowledged to it.
func TestGuestWithTarget(t *testing.T) {
	linkUp(t, shared.addr)
	h := newHost(t, shared.serve(t).connect(t, 1))
	h.mkfs(shared.addr, "192.0.2.2")
	run(t, h.offline("reserve")...)
	listener, err := net.Listen("tcp", shared.addr+":5000")
	must(t, err)
	defer listener.Close()
	conn, err := listener.Accept()
	must(t, err)
	defer conn.Close()
	t.Log(run(t, h.offline("reserve", "--test")...))

	var acked []string
	for reports := bufio.NewScanner(conn); reports.Scan() && reports.Text() != "fenced"; {
		switch acked = append(acked, reports.Text()); len(acked) {
		case 1:
			h.mount(0)
			fmt.Fprintln(conn, "mounted")
		case 20:
			fmt.Println("freeze the other guest")
			time.Sleep(time.Second)
			began := time.Now()
			must(t, h.appendLine("survivor"))
			t.Logf("the frozen guest delayed this one for %v", time.Since(began).Round(100*time.Millisecond))
			fmt.Println("thaw the other guest")
		}
	}
	if len(acked) < 20 {
		t.Fatalf("the other guest has stopped after %d lines", len(acked))
	}
	h.umount()
	h.mount(0) // without caches
	h.expectLines(append(acked, "survivor")...)
	t.Logf("all %d acknowledged lines of the other guest are there", len(acked))
	h.umount()
	run(t, h.offline("check")...)
}

func TestFrozenGuest(t *testing.T) {
	linkUp(t, "192.0.2.2")
	h := newHost(t, shared.connect(t, 2))
	var conn net.Conn
	await(t, "the other guest", func() bool {
		conn, _ = net.Dial("tcp", shared.addr+":5000")
		return conn != nil
	})
	defer conn.Close()
	t.Log(run(t, h.offline("reserve", "--test")...))
	h.mount(1)
	for n := 0; ; n++ {
		line := fmt.Sprint("line ", n)
		if err := h.appendLine(line); err != nil {
			t.Log("after the thaw:", err)
			break
		}
		fmt.Fprintln(conn, line)
		if n == 0 {
			_, err := bufio.NewReader(conn).ReadString('\n')
			must(t, err)
		}
	}
	h.expectFenced()
	fmt.Fprintln(conn, "fenced")
}

func TestNVMe(t *testing.T) {
	disks := nvmeDisks{"local", local, "4421"}.serve(t)
	a, b := newHost(t, disks.connect(t, 3)), newHost(t, disks.connect(t, 4))
	fenceEachOther(t, a, b)

	refused(t, "one mount on each host", newHost(t, [2]string{a.meta, a.data}).mountArgs("scoutfs", 1)...)
	run(t, "scoutfs", "upgrade", "--run-dir", b.home+"/run", b.dir)
	a.outlive(b, "mount after an upgrade")
	a.umount()

	refused(t, "invalid exchange", b.mountArgs("scoutfs-release", 1)...)
	a.mountWith("scoutfs-release", 0) // with the key that the last mount has left
	b.mount(1)
	must(t, a.appendLine("earlier release"))
	b.expectLines("earlier release")
	if health := b.health(); !strings.Contains(health, "has not registered a key") {
		t.Errorf("health beside an earlier release: %s", health)
	}
	b.umount()
	a.umount()
	writeOffline(t, a, func(n int) *host { return newHost(t, disks.connect(t, 5+n)) })
}

// fenceEachOther reserves a new volume, and loses its follower and then its leader. At its end
// both hosts have a mount, and a leads.
func fenceEachOther(t *testing.T, a, b *host) {
	a.mkfs(local, local)
	t.Log(run(t, a.offline("reserve")...))
	b.expectWrites(unix.EBADE)
	other := make(chan error, 1)
	go func() { _, err := try(b.offline("reserve", "--test")...); other <- err }()
	run(t, a.offline("reserve", "--test")...)
	must(t, <-other)

	b.mount(1)
	a.mount(0)
	if health := a.health(); strings.Contains(health, "reservation_faulty") {
		t.Errorf("health: %s", health)
	}
	b.outlive(a, "follower")
	a.mount(0)
	a.outlive(b, "leader")
	b.mount(1)
}

// writeOffline runs commands on hosts that have no key, and then clears the reservation.
func writeOffline(t *testing.T, a *host, stranger func(n int) *host) {
	run(t, a.offline("check")...)
	c, d := stranger(0), stranger(1)
	run(t, c.offline("check")...)
	c.expectWrites(unix.EBADE)
	f, err := os.OpenFile(a.data, os.O_WRONLY|os.O_SYNC, 0)
	must(t, err)
	_, err = f.WriteAt(make([]byte, 4096), 64<<10) // the super block
	must(t, err)
	must(t, f.Close())
	out, _ := try(c.offline("check", "--repair", "--yes", "--data-super")...) // the next check decides
	t.Log(out)
	run(t, c.offline("check")...)
	d.mkfs(local)
	d.mount(0)
	d.umount()
	c.expectWrites(unix.EBADE)
	t.Log(run(t, d.offline("reserve", "--clear")...))
	c.expectWrites(nil)
}

func TestUnfitDevices(t *testing.T) {
	disks := newSCSIDisks(t).connect(t)
	half := fmt.Sprintf("0 %d linear %s 0", diskSize/1024, disks[0])
	refused(t, "only a part of", "scoutfs", "reserve", mapped(t, "half", half), disks[1])
	run(t, "dmsetup", "remove", "--noudevsync", "half")
	both := fmt.Sprintf("%s\n%d 2048 linear %s 0", half, diskSize/1024, disks[1])
	refused(t, "several disks", "scoutfs", "reserve", mapped(t, "both", both), disks[1])
	run(t, "dmsetup", "remove", "--noudevsync", "both")

	f, err := os.Open(disks[0])
	must(t, err)
	defer f.Close()
	part := unix.BlkpgPartition{Start: 1 << 20, Length: 1 << 30, Pno: 1}
	arg := unix.BlkpgIoctlArg{
		Op: unix.BLKPG_ADD_PARTITION, Datalen: int32(unsafe.Sizeof(part)), Data: (*byte)(unsafe.Pointer(&part)),
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), unix.BLKPG, uintptr(unsafe.Pointer(&arg))); errno != 0 {
		t.Fatal(errno)
	}
	refused(t, "partition", "scoutfs", "reserve", disks[1], disks[0]+"1")
	refused(t, "no persistent reservations", "scoutfs", "reserve", disks[1], "/dev/loop0")
	refused(t, "no persistent reservations", "scoutfs", "reserve", disks[1], "/dev/vda")
}

// TestWithoutReservations has SCSI disks that do not know the commands, which is no fault.
func TestWithoutReservations(t *testing.T) {
	disks := newSCSIDisks(t)
	for _, disk := range disks {
		configure(t, disk, "attrib/emulate_pr=0")
	}
	h := newHost(t, disks.connect(t))
	_, err := unix.Klogctl(unix.SYSLOG_ACTION_CLEAR, nil)
	must(t, err)
	h.mkfs(local)
	refused(t, "no persistent reservations", h.offline("reserve")...)
	h.mount(0)
	h.umount()
	if strings.Contains(h.log(), "is reserved") {
		t.Error("the mount warns of reservations")
	}
	log := make([]byte, 1<<20)
	n, err := unix.Klogctl(unix.SYSLOG_ACTION_READ_ALL, log)
	must(t, err)
	if strings.Contains(string(log[:n]), "PR command failed") {
		t.Errorf("the kernel has logged failures:\n%s", log[:n])
	}
	run(t, h.offline("check")...)
}

// TestLoopbackSCSI fences no host, since "preempt and abort" hangs with tcm_loop.
func TestLoopbackSCSI(t *testing.T) {
	disks := newSCSIDisks(t)
	a := newHost(t, disks.connect(t))
	a.mkfs(local)
	t.Log(run(t, a.offline("reserve")...))
	for range 2 {
		a.mount(0)
		must(t, a.appendLine("line"))
		if health := a.health(); strings.Contains(health, "reservation_faulty") {
			t.Errorf("health: %s", health)
		}
		a.umount()
	}
	writeOffline(t, a, func(int) *host { return newHost(t, disks.connect(t)) })
}

// multipath returns a host with two paths to each disk, and its paths to the data disk.
func (disks scsiDisks) multipath(t *testing.T, name string) (h *host, data []string) {
	one, two := disks.login(t), disks.login(t)
	var devices [2]string
	for i := range devices {
		name := fmt.Sprint(name, i)
		devices[i] = mapped(t, name, multipathTable(one[i], two[i]), "--uuid", "mpath-"+name)
	}
	return newHost(t, devices), []string{one[1], two[1]}
}

func TestChangingPaths(t *testing.T) {
	disks := newSCSIDisks(t)
	a := newHost(t, disks.login(t))
	b, paths := disks.multipath(t, "b")
	a.mkfs(local, local)
	run(t, a.offline("reserve")...)
	a.mount(0)
	b.mount(1)

	// A new path has no key. The mount reports that and stays.
	usePaths := func(paths ...string) {
		run(t, "dmsetup", "reload", "--noudevsync", "b1", "--table", multipathTable(paths...))
		run(t, "dmsetup", "resume", "--noudevsync", "b1")
	}
	late := disks.login(t)[1]
	usePaths(late)
	result := make(chan error, 1)
	go func() { result <- b.appendLine("refused") }() // fails, or waits for the device
	await(t, "health to name the path", func() bool { return strings.Contains(b.health(), "on a path that has not") })
	if len(result) > 0 && <-result == nil {
		t.Error("a path without a key has taken a write")
	}
	usePaths(paths...)
	await(t, "the mount to recover", func() bool { return b.appendLine("recovered") == nil })
	b.umount()

	// A path that is absent during a mount must not keep the key of the mount before.
	usePaths(paths[0], late)
	b.mount(1)
	b.expectWrites(nil)
	a.outlive(b, "host with a new path")
	usePaths(paths[1])
	b.expectWrites(unix.EBADE)
	a.umount()
	run(t, a.offline("check")...)
}

// TestUnnoticedLoss has no multipathd, so the map still takes its lost paths for good ones.
func TestUnnoticedLoss(t *testing.T) {
	h, paths := newSCSIDisks(t).multipath(t, "c")
	h.mkfs(local)
	run(t, h.offline("reserve")...)
	var device string
	for _, path := range paths {
		device = configure(t, "/sys/block/"+filepath.Base(path)+"/device", "state=offline\n")
		run(t, h.offline("reserve")...) // it only reads the keys
		configure(t, device, "state=running\n")
	}
	configure(t, device, "delete=1")
	h.mount(0)
	must(t, h.appendLine("line"))
	await(t, "health to miss multipathd", func() bool { return strings.Contains(h.health(), "that multipathd runs") })
	h.umount()
	run(t, h.offline("check")...)
}
