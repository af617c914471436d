// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	. "scoutfs/tests/harness"
)

// fileServer is a source like a mount of NFS: each open and each read takes time, and each inode
// lists xattrs that a volume cannot store.
type fileServer struct {
	fuse.RawFileSystem

	mu       sync.Mutex
	requests map[string]int
	running  map[string]int
	most     map[string]int // the greatest number of requests of a kind at once
}

// serve counts a request, and delays it.
func (s *fileServer) serve(kind string) {
	s.mu.Lock()
	s.requests[kind]++
	s.running[kind]++
	s.most[kind] = max(s.most[kind], s.running[kind])
	s.mu.Unlock()
	time.Sleep(20 * time.Millisecond)
	s.mu.Lock()
	s.running[kind]--
	s.mu.Unlock()
}

// during returns the requests that a script causes, and how many of each kind have run at once.
func (s *fileServer) during(v *Volume, script string) (requests, most map[string]int) {
	v.T.Helper()
	s.mu.Lock()
	s.requests = map[string]int{}
	s.most = map[string]int{}
	s.mu.Unlock()
	v.Trees(script)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.requests, s.most
}

func (s *fileServer) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	s.serve("open")
	status := s.RawFileSystem.Open(cancel, in, out)
	out.OpenFlags |= fuse.FOPEN_DIRECT_IO // the kernel adds no reads of its own
	return status
}

func (s *fileServer) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	s.serve("opendir")
	return s.RawFileSystem.OpenDir(cancel, in, out)
}

func (s *fileServer) Read(cancel <-chan struct{}, in *fuse.ReadIn, buf []byte) (fuse.ReadResult, fuse.Status) {
	s.serve("read")
	return s.RawFileSystem.Read(cancel, in, buf)
}

func (s *fileServer) ListXAttr(_ <-chan struct{}, _ *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	const names = "system.nfs4_acl\x00lustre.lov\x00"
	s.serve("listxattr")
	copy(dest, names)
	return uint32(len(names)), fuse.OK
}

func (s *fileServer) GetXAttr(_ <-chan struct{}, _ *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	if name != "system.nfs4_acl" && name != "lustre.lov" {
		return 0, fuse.ENOATTR
	}
	copy(dest, "value")
	return uint32(len("value")), fuse.OK
}

// mountFileServer shows the directory ../local at ../server.
func mountFileServer(v *Volume) *fileServer {
	v.Sh("mkdir ../local ../server")
	root, err := fs.NewLoopbackRoot(v.On("../local"))
	NoError(v.T, "loopback", err)
	s := &fileServer{RawFileSystem: fs.NewNodeFS(root, &fs.Options{}), running: map[string]int{}}
	server, err := fuse.NewServer(s, v.On("../server"),
		&fuse.MountOptions{DirectMountStrict: true, DisabledCapabilities: fuse.CAP_PASSTHROUGH})
	if err != nil {
		v.T.Fatal(err)
	}
	go server.Serve()
	v.T.Cleanup(func() { NoError(v.T, "umount", server.Unmount()) })
	return s
}

func TestTreeCommandsOnFileServer(t *testing.T) {
	v := NewVolume(t).Mount()
	s := mountFileServer(v)
	v.Trees(`many ../local/wide 1 60; many ../local/dirs 30 1; random 9000000 ../local/large`)
	for _, c := range []struct{ script, kind string }{
		{"scoutfs cp -a ../server/wide .; same ../local/wide wide", "open"},
		{"scoutfs cp -r ../server/dirs .; diff -r ../local/dirs dirs", "opendir"},
		{"mkdir x; scoutfs cp ../server/wide/d1/* x; diff -r x wide/d1", "read"},
		{"scoutfs tar -cf ../t -C ../server wide dirs; tar -df ../t -C ../local", "open"},
		{"scoutfs cp ../server/large .; cmp large ../local/large", "read"},
	} {
		if _, most := s.during(v, c.script); most[c.kind] < 4 {
			t.Errorf("%s: the most requests at once are %v", c.script, most)
		}
	}
	requests, _ := s.during(v, `echo new >> ../local/wide/d1/aab
		scoutfs cp -au ../server/wide .; same ../local/wide wide`)
	expectOfCall(t, "an update of one file in two directories", fmt.Sprint(requests),
		"map[listxattr:3 open:1 opendir:2 read:1]")
	v.Trees(`out=$(scoutfs cp -a ../server/dirs again 2>&1); test $(wc -l <<<"$out") = 1
		has 'xattrs were not kept.*: lustre.lov, system.nfs4_acl$' "$out"
		refuses 'not supported' scoutfs cp --preserve=xattr ../server/dirs/d1/aaa file`)
}

// TestForeignXattrsCostNoRequest extracts a tree whose entries all have one xattr.
func TestForeignXattrsCostNoRequest(t *testing.T) {
	trace := NewRequestTrace(t)
	v := NewVolume(t).Mount()
	trace.Follow(v.Mnt)
	v.Trees(`many ../src 3 50; chmod 755 ..; chmod 777 .`)
	for i, c := range []struct {
		user, name string
		isKept     bool
	}{
		{"", "user.a", true}, {"", "system.nfs4_acl", false}, {"", "lustre.lov", false},
		{"", "security.selinux", true}, {"", "security.NTACL", true},
		{"U", "security.selinux", false}, {"U", "trusted.lov", false},
	} {
		v.Trees(fmt.Sprintf("tar -cf ../t -H posix --pax-option=SCHILY.xattr.%s:=value --xform s/src/%d/ -C .. src",
			c.name, i))
		var out string
		got := trace.Count(func() { out = v.Trees(c.user + " scoutfs tar -xf ../t 2>&1") })
		expectOfCall(t, c.name+": ordinary calls", got["TMPFILE"]+got["SETXATTR"]+got["SETATTR"], 0)
		expectOfCall(t, c.name+": tree calls", got["IOCTL"], 3)
		expectOfCall(t, c.name+": the warning in "+out, strings.Contains(out, c.name), !c.isKept)
		stored := v.Trees(fmt.Sprintf("scoutfs cp -a %d ../%[1]d; getfattr -dm - ../%[1]d/d1/aaa", i))
		expectOfCall(t, c.name+": the copy has it", strings.Contains(stored, c.name), c.isKept)
	}
}
