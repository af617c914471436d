// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// ReleaseProgram is the path of scoutfs of the last release.
func ReleaseProgram(t *testing.T) string { return builtRelease(t, "SCOUTFS_RELEASE") }

// Release02 is the path of scoutfs of release 0.2. Like the original, it lacks the cluster key,
// file locks across mounts, pins and trims. So it stands in for the kernel module.
func Release02(t *testing.T) string { return builtRelease(t, "SCOUTFS_RELEASE_0_2") }

func builtRelease(t *testing.T, variable string) string {
	old := os.Getenv(variable)
	if old == "" {
		t.Skip("make system builds the releases from the git history")
	}
	return old
}

// NewKeylessVolume is newVolume for tests that mix this program with release 0.2.
func NewKeylessVolume(t *testing.T) *Volume {
	v := Unformatted(t)
	v.Must("mkfs", "-A", "--no-cluster-key", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	return v
}

// MountBeside02 is mountBeside with release 0.2.
func MountBeside02(t *testing.T, releaseLeads bool) (ours, theirs *Volume) {
	return MountBeside(t, Release02(t), NewKeylessVolume(t), releaseLeads)
}

// MountBeside mounts a volume twice, once by the program old. One of the two leads.
func MountBeside(t *testing.T, old string, leader *Volume, releaseLeads bool) (ours, theirs *Volume) {
	member := &Volume{
		T: t, Meta: leader.Meta, Data: leader.Data, Mnt: leader.Mnt + "1", Port: leader.Port, Slot: -1, Run: RunDir,
	}
	NoError(t, "mkdir", os.Mkdir(member.Mnt, 0o755))
	leader.Peers = []*Volume{member}
	if ours, theirs = leader, member; releaseLeads {
		ours, theirs = member, leader
	}
	for _, v := range []*Volume{leader, member} {
		if v == ours {
			v.Mount()
		} else {
			v.MountWith(old)
		}
	}
	return ours, theirs
}

// Remount replaces the daemon of a mount by this program.
func (v *Volume) Remount() {
	v.Umount()
	v.Mount()
}

// Golden is the directory with the volume that the original wrote, and the output of the
// original's tools.
const Golden = "../../shared/golden/"

// GoldenVolume unpacks a copy. The test is skipped if the volume is missing: it is not part of
// the project. Its quorum slot has a fixed address.
func GoldenVolume(t *testing.T) *Volume {
	t.Helper()
	if _, err := os.Stat(Golden + "original-v2.tar.zst"); err != nil {
		t.Skipf("the volume of the original is not there: %v", err)
	}
	dir := t.TempDir()
	Unpack(t, Golden+"original-v2.tar.zst", dir)
	find := func(name string) string {
		m, _ := filepath.Glob(filepath.Join(dir, name))
		n, _ := filepath.Glob(filepath.Join(dir, "*", name))
		if m = append(m, n...); len(m) != 1 {
			t.Fatalf("%s in the archive: %v", name, m)
		}
		return m[0]
	}
	v := &Volume{
		T: t, Meta: find("meta.img"), Data: find("data.img"), Mnt: filepath.Join(dir, "mnt"), Port: 5000, Run: RunDir,
	}
	if err := os.Mkdir(v.Mnt, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(v.Cleanup)
	return v
}

// Inode returns the inode number of a path in a mount.
func Inode(t *testing.T, v *Volume, path string) string {
	t.Helper()
	var st unix.Stat_t
	if err := unix.Lstat(filepath.Join(v.Mnt, path), &st); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(st.Ino)
}

// Xattr returns the value of an xattr.
func Xattr(path, name string) (string, error) {
	buf := make([]byte, 1<<16)
	n, err := unix.Lgetxattr(path, name, buf)
	return string(buf[:max(n, 0)]), err
}

// CopyImage copies a sparse file. cp takes far longer for the image of a device, because the kernel
// reads ahead into each hole, and cp cuts the copy into one extent for each run of used pages.
func CopyImage(t *testing.T, from, to string) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("copy %s to %s: %v", from, to, err)
		}
	}
	src, err := os.Open(from)
	check(err)
	defer src.Close()
	check(unix.Fadvise(int(src.Fd()), 0, 0, unix.FADV_RANDOM))
	info, err := src.Stat()
	check(err)
	dst, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, info.Mode())
	check(err)
	defer dst.Close()
	check(dst.Truncate(info.Size()))
	buf := make([]byte, 256<<10)
	for end := int64(0); ; {
		start, err := src.Seek(end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return
		}
		check(err)
		end, err = src.Seek(start, unix.SEEK_HOLE)
		check(err)
		_, err = io.CopyBuffer(io.NewOffsetWriter(dst, start), io.NewSectionReader(src, start, end-start), buf)
		check(err)
	}
}

// Unpack extracts members of a compressed tar file, or all of them. GNU tar would write a sparse
// file in pieces of 512 bytes, which takes five times as long.
func Unpack(t *testing.T, file, dir string, members ...string) {
	t.Helper()
	if out, err := Command(Limit, "bsdtar", append([]string{"-xSf", file, "-C", dir}, members...)...); err != nil {
		t.Fatalf("unpack: %v\n%s", err, out)
	}
}

// Beside returns the path of a name in the directory that holds the devices.
func (v *Volume) Beside(name string) string { return filepath.Join(filepath.Dir(v.Meta), name) }

// StoredDir has a volume that an earlier build has written, and the scripts that made it and
// check it.
const StoredDir = "testdata/volume/"

// StoredVolume unpacks a copy of the stored volume.
func StoredVolume(t *testing.T) *Volume {
	t.Helper()
	dir := t.TempDir()
	Unpack(t, StoredDir+"volume.tar.zst", dir)
	v := &Volume{
		T: t, Meta: filepath.Join(dir, "meta"), Data: filepath.Join(dir, "data"), Mnt: filepath.Join(dir, "mnt"),
		Port: FreePort(t), Run: RunDir,
	}
	NoError(t, "mkdir", os.Mkdir(v.Mnt, 0o755))
	v.Must("change-quorum-config", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), "-F", v.Meta)
	t.Cleanup(v.Cleanup)
	return v
}

// Upgrade runs scoutfs upgrade on the mount.
func (v *Volume) Upgrade(args ...string) (string, error) {
	return v.Scoutfs(slices.Concat([]string{"upgrade", "--run-dir=" + v.Run}, args, []string{v.Mnt})...)
}

// UpgradeLoad repeats steps that check their own results, and notes how long one took.
type UpgradeLoad struct {
	T       *testing.T
	Running sync.WaitGroup
	Stop    atomic.Bool
	Longest atomic.Int64 // of the steps on one mount, in nanoseconds
	Steps   []*atomic.Int64
}

// Repeat calls step in the background until the load stops.
func (l *UpgradeLoad) Repeat(name string, timed bool, step func(n uint64) error) {
	count := new(atomic.Int64)
	l.Steps = append(l.Steps, count)
	l.Running.Go(func() {
		for n := uint64(1); !l.Stop.Load(); n++ {
			began := time.Now()
			if err := step(n); err != nil {
				l.T.Errorf("%s, step %d: %v", name, n, err)
				l.Stop.Store(true)
			}
			if took := int64(time.Since(began)); timed && took > l.Longest.Load() {
				l.Longest.Store(took)
			}
			count.Add(1)
			time.Sleep(time.Millisecond)
		}
	})
}

// Open opens or creates a file until the test ends.
func (l *UpgradeLoad) Open(path string, flags int) *os.File {
	f, err := os.OpenFile(path, flags|os.O_CREATE, 0o600)
	NoError(l.T, "open", err)
	l.T.Cleanup(func() { f.Close() })
	return f
}

// Mapping maps a file until the test ends.
func (l *UpgradeLoad) Mapping(fd, size, flags int) []byte {
	mem, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, flags)
	NoError(l.T, "mmap", err)
	l.T.Cleanup(func() { _ = unix.Munmap(mem) })
	return mem
}

// Stamped returns size bytes that repeat the number n.
func Stamped(n uint64, size int) []byte {
	return bytes.Repeat(binary.LittleEndian.AppendUint64(nil, n), size/8)
}

// ExpectNoStalledAppend fails if a revocation or an append has waited until its time limit.
func ExpectNoStalledAppend(t *testing.T, v *Volume) {
	const counter = "kernel_append_call_expired"
	if _, err := os.Stat(v.Status("counters/" + counter)); errors.Is(err, os.ErrNotExist) && v.runsOtherProgram() {
		return // the last release does not count them
	}
	if n := v.Counter(counter); n != 0 {
		t.Errorf("%s has waited %d times in vain for an append", filepath.Base(v.Mnt), n)
	}
}

// runsOtherProgram reports whether the daemon is not the program under test.
func (v *Volume) runsOtherProgram() bool {
	_, err := v.TrySh(fmt.Sprintf("test /proc/%d/exe -ef %s", v.PID(), Bin))
	return err != nil
}

// RefusesUpgrade checks that the command fails with a reason that matches a regular expression.
func (v *Volume) RefusesUpgrade(reason string) {
	v.T.Helper()
	out, err := v.Upgrade()
	if err == nil || !regexp.MustCompile("is not upgraded and continues: .*("+reason+")").MatchString(out) {
		v.T.Errorf("upgrade: %v, want a refusal with %q: %s", err, reason, out)
	}
}
