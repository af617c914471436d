// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"os"
	"path/filepath"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// metadata lists all properties of files, except their contents, that must survive.
const metadata = `find . -mindepth 1 \( -type d -printf '%P d %m %n %U %G %T@\n' -o -printf '%P %y %m %n %U %G %s %T@ %l\n' \) | sort`

func TestSourceTreeRoundTrip(t *testing.T) {
	v := NewVolume(t).Mount()
	src := filepath.Join(GoRoot(t), testenv.Size("src", "src/go"))
	v.Sh("cp -a " + src + " tree")
	want, err := BashIn(src, metadata)
	if err != nil {
		t.Fatal(err)
	}
	v.Umount()
	v.Check()
	v.Mount()
	v.Sh("diff -r " + src + " tree")
	got := v.Sh("cd tree; " + metadata)
	if got != want {
		t.Errorf("metadata differs after unmount and mount:\n%s", FirstDifference(want, got))
	}
}

func TestLinksAndSpecialFiles(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh(`
		mkdir d; echo hello > d/a; ln d/a d/b; ln -s ../d/a d/l; mkfifo d/p; mknod d/c c 1 3; mknod d/blk b 259 1000
		chmod 4711 d/a; chown 12:34 d/p; touch -d '1965-01-02 03:04:05.123456789 UTC' d/b; touch -h -d '2040-01-01' d/l
		mkdir -p deep/$(printf 'x%.0s' {1..255}); ln -s $(printf 'y%.0s' {1..4095}) long`)
	want := v.Sh(metadata)
	v.Umount()
	v.Mount()
	if got := v.Sh(metadata); got != want {
		t.Errorf("after remount:\n%s", FirstDifference(want, got))
	}
	v.Sh(`[ "$(cat d/l)" = hello ]; [ d/a -ef d/b ]; [ "$(readlink long | wc -c)" = 4096 ]; head -c 0 d/c`)
}

// The same on block devices, with all kinds of changes over several mounts.
func TestLoopDevices(t *testing.T) {
	v := LoopVolume(t).Mount()
	v.Sh("cp -a " + filepath.Join(GoRoot(t),
		"src/net") + " a; cp -a a b; rm -r a/http; mv b/http a/; find a -name '*_test.go' -delete")
	for range 3 {
		v.Umount()
		v.Check()
		v.Mount()
		v.Sh("cp -a a c; diff -r a c; rm -r b; mv c b")
	}
	v.Sh("diff -r -x '*_test.go' a/http " + filepath.Join(GoRoot(t), "src/net/http"))
}

func TestPrograms(t *testing.T) {
	v := NewVolume(t).Mount()
	t.Run("git", func(t *testing.T) {
		repo, err := filepath.Abs("..")
		if err != nil {
			t.Fatal(err)
		}
		v.T = t
		v.Sh("git -c safe.directory='*' clone -q " + testenv.Size("", "--depth=1") + " file://" + repo +
			" repo; git -C repo fsck --strict; git -C repo status --porcelain")
	})
	t.Run("go build", func(t *testing.T) {
		v.T = t
		v.Sh("cp -a " + filepath.Join(GoRoot(t), "src/go/ast") + " .; mkdir hello; cd hello; printf 'package main\n" +
			"func main() { println(42) }\n' > main.go; go mod init hello; " +
			"GOGC=400 GOCACHE=$PWD/cache go build -gcflags='all=-N -l' -o hello .; ./hello 2>&1 | grep -x 42")
	})
	t.Run("sqlite", func(t *testing.T) {
		v.T = t
		v.Sh(`sqlite3 db 'pragma journal_mode=wal; create table t(a integer primary key, b text);
			with recursive c(x) as (select 1 union all select x+1 from c where x<20000) insert into t select x, hex(randomblob(20)) from c;'
			sqlite3 db 'update t set b = b || a where a % 3 = 0; delete from t where a % 7 = 0; pragma integrity_check;' | grep -x ok
			sqlite3 db 'select count(*) from t' | grep -x 17143`)
	})
	t.Run("rsync", func(t *testing.T) {
		v.T = t
		v.Sh(`mkdir from; cp -a ` + filepath.Join(GoRoot(t),
			"src/net") + ` from/; ln from/net/ip.go from/hard; setfattr -n user.k -v v from/hard
			setfacl -m u:12:rwx,d:g:34:r from/net; rsync -aHAX from/ to/; diff -r from to; [ to/hard -ef to/net/ip.go ]
			getfattr -n user.k --only-values to/hard | grep -x v; getfacl -p to/net | grep -x user:12:rwx
			[ -z "$(rsync -aHAXni from/ to/)" ]`)
	})
	v.T = t
	v.Umount()
	v.Check()
	v.Mount()
	v.Sh("git -C repo fsck; sqlite3 db 'pragma integrity_check' | grep -x ok; hello/hello; diff -r from to")
	if _, err := os.Stat(filepath.Join(v.Mnt, "to/hard")); err != nil {
		t.Error(err)
	}
}
