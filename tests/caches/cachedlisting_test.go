// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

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
	. "scoutfs/tests/harness"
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
	trace *RequestTrace
	path  string
}

// cached returns a descriptor through which the kernel lists the directory without a request.
func (d listedDir) cached() (fd int) {
	testenv.Await(d.t, "a cached listing", func() bool {
		fd = d.open()
		if d.trace.Count(func() { d.names(fd, 0) })["READDIRPLUS"] == 0 {
			return true
		}
		unix.Close(fd)
		return false
	})
	return fd
}

func (d listedDir) open() int {
	fd, err := unix.Open(d.path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	NoError(d.t, "open", err)
	return fd
}

func (d listedDir) names(fd int, offset int64) []string {
	names, err := namesFrom(fd, offset)
	NoError(d.t, "list", err)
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
	NoError(d.t, "stat", unix.Stat(d.path+"/"+name, &st))
	return st.Ino
}

// cachedListingCases each get a directory with the files a and b, at the offsets 2 and 3. elsewhere
// is its path on another mount.
var cachedListingCases = []struct {
	name string
	run  func(d listedDir, v *Volume, elsewhere string)
}{
	{"seek", func(d listedDir, _ *Volume, _ string) { // as a server for NFS does
		unix.Close(d.cached())
		NoError(d.t, "rename", os.Rename(d.path+"/b", d.path+"/c"))
		d.expect(d.open(), 3, "c")
	}},
	{"full-page", func(d listedDir, _ *Volume, _ string) {
		want := []string{"b"}
		for i := range os.Getpagesize()/32 - 3 {
			want = append(want, fmt.Sprint(i))
			Write(d.t, fmt.Sprint(d.path, "/", i), "")
		}
		NoError(d.t, "remove", os.Remove(d.path+"/a"))
		fd := d.open()
		d.names(fd, 0)
		d.expect(fd, 2, strings.Join(want, " "))
	}},
	{"parent", listMovedDirectory},
	{"atime", func(d listedDir, _ *Volume, _ string) {
		NoError(d.t, "set times", unix.Utimes(d.path, make([]unix.Timeval, 2)))
		fd, err := unix.Open(d.path, unix.O_RDONLY|unix.O_NOATIME|unix.O_CLOEXEC, 0)
		NoError(d.t, "open", err)
		d.expect(fd, 0, "a b")
		d.expect(d.open(), 0, "a b")
		if AccessTime(d.t, d.path).Unix() == 0 {
			d.t.Error("the listing has not moved atime")
		}
	}},
	{"stat", func(d listedDir, _ *Volume, elsewhere string) {
		unix.Close(d.cached())
		NoError(d.t, "chmod", os.Chmod(elsewhere+"/a", 0o600))
		if d.trace.Count(func() { d.expect(d.open(), 0, "a b") })["READDIRPLUS"] == 0 {
			d.t.Error("the listing has not brought back the attributes of its files")
		}
	}},
	{"ioctl", func(d listedDir, v *Volume, _ string) {
		m, w := v.Client(), format.WholeInode{Dir: format.Ino(d.ino(".")), Name: "c", MaxIno: math.MaxUint64}
		w.Item.Mode = unix.S_IFDIR | 0o700
		fd := d.cached()
		_, err := m.Recreate(&w)
		NoError(d.t, "recreate", err)
		d.expect(fd, 0, "a b c")
	}},
	{"upgrade", func(d listedDir, v *Volume, elsewhere string) {
		fd := d.cached()
		_, err := v.Upgrade()
		NoError(d.t, "upgrade", err)
		Write(d.t, elsewhere+"/c", "")
		d.expect(fd, 0, "a b c")
	}},
	{"other-mount", func(d listedDir, _ *Volume, elsewhere string) {
		unix.Close(d.cached())
		fd := d.cached()
		NoError(d.t, "rename", os.Rename(elsewhere+"/a", elsewhere+"/c"))
		if got := d.names(fd, 2); !slices.Equal(got, []string{"b"}) {
			d.t.Errorf("the listing continues with %v", got)
		}
		d.expect(d.open(), 0, "b c")
		d.expect(fd, 0, "b c")
	}},
	{"released-buffer", listIntoReleasedFile},
}

func listMovedDirectory(d listedDir, v *Volume, _ string) {
	v.Sh("mkdir -p up swapped")
	for _, move := range []struct {
		from, to, now string
		flags         uint
	}{{"parent", "up/d", "up/d", 0}, {"swapped", "up/d", "swapped", unix.RENAME_EXCHANGE}} {
		fd, entry := d.cached(), make([]byte, 32)
		NoError(d.t, "rename", unix.Renameat2(0, v.On(move.from), 0, v.On(move.to), move.flags))
		d.path = v.On(move.now)
		_, err := unix.Seek(fd, 1, io.SeekStart)
		NoError(d.t, "seek", err)
		_, err = unix.ReadDirent(fd, entry)
		if got := binary.LittleEndian.Uint64(entry); got != d.ino("..") {
			d.t.Errorf("%s/.. is listed as inode %d: %v", d.path, got, err)
		}
		unix.Close(fd)
	}
}

// listIntoReleasedFile: another mount gets the directory while the kernel has its page locked for a
// thread that waits for offline data.
func listIntoReleasedFile(d listedDir, v *Volume, elsewhere string) {
	stage, err := Archived(v.On("buffer"), make([]byte, 4096))
	NoError(d.t, "release", err)
	fd := d.cached()
	defer unix.Close(fd)
	_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFD, 0)
	NoError(d.t, "pass the descriptor on", err)
	lister := StartHelper(d.t, listerRole)
	NoError(d.t, "start", errors.Join(lister.In.Encode(fd), lister.In.Encode(v.On("buffer"))))
	AwaitText(d.t, func() string { return v.Must("data-waiting", "-I", "0", "-B", "0", "-p", v.Mnt) }, `ino \d+`)
	Write(d.t, elsewhere+"/c", "")
	d.expect(d.open(), 0, "a b c")
	NoError(d.t, "stage", stage())
	NoError(d.t, "list", lister.Out.Decode(new(int)))
}

var listerRole = NewRole("lister", serveLister)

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
	return WithFile(path, unix.O_RDONLY, func(fd int) error {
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
	if KernelBefore(6, 16) {
		t.Skip("older kernels keep no listings")
	}
	trace, nodes := NewRequestTrace(t), NewCluster(t, 2)
	v := nodes[0]
	trace.Follow(v.Mnt)
	for _, c := range cachedListingCases {
		NoError(t, "mkdir", os.Mkdir(v.On(c.name), 0o755))
		Write(t, v.On(c.name+"/a"), "")
		Write(t, v.On(c.name+"/b"), "")
		Within(t, nodes, Limit, func() { c.run(listedDir{t, trace, v.On(c.name)}, v, nodes[1].On(c.name)) })
	}
}
