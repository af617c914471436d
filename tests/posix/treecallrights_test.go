// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/format/treecall"
	. "scoutfs/tests/harness"
)

// randomTreeEntry has owners and groups from 1000 to 1002.
func randomTreeEntry(rng *rand.Rand, dir, name string, kind uint32) treecall.Entry {
	e := treecall.Entry{Dir: dir, Name: name, Item: format.Inode{
		Mode: kind | rng.Uint32N(0o1000) | rng.Uint32N(0o1000), UID: 1000 + rng.Uint32N(3), GID: 1000 + rng.Uint32N(3),
	}}
	if kind == unix.S_IFDIR || rng.IntN(10) == 0 {
		e.Item.Mode |= rng.Uint32N(0o10000)
	}
	if kind == unix.S_IFREG {
		e.Item.Size = rng.Uint64N(9000)
	}
	acl := AclFor(uint16(2+6*rng.IntN(2)), uint16(rng.IntN(8)), 1000+rng.Uint32N(3))
	switch rng.IntN(8) {
	case 0:
		e.Item.Mode = e.Item.Mode&^0o777 | 0o662
		e.Xattrs.Add("system.posix_acl_access", acl)
	case 1, 2:
		if kind == unix.S_IFDIR {
			e.Xattrs.Add("system.posix_acl_default", acl)
		}
	case 3, 4:
		e.Xattrs.Add([]string{"user.a", "user.b", "trusted.a", "scoutfs.hide.a"}[rng.IntN(4)], []byte("value"))
	}
	return e
}

// putOrdinarily does what the flags of an entry describe.
func putOrdinarily(top string, e *treecall.Entry) (err error) {
	name, mode := path.Join(top, e.Dir, e.Name), e.Item.Mode&0o7777
	if e.Flags&treecall.UnlinkFirst != 0 {
		err = unix.Unlink(name)
	}
	switch kind := e.Item.Mode & unix.S_IFMT; {
	case err != nil && (err != unix.ENOENT || e.Flags&treecall.Link == 0): // a link may meet no file
		return err
	case e.Flags&treecall.KeepSpecialBits != 0:
		var st unix.Stat_t
		err = unix.Stat(name, &st)
		mode = mode&0o777 | st.Mode&0o7000
	case e.Flags&treecall.Existing != 0:
	case e.Flags&treecall.Link != 0:
		return unix.Link(path.Join(top, e.Target), name)
	case e.Flags&treecall.Replace != 0:
		err = WithFile(name, unix.O_WRONLY|unix.O_TRUNC, func(fd int) error {
			return Pwrite(fd, treeCallData[:e.Item.Size], 0)
		})
	case kind == unix.S_IFDIR:
		err = unix.Mkdir(name, mode)
	case kind == unix.S_IFREG:
		fd, openErr := unix.Open(name, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY, mode)
		_, err = unix.Write(fd, treeCallData[:e.Item.Size])
		err = errors.Join(openErr, err, unix.Close(fd))
	default:
		err = unix.Mknod(name, e.Item.Mode, 0)
	}
	if e.Flags&treecall.SetOwner != 0 {
		err = errors.Join(err, unix.Chown(name, int(e.Item.UID), int(e.Item.GID)))
	} else if e.Flags&treecall.TryOwner != 0 && unix.Chown(name, int(e.Item.UID), int(e.Item.GID)) != nil {
		_ = unix.Chown(name, -1, int(e.Item.GID))
		mode &= 0o777
	}
	if e.Flags&treecall.DropACLs != 0 {
		err = errors.Join(err, unix.Removexattr(name, "system.posix_acl_access"),
			unix.Removexattr(name, "system.posix_acl_default"))
	}
	for xattr, value := range e.Xattrs.All() {
		err = errors.Join(err, unix.Setxattr(name, xattr, value, 0))
	}
	if e.Flags&treecall.SetMode != 0 {
		err = errors.Join(err, unix.Chmod(name, mode))
	}
	return err
}

// randomReplacements returns entries that replace the files of a directory, or link to them.
func randomReplacements(rng *rand.Rand, dir string) (list []treecall.Entry) {
	add := func(name string, kind uint32, how treecall.Flags) {
		e := randomTreeEntry(rng, dir, name, kind)
		e.Flags = treecall.Flags(rng.IntN(int(treecall.SetAtime)))&^treecall.Existing | how
		list = append(list, e)
	}
	add("old", unix.S_IFREG, treecall.Replace)
	add("2", unix.S_IFREG, treecall.Replace)
	add("gone", oneOf[uint32](rng, unix.S_IFREG, unix.S_IFIFO), treecall.UnlinkFirst)
	add("sub", unix.S_IFREG, treecall.UnlinkFirst)
	return append(list, treecall.Entry{Dir: dir, Name: "link", Target: dir + "/old", Flags: treecall.Link},
		treecall.Entry{Dir: dir, Name: "other", Target: dir + "/old", Flags: treecall.Link | treecall.UnlinkFirst})
}

// TestTreeCallsGiveNoRight repeats in a second tree, through the kernel, all that the calls have
// done for random users.
func TestTreeCallsGiveNoRight(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("chmod 755 . ..; mkdir calls kernel")
	f, twin, rng := treeCallsAt(t, v.On("calls")), v.On("kernel"), rand.New(rand.NewPCG(1, 2))
	done, data := map[string]int{}, make([]byte, 64<<10)
	put := func(e treecall.Entry) {
		if putEntry(f, e) == nil {
			kind := e.Flags & (treecall.Existing | treecall.Replace | treecall.Link | treecall.UnlinkFirst)
			done[fmt.Sprint("put by ", unix.Getuid(), " ", kind)]++
			NoError(t, fmt.Sprintf("%+v", e), putOrdinarily(twin, &e))
		}
	}
	for i := range 200 {
		dir := fmt.Sprint(i, "/d")
		for _, e := range []treecall.Entry{
			randomTreeEntry(rng, "", fmt.Sprint(i), unix.S_IFDIR),
			randomTreeEntry(rng, fmt.Sprint(i), "d", unix.S_IFDIR),
			randomTreeEntry(rng, dir, "old", unix.S_IFREG), randomTreeEntry(rng, dir, "sub", unix.S_IFDIR),
			randomTreeEntry(rng, dir, "gone", unix.S_IFREG), randomTreeEntry(rng, dir, "other", unix.S_IFREG),
		} {
			e.Flags = treecall.SetOwner | treecall.SetMode
			put(e)
		}
		NoError(t, "become a user", AsUser(1000, []uint32{1001}, func() error {
			list, _, _ := f.GetTree(dir, 0, data)
			for _, e := range list {
				name := path.Join(twin, dir, e.Name)
				NoError(t, "list "+name, errors.Join(unix.Access(path.Dir(name), unix.R_OK), unix.Access(name, 0)))
				if b, err := os.ReadFile(name); e.Flags&treecall.HasData != 0 && NoError(t, "read", err) {
					done["read"]++
					expectOfCall(t, name, string(data[e.Off:][:e.Item.Size]), string(b))
				}
				for xattr, value := range e.Xattrs.All() {
					done["getxattr"]++
					n, _ := unix.Getxattr(name, xattr, nil)
					expectOfCall(t, name+" "+xattr, len(value), n)
				}
			}
			for n, kind := range []uint32{unix.S_IFDIR, unix.S_IFDIR, unix.S_IFREG, unix.S_IFIFO, unix.S_IFBLK} {
				e := randomTreeEntry(rng, dir, fmt.Sprint(n), kind)
				e.Flags = treecall.Flags(rng.IntN(int(treecall.SetAtime))) &^ treecall.Existing
				if n == 0 {
					e.Name = "sub"
					e.Flags |= treecall.Existing | oneOf(rng, 0, treecall.KeepSpecialBits)
				}
				put(e)
			}
			for _, e := range randomReplacements(rng, dir) {
				put(e)
			}
			if i%2 == 0 {
				n, _ := removeByCall(f, dir)
				done["remove"] += n
				names, _ := os.ReadDir(path.Join(twin, dir))
				for _, name := range names {
					_ = os.Remove(path.Join(twin, dir, name.Name())) // the comparison shows what is left
					_ = os.Remove(path.Join(v.On("calls"), dir, name.Name()))
				}
			}
			return nil
		}))
	}
	v.Prints("", `show() { cd $1; find . -printf '%p %M %U %G %s %n\n' | sort; xattrs; }
		xattrs() { find . | sort | xargs getfattr -d -m -; }
		diff <(show `+twin+`) <(show `+v.On("calls")+`)`)
	for _, what := range []string{
		"put by 1000 0", "put by 1000 1", fmt.Sprint("put by 1000 ", treecall.Replace),
		fmt.Sprint("put by 1000 ", treecall.Link), fmt.Sprint("put by 1000 ", treecall.UnlinkFirst),
		fmt.Sprint("put by 1000 ", treecall.Link|treecall.UnlinkFirst), "read", "getxattr", "remove",
	} {
		if done[what] < 5 {
			t.Errorf("the calls have done too little of %q: %v", what, done)
		}
	}
}
