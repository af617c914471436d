// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

const treeRoundTrip = SampleTree + `
	rm -r t; cd ../want; mkfifo fifo; mknod null c 1 3; truncate -s 500K holes; echo end >> holes; cd - >/dev/null
	keep="--xattrs --acls"
	scoutfs cp -a ../want in; scoutfs cp -a in ../out
	mkdir x ../x ../gnu; tar -Sc $keep -C ../want . | scoutfs tar -x -C x
	scoutfs tar -c -C x . | tee ../made.tar | scoutfs tar -x -C ../x; tar -xf ../made.tar $keep -C ../gnu 2>/dev/null
	for copy in in x ../out ../x ../gnu; do
		same ../want $copy; test $(du -kc $copy/{sparse,holes} | tail -1 | cut -f1) -lt 100
	done
	scoutfs rm -r in x ../out; test -z "$(ls)"`

func TestTreeCommandsKeepAll(t *testing.T) { NewVolume(t).Mount().Trees(treeRoundTrip) }

func TestTreeCommandsOnRelease(t *testing.T) {
	_, old := MountBeside(t, ReleaseProgram(t), NewVolume(t), true)
	old.Trees(treeRoundTrip + `
		tar -Scf ../tar $keep -C ../want .; mkdir x
		for round in 1 2; do scoutfs tar -xf ../tar -C x; same ../want x; done
		scoutfs cp -aT --remove-destination ../want x; same ../want x`)
}

// TestTreeCommandsGainNoRight has the obstacles that the random trees lack.
func TestTreeCommandsGainNoRight(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Trees(`
		mkdir -p ../src/d; for f in a b c; do echo new > ../src/d/$f; done; tar -cf ../tar -C ../src d
		for side in gnu ours; do
			mkdir -p $side/{kept,ro,covered,box}/d $side/{project,quota,fixed}; chmod 777 $side/{project,quota,box}
			for d in kept ro covered box; do echo old | tee $side/$d/d/{a,z}; done
			scoutfs set-attr-x -t 1 $side/kept/d/a; scoutfs project set --inodes 2 $side/project
		done`)
	v.Umount() // the kernel forgets the files
	v.Mount().Trees(`
		src=$PWD/../src; trap 'umount -q {gnu,ours}/{ro,covered/d,fixed} || true' EXIT
		for side in gnu ours; do
			mount --bind -o ro $side/ro $side/ro; mount -t tmpfs -o mode=755 t $side/covered/d
			mount -t tmpfs t $side/fixed
			mkdir $side/fixed/d; echo old > $side/fixed/d/a; chattr +i $side/fixed/d/a
		done
		both '$S rm -r kept ro/d fixed/d covered'
		for d in kept ro fixed; do both '$S cp -r $src/d '$d; done
		both '$S cp -r $src ro/new'; both 'U $S cp -r $src/d project'; both 'U $S tar -xf $src/../tar -C project'
		refuses 'not permitted' scoutfs tar -xf ../tar -C ours/kept; says old cat ours/kept/d/a
		for side in gnu ours; do scoutfs cp -a $src/d $side/covered; done
		refuses 'another file system' scoutfs rm -r --one-file-system ours/covered
		scoutfs cp -a ours/covered ../over; same $src/d ../over/d
		scoutfs cp -ax ours/covered ../beside; test -z "$(ls ../beside/d)"
		umount {gnu,ours}/covered/d; test "$(cat ours/covered/d/*)" = $'old\nold'
		mkdir -m 777 spare; touch used; setfattr -n scoutfs.totl.q.7.1000.0 -v 9 used; sync .
		scoutfs quota-add -p . -r '1 7,L,- 0,U,- 0,L,- I 1 -'; soon refuses quota U mktemp -p spare
		both 'U $S cp -r $src/d quota'; scoutfs quota-wipe -p .`)
	c := newContainer(t, v.On("ours/box"))
	const slow = ": warning: the volume takes one file at a time, which is slower, because the mount is idmapped\n"
	c.allowed(1000, Bin+" cp -a d mine; "+Bin+" tar -c d | "+Bin+" tar -x -C mine; cat mine/d/a",
		"cp"+slow+"tar"+slow+"tar"+slow+"old")
	c.refused(1001, Bin+" rm -r mine", "permission denied")
	v.Sh(`test "$(find ours/box/mine -printf '%U\n' | uniq -c | xargs)" = '6 1000'`)
	c.allowed(1000, Bin+" rm -r mine; ls", "rm"+slow+"d")
}

// TestTreeCommandsAreSeen: both kernels have cached the names and their absence before each
// command.
func TestTreeCommandsAreSeen(t *testing.T) {
	v := NewVolume(t).Mount()
	other := v.NewPeer("").Mount()
	var watched seen
	watched.follow(other)
	v.Trees(`many ../src 3 5; mkdir -p t/d1; echo old > t/d1/aaa
		for m in . ` + other.Mnt + `; do ls -lR $m/t; cat $m/t/d1/aaa; test ! -e $m/t/d2 -a ! -e $m/t/d1/aab; done
		scoutfs cp -aT ../src t; same ../src ` + other.On("t"))
	paths, _ := filepath.Glob(other.On("t/*/*"))
	for _, path := range paths[:15] {
		ino, more, err := statMore(path)
		NoError(t, path, err)
		testenv.Await(t, "a line of watch for "+path, func() bool { return watched.has(ino, more) })
	}
	v.Trees(`same ../src/d1 t/d1; test -d t/d2; scoutfs rm -r t/d?
		for m in . ` + other.Mnt + `; do test ! -e $m/t/d2/aaa -a -z "$(ls $m/t)"; done`)
}

// TestTreeCommandsKilled stops each command in the middle of a file.
func TestTreeCommandsKilled(t *testing.T) {
	NewVolume(t).Mount().Trees(`
		many ../src 2 5; random 20000000 ../src/large; tar -cf ../tar -H posix --sort=name -C ../src .; mkfifo ../pipe
		interrupt() { "$@" & exec 3>../pipe; head -c 15000000 ../tar >&3; kill -9 $!; wait $! || true; exec 3>&-; }
		for t in t ../t; do
			mkdir $t; interrupt scoutfs tar -xf ../pipe -C $t; test "$(ls -A $t | xargs)" = 'd1 d2'
			scoutfs tar -xf ../tar --update -C $t; same ../src $t
			interrupt scoutfs cp ../pipe $t/large; same ../src $t
		done
		echo more >> ../src/d1/aab; echo new > ../src/d2/new
		test $(scoutfs cp -auvT ../src t | wc -l) = 2; test $(scoutfs cp -auvT t ../t | wc -l) = 2; same ../src ../t
		scoutfs cp ../src/large large; scoutfs cp large ../large
		test $(fincore -bno RES large) = 0; test $(fincore -bno RES ../large) -le $((1 << 20)); cmp ../large ../src/large
		mkdir ../full; mount -t tmpfs -o size=5M t ../full; trap 'umount ../full' EXIT
		refuses "large': no space" scoutfs cp -aT t ../full; test "$(ls -A ../full | xargs)" = 'd1 d2'`)
}

// TestTreeCommandsRecall: with on_access off, only a joint recall can bring the files back.
func TestTreeCommandsRecall(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Trees(`many ../src 3 10; random 3000000 ../src/large; scoutfs cp -a ../src t; setting on_access false
		A run --now .; A release t
		says 'recalling 31 released files' scoutfs cp -av t ../out; same ../src ../out
		A release t; rm ../out/d[13]/aab
		says 'recalling 2 released files' scoutfs cp -auvT t ../out; all released t/d2 t/large`)
	a.Agent()
	a.Trees(`soon U scoutfs archive ls t; install -m 666 /dev/null ../tar
		for way in '' --no-new-privs; do
			A release t; says 'recalling 31 released files' U $way scoutfs tar -cvf ../tar -C t .; tar -df ../tar -C ../src
		done`)
}

// TestCopyOverFiles compares with GNU's cp, for files that the kernel has in its cache or does not.
func TestCopyOverFiles(t *testing.T) {
	NewVolume(t).Mount().Trees(`mkdir -m 777 ../src ../old; cd ../src
		for f in plain acl xattr shared foreign locked setid newer open; do echo new $f >$f; echo old >../old/$f; done
		setfattr -n user.new -v 1 plain xattr; chmod 604 plain; ln plain link; touch -d 2020-01-01 *
		cd ../old; chown 1000 * ../src/*; chown 1001 foreign; chmod 666 foreign; chmod 444 locked; chmod 4755 setid
		setfacl -m u:7:r acl; setfattr -n user.old -v 2 xattr; touch -d 2010-01-01 *; touch -d 2021-01-01 newer
		cd "$OLDPWD/../mnt"
		state() {
			cd $1; stat -c '%n %a %u %g %h %s' *; getfattr -dm - *; cat *
		}
		for who in '' U; do for flags in -r -rp -ru -rd; do for look in true state; do
			rm -rf gnu ours; for d in gnu ours; do scoutfs cp -a ../old $d; ln $d/shared $d/shared2; done
			($look ours) >/dev/null; exec 3<ours/open
			code=0; $who cp $flags ../src/. gnu || code=$?
			ours=0; $who scoutfs cp $flags ../src/. ours || ours=$?
			[ $code = $ours ]; exec 3<&-
			[[ $flags != -rd ]] || rm gnu/shared* ours/shared* # the other names of ours keep their contents
			[[ $flags != -rp ]] || rm gnu/setid ours/setid # GNU's cp keeps the old bit
			alike <(state gnu) <(state ours)
		done; done; done
		mkdir self; scoutfs cp -r ../src self/a; refuses 'same file' scoutfs cp self/a/plain self/a/`)
}

// TestCopyOfManyExtents: short holes stay holes, and cost no requests of their own.
func TestCopyOfManyExtents(t *testing.T) {
	v := NewVolume(t).Mount()
	NoError(t, "write", WithFile(v.On("f"), unix.O_CREAT|unix.O_WRONLY, func(fd int) (err error) {
		for i := 0; i < 1000 && err == nil; i++ {
			err = Pwrite(fd, Stamped(uint64(i+1), PageSize), 2*i*PageSize+i/500<<30)
		}
		return err
	}))
	NoError(t, "truncate", unix.Truncate(v.On("f"), 1<<30+9<<20+1))
	trace := NewRequestTrace(t)
	trace.Follow(v.Mnt)
	got := trace.Count(func() { v.Must("cp", v.On("f"), v.On("copy")) })
	if got["LSEEK"] != 13 || got["READ"] != 10 || got["WRITE"] != 1000 {
		t.Errorf("requests: %v", got)
	}
	v.Trees("cmp -n 8M f copy; cmp -i 1G f copy; alike <(stat -c '%s %b' f) <(stat -c '%s %b' copy)")
}

// TestTreeRequests counts the requests for 2,000 files in 20 directories, on a new mount each time.
func TestTreeRequests(t *testing.T) {
	if KernelBefore(6, 18) {
		t.Skip("the table is for Linux 6.18 and later")
	}
	trace := NewRequestTrace(t)
	v := NewVolume(t).Mount()
	v.Trees(`many ../src 20 100; tar -cf ../tar -C .. src
		mkdir ../links; cp -a ../src ../links/a; cp -al ../links/a ../links/b
		ln -s d1 ../links/a/symlink; tar -cf ../links.tar -C .. --sort=name links; rm ../links/a/symlink`)
	for _, row := range [][2]string{
		{"cp -a MNT/../src MNT/t", "FSYNCDIR:1 IOCTL:5 LOOKUP:1 OPENDIR:2 STATFS:1"},
		{"cp -auT MNT/../src MNT/t", "FSYNCDIR:1 GETXATTR:42 IOCTL:23 LOOKUP:21 OPENDIR:2 SETATTR:21 STATFS:1"},
		{"cp -aT MNT/../src MNT/t", "FSYNCDIR:1 GETXATTR:42 IOCTL:7 LOOKUP:21 OPENDIR:2 SETATTR:21 STATFS:1"},
		{"cp -a MNT/../links MNT/l", "FSYNCDIR:1 IOCTL:12 LOOKUP:1 OPENDIR:2 STATFS:1"},
		{"cp -a MNT/t MNT/../out", "IOCTL:22 LISTXATTR:1 LOOKUP:1 OPENDIR:1 STATFS:1"},
		{"tar -xf MNT/../tar -C MNT", "FSYNCDIR:1 IOCTL:5 OPENDIR:2 STATFS:1"},
		{"tar -xf MNT/../tar -C MNT", "FSYNCDIR:1 IOCTL:8 OPENDIR:2 STATFS:1"},
		{"tar -xf MNT/../tar -C MNT --no-same-permissions", "FSYNCDIR:1 IOCTL:8 OPENDIR:2 STATFS:1"},
		{"tar -xf MNT/../links.tar -C MNT", "FSYNCDIR:1 IOCTL:10 OPENDIR:2 STATFS:1"},
		{"tar -xf MNT/../links.tar -C MNT", "FSYNCDIR:1 IOCTL:13 OPENDIR:2 STATFS:1"},
		{"cp -aT --remove-destination MNT/../links MNT/l",
			"FSYNCDIR:1 GETXATTR:86 IOCTL:14 LOOKUP:43 OPENDIR:2 SETATTR:43 STATFS:1"},
		{"tar -cf MNT/../tar -C MNT t", "IOCTL:22 LISTXATTR:1 LOOKUP:1 OPENDIR:1 STATFS:1"},
		{"rm -r MNT/t", "FSYNCDIR:1 IOCTL:2 LOOKUP:1 OPENDIR:2 READDIRPLUS:2 RMDIR:1 STATFS:1"},
	} {
		v.Umount()
		trace.Follow(v.Mount().Mnt)
		got := trace.Count(func() { v.Must(strings.Fields(strings.ReplaceAll(row[0], "MNT", v.Mnt))...) })
		delete(got, "GETATTR") // their number depends on the version of Linux
		if fmt.Sprint(got) != "map["+row[1]+"]" {
			t.Errorf("%s: requests %v, want %s", row[0], got, row[1])
		}
	}
}

// TestDeepTrees counts the locks that the daemon takes, since each step on a path takes one. To
// follow each path from the top would take a thousand for each level. The names a and ab, and the
// closed directory, test where a path may continue the one before.
func TestDeepTrees(t *testing.T) {
	const levels, mostForLevel = 1000, 150
	v := NewVolume(t).Mount()
	v.Trees(fmt.Sprintf(`deep=$(printf 'a/%%.0s' $(seq %d)); mkdir -p ../want/{$deep,a/ab/a,ab/a}
		for dir in $deep ${deep:0:400} a/ab/a ab/a; do echo $dir > ../want/$dir/f; done
		chmod 500 ../want/a/ab; tar -H posix -cf ../tar -C ../want .; mkdir x ../x`, levels))
	for _, command := range []string{
		"scoutfs tar -xf ../tar -C x", "scoutfs cp -a x y", "scoutfs tar -cf ../made -C y .", "scoutfs rm -r x y",
	} {
		before := v.Counter("lock_lock")
		v.Trees(command)
		if n := (v.Counter("lock_lock") - before) / levels; n > mostForLevel {
			t.Errorf("%s takes %d locks for each level", command, n)
		}
	}
	v.Trees(`tar -xf ../made -C ../x; same ../want ../x; test -z "$(ls)"`)
}

// TestTarStaysInside gives the daemon a stream whose names point at a directory beside the target.
func TestTarStaysInside(t *testing.T) {
	NewVolume(t).Mount().Trees(`
		mkdir in beside ../parts; echo old > beside/f; cp -a beside ../want; echo new > ../parts/f
		ln -s ../beside ../parts/up; ln -s $PWD/beside ../parts/abs
		setfattr -n user.x -v 1 ../parts/f; tar -cf ../tar -C ../parts --pax-option=SCHILY.xattr.scoutfs.hide.x:=1 -H posix .
		for name in ../beside/f up/f up/new abs/f abs/d/new; do tar -Prf ../tar -C ../parts --xform "s|f|$name|" f; done
		refuses "'up/new': a symbolic link" scoutfs tar -xf ../tar -C in
		same ../want beside; says new cat in/f; lacks hide scoutfs list-hidden-xattrs in/f`)
}

type noTmpfile struct{ fuse.RawFileSystem }

func (noTmpfile) Tmpfile(<-chan struct{}, *fuse.CreateIn, *fuse.CreateOut) fuse.Status {
	return fuse.ENOSYS
}

// TestTreeCommandsWithoutTmpfile copies to a file system on which each file needs a name, as on
// NFS.
func TestTreeCommandsWithoutTmpfile(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Trees(`many t 2 3; ln t/d1/aaa t/link; mkdir ../to; mkfifo ../pipe`)
	root, err := fs.NewLoopbackRoot(t.TempDir())
	NoError(t, "loopback", err)
	server, err := fuse.NewServer(noTmpfile{fs.NewNodeFS(root, &fs.Options{})}, v.On("../to"),
		&fuse.MountOptions{DirectMountStrict: true})
	if err != nil {
		t.Fatal(err)
	}
	go server.Serve()
	defer func() { NoError(t, "umount", server.Unmount()) }()
	v.Trees(`
		scoutfs cp ../pipe ../to/link & exec 3>../pipe; head -c 3000000 /dev/zero >&3; kill -9 $!; wait $! || true
		says '^.scoutfs-part-' ls -A ../to; test ! -e ../to/link
		scoutfs cp -auT t ../to; same t ../to`)
}

func TestTreeCommandsOnTerminal(t *testing.T) {
	NewVolume(t).Mount().Trees(`
		many ../src 2 3; chown -R 1000 ../src .; chmod 444 ../src/d1/aab
		says 'cp: 1 file' U script -qec 'scoutfs cp -a ../src t' /dev/null
		says "write-protected 't/d1/aab'" U script -qec 'scoutfs rm -r t' /dev/null <<<n
		test "$(find t | xargs)" = 't t/d1 t/d1/aab'`)
}
