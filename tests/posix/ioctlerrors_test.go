// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"runtime"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// broken is a rule of an ioctl that an attempt breaks, with the resulting error.
type broken[T any] struct {
	what   string
	change func(x *Attempt, a *T)
	want   syscall.Errno // 0: success
}

// inOrder tests that an ioctl checks its rules in their order, which is part of the interface.
// The list starts with the rule that is checked last. Each attempt breaks one more rule than the
// previous one, and that rule is checked earlier.
func inOrder[T format.Fixed](t *testing.T, nr format.IoctlNr, x Attempt, a T, list []broken[T]) {
	t.Helper()
	t.Run(format.Ioctls[uint8(nr)-1].Name, func(t *testing.T) {
		t.Helper()
		for _, b := range list {
			b.change(&x, &a)
			if n, err := Try(t, x, nr, a); n != 0 || err != b.want && (err != nil || b.want != 0) {
				t.Errorf("%s: %d, %v, want %v", b.what, n, err, b.want)
			}
		}
	})
}

// TestIoctlErrors breaks the rules of the ioctls with which archive software moves data. An
// argument that cannot be read always comes first: the kernel copies it before it asks the
// daemon.
func TestIoctlErrors(t *testing.T) {
	nodes := FormatCluster(t, 1, "127.0.0")
	v := nodes[0].Mount()
	ro := &Volume{T: t, Meta: v.Meta, Data: v.Data, Mnt: v.Mnt + "-ro", Slot: -1, Run: v.Run, Options: "ro"}
	// One write for each file gives them the same data version.
	v.Sh("mkdir " + ro.Mnt + " dir; dd if=/dev/urandom of=f bs=16K count=1 iflag=fullblock; " +
		"for f in off kept from; do dd if=f of=$f bs=16K; done; chmod 644 *; touch new; mkfifo fifo")
	v.Peers = append(v.Peers, ro)
	ro.Mount()
	version := DataVersion(t, v, "off")
	for _, name := range []string{"off", "kept"} {
		NoError(t, "release", ReleaseRange(t, v, name, 0, 8192))
	}
	v.Must("set-attr-x", "--retention", "1", v.On("kept"))

	e := &ioctlErrors{T: t, v: v, ro: ro, version: version}
	e.exchange()
	e.move()
	e.attributes()
	e.waiting()
	e.paths()
	if _, err := Try(t, Attempt{V: v, Name: "f"}, 0x4010e87f, format.IocReleaseArgs{}); err != unix.ENOTTY {
		t.Errorf("unknown number: %v", err)
	}
	if _, err := Try(t, Attempt{V: v, Name: "fifo", Flags: unix.O_RDWR}, format.IocRelease,
		format.IocReleaseArgs{}); err != unix.ENOTTY {
		t.Errorf("fifo: %v", err)
	}
	v.Sh("cmp f from; cmp -i 8192 f off; cmp -i 8192 f kept")
}

type ioctlErrors struct {
	*testing.T
	v, ro   *Volume
	version uint64 // of f, off, kept, from
}

func (e *ioctlErrors) exchange() {
	type release = format.IocReleaseArgs
	inOrder(e.T, format.IocRelease, Attempt{V: e.v, Name: "f", Flags: unix.O_RDWR},
		release{Length: 4096, DataVersion: e.version}, []broken[release]{
			{"another data version", func(_ *Attempt, a *release) { a.DataVersion++ }, unix.ESTALE},
			{"not open for writing", func(x *Attempt, _ *release) { x.Flags = unix.O_RDONLY }, unix.EINVAL},
			{"directory", func(x *Attempt, _ *release) { x.Name = "dir" }, unix.EINVAL},
			{"read-only mount", func(x *Attempt, _ *release) { x.V = e.ro }, unix.EROFS},
			{"range that wraps", func(_ *Attempt, a *release) { a.Offset, a.Length = 8192, 1<<64-4096 }, unix.EINVAL},
			{"unaligned", func(_ *Attempt, a *release) { a.Offset, a.Length = 1, 4096 }, unix.EINVAL},
			{"nothing", func(_ *Attempt, a *release) { a.Length = 0 }, 0},
			{"bad address", func(x *Attempt, _ *release) { x.Bad = true }, unix.EFAULT},
		})
	type stage = format.IocStageArgs
	good := stage{DataVersion: e.version, BufPtr: 8, Length: 4096}
	inOrder(e.T, format.IocStage, Attempt{V: e.v, Name: "off", Flags: unix.O_RDWR}, good, []broken[stage]{
		{"bad address of the data", func(*Attempt, *stage) {}, unix.EFAULT},
		{"another data version", func(_ *Attempt, a *stage) { a.DataVersion++ }, unix.ESTALE},
		{"unaligned end", func(_ *Attempt, a *stage) { a.Length = 4097 }, unix.EINVAL},
		{"behind the end", func(_ *Attempt, a *stage) { a.Offset, a.Length = 16384, 4096 }, unix.EINVAL},
		{"not open for writing", func(x *Attempt, _ *stage) { x.Flags = unix.O_RDONLY }, unix.EINVAL},
		{"read-only mount", func(x *Attempt, _ *stage) { x.V = e.ro }, unix.EROFS},
		{"nothing", func(_ *Attempt, a *stage) { a.Length = 0 }, 0},
		{"unaligned", func(_ *Attempt, a *stage) { a.Offset = 1 }, unix.EINVAL},
		{"range that wraps", func(_ *Attempt, a *stage) { a.Offset, a.Length = 1<<63-4096, 8192 }, unix.EINVAL},
		{"negative length", func(_ *Attempt, a *stage) { a.Length = -1 }, unix.EINVAL},
		{"bad address", func(x *Attempt, _ *stage) { x.Bad = true }, unix.EFAULT},
	})
	for name, flag := range map[string]int{
		"O_APPEND": unix.O_APPEND, "O_DIRECT": unix.O_DIRECT, "O_DSYNC": unix.O_DSYNC, "O_SYNC": unix.O_SYNC,
	} {
		if _, err := Try(e.T, Attempt{V: e.v, Name: "off", Flags: unix.O_RDWR | flag}, format.IocStage,
			good); err != unix.EINVAL {
			e.Errorf("stage through a descriptor with %s: %v", name, err)
		}
	}
	type punch = format.IocPunchOfflineArgs
	inOrder(e.T, format.IocPunchOffline, Attempt{V: e.v, Name: "off", Flags: unix.O_RDWR},
		punch{Offset: 8192, Len: 4096, DataVersion: e.version}, []broken[punch]{
			{"data that is not offline", func(*Attempt, *punch) {}, unix.EINVAL},
			{"retention", func(x *Attempt, _ *punch) { x.Name = "kept" }, unix.EPERM},
			{"another data version", func(_ *Attempt, a *punch) { a.DataVersion++ }, unix.ESTALE},
			{"another user", func(x *Attempt, _ *punch) { x.Uid = 1000 }, unix.EACCES},
			{"not open for writing", func(x *Attempt, _ *punch) { x.Flags = unix.O_RDONLY }, unix.EINVAL},
			{"directory", func(x *Attempt, _ *punch) { x.Name = "dir" }, unix.EINVAL},
			{"read-only mount", func(x *Attempt, _ *punch) { x.V = e.ro }, unix.EROFS},
			{"flags", func(_ *Attempt, a *punch) { a.Flags = 1 }, unix.EINVAL},
			{"unaligned", func(_ *Attempt, a *punch) { a.Offset = 1 }, unix.EOVERFLOW},
			{"range that wraps", func(_ *Attempt, a *punch) { a.Offset, a.Len = 8192, 1<<64-4096 }, unix.EOVERFLOW},
			{"nothing", func(_ *Attempt, a *punch) { a.Len = 0 }, 0},
			{"bad address", func(x *Attempt, _ *punch) { x.Bad = true }, unix.EFAULT},
		})
}

func (e *ioctlErrors) move() {
	open := func(v *Volume, name string, flags int) uint64 {
		fd, err := unix.Open(v.On(name), flags|unix.O_CLOEXEC, 0)
		NoError(e.T, "open", err)
		e.Cleanup(func() { unix.Close(fd) })
		return uint64(fd)
	}
	from, off, dir, fromRO := open(e.v, "from", 0), open(e.v, "off", 0), open(e.v, "dir", 0), open(e.ro, "from", 0)
	path := open(e.v, "from", unix.O_PATH)
	type move = format.IocMoveBlocksArgs
	inOrder(e.T, format.IocMoveBlocks, Attempt{V: e.v, Name: "f", Flags: unix.O_RDONLY}, move{FromFd: from, Len: 4096},
		[]broken[move]{
			{"onto data", func(*Attempt, *move) {}, unix.EINVAL},
			{"offline source", func(_ *Attempt, a *move) { a.FromFd = off }, unix.ENODATA},
			{"another user", func(x *Attempt, _ *move) { x.Uid = 1000 }, unix.EACCES},
			{"to a directory", func(x *Attempt, _ *move) { x.Name = "dir" }, unix.EISDIR},
			{"from behind the end", func(_ *Attempt, a *move) { a.FromOff = 16384 }, 0},
			{"another data version", func(_ *Attempt, a *move) {
				a.Flags, a.DataVersion = format.IocMoveBlocksStage, e.version+1
			}, unix.ESTALE},
			{"unaligned length", func(_ *Attempt, a *move) { a.Len = 1 }, unix.EINVAL},
			{"unaligned", func(_ *Attempt, a *move) { a.Len, a.ToOff = 4096, 1 }, unix.EINVAL},
			{"retention", func(x *Attempt, a *move) { x.Name, a.Flags = "kept", 0 }, unix.EPERM},
			{"read-only mount", func(x *Attempt, a *move) { x.V, a.FromFd = e.ro, fromRO }, unix.EROFS},
			{"flags", func(_ *Attempt, a *move) { a.Flags = 2 }, unix.EINVAL},
			{"another mount", func(_ *Attempt, a *move) { a.FromFd = dir }, unix.EXDEV},
			{"itself", func(x *Attempt, a *move) { x.V, x.Name, a.FromFd = e.v, "from", from }, unix.EINVAL},
			{"a descriptor with O_PATH", func(_ *Attempt, a *move) { a.FromFd = path }, unix.EBADF},
			{"no descriptor", func(_ *Attempt, a *move) { a.FromFd = 1 << 20 }, unix.EBADF},
			{"a source that wraps", func(_ *Attempt, a *move) { a.FromOff = 1<<64 - 2 }, unix.EOVERFLOW},
			{"a destination that wraps", func(_ *Attempt, a *move) { a.FromOff, a.ToOff = 0, 1<<64-2 }, unix.EOVERFLOW},
			{"nothing", func(_ *Attempt, a *move) { a.Len = 0 }, 0},
			{"bad address", func(x *Attempt, _ *move) { x.Bad = true }, unix.EFAULT},
		})
}

func (e *ioctlErrors) attributes() {
	const size, version = format.IocAttrSize, format.IocAttrDataVersion
	type attrs = format.IocAttrX
	good := attrs{Mask: size | version, Size: 4096, DataVersion: 1, Flags: format.IocAttrSizeOffline}
	e.v.Sh("touch alloc kept2; fallocate -n -l 8192 alloc")
	e.v.Must("set-attr-x", "--retention", "1", e.v.On("kept2"))
	inOrder(e.T, format.IocSetAttrX, Attempt{V: e.v, Name: "alloc"}, good, []broken[attrs]{
		{"blocks", func(*Attempt, *attrs) {}, unix.EINVAL},
		{"retention", func(x *Attempt, _ *attrs) { x.Name = "kept2" }, unix.EPERM},
		{"a file with data", func(x *Attempt, _ *attrs) { x.Name = "f" }, unix.EINVAL},
		{"a directory", func(x *Attempt, _ *attrs) { x.Name = "dir" }, unix.EINVAL},
		{"size without data version", func(x *Attempt, a *attrs) { x.Name, a.Mask = "new", size }, unix.EINVAL},
		{"nothing offline", func(_ *Attempt, a *attrs) { a.Mask = version }, unix.EINVAL},
		{"unknown flag", func(_ *Attempt, a *attrs) { a.Flags = 2 }, unix.EINVAL},
		{"unknown attribute", func(_ *Attempt, a *attrs) { a.Mask = 1 << 10 }, unix.EINVAL},
		{"nothing", func(_ *Attempt, a *attrs) { a.Mask = 0 }, 0},
		{"another user", func(x *Attempt, _ *attrs) { x.Uid = 1000 }, unix.EPERM},
		{"read-only mount", func(x *Attempt, _ *attrs) { x.V = e.ro }, unix.EROFS},
		{"bad address", func(x *Attempt, _ *attrs) { x.Bad = true }, unix.EFAULT},
	})
	type more = format.IocSetattrMoreArgs
	inOrder(e.T, format.IocSetattrMore, Attempt{V: e.v, Name: "kept2", Flags: unix.O_RDWR},
		more{DataVersion: 1, Size: 1}, []broken[more]{
			{"retention", func(*Attempt, *more) {}, unix.EPERM},
			{"times of a file with data", func(x *Attempt, a *more) {
				x.Name, a.DataVersion, a.Size = "f", 0, 0
			}, unix.EINVAL},
			{"size without data version", func(x *Attempt, a *more) { x.Name, a.Size = "new", 1 }, unix.EINVAL},
			{"another user", func(x *Attempt, _ *more) { x.Uid = 1000 }, unix.EPERM},
			{"read-only mount", func(x *Attempt, _ *more) { x.V, x.Flags = e.ro, unix.O_RDONLY }, unix.EBADF},
			{"bad address", func(x *Attempt, _ *more) { x.Bad = true }, unix.EFAULT},
		})
	if _, err := Try(e.T, Attempt{V: e.v, Name: "new", Flags: unix.O_WRONLY}, format.IocSetattrMore,
		more{Flags: 2}); err != unix.EINVAL {
		e.Errorf("SETATTR_MORE with an unknown flag: %v", err)
	}
	inOrder(e.T, format.IocGetAttrX, Attempt{V: e.v, Name: "f", Uid: 1000}, attrs{Mask: format.IocAttrAll},
		[]broken[attrs]{
			{"all", func(*Attempt, *attrs) {}, 0},
			{"unknown attribute", func(_ *Attempt, a *attrs) { a.Mask = 1 << 10 }, unix.EINVAL},
			{"nothing", func(_ *Attempt, a *attrs) { a.Mask = 0 }, 0},
			{"bad address", func(x *Attempt, _ *attrs) { x.Bad = true }, unix.EFAULT},
		})
	// Callers that were built with a shorter structure have other data after it.
	a := attrs{Mask: format.IocAttrOnlineBlocks, Size: 77, ProjectID: 78, OfflineBlocks: 79}
	NoError(e.T, "GET_ATTR_X", WithFile(e.v.On("f"), unix.O_RDONLY, func(fd int) error {
		_, err := Ioctl(fd, format.IocGetAttrX, &a)
		return err
	}))
	if a.OnlineBlocks != 4 || a.Size != 77 || a.ProjectID != 78 || a.OfflineBlocks != 79 {
		e.Errorf("GET_ATTR_X of one attribute: %+v", a)
	}
}

func (e *ioctlErrors) waiting() {
	ended := e.v.OfflineWait("cat off")
	type list = format.IocDataWaitingArgs
	inOrder(e.T, format.IocDataWaiting, Attempt{V: e.v, Name: "dir", Uid: 1000}, list{EntsPtr: 8, EntsNr: 1},
		[]broken[list]{
			{"bad address of the result", func(*Attempt, *list) {}, unix.EFAULT},
			{"no room", func(_ *Attempt, a *list) { a.EntsNr = 0 }, 0},
			{"flags", func(_ *Attempt, a *list) { a.Flags = 1 }, unix.EINVAL},
			{"bad address", func(x *Attempt, _ *list) { x.Bad = true }, unix.EFAULT},
		})
	type fail = format.IocDataWaitErrArgs
	var st unix.Stat_t
	NoError(e.T, "stat", unix.Stat(e.v.On("off"), &st))
	good := fail{Ino: format.Ino(st.Ino), Count: 4096, Op: format.IocDataWaitRead, Err: -int64(unix.EIO)}
	inOrder(e.T, format.IocDataWaitErr, Attempt{V: e.v, Name: "dir"}, good, []broken[fail]{
		{"no waiter there", func(_ *Attempt, a *fail) { a.Offset = 4096 }, 0},
		{"directory", func(_ *Attempt, a *fail) { a.Ino = format.RootIno }, unix.EINVAL},
		{"an inode that is not in use", func(_ *Attempt, a *fail) { a.Ino = 1 << 40 }, unix.ESTALE},
		{"range that wraps", func(_ *Attempt, a *fail) { a.Count = 1<<64 - 1 }, unix.EINVAL},
		{"no error", func(_ *Attempt, a *fail) { a.Count, a.Err = 1, 0 }, unix.EINVAL},
		{"unknown operation", func(_ *Attempt, a *fail) { a.Err, a.Op = -1, 8 }, unix.EINVAL},
		{"nothing", func(_ *Attempt, a *fail) { a.Count = 0 }, 0},
		{"another user", func(x *Attempt, _ *fail) { x.Uid = 1000 }, unix.EPERM},
		{"bad address", func(x *Attempt, _ *fail) { x.Bad = true }, unix.EFAULT},
	})
	if n, err := Try(e.T, Attempt{V: e.v, Name: "dir"}, format.IocDataWaitErr, good); n != 1 || err != nil {
		e.Errorf("DATA_WAIT_ERR: %d, %v", n, err)
	}
	if err := <-ended; err == nil {
		e.Error("the reader did not fail")
	}
	type delta = format.IocInjectTotlDeltaArgs
	inOrder(e.T, format.IocInjectTotlDelta, Attempt{V: e.v, Name: "dir"},
		delta{Name: [3]uint64{3, 2, 1}, Total: -5, Count: 1}, []broken[delta]{
			{"a negative total", func(*Attempt, *delta) {}, 0},
			{"another user", func(x *Attempt, _ *delta) { x.Uid = 1000 }, unix.EPERM},
			{"bad address", func(x *Attempt, _ *delta) { x.Bad = true }, unix.EFAULT},
		})
	e.v.Sh("sync .")
	e.v.DropWeak()
	if got := e.v.Must("read-xattr-totals", "-p", e.v.Mnt); got != "3.2.1 = -5, 1\n" {
		e.Errorf("totals %q", got)
	}
	if _, err := Try(e.T, Attempt{V: e.v, Name: "dir"}, format.IocInjectTotlDelta,
		delta{Name: [3]uint64{3, 2, 1}, Total: 5, Count: -1}); err != nil {
		e.Errorf("INJECT_TOTL_DELTA: %v", err) // the checker compares with the sum of the xattrs
	}
}

func (e *ioctlErrors) paths() {
	var st unix.Stat_t
	NoError(e.T, "stat", unix.Stat(e.v.On("new"), &st))
	type result struct {
		head format.IocInoPathResult
		path [4]byte
	}
	var r result
	var pin runtime.Pinner
	defer pin.Unpin()
	pin.Pin(&r)
	type path = format.IocInoPathArgs
	good := path{
		Ino: format.Ino(st.Ino), ResultPtr: uint64(uintptr(unsafe.Pointer(&r))),
		ResultBytes: uint16(format.Size[format.IocInoPathResult]() + len("new") + 1),
	}
	inOrder(e.T, format.IocInoPath, Attempt{V: e.v, Name: "dir"}, good, []broken[path]{
		{"room for the path and its NUL", func(*Attempt, *path) {}, 0},
		{"a byte less", func(_ *Attempt, a *path) { a.ResultBytes-- }, unix.ENAMETOOLONG},
		{"an inode without a name", func(_ *Attempt, a *path) { a.Ino = format.RootIno }, unix.ENOENT},
		{"another user", func(x *Attempt, _ *path) { x.Uid = 1000 }, unix.EPERM},
		{"bad address", func(x *Attempt, _ *path) { x.Bad = true }, unix.EFAULT},
	})
	if string(r.path[:]) != "new\x00" || r.head.DirIno != format.RootIno || r.head.PathBytes != 4 {
		e.Errorf("INO_PATH: %+v", r)
	}
}
