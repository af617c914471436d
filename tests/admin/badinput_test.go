// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestMountNeedsRoot mounts as another user, which can read the program.
func TestMountNeedsRoot(t *testing.T) {
	c := exec.Command(Bin, MountWith("metadev_path=/dev/null", "/dev/null", t.TempDir())...)
	c.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: 1000, HostID: os.Getuid(), Size: 1}},
	}
	if out, err := c.CombinedOutput(); err == nil || !strings.Contains(string(out), "only root can mount a volume") {
		t.Errorf("%v: %s", err, out)
	}
}

func TestBadDevices(t *testing.T) {
	v, other := NewVolume(t), NewVolume(t)
	slot := ",quorum_slot_nr=0"
	empty := filepath.Join(t.TempDir(), "empty")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(empty, 16<<30); err != nil {
		t.Fatal(err)
	}
	Refused(t, []string{empty, "scoutfs"}, MountWith("metadev_path="+empty+slot, v.Data, v.Mnt)...)
	Refused(t, []string{empty, "scoutfs"}, MountWith("metadev_path="+v.Meta+slot, empty, v.Mnt)...)
	Refused(t, []string{"swapped"}, MountWith("metadev_path="+v.Data+slot, v.Meta, v.Mnt)...)
	Refused(t, []string{"same"}, MountWith("metadev_path="+v.Meta+slot, v.Meta, v.Mnt)...)
	Refused(t, []string{v.Meta, other.Data}, MountWith("metadev_path="+v.Meta+slot, other.Data, v.Mnt)...)
	Refused(t, []string{"/nonexistent"}, MountWith("metadev_path=/nonexistent"+slot, v.Data, v.Mnt)...)
	Refused(t, []string{"/nonexistent"}, MountWith("metadev_path="+v.Meta+slot, "/nonexistent", v.Mnt)...)
	Refused(t, []string{"slot 3"}, MountWith("metadev_path="+v.Meta+",quorum_slot_nr=3", v.Data, v.Mnt)...)
	Refused(t, []string{"missing"}, MountWith("metadev_path="+v.Meta+slot, v.Data, v.Mnt+"/missing")...)
	Refused(t, []string{"/proc", "busy"}, MountWith("metadev_path="+v.Meta+slot, v.Data, "/proc")...)

	if err := os.Truncate(v.Data, 8<<30); err != nil {
		t.Fatal(err)
	}
	Refused(t, []string{v.Data}, MountWith("metadev_path="+v.Meta+slot, v.Data, v.Mnt)...)
	if err := os.Truncate(v.Data, 16<<30); err != nil {
		t.Fatal(err)
	}
	good := Peek(t, v.Meta, SuperOff, 4096)
	Poke(t, v.Meta, SuperOff+1000, []byte{0xff})
	Refused(t, []string{v.Meta, "crc"}, MountWith("metadev_path="+v.Meta+slot, v.Data, v.Mnt)...)
	Poke(t, v.Meta, SuperOff, good)
	v.Mount() // no failed mount above has left anything behind
}

// The error for a volume of an unknown later version has the version's number.
func TestUnknownVersion(t *testing.T) {
	v := NewVolume(t)
	v.Damaged = true
	for _, dev := range []string{v.Meta, v.Data} {
		b := Peek(t, dev, SuperOff, 4096)
		b[40] = 3
		binary.LittleEndian.PutUint32(b, ^crc32.Checksum(b[4:], crc32.MakeTable(crc32.Castagnoli)))
		Poke(t, dev, SuperOff, b)
	}
	Refused(t, []string{"version 3"}, v.MountArgs()...)
	if out, err := v.Scoutfs("check", v.Meta, v.Data); err == nil || !strings.Contains(out, "version 3") {
		t.Errorf("check: %v %s", err, out)
	}
}

// Without /dev/fuse the mount fails with a clear error. The test hides the device in a mount
// namespace.
func TestNoFuse(t *testing.T) {
	v := NewVolume(t)
	script := "mount -t tmpfs none /dev && mknod -m 666 /dev/null c 1 3 && exec " + Bin +
		" " + strings.Join(v.MountArgs(), " ")
	out, err := Command(Limit, "unshare", "-m", "sh", "-c", script)
	if err == nil || !strings.Contains(out, "/dev/fuse") {
		t.Errorf("%v %s", err, out)
	}
	v.Mount()
}

func TestBadQuorumBlock(t *testing.T) {
	v := NewVolume(t)
	off := int64(SuperOff + 4096)
	good := Peek(t, v.Meta, off, 4096)
	Poke(t, v.Meta, off+40, []byte{1, 2, 3})
	Refused(t, []string{"quorum", "0"}, v.MountArgs()...)
	Poke(t, v.Meta, off, good)
	v.Mount()
}

func TestBadOptions(t *testing.T) {
	v := NewVolume(t)
	for _, tc := range []struct{ option, word string }{
		{"nonsense", "nonsense"}, {"nonsense=1", "nonsense"}, {"data_prealloc_blocks=0", "data_prealloc_blocks"},
		{"data_prealloc_blocks=x", "data_prealloc_blocks"}, {"data_prealloc_blocks", "data_prealloc_blocks"},
		{"quorum_slot_nr=15", "quorum_slot_nr"},
		{"ino_alloc_per_lock=1025", "ino_alloc_per_lock"},
		{"tcp_keepalive_timeout_ms=3000", "tcp_keepalive_timeout_ms"},
	} {
		Refused(t, []string{tc.word}, MountWith("metadev_path="+v.Meta+","+tc.option, v.Data, v.Mnt)...)
	}
	Refused(t, []string{"metadev_path"}, MountWith("quorum_slot_nr=0", v.Data, v.Mnt)...)
}

func TestSlotInUse(t *testing.T) {
	v := NewVolume(t).Mount()
	dir := t.TempDir()
	Refused(t, []string{"slot 0", "in use"}, MountWith("metadev_path="+v.Meta+",quorum_slot_nr=0", v.Data, dir)...)
	Refused(t, []string{"in use"}, "mkfs", "-f", "-A", "-Q", "0,127.0.0.1,1234", v.Meta, v.Data)
	Refused(t, []string{v.Mnt}, v.MountArgs()...)
	if out, err := v.Scoutfs("check", v.Meta, v.Data); err == nil {
		t.Errorf("check of a mounted volume: %s", out)
	}
	v.Sh("echo fine > f")
}

func TestPortTaken(t *testing.T) {
	v := NewVolume(t)
	u, err := net.ListenPacket("udp", fmt.Sprintf("127.0.0.1:%d", v.Port))
	if err != nil {
		t.Fatal(err)
	}
	Refused(t, []string{fmt.Sprintf("127.0.0.1:%d", v.Port), "slot 0"}, v.MountArgs()...)
	u.Close()
	v.Mount()
}

func TestMkfsRefusals(t *testing.T) {
	v := NewVolume(t)
	Refused(t, []string{v.Meta}, "mkfs", "-A", "-Q", "0,127.0.0.1,1234", v.Meta, v.Data)
	Refused(t, []string{"quorum"}, "mkfs", "-A", "-f", v.Meta, v.Data)
	Refused(t, []string{"64"}, "mkfs", "-f", "-Q", "0,127.0.0.1,1234", v.Meta, v.Data)
	Refused(t, []string{"same"}, "mkfs", "-f", "-A", "-Q", "0,127.0.0.1,1234", v.Meta, v.Meta)
	Refused(t, nil, "mkfs", "-f", "-A", "-Q", "0,127.0.0.1,99999", v.Meta, v.Data)
	if out, err := v.Scoutfs("frobnicate"); err == nil ||
		!strings.HasPrefix(out, "scoutfs: unrecognized command: 'frobnicate'\n") {
		t.Errorf("unknown command: %v %s", err, out)
	}
	v.Mount()
	v.Sh("echo not touched > f")
}

func TestReadOnlyDevice(t *testing.T) {
	v := NewVolume(t)
	out, err := exec.Command("losetup", "-r", "--show", "-f", v.Meta).CombinedOutput()
	if err != nil {
		t.Fatalf("losetup: %v %s", err, out)
	}
	loop := strings.TrimSpace(string(out))
	defer exec.Command("losetup", "-d", loop).Run()
	Refused(t, []string{loop, "read-only"}, MountWith("metadev_path="+loop+",quorum_slot_nr=0", v.Data, v.Mnt)...)
}

// A corrupt leaf of fs_root gives EIO for the items in it; all other files work, and the daemon
// stays.
func TestCorruptBtreeBlock(t *testing.T) {
	v := GoldenVolume(t)
	v.Damaged = true
	const leaf = 107014
	good := Peek(t, v.Meta, leaf<<16+100, 4)
	Poke(t, v.Meta, leaf<<16+100, []byte{0xde, 0xad, 0xbe, 0xef})
	if out, err := v.Scoutfs("check", "--no-progress", v.Meta, v.Data); err == nil ||
		!strings.Contains(out, fmt.Sprint(leaf)) {
		t.Errorf("check does not name block %d: %s", leaf, out)
	}
	v.Mount()
	out, _ := v.TrySh(`r=0 e=0; while IFS= read -r -d '' f; do if cat "$f" >/dev/null 2>err; then r=$((r+1)); else
		grep -q 'Input/output error' err || cat err; e=$((e+1)); fi; done < <(find . -type f -not -path './hsm/*' -not -name onepib -print0 2>/dev/null || true); ls -lR . >/dev/null 2>&1 || true; echo "readable $r, failed $e"`)
	var readable, failed int
	if _, err := fmt.Sscanf(out, "readable %d, failed %d", &readable, &failed); err != nil || readable < 50 {
		t.Errorf("with one corrupt leaf: %s", out)
	}
	v.Sh("echo new > new; sync new; cat new")
	if log := v.Log(); !strings.Contains(log, fmt.Sprint(leaf)) {
		t.Errorf("the log does not name block %d", leaf)
	}
	AwaitText(t, v.OutputOf("health"), `^critical damage_seen .*\n  run: scoutfs check --repair /`)
	AwaitText(t, v.OutputOf("health"),
		fmt.Sprintf(`critical block_damaged .*block %d \(a leaf .*inodes .*\n  run: scoutfs check --salvage /`, leaf))
	v.Umount()
	Poke(t, v.Meta, leaf<<16+100, good)
	v.Check()
	v.Mount()
	v.Sh("cat new; find . -type f -not -path './hsm/*' -not -name onepib -print0 | xargs -0 cat > /dev/null")
}

// A full disk is ENOSPC, deleting works, and then there is space again.
func TestProperty41_DeletingHelpsAFullVolume(t *testing.T) {
	v := NewVolume(t, 32<<30, 1<<30).Mount()
	out, err := v.TrySh("dd if=/dev/zero of=big bs=1M 2>&1")
	if err == nil || !strings.Contains(out, "No space left") {
		t.Errorf("filling the data device: %v\n%s", err, out)
	}
	v.Sh("echo small >> other || true; sync . ; rm big; dd if=/dev/zero of=again bs=1M count=500 conv=fsync " +
		"status=none; [ $(stat -c %s again) = $((500<<20)) ]")
	v.Umount()
	v.Check()
}

// A killed daemon leaves a dead mount; the next mount on the directory replaces it.
func TestDeadMountPoint(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo kept > f; sync f")
	v.Kill()
	if _, err := os.ReadDir(v.Mnt); err == nil {
		t.Fatal("the mount still works after its daemon was killed")
	}
	v.Mount()
	v.Sh("[ $(cat f) = kept ]")
	var st unix.Stat_t
	if err := unix.Stat(v.Mnt, &st); err != nil {
		t.Error(err)
	}
}

// TestUmountOfDeadMount: umount removes everything that a killed daemon has left.
func TestUmountOfDeadMount(t *testing.T) {
	for _, flags := range [][]string{nil, {"-f"}} {
		v := NewVolume(t)
		v.Mount()
		id := strings.TrimSpace(v.Must("statfs", "-s", "rid", "-p", v.Mnt))[:6]
		v.Kill()
		v.Must(append(append([]string{"umount"}, flags...), v.Mnt)...)
		if left, _ := filepath.Glob(RunDir + "/*fs/*.r." + id); len(left) > 0 {
			t.Errorf("umount %v leaves %v", flags, left)
		}
	}
}

// A volume with too little metadata space for a single mount gives an error instead of an endless
// wait.
func TestMetadataTooSmall(t *testing.T) {
	v := NewVolume(t, 128<<20, 1<<30)
	Refused(t, []string{"metadata", "space"}, v.MountArgs()...)
}

// A corrupt tree of the server gives one line at mount, with the block, and not endless
// elections.
func TestCorruptServerTree(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo kept > f; sync f")
	v.Kill() // so that mounted_clients and logs_root have blocks
	out := v.Must("print", v.Meta)
	for _, tree := range []string{"mounted_clients", "logs_root"} {
		blkno := rootBlock(t, out, tree)
		good := Peek(t, v.Meta, blkno<<16+100, 4)
		Poke(t, v.Meta, blkno<<16+100, []byte{0xde, 0xad, 0xbe, 0xef})
		Refused(t, []string{fmt.Sprint(blkno), "scoutfs check"}, v.MountArgs()...)
		Poke(t, v.Meta, blkno<<16+100, good)
	}
	v.Mount()
	v.Sh("[ $(cat f) = kept ]")
}

// rootBlock finds a tree in the output of print.
func rootBlock(t *testing.T, out, tree string) (blkno int64) {
	t.Helper()
	i := strings.Index(out, tree+" btree blkno")
	if i < 0 {
		t.Fatalf("print names no block of %s", tree)
	}
	if _, err := fmt.Sscanf(out[i:], tree+" btree blkno %d", &blkno); err != nil {
		t.Fatal(err)
	}
	return blkno
}

// A mount that gets no space because the free space records are damaged reports that, and the
// repair that its message names helps.
func TestDamagedFreeSpace(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo kept > f; sync f")
	v.Umount()
	blkno := rootBlock(t, v.Must("print", v.Meta), "data_alloc")
	Poke(t, v.Meta, blkno<<16+100, []byte{0xde, 0xad, 0xbe, 0xef})
	Refused(t, []string{fmt.Sprint(blkno), "scoutfs check --repair"}, v.MountArgs()...)
	v.Must("check", "--repair", "--yes", "--dead", v.Meta, v.Data)
	v.Mount()
	v.Sh("[ $(cat f) = kept ]")
}
