// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/tests/rig/testenv"
)

// namesFrom lists an open directory from an offset to its end.
func namesFrom(fd int, offset int64) (names []string, err error) {
	if _, err := unix.Seek(fd, offset, io.SeekStart); err != nil {
		return nil, err
	}
	for buf := make([]byte, 8192); ; {
		n, err := unix.ReadDirent(fd, buf)
		if n <= 0 {
			return names, err
		}
		_, _, names = unix.ParseDirent(buf[:n], -1, names)
	}
}

// listedDir is a directory on a mount whose requests are counted.
type listedDir struct {
	t     *testing.T
	trace *requestTrace
	path  string
}

// cached returns a descriptor through which the kernel lists the directory without a request.
func (d listedDir) cached() (fd int) {
	testenv.Await(d.t, "a cached listing", func() bool {
		fd = d.open()
		if d.trace.count(func() { d.names(fd, 0) })["READDIRPLUS"] == 0 {
			return true
		}
		unix.Close(fd)
		return false
	})
	return fd
}

func (d listedDir) open() int {
	fd, err := unix.Open(d.path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	noError(d.t, "open", err)
	return fd
}

func (d listedDir) names(fd int, offset int64) []string {
	names, err := namesFrom(fd, offset)
	noError(d.t, "list", err)
	return names
}

// expect lists the directory from an offset on, and closes it.
func (d listedDir) expect(fd int, offset int64, want string) {
	d.t.Helper()
	defer unix.Close(fd)
	if got := strings.Join(d.names(fd, offset), " "); got != want {
		d.t.Errorf("%s has %q from %d on, want %q", d.path, got, offset, want)
	}
}

func (d listedDir) ino(name string) uint64 {
	var st unix.Stat_t
	noError(d.t, "stat", unix.Stat(d.path+"/"+name, &st))
	return st.Ino
}

// cachedListingCases each get a directory with the files a and b, at the offsets 2 and 3. elsewhere
// is its path on another mount.
var cachedListingCases = []struct {
	name string
	run  func(d listedDir, v *volume, elsewhere string)
}{
	{"seek", func(d listedDir, _ *volume, _ string) { // as a server for NFS does
		unix.Close(d.cached())
		noError(d.t, "rename", os.Rename(d.path+"/b", d.path+"/c"))
		d.expect(d.open(), 3, "c")
	}},
	{"full-page", func(d listedDir, _ *volume, _ string) {
		want := []string{"b"}
		for i := range os.Getpagesize()/32 - 3 {
			want = append(want, fmt.Sprint(i))
			write(d.t, fmt.Sprint(d.path, "/", i), "")
		}
		noError(d.t, "remove", os.Remove(d.path+"/a"))
		fd := d.open()
		d.names(fd, 0)
		d.expect(fd, 2, strings.Join(want, " "))
	}},
	{"parent", listMovedDirectory},
	{"atime", func(d listedDir, _ *volume, _ string) {
		noError(d.t, "set times", unix.Utimes(d.path, make([]unix.Timeval, 2)))
		fd, err := unix.Open(d.path, unix.O_RDONLY|unix.O_NOATIME|unix.O_CLOEXEC, 0)
		noError(d.t, "open", err)
		d.expect(fd, 0, "a b")
		d.expect(d.open(), 0, "a b")
		if accessTime(d.t, d.path).Unix() == 0 {
			d.t.Error("the listing has not moved atime")
		}
	}},
	{"stat", func(d listedDir, _ *volume, elsewhere string) {
		unix.Close(d.cached())
		noError(d.t, "chmod", os.Chmod(elsewhere+"/a", 0o600))
		if d.trace.count(func() { d.expect(d.open(), 0, "a b") })["READDIRPLUS"] == 0 {
			d.t.Error("the listing has not brought back the attributes of its files")
		}
	}},
	{"ioctl", func(d listedDir, v *volume, _ string) {
		m, w := v.client(), format.WholeInode{Dir: format.Ino(d.ino(".")), Name: "c", MaxIno: math.MaxUint64}
		w.Item.Mode = unix.S_IFDIR | 0o700
		fd := d.cached()
		_, err := m.Recreate(&w)
		noError(d.t, "recreate", err)
		d.expect(fd, 0, "a b c")
	}},
	{"upgrade", func(d listedDir, v *volume, elsewhere string) {
		fd := d.cached()
		_, err := v.upgrade()
		noError(d.t, "upgrade", err)
		write(d.t, elsewhere+"/c", "")
		d.expect(fd, 0, "a b c")
	}},
	{"other-mount", func(d listedDir, _ *volume, elsewhere string) {
		unix.Close(d.cached())
		fd := d.cached()
		noError(d.t, "rename", os.Rename(elsewhere+"/a", elsewhere+"/c"))
		if got := d.names(fd, 2); !slices.Equal(got, []string{"b"}) {
			d.t.Errorf("the listing continues with %v", got)
		}
		d.expect(d.open(), 0, "b c")
		d.expect(fd, 0, "b c")
	}},
	{"released-buffer", listIntoReleasedFile},
}

func listMovedDirectory(d listedDir, v *volume, _ string) {
	v.sh("mkdir -p up swapped")
	for _, move := range []struct {
		from, to, now string
		flags         uint
	}{{"parent", "up/d", "up/d", 0}, {"swapped", "up/d", "swapped", unix.RENAME_EXCHANGE}} {
		fd, entry := d.cached(), make([]byte, 32)
		noError(d.t, "rename", unix.Renameat2(0, v.on(move.from), 0, v.on(move.to), move.flags))
		d.path = v.on(move.now)
		_, err := unix.Seek(fd, 1, io.SeekStart)
		noError(d.t, "seek", err)
		_, err = unix.ReadDirent(fd, entry)
		if got := binary.LittleEndian.Uint64(entry); got != d.ino("..") {
			d.t.Errorf("%s/.. is listed as inode %d: %v", d.path, got, err)
		}
		unix.Close(fd)
	}
}

// listIntoReleasedFile: another mount gets the directory while the kernel has its page locked for a
// thread that waits for offline data.
func listIntoReleasedFile(d listedDir, v *volume, elsewhere string) {
	stage, err := archived(v.on("buffer"), make([]byte, 4096))
	noError(d.t, "release", err)
	fd := d.cached()
	defer unix.Close(fd)
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFD, 0)
	noError(d.t, "pass the descriptor on", err)
	lister := startHelper(d.t, listerRole)
	noError(d.t, "start", errors.Join(lister.in.Encode(fd), lister.in.Encode(v.on("buffer"))))
	awaitText(d.t, func() string { return v.must("data-waiting", "-I", "0", "-B", "0", "-p", v.mnt) }, `ino \d+`)
	write(d.t, elsewhere+"/c", "")
	d.expect(d.open(), 0, "a b c")
	noError(d.t, "stage", stage())
	noError(d.t, "list", lister.out.Decode(new(int)))
}

var listerRole = newRole("lister", serveLister)

// serveLister lists a directory into a mapping of a file. It is a process of its own, because a
// page fault that waits may block mmap in the other threads.
func serveLister(in *gob.Decoder, out *gob.Encoder) error {
	var dir int
	var path string
	if err := errors.Join(in.Decode(&dir), in.Decode(&path)); err != nil {
		return err
	}
	if _, err := unix.Seek(dir, 0, io.SeekStart); err != nil {
		return err
	}
	return withFile(path, unix.O_RDONLY, func(fd int) error {
		buf, err := unix.Mmap(fd, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE)
		if err != nil {
			return err
		}
		n, err := unix.ReadDirent(dir, buf)
		return errors.Join(err, out.Encode(n))
	})
}

// TestCachedListings changes a directory in each way after the kernel has cached its listing.
func TestCachedListings(t *testing.T) {
	if kernelBefore(6, 16) {
		t.Skip("older kernels keep no listings")
	}
	trace, nodes := newRequestTrace(t), newCluster(t, 2)
	v := nodes[0]
	trace.follow(v.mnt)
	for _, c := range cachedListingCases {
		noError(t, "mkdir", os.Mkdir(v.on(c.name), 0o755))
		write(t, v.on(c.name+"/a"), "")
		write(t, v.on(c.name+"/b"), "")
		within(t, nodes, limit, func() { c.run(listedDir{t, trace, v.on(c.name)}, v, nodes[1].on(c.name)) })
	}
}
