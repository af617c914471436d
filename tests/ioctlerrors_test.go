// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"runtime"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
)

// attempt is how an ioctl is called.
type attempt struct {
	v     *volume
	name  string // of the file
	flags int    // of open
	uid   int    // of the caller
	bad   bool   // the address of the argument
}

// broken is a rule of an ioctl that an attempt breaks, with the resulting error.
type broken[T any] struct {
	what   string
	change func(x *attempt, a *T)
	want   syscall.Errno // 0: success
}

// inOrder tests that an ioctl checks its rules in their order, which is part of the interface.
// The list starts with the rule that is checked last. Each attempt breaks one more rule than the
// previous one, and that rule is checked earlier.
func inOrder[T format.Fixed](t *testing.T, nr format.IoctlNr, x attempt, a T, list []broken[T]) {
	t.Helper()
	t.Run(format.Ioctls[uint8(nr)-1].Name, func(t *testing.T) {
		t.Helper()
		for _, b := range list {
			b.change(&x, &a)
			if n, err := try(t, x, nr, a); n != 0 || err != b.want && (err != nil || b.want != 0) {
				t.Errorf("%s: %d, %v, want %v", b.what, n, err, b.want)
			}
		}
	})
}

// try opens the file as root and makes the call as another user.
func try[T format.Fixed](t *testing.T, x attempt, nr format.IoctlNr, a T) (n int, err error) {
	t.Helper()
	fd, err := unix.Open(x.v.on(x.name), x.flags|unix.O_CLOEXEC, 0)
	if !noError(t, "open "+x.name, err) {
		t.FailNow()
	}
	defer unix.Close(fd)
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // the thread has another user from now on, and ends with this function
		if _, _, e := unix.RawSyscall(unix.SYS_SETRESUID, uintptr(x.uid), uintptr(x.uid), 0); e != 0 {
			err = e
			return
		}
		arg := unsafe.Pointer(&a)
		if x.bad {
			arg = nil
		}
		r, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), uintptr(nr), uintptr(arg))
		if n = int(r); e != 0 {
			n, err = 0, e
		}
	}()
	<-done
	return n, err
}

// TestIoctlErrors breaks the rules of the ioctls with which archive software moves data. An
// argument that cannot be read always comes first: the kernel copies it before it asks the
// daemon.
func TestIoctlErrors(t *testing.T) {
	nodes := formatCluster(t, 1, "127.0.0")
	v := nodes[0].mount()
	ro := &volume{t: t, meta: v.meta, data: v.data, mnt: v.mnt + "-ro", slot: -1, run: v.run, options: "ro"}
	// One write for each file gives them the same data version.
	v.sh("mkdir " + ro.mnt + " dir; dd if=/dev/urandom of=f bs=16K count=1 iflag=fullblock; " +
		"for f in off kept from; do dd if=f of=$f bs=16K; done; chmod 644 *; touch new; mkfifo fifo")
	v.peers = append(v.peers, ro)
	ro.mount()
	version := dataVersion(t, v, "off")
	for _, name := range []string{"off", "kept"} {
		noError(t, "release", releaseRange(t, v, name, 0, 8192))
	}
	v.must("set-attr-x", "--retention", "1", v.on("kept"))

	e := &ioctlErrors{T: t, v: v, ro: ro, version: version}
	e.exchange()
	e.move()
	e.attributes()
	e.waiting()
	e.paths()
	if _, err := try(t, attempt{v: v, name: "f"}, 0x4010e87f, format.IocReleaseArgs{}); err != unix.ENOTTY {
		t.Errorf("unknown number: %v", err)
	}
	if _, err := try(t, attempt{v: v, name: "fifo", flags: unix.O_RDWR}, format.IocRelease,
		format.IocReleaseArgs{}); err != unix.ENOTTY {
		t.Errorf("fifo: %v", err)
	}
	v.sh("cmp f from; cmp -i 8192 f off; cmp -i 8192 f kept")
}

type ioctlErrors struct {
	*testing.T
	v, ro   *volume
	version uint64 // of f, off, kept, from
}

func dataVersion(t *testing.T, v *volume, name string) uint64 {
	t.Helper()
	a := format.IocAttrX{Mask: format.IocAttrDataVersion}
	noError(t, "data version", withFile(v.on(name), unix.O_RDONLY, func(fd int) error {
		_, err := ioctl(fd, format.IocGetAttrX, &a)
		return err
	}))
	return a.DataVersion
}

func releaseRange(t *testing.T, v *volume, name string, off, n uint64) error {
	t.Helper()
	a := format.IocReleaseArgs{Offset: off, Length: n, DataVersion: dataVersion(t, v, name)}
	return withFile(v.on(name), unix.O_RDWR, func(fd int) error {
		_, err := ioctl(fd, format.IocRelease, &a)
		return err
	})
}

func (e *ioctlErrors) exchange() {
	type release = format.IocReleaseArgs
	inOrder(e.T, format.IocRelease, attempt{v: e.v, name: "f", flags: unix.O_RDWR},
		release{Length: 4096, DataVersion: e.version}, []broken[release]{
			{"another data version", func(_ *attempt, a *release) { a.DataVersion++ }, unix.ESTALE},
			{"not open for writing", func(x *attempt, _ *release) { x.flags = unix.O_RDONLY }, unix.EINVAL},
			{"directory", func(x *attempt, _ *release) { x.name = "dir" }, unix.EINVAL},
			{"read-only mount", func(x *attempt, _ *release) { x.v = e.ro }, unix.EROFS},
			{"range that wraps", func(_ *attempt, a *release) { a.Offset, a.Length = 8192, 1<<64-4096 }, unix.EINVAL},
			{"unaligned", func(_ *attempt, a *release) { a.Offset, a.Length = 1, 4096 }, unix.EINVAL},
			{"nothing", func(_ *attempt, a *release) { a.Length = 0 }, 0},
			{"bad address", func(x *attempt, _ *release) { x.bad = true }, unix.EFAULT},
		})
	type stage = format.IocStageArgs
	good := stage{DataVersion: e.version, BufPtr: 8, Length: 4096}
	inOrder(e.T, format.IocStage, attempt{v: e.v, name: "off", flags: unix.O_RDWR}, good, []broken[stage]{
		{"bad address of the data", func(*attempt, *stage) {}, unix.EFAULT},
		{"another data version", func(_ *attempt, a *stage) { a.DataVersion++ }, unix.ESTALE},
		{"unaligned end", func(_ *attempt, a *stage) { a.Length = 4097 }, unix.EINVAL},
		{"behind the end", func(_ *attempt, a *stage) { a.Offset, a.Length = 16384, 4096 }, unix.EINVAL},
		{"not open for writing", func(x *attempt, _ *stage) { x.flags = unix.O_RDONLY }, unix.EINVAL},
		{"read-only mount", func(x *attempt, _ *stage) { x.v = e.ro }, unix.EROFS},
		{"nothing", func(_ *attempt, a *stage) { a.Length = 0 }, 0},
		{"unaligned", func(_ *attempt, a *stage) { a.Offset = 1 }, unix.EINVAL},
		{"range that wraps", func(_ *attempt, a *stage) { a.Offset, a.Length = 1<<63-4096, 8192 }, unix.EINVAL},
		{"negative length", func(_ *attempt, a *stage) { a.Length = -1 }, unix.EINVAL},
		{"bad address", func(x *attempt, _ *stage) { x.bad = true }, unix.EFAULT},
	})
	for name, flag := range map[string]int{
		"O_APPEND": unix.O_APPEND, "O_DIRECT": unix.O_DIRECT, "O_DSYNC": unix.O_DSYNC, "O_SYNC": unix.O_SYNC,
	} {
		if _, err := try(e.T, attempt{v: e.v, name: "off", flags: unix.O_RDWR | flag}, format.IocStage,
			good); err != unix.EINVAL {
			e.Errorf("stage through a descriptor with %s: %v", name, err)
		}
	}
	type punch = format.IocPunchOfflineArgs
	inOrder(e.T, format.IocPunchOffline, attempt{v: e.v, name: "off", flags: unix.O_RDWR},
		punch{Offset: 8192, Len: 4096, DataVersion: e.version}, []broken[punch]{
			{"data that is not offline", func(*attempt, *punch) {}, unix.EINVAL},
			{"retention", func(x *attempt, _ *punch) { x.name = "kept" }, unix.EPERM},
			{"another data version", func(_ *attempt, a *punch) { a.DataVersion++ }, unix.ESTALE},
			{"another user", func(x *attempt, _ *punch) { x.uid = 1000 }, unix.EACCES},
			{"not open for writing", func(x *attempt, _ *punch) { x.flags = unix.O_RDONLY }, unix.EINVAL},
			{"directory", func(x *attempt, _ *punch) { x.name = "dir" }, unix.EINVAL},
			{"read-only mount", func(x *attempt, _ *punch) { x.v = e.ro }, unix.EROFS},
			{"flags", func(_ *attempt, a *punch) { a.Flags = 1 }, unix.EINVAL},
			{"unaligned", func(_ *attempt, a *punch) { a.Offset = 1 }, unix.EOVERFLOW},
			{"range that wraps", func(_ *attempt, a *punch) { a.Offset, a.Len = 8192, 1<<64-4096 }, unix.EOVERFLOW},
			{"nothing", func(_ *attempt, a *punch) { a.Len = 0 }, 0},
			{"bad address", func(x *attempt, _ *punch) { x.bad = true }, unix.EFAULT},
		})
}

func (e *ioctlErrors) move() {
	open := func(v *volume, name string, flags int) uint64 {
		fd, err := unix.Open(v.on(name), flags|unix.O_CLOEXEC, 0)
		noError(e.T, "open", err)
		e.Cleanup(func() { unix.Close(fd) })
		return uint64(fd)
	}
	from, off, dir, fromRO := open(e.v, "from", 0), open(e.v, "off", 0), open(e.v, "dir", 0), open(e.ro, "from", 0)
	path := open(e.v, "from", unix.O_PATH)
	type move = format.IocMoveBlocksArgs
	inOrder(e.T, format.IocMoveBlocks, attempt{v: e.v, name: "f", flags: unix.O_RDONLY}, move{FromFd: from, Len: 4096},
		[]broken[move]{
			{"onto data", func(*attempt, *move) {}, unix.EINVAL},
			{"offline source", func(_ *attempt, a *move) { a.FromFd = off }, unix.ENODATA},
			{"another user", func(x *attempt, _ *move) { x.uid = 1000 }, unix.EACCES},
			{"to a directory", func(x *attempt, _ *move) { x.name = "dir" }, unix.EISDIR},
			{"from behind the end", func(_ *attempt, a *move) { a.FromOff = 16384 }, 0},
			{"another data version", func(_ *attempt, a *move) {
				a.Flags, a.DataVersion = format.IocMoveBlocksStage, e.version+1
			}, unix.ESTALE},
			{"unaligned length", func(_ *attempt, a *move) { a.Len = 1 }, unix.EINVAL},
			{"unaligned", func(_ *attempt, a *move) { a.Len, a.ToOff = 4096, 1 }, unix.EINVAL},
			{"retention", func(x *attempt, a *move) { x.name, a.Flags = "kept", 0 }, unix.EPERM},
			{"read-only mount", func(x *attempt, a *move) { x.v, a.FromFd = e.ro, fromRO }, unix.EROFS},
			{"flags", func(_ *attempt, a *move) { a.Flags = 2 }, unix.EINVAL},
			{"another mount", func(_ *attempt, a *move) { a.FromFd = dir }, unix.EXDEV},
			{"itself", func(x *attempt, a *move) { x.v, x.name, a.FromFd = e.v, "from", from }, unix.EINVAL},
			{"a descriptor with O_PATH", func(_ *attempt, a *move) { a.FromFd = path }, unix.EBADF},
			{"no descriptor", func(_ *attempt, a *move) { a.FromFd = 1 << 20 }, unix.EBADF},
			{"a source that wraps", func(_ *attempt, a *move) { a.FromOff = 1<<64 - 2 }, unix.EOVERFLOW},
			{"a destination that wraps", func(_ *attempt, a *move) { a.FromOff, a.ToOff = 0, 1<<64-2 }, unix.EOVERFLOW},
			{"nothing", func(_ *attempt, a *move) { a.Len = 0 }, 0},
			{"bad address", func(x *attempt, _ *move) { x.bad = true }, unix.EFAULT},
		})
}

func (e *ioctlErrors) attributes() {
	const size, version = format.IocAttrSize, format.IocAttrDataVersion
	type attrs = format.IocAttrX
	good := attrs{Mask: size | version, Size: 4096, DataVersion: 1, Flags: format.IocAttrSizeOffline}
	e.v.sh("touch alloc kept2; fallocate -n -l 8192 alloc")
	e.v.must("set-attr-x", "--retention", "1", e.v.on("kept2"))
	inOrder(e.T, format.IocSetAttrX, attempt{v: e.v, name: "alloc"}, good, []broken[attrs]{
		{"blocks", func(*attempt, *attrs) {}, unix.EINVAL},
		{"retention", func(x *attempt, _ *attrs) { x.name = "kept2" }, unix.EPERM},
		{"a file with data", func(x *attempt, _ *attrs) { x.name = "f" }, unix.EINVAL},
		{"a directory", func(x *attempt, _ *attrs) { x.name = "dir" }, unix.EINVAL},
		{"size without data version", func(x *attempt, a *attrs) { x.name, a.Mask = "new", size }, unix.EINVAL},
		{"nothing offline", func(_ *attempt, a *attrs) { a.Mask = version }, unix.EINVAL},
		{"unknown flag", func(_ *attempt, a *attrs) { a.Flags = 2 }, unix.EINVAL},
		{"unknown attribute", func(_ *attempt, a *attrs) { a.Mask = 1 << 10 }, unix.EINVAL},
		{"nothing", func(_ *attempt, a *attrs) { a.Mask = 0 }, 0},
		{"another user", func(x *attempt, _ *attrs) { x.uid = 1000 }, unix.EPERM},
		{"read-only mount", func(x *attempt, _ *attrs) { x.v = e.ro }, unix.EROFS},
		{"bad address", func(x *attempt, _ *attrs) { x.bad = true }, unix.EFAULT},
	})
	type more = format.IocSetattrMoreArgs
	inOrder(e.T, format.IocSetattrMore, attempt{v: e.v, name: "kept2", flags: unix.O_RDWR},
		more{DataVersion: 1, Size: 1}, []broken[more]{
			{"retention", func(*attempt, *more) {}, unix.EPERM},
			{"times of a file with data", func(x *attempt, a *more) {
				x.name, a.DataVersion, a.Size = "f", 0, 0
			}, unix.EINVAL},
			{"size without data version", func(x *attempt, a *more) { x.name, a.Size = "new", 1 }, unix.EINVAL},
			{"another user", func(x *attempt, _ *more) { x.uid = 1000 }, unix.EPERM},
			{"read-only mount", func(x *attempt, _ *more) { x.v, x.flags = e.ro, unix.O_RDONLY }, unix.EBADF},
			{"bad address", func(x *attempt, _ *more) { x.bad = true }, unix.EFAULT},
		})
	if _, err := try(e.T, attempt{v: e.v, name: "new", flags: unix.O_WRONLY}, format.IocSetattrMore,
		more{Flags: 2}); err != unix.EINVAL {
		e.Errorf("SETATTR_MORE with an unknown flag: %v", err)
	}
	inOrder(e.T, format.IocGetAttrX, attempt{v: e.v, name: "f", uid: 1000}, attrs{Mask: format.IocAttrAll},
		[]broken[attrs]{
			{"all", func(*attempt, *attrs) {}, 0},
			{"unknown attribute", func(_ *attempt, a *attrs) { a.Mask = 1 << 10 }, unix.EINVAL},
			{"nothing", func(_ *attempt, a *attrs) { a.Mask = 0 }, 0},
			{"bad address", func(x *attempt, _ *attrs) { x.bad = true }, unix.EFAULT},
		})
	// Callers that were built with a shorter structure have other data after it.
	a := attrs{Mask: format.IocAttrOnlineBlocks, Size: 77, ProjectID: 78, OfflineBlocks: 79}
	noError(e.T, "GET_ATTR_X", withFile(e.v.on("f"), unix.O_RDONLY, func(fd int) error {
		_, err := ioctl(fd, format.IocGetAttrX, &a)
		return err
	}))
	if a.OnlineBlocks != 4 || a.Size != 77 || a.ProjectID != 78 || a.OfflineBlocks != 79 {
		e.Errorf("GET_ATTR_X of one attribute: %+v", a)
	}
}

func (e *ioctlErrors) waiting() {
	ended := e.v.offlineWait("cat off")
	type list = format.IocDataWaitingArgs
	inOrder(e.T, format.IocDataWaiting, attempt{v: e.v, name: "dir", uid: 1000}, list{EntsPtr: 8, EntsNr: 1},
		[]broken[list]{
			{"bad address of the result", func(*attempt, *list) {}, unix.EFAULT},
			{"no room", func(_ *attempt, a *list) { a.EntsNr = 0 }, 0},
			{"flags", func(_ *attempt, a *list) { a.Flags = 1 }, unix.EINVAL},
			{"bad address", func(x *attempt, _ *list) { x.bad = true }, unix.EFAULT},
		})
	type fail = format.IocDataWaitErrArgs
	var st unix.Stat_t
	noError(e.T, "stat", unix.Stat(e.v.on("off"), &st))
	good := fail{Ino: format.Ino(st.Ino), Count: 4096, Op: format.IocDataWaitRead, Err: -int64(unix.EIO)}
	inOrder(e.T, format.IocDataWaitErr, attempt{v: e.v, name: "dir"}, good, []broken[fail]{
		{"no waiter there", func(_ *attempt, a *fail) { a.Offset = 4096 }, 0},
		{"directory", func(_ *attempt, a *fail) { a.Ino = format.RootIno }, unix.EINVAL},
		{"an inode that is not in use", func(_ *attempt, a *fail) { a.Ino = 1 << 40 }, unix.ESTALE},
		{"range that wraps", func(_ *attempt, a *fail) { a.Count = 1<<64 - 1 }, unix.EINVAL},
		{"no error", func(_ *attempt, a *fail) { a.Count, a.Err = 1, 0 }, unix.EINVAL},
		{"unknown operation", func(_ *attempt, a *fail) { a.Err, a.Op = -1, 8 }, unix.EINVAL},
		{"nothing", func(_ *attempt, a *fail) { a.Count = 0 }, 0},
		{"another user", func(x *attempt, _ *fail) { x.uid = 1000 }, unix.EPERM},
		{"bad address", func(x *attempt, _ *fail) { x.bad = true }, unix.EFAULT},
	})
	if n, err := try(e.T, attempt{v: e.v, name: "dir"}, format.IocDataWaitErr, good); n != 1 || err != nil {
		e.Errorf("DATA_WAIT_ERR: %d, %v", n, err)
	}
	if err := <-ended; err == nil {
		e.Error("the reader did not fail")
	}
	type delta = format.IocInjectTotlDeltaArgs
	inOrder(e.T, format.IocInjectTotlDelta, attempt{v: e.v, name: "dir"},
		delta{Name: [3]uint64{3, 2, 1}, Total: -5, Count: 1}, []broken[delta]{
			{"a negative total", func(*attempt, *delta) {}, 0},
			{"another user", func(x *attempt, _ *delta) { x.uid = 1000 }, unix.EPERM},
			{"bad address", func(x *attempt, _ *delta) { x.bad = true }, unix.EFAULT},
		})
	e.v.sh("sync .")
	e.v.dropWeak()
	if got := e.v.must("read-xattr-totals", "-p", e.v.mnt); got != "3.2.1 = -5, 1\n" {
		e.Errorf("totals %q", got)
	}
	if _, err := try(e.T, attempt{v: e.v, name: "dir"}, format.IocInjectTotlDelta,
		delta{Name: [3]uint64{3, 2, 1}, Total: 5, Count: -1}); err != nil {
		e.Errorf("INJECT_TOTL_DELTA: %v", err) // the checker compares with the sum of the xattrs
	}
}

func (e *ioctlErrors) paths() {
	var st unix.Stat_t
	noError(e.T, "stat", unix.Stat(e.v.on("new"), &st))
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
	inOrder(e.T, format.IocInoPath, attempt{v: e.v, name: "dir"}, good, []broken[path]{
		{"room for the path and its NUL", func(*attempt, *path) {}, 0},
		{"a byte less", func(_ *attempt, a *path) { a.ResultBytes-- }, unix.ENAMETOOLONG},
		{"an inode without a name", func(_ *attempt, a *path) { a.Ino = format.RootIno }, unix.ENOENT},
		{"another user", func(x *attempt, _ *path) { x.uid = 1000 }, unix.EPERM},
		{"bad address", func(x *attempt, _ *path) { x.bad = true }, unix.EFAULT},
	})
	if string(r.path[:]) != "new\x00" || r.head.DirIno != format.RootIno || r.head.PathBytes != 4 {
		e.Errorf("INO_PATH: %+v", r)
	}
}
