// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// subject is a file of three blocks, and a second file with one block of data.
type subject struct {
	fd, other     int
	ino, otherIno format.Ino
	version       uint64
	data          []byte
}

func (s *subject) file() client.File { return client.File{Fd: s.fd} }

func (s *subject) buffer() uint64 { return uint64(uintptr(unsafe.Pointer(&s.data[0]))) }

func ioctlError[T format.Fixed](fd int, nr format.IoctlNr, a T) error {
	_, err := Ioctl(fd, nr, &a)
	return err
}

func moveBlock(to, from int, toOff, version, flags uint64) error {
	a := format.IocMoveBlocksArgs{FromFd: uint64(from), Len: 4096, ToOff: toOff, DataVersion: version, Flags: flags}
	return ioctlError(to, format.IocMoveBlocks, a)
}

func inodeOp(op format.InodeOp) func(*subject) error {
	return func(s *subject) error {
		a := format.InodeArgs{Ino: s.ino, Op: op, Version: s.version, Length: 4096, Ptr: s.buffer(),
			From: s.otherIno}
		a.NameLen = uint64(copy(s.data, "scoutfs.hide.mark"))
		_, _, e := unix.Syscall(unix.SYS_IOCTL, uintptr(s.fd), uintptr(format.IocInodeCall),
			uintptr(unsafe.Pointer(&a)))
		if e != 0 {
			return e
		}
		return nil
	}
}

// fileChange is a call that changes a file.
type fileChange struct {
	name     string
	nr       format.IoctlNr // 0: it is no ioctl
	offline  bool           // the file has to be released first
	empty    bool           // the file must never have had data
	rootOnly bool
	retained error // what root gets under retention
	keeps    bool  // root leaves the file's capabilities alone
	call     func(*subject) error
}

var fileChanges = []fileChange{
	{name: "write", retained: unix.EPERM, call: func(s *subject) error { return Pwrite(s.fd, s.data, 0) }},
	{name: "fallocate", call: func(s *subject) error { return unix.Fallocate(s.fd, 0, 0, 1<<20) }},
	{name: "punch a hole", retained: unix.EPERM, call: func(s *subject) error {
		return unix.Fallocate(s.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 4096)
	}},
	{name: "copy_file_range", retained: unix.EPERM, call: func(s *subject) error {
		_, err := unix.CopyFileRange(s.other, new(int64), s.fd, new(int64), 4096, 0)
		return err
	}},
	{name: "release", nr: format.IocRelease, keeps: true, call: func(s *subject) error {
		return s.file().Release(s.version, 0, 4096)
	}},
	{name: "stage", nr: format.IocStage, offline: true, keeps: true, call: stageBlock},
	{name: "stage over data", nr: format.IocStage, keeps: true, call: stageBlock},
	{name: "punch offline", nr: format.IocPunchOffline, offline: true, retained: unix.EPERM,
		call: func(s *subject) error {
			return s.file().PunchOffline(s.version, 0, 4096)
		}},
	{name: "move in", nr: format.IocMoveBlocks, retained: unix.EPERM, call: func(s *subject) error {
		return moveBlock(s.fd, s.other, 1<<30, 0, 0)
	}},
	{
		name: "move out", nr: format.IocMoveBlocks, call: func(s *subject) error {
			return moveBlock(s.other, s.fd, 1<<30, 0, 0)
		},
	},
	{name: "stage by a move", nr: format.IocMoveBlocks, offline: true, keeps: true, call: func(s *subject) error {
		return moveBlock(s.fd, s.other, 0, s.version, format.IocMoveBlocksStage)
	}},
	{name: "set attributes", nr: format.IocSetAttrX, rootOnly: true, retained: unix.EPERM, keeps: true,
		call: func(s *subject) error {
			return ioctlError(s.fd, format.IocSetAttrX, format.IocAttrX{Mask: format.IocAttrProjectID, ProjectID: 7})
		}},
	{name: "set more", nr: format.IocSetattrMore, empty: true, rootOnly: true, retained: unix.EPERM, keeps: true,
		call: func(s *subject) error {
			return ioctlError(s.fd, format.IocSetattrMore, format.IocSetattrMoreArgs{
				DataVersion: 1, Size: 1, Flags: format.IocSetattrMoreOffline,
			})
		}},
	{
		name: "stage by number", nr: format.IocInodeCall, offline: true, rootOnly: true, keeps: true,
		call: inodeOp(format.OpStage),
	},
	{
		name: "move by number", nr: format.IocInodeCall, offline: true, rootOnly: true, keeps: true,
		call: inodeOp(format.OpStageFrom),
	},
	{
		name: "hole by number", nr: format.IocInodeCall, offline: true, rootOnly: true, keeps: true,
		call: inodeOp(format.OpStageHole),
	},
	{name: "xattr by number", nr: format.IocInodeCall, rootOnly: true, keeps: true,
		call: inodeOp(format.OpSetHidden)},
}

func stageBlock(s *subject) error {
	return ioctlError(s.fd, format.IocStage, format.IocStageArgs{
		DataVersion: s.version, BufPtr: s.buffer(), Length: 4096,
	})
}

// otherIoctls change no file. Each needs a privilege, or gives a user what any user may know.
var otherIoctls = map[format.IoctlNr]bool{
	format.IocWalkInodes: false, format.IocStatMore: false, format.IocDataWaiting: false, format.IocStatfsMore: false,
	format.IocAllocDetail: false, format.IocGetAttrX: false, format.IocGetExtents: false,
	format.IocListxattrHidden: false, format.IocInoPath: true, format.IocSearchXattrs: true,
	format.IocDataWaitErr: true, format.IocResizeDevices: true,
	format.IocReadXattrTotals: true, format.IocGetAllocatedInos: true, format.IocGetReferringEntries: true,
	format.IocGetQuotaRules: true, format.IocAddQuotaRule: true, format.IocDelQuotaRule: true,
	format.IocReadXattrIndex: true, format.IocInjectTotlDelta: true,
}

// permissions has the mounts of TestIoctlPermissions.
type permissions struct {
	*testing.T
	v, second *Volume
	readOnly  map[string]string // read-only bind mounts of v
	files     int
}

func (p *permissions) open(path string, flags int) int {
	p.Helper()
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o666)
	if err != nil {
		p.Fatalf("open %s: %v", path, err)
	}
	p.Cleanup(func() { unix.Close(fd) })
	return fd
}

// create makes a file of someUser that is ready for c.
func (p *permissions) create(c *fileChange) (name string, s *subject) {
	p.files++
	name, s = fmt.Sprint("f", p.files), &subject{data: bytes.Repeat([]byte{'x'}, 4096)}
	create := func(name string, blocks int) (int, format.Ino) {
		fd := p.open(p.v.On(name), unix.O_RDWR|unix.O_CREAT)
		if blocks > 0 {
			NoError(p.T, "write", Pwrite(fd, bytes.Repeat([]byte{'d'}, blocks*4096), 0))
		}
		NoError(p.T, "chown", unix.Fchown(fd, SomeUser, SomeUser))
		var st unix.Stat_t
		NoError(p.T, "stat", unix.Fstat(fd, &st))
		return fd, format.Ino(st.Ino)
	}
	s.fd, s.ino = create(name, map[bool]int{false: 3}[c.empty])
	s.other, s.otherIno = create(name+".other", 1)
	if s.version = DataVersion(p.T, p.v, name); c.offline {
		NoError(p.T, "release", s.file().Release(s.version, 0, 3*4096))
	}
	return name, s
}

func (p *permissions) expect(what string, got, want error) {
	p.Helper()
	if got != want {
		p.Errorf("%s: %v, want %v", what, got, want)
	}
}

func (p *permissions) retention(c *fileChange) {
	name, s := p.create(c)
	retain := format.IocAttrX{Mask: format.IocAttrBits, Bits: format.IocAttrRetention}
	NoError(p.T, "retain", ioctlError(s.fd, format.IocSetAttrX, retain))
	describe := func() (a format.IocStatMoreResult) {
		_, err := Ioctl(s.fd, format.IocStatMore, &a)
		NoError(p.T, "stat "+name, err)
		return a
	}
	before := describe()
	p.expect("the owner under retention", AsUser(SomeUser, nil, func() error { return c.call(s) }), unix.EPERM)
	if after := describe(); after != before {
		p.Errorf("the owner has changed a file under retention from %+v to %+v", before, after)
	}
	p.expect("root under retention", c.call(s), c.retained)
}

func (p *permissions) privileges(c *fileChange, user uintptr, wantMode uint32, wantCaps bool) {
	name, s := p.create(c)
	NoError(p.T, "chmod", unix.Fchmod(s.fd, 0o6775))
	NoError(p.T, "set capabilities", unix.Fsetxattr(s.fd, FileCaps, []byte(SomeFileCaps), 0))
	look := func(when string, wantMode uint32, wantCaps bool) {
		for _, v := range []*Volume{p.second, p.v} { // the last look leaves the mode in the caller's kernel
			var st unix.Statx_t
			NoError(p.T, "statx", unix.Statx(unix.AT_FDCWD, v.On(name), 0, unix.STATX_MODE, &st))
			_, err := unix.Getxattr(v.On(name), FileCaps, nil)
			if mode := uint32(st.Mode & 0o7777); mode != wantMode || (err == nil) != wantCaps {
				p.Errorf("%s the call of user %d, on %s: mode %o, capabilities: %v; want %o, %v", when, user, v.Mnt,
					mode, err, wantMode, wantCaps)
			}
		}
	}
	look("before", 0o6775, true)
	// A lock that this mount holds for writing is not revoked, so only the call can tell the
	// kernel.
	NoError(p.T, "chmod", unix.Fchmod(s.fd, 0o6775))
	var st unix.Stat_t
	NoError(p.T, "stat", unix.Fstat(s.fd, &st))
	p.expect(fmt.Sprint("user ", user), AsUser(user, nil, func() error { return c.call(s) }), nil)
	NoError(p.T, "stat", unix.Fstat(s.fd, &st))
	if st.Mode&0o7777 != wantMode {
		p.Errorf("after the call of user %d the kernel has the mode %o, want %o", user, st.Mode&0o7777, wantMode)
	}
	look("after", wantMode, wantCaps)
}

func (p *permissions) readOnlyMounts(c *fileChange) {
	name, s := p.create(c)
	var want error = unix.EROFS
	if c.nr == format.IocSetattrMore {
		want = unix.EBADF
	}
	for what, dir := range p.readOnly {
		through := *s
		through.fd = p.open(dir+"/"+name, unix.O_RDONLY)
		p.expect("root through "+what, c.call(&through), want)
		if !c.rootOnly {
			p.expect("the owner through "+what, AsUser(SomeUser, nil, func() error { return c.call(&through) }), want)
		}
	}
}

// bind mounts the volume on a new directory, until the test finishes.
func (p *permissions) bind(suffix string, flags uintptr) string {
	dir := p.v.Mnt + suffix
	NoError(p.T, "mkdir", os.Mkdir(dir, 0o755))
	NoError(p.T, "bind", unix.Mount(p.v.Mnt, dir, "", unix.MS_BIND, ""))
	p.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	NoError(p.T, "remount", unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|flags, ""))
	return dir
}

// elsewhere returns the path of a copy of a mount in another mount namespace.
func (p *permissions) elsewhere(dir string) string {
	holder := exec.Command("sleep", "1000")
	holder.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	if err := holder.Start(); err != nil {
		p.Fatal(err)
	}
	p.Cleanup(func() {
		_ = holder.Process.Kill()
		_ = holder.Wait()
	})
	return fmt.Sprintf("/proc/%d/root%s", holder.Process.Pid, dir)
}

// TestIoctlPermissions holds each call that changes a file to the rules of a write.
func TestIoctlPermissions(t *testing.T) {
	nodes := FormatCluster(t, 2, "127.0.0")
	MountAll(nodes)
	p := &permissions{T: t, v: nodes[0], second: nodes[1]}
	bound := p.bind("-ro", unix.MS_RDONLY)
	p.readOnly = map[string]string{"a bind mount": bound, "another namespace": p.elsewhere(bound)}
	for _, c := range fileChanges {
		t.Run(c.name, func(t *testing.T) {
			p.T = t
			p.retention(&c)
			p.privileges(&c, 0, 0o6775, c.keeps)
			if c.rootOnly {
				_, s := p.create(&c)
				p.expect("the owner", AsUser(SomeUser, nil, func() error { return c.call(s) }), unix.EPERM)
			} else {
				p.privileges(&c, SomeUser, 0o775, false)
			}
			if c.nr != 0 {
				p.readOnlyMounts(&c)
			}
		})
	}
	p.T = t
	p.ioctlsWithoutChange()
	p.hiddenMount()
	p.readPermission()
	p.manyGroups()
	p.rootOfContainer()
}

func (p *permissions) ioctlsWithoutChange() {
	fd := p.open(p.v.Mnt, unix.O_RDONLY)
	for _, i := range format.Ioctls {
		isPrivileged, isListed := otherIoctls[i.Nr]
		if !isListed {
			if !slices.ContainsFunc(fileChanges, func(c fileChange) bool { return c.nr == i.Nr }) {
				p.Errorf("no table says what %s needs", i.Name)
			}
			continue
		}
		// the largest argument
		err := AsUser(SomeUser, nil, func() error { return ioctlError(fd, i.Nr, format.IocAttrX{}) })
		if (err == unix.EPERM) != isPrivileged {
			p.Errorf("%s by a user: %v", i.Name, err)
		}
	}
}

// hiddenMount moves blocks through descriptors that are only open for reading.
func (p *permissions) hiddenMount() {
	name, s := p.create(&fileChange{})
	move := func(to int, off uint64) error {
		return AsUser(SomeUser, nil, func() error { return moveBlock(to, s.other, off, 0, 0) })
	}
	p.expect("a writable mount beside a read-only one", move(p.open(p.v.On(name), unix.O_RDONLY), 1<<30), nil)
	dir := p.bind("-gone", unix.MS_RDONLY)
	fd := p.open(dir+"/"+name, unix.O_RDONLY)
	NoError(p.T, "detach", unix.Unmount(dir, unix.MNT_DETACH))
	p.expect("a read-only mount that is in no table", move(fd, 2<<30), unix.EROFS)
}

// readPermission: write permission alone shows neither hidden names nor data.
func (p *permissions) readPermission() {
	const aclUser, aclGroup, group = 2, 8, 77
	for what, c := range map[string]struct {
		mode uint32
		acl  []byte
		want error
	}{
		"mode 622":               {0o622, nil, unix.EACCES},
		"mode 666":               {0o666, nil, nil},
		"an ACL for the user":    {0, AclFor(aclUser, 6, SomeUser), nil},
		"an ACL for a group":     {0, AclFor(aclGroup, 6, group), nil},
		"an ACL for a stranger":  {0, AclFor(aclUser, 6, SomeUser+1), unix.EACCES},
		"an ACL without reading": {0, AclFor(aclUser, 2, SomeUser), unix.EACCES},
	} {
		name, s := p.create(&fileChange{})
		NoError(p.T, "chown", unix.Fchown(s.fd, 0, 0))
		NoError(p.T, "chmod", unix.Fchmod(s.fd, c.mode))
		if c.acl != nil {
			NoError(p.T, "set the ACL", unix.Fsetxattr(s.fd, "system.posix_acl_access", c.acl, 0))
		}
		fd := p.open(p.v.On(name), unix.O_WRONLY)
		list := func() error {
			return ioctlError(fd, format.IocListxattrHidden,
				format.IocListxattrHiddenArgs{BufPtr: s.buffer(), BufBytes: 4096})
		}
		move := func() error { return moveBlock(s.other, fd, 1<<30, 0, 0) }
		p.expect("list as root with "+what, list(), nil)
		p.expect("list with "+what, AsUser(SomeUser, []uint32{group}, list), c.want)
		p.expect("move out with "+what, AsUser(SomeUser, []uint32{group}, move), c.want)
	}
}

// manyGroups calls with as many groups as Linux allows, each of ten digits.
func (p *permissions) manyGroups() {
	groups := make([]uint32, 65536)
	for i := range groups {
		groups[i] = 4_000_000_000 + uint32(i)
	}
	_, s := p.create(&fileChange{})
	p.expect("root with many groups", AsUser(0, groups, func() error {
		return unix.Fsetxattr(s.fd, "scoutfs.hide.mark", []byte("1"), 0)
	}), nil)
	for gid, want := range map[uint32]error{
		groups[0]: nil, groups[65535]: nil, groups[65535] + 1: unix.EACCES, 4: unix.EACCES, 400_000: unix.EACCES,
	} {
		NoError(p.T, "chown", unix.Fchown(s.fd, 0, int(gid)))
		NoError(p.T, "chmod", unix.Fchmod(s.fd, 0o664))
		err := AsUser(SomeUser, groups, func() error { return moveBlock(s.other, s.fd, 1<<30, 0, 0) })
		p.expect(fmt.Sprint("move out of a file of group ", gid), err, want)
	}
}

// TestXattrBound: only root of the host can give an inode any amount of xattrs.
func TestXattrBound(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("install -m 666 /dev/null f")
	fill := func() (err error) {
		for i := 0; i < 30 && err == nil; i++ {
			err = unix.Setxattr(v.On("f"), fmt.Sprint("user.", i), make([]byte, 65000), 0)
		}
		return err
	}
	if err := AsUser(1000, nil, fill); err != unix.ENOSPC {
		t.Errorf("as a user: %v", err)
	}
	NoError(t, "as root", fill())
	if out, _ := v.TrySh("unshare -Ur setfattr -n user.more f"); !strings.Contains(out, "No space left") {
		t.Errorf("as root of a user namespace: %q", out)
	}
	NewArchiver(v).Do(`
		echo data > f; chown 1000 f; getfattr -d f > ../want; A run --now .
		rm f; A undelete f; getfattr -d f | alike - ../want`)
}

// rootOfContainer: capabilities in a user namespace do not lift retention.
func (p *permissions) rootOfContainer() {
	name, s := p.create(&fileChange{})
	NoError(p.T, "chown", unix.Fchown(s.fd, 0, 0))
	p.v.Must("set-attr-x", "--retention", "1", p.v.On(name))
	c := exec.Command(Bin, "release", "-V", fmt.Sprint(s.version), p.v.On(name))
	ids := []syscall.SysProcIDMap{{Size: 1}}
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	if out, err := c.CombinedOutput(); !strings.HasSuffix(string(out),
		"release failed: Operation not permitted (1)\n") {
		p.Errorf("release in a user namespace: %v: %s", err, out)
	}
}

// TestArchiveKeepsPrivileges: a program comes back from a recall and from a restore as it was.
func TestArchiveKeepsPrivileges(t *testing.T) {
	a, restored := NewArchiver(NewVolume(t).Mount()), NewVolume(t).Mount()
	a.Do(
		`mkdir t; for f in small large kept; do random 5000 t/$f; done; random 3M t/large; truncate -s 8M t/large; cp -r t ../want; chmod 6755 t/*`)
	for _, name := range []string{"small", "large", "kept"} {
		NoError(t, "set capabilities", unix.Setxattr(a.On("t/"+name), FileCaps, []byte(SomeFileCaps), 0))
	}
	a.Do(
		`scoutfs set-attr-x --retention 1 t/kept; describe t > ../described; grep -c 'f 6755\|^security.capability' ../described | grep -x 6
		same() { diff -a $top/described <(describe t); }; top=$(cd ..; pwd)
		A run --now .; A release t; all released t/*; same; A stage t; same; diff -r ../want t; A dump .
		cd ` + restored.Mnt + `; A restore --read-only --from $top/one .; same; A stage t; same; diff -r $top/want t`)
}

// TestOwnerMetricsAreOptIn reads the metrics of two mounts of a volume that counts its owners.
func TestOwnerMetricsAreOptIn(t *testing.T) {
	nodes := FormatCluster(t, 2, "127.0.0")
	addrs := []string{fmt.Sprint("127.0.0.1:", FreePort(t)), fmt.Sprint("127.0.0.1:", FreePort(t))}
	nodes[0].Options, nodes[1].Options = "metrics_addr="+addrs[0], "metrics_owners,metrics_addr="+addrs[1]
	MountAll(nodes)
	NewArchiver(nodes[0]).Do(`setting by '["user"]'; echo data > f; A run --now .; sync .`)
	for i, v := range nodes {
		AwaitText(t, func() string { return v.Must("archive", "status", v.Mnt) }, `^user 0 `)
		var text []byte
		AwaitText(t, func() string {
			if resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(
				"http://" + addrs[i] + "/metrics"); err == nil {
				defer resp.Body.Close()
				text, _ = io.ReadAll(resp.Body)
			}
			return string(text)
		}, `^scoutfs_archive_agents`)
		if has := bytes.Contains(text, []byte("scoutfs_archive_owner_")); has != (i == 1) {
			t.Errorf("with %s, metrics of owners: %v", v.Options, has)
		}
	}
}
