// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
	"scoutfs/format/treecall"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

func treeCallsAt(t *testing.T, dir string) client.File {
	t.Helper()
	f, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return client.File{Fd: int(f.Fd())}
}

var treeCallData = bytes.Repeat([]byte("abc\n"), treecall.MaxFile/4)

func putEntry(f client.File, e treecall.Entry) error {
	list := []treecall.Entry{e}
	if _, err := f.PutTree(list, treeCallData, 0); err != nil || list[0].Err == 0 {
		return err
	}
	return list[0].Err
}

func putByCall(f client.File, name string, size uint64) error {
	dir, name := path.Split(name)
	return putEntry(f, treecall.Entry{Dir: dir, Name: name, Item: format.Inode{Mode: unix.S_IFREG | 0o644, Size: size}})
}

func removeByCall(f client.File, dir string) (removed int, err error) {
	err = f.RemoveTree(dir, 0, func(n int) bool { removed += n; return true })
	return removed, err
}

// getByCall describes the entries of a small directory.
func getByCall(f client.File, dir string) string {
	data := make([]byte, treecall.MaxData)
	list, _, err := f.GetTree(dir, 0, data)
	if err != nil {
		return err.Error()
	}
	var words []string
	for _, e := range list {
		if e.Err != 0 {
			e.Name += "?"
		} else if e.Flags&treecall.HasData != 0 {
			e.Name += "=" + strings.TrimRight(string(data[e.Off:][:treecall.Room(e.Item.Size)]), "\n\x00")
		}
		words = append(words, e.Name)
	}
	return strings.Join(words, " ")
}

func expectOfCall[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// TestTreeCallsAreSeen changes a directory of which the kernels have cached all that they can.
func TestTreeCallsAreSeen(t *testing.T) {
	v := NewVolume(t).Mount()
	f, mounts, dataSeqs := treeCallsAt(t, v.Mnt), []*Volume{v}, map[uint64]uint64{}
	for _, dir := range []string{"alone", "shared"} {
		if dir == "shared" {
			mounts = append(mounts, v.NewPeer("").Mount())
		}
		v.Sh("mkdir " + dir)
		look := func(want, script string) {
			t.Helper()
			for _, m := range mounts {
				m.Prints(want, "cd "+m.On(dir)+"; echo $("+script+")")
			}
		}
		look("2 0", "ls; ls; [ ! -e f ]; stat -c '%h %s' .")
		NoError(t, "put", putByCall(f, dir+"/f", 4))
		look("abc f 2 1", "cat f; ls; stat -c '%h %s' .")
		NoError(t, "put", putEntry(f, treecall.Entry{Dir: dir, Name: "d", Item: format.Inode{Mode: unix.S_IFDIR}}))
		NoError(t, "put", putByCall(f, dir+"/d/g", 4))
		look("3 2", "stat -c '%h %s' .")
		open := treeCallsAt(t, v.On(dir+"/f"))
		n, err := removeByCall(f, dir)
		expectOfCall(t, "remove", fmt.Sprint(n, err), "2 <nil>")
		look("2 1 f", "stat -c '%h %s' .; ls")
		ino, want, err := statMore(fmt.Sprint("/proc/self/fd/", open.Fd))
		NoError(t, "stat", err)
		dataSeqs[ino] = want.DataSeq
	}
	// The watch comes last: it opens what has changed, which a removal then leaves alone.
	var watch seen
	watch.follow(v)
	for ino, seq := range dataSeqs {
		testenv.Await(t, "the watch has the file", func() bool {
			for _, m := range mounts {
				m.Sh("touch .; sync .")
			}
			watch.mu.Lock()
			defer watch.mu.Unlock()
			return watch.data[ino] == seq
		})
	}
}

// TestTreeCallLimits meets each limit that is not a mode or an ACL.
func TestTreeCallLimits(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh(`chmod 755 . ..; mkdir -p d/covered p; cd d; ln -s .. link
		for f in covered/hidden bound cut open released kept; do echo data >$f; done; truncate -s 2 cut`)
	v.Must("set-attr-x", "--retention", "1", v.On("d/kept"))
	v.Must("release", v.On("d/released"), "-V", "1")
	v.Must("project", "set", v.On("p"), "--limit", "1M")
	v.Umount()
	v.Mount()
	ro := OpenDir(t)
	v.Sh("mount -t tmpfs t d/covered; mount --bind /dev/null d/bound; mount --bind -o ro . " + ro)
	t.Cleanup(func() { v.Sh("umount d/covered d/bound " + ro) })
	f, readOnly := treeCallsAt(t, v.Mnt), treeCallsAt(t, ro)
	treeCallsAt(t, v.On("d/open"))

	expectOfCall(t, "get", getByCall(f, "d"), "covered? link bound? cut=da open released kept=data")
	for dir, want := range map[string]error{"d/covered": unix.EXDEV, "d/link": unix.ENOTDIR, "d/..": unix.ENOENT} {
		expectOfCall(t, "get "+dir, getByCall(f, dir), want.Error())
		expectOfCall(t, "put into "+dir, putByCall(f, dir+"/new", 1), want)
	}
	_, err := removeByCall(readOnly, "d")
	expectOfCall[error](t, "remove on a read-only mount", err, unix.EROFS)
	expectOfCall[error](t, "put on a read-only mount", putByCall(readOnly, "new", 1), unix.EROFS)
	_, err = removeByCall(f, "d")
	NoError(t, "remove", err)
	v.Prints("bound covered kept open covered/hidden", "cd "+ro+"/d; echo * */*")

	NoError(t, "put", putByCall(f, "p/first", 600<<10))
	expectOfCall[error](t, "put above the limit", putByCall(f, "p/second", 600<<10), unix.EDQUOT)
	v.Prints("first 600", "cd "+v.On("p")+"; echo * $(df -k --output=used . | tail -1)")
	v.Sh("touch counted; setfattr -n scoutfs.totl.files.0.0.0 -v 1 counted; sync .")
	for size, op := range []string{"I", "D"} {
		v.Must("quota-add", "-p", v.Mnt, "-r", "7 0,L,- 0,L,- 0,L,- "+op+" 1 C")
		testenv.Await(t, "the quota applies", func() bool { return putByCall(f, "new", uint64(size)) == unix.EDQUOT })
		v.Must("quota-wipe", "-p", v.Mnt)
	}

	const none = unix.RLIM_INFINITY
	NoError(t, "limit", unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 100, Max: none}))
	err = putByCall(f, "large", 101)
	NoError(t, "limit", unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: none, Max: none}))
	expectOfCall[error](t, "put above ulimit -f", err, unix.EFBIG)
	expectOfCall[error](t, "by number", AsUser(SomeUser, nil, func() error {
		_, err := f.PutTree(make([]treecall.Entry, 1), nil, treecall.ByNumber)
		return err
	}), unix.EPERM)
	expectOfCall(t, "no_new_privs", errors.Is(AsUser(0, nil, func() error {
		return errors.Join(unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0), putByCall(f, "other", 1))
	}), unix.ENOTTY), true)
	off := treeCallsAt(t, v.NewPeer("notreecalls").Mount().Mnt)
	expectOfCall(t, "notreecalls", getByCall(off, ""), unix.ENOTTY.Error())
	if !KernelBefore(6, 12) {
		expectOfCall(t, "idmapped", getByCall(treeCallsAt(t, newContainer(t, v.Mnt).mounted), ""), unix.ENOTTY.Error())
	}
}

func TestGetLeavesDamagedData(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`mkdir d; echo 1 >d/before; random 200000 d/rotten; echo 2 >d/after; A run --now .`)
	a.Rot("d/rotten", 199999)
	a.Umount()
	a.Mount()
	expectOfCall(t, "get", getByCall(treeCallsAt(t, a.Mnt), "d"), "before=1 rotten after=2")
}

// TestTreeCallsByNumber compares the answers of a get with those of single calls, and counts the
// requests. The daemon of the last release gives the same results.
func TestTreeCallsByNumber(t *testing.T) {
	v := NewVolume(t)
	v.Options = "metrics_addr=" + countedAt
	v.Mount().Sh(`for f in 0 1 2 5 6; do echo file $f >$f; done; ln -s 0 3; mkdir 4; ln 5 link
		setfattr -n user.a -v b 0; setfattr -n scoutfs.hide.a 1; setfacl -m u:7:r 4
		setfattr -n user.large -v ` + strings.Repeat("x", 20000) + ` 6`)
	type reader interface {
		Attrs(format.Ino) (client.Attrs, error)
		Names(format.Ino, func(client.Name) bool) error
		Xattrs(format.Ino, bool, func(client.Xattr) bool) error
	}
	describe := func(m reader, ino format.Ino) string {
		s := fmt.Sprint(m.Attrs(ino))
		err := errors.Join(m.Names(ino, func(n client.Name) bool { s += fmt.Sprint(n); return true }),
			m.Xattrs(ino, true, func(x client.Xattr) bool { s += fmt.Sprint(x); return true }))
		return fmt.Sprint(s, err)
	}
	for round, program := range []string{Bin, ReleaseProgram(t)} {
		v.Umount()
		v.MountWith(program)
		m, err := client.Open(v.Mnt)
		NoError(t, "open", err)
		inos := []format.Ino{7: format.RootIno, 8: 1 << 40}
		var asks []client.TreeEntry
		var want []string
		for i := range inos {
			if st, err := m.Lookup(format.RootIno, fmt.Sprint(i)); err == nil {
				inos[i] = st.Ino
			}
			asks = append(asks, client.AskInode(inos[i], false))
			want = append(want, describe(m, inos[i]))
		}
		compare := func(m *client.Fetched, i int) { expectOfCall(t, "inode", describe(m, inos[i]), want[i]) }
		m.Fetching(slices.Clone(asks), nil, compare)
		AwaitText(t, func() string { return fmt.Sprint(requestsServed(t, "ioctl")) }, `^[1-9]`)
		before := requestsServed(t, "ioctl")
		m.Fetching(asks[:5], nil, compare)
		for _, version := range []uint64{1, 2} {
			for i := range 3 {
				asks[i] = client.AskData(inos[i], version, 7, 4096*int64(i), false)
			}
			m.Fetching(asks[:3], make([]byte, 3*4096), func(m *client.Fetched, i int) {
				b := make([]byte, 10)
				if n, err := m.ReadOnline(inos[i], version, 5, b); version == 1 {
					expectOfCall(t, "data", string(b[:n]), fmt.Sprintln(i))
				} else {
					expectOfCall[error](t, "another version", err, unix.ESTALE)
				}
			})
		}
		e := client.TreeEntry{Parent: inos[4], Name: fmt.Sprint(round), MaxIno: 1 << 60, Stamped: 1}
		e.Item.Mode = unix.S_IFREG
		e.Xattrs.Add("user.a", []byte(client.DataSeqHere))
		list := []client.TreeEntry{e, e}
		list[1].MaxIno = 1
		m.Put(list)
		if round == 0 { // the wrong version needs a second request
			expectOfCall(t, "requests", requestsServed(t, "ioctl")-before, 5)
		}
		a, _ := m.Attrs(list[0].Ino)
		value, _ := m.GetXattr(a.Ino, "user.a")
		expectOfCall(t, "put", fmt.Sprintln(string(value), list[1].Err), fmt.Sprintln(a.DataSeq, unix.ERANGE))
		m.Close()
	}
}
