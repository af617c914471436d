// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/fusefs/fuseconn"
	"scoutfs/tests/rig/testenv"
)

// served returns the mount's requests so far, by operation.
func (v *volume) served() (ops map[string]fuseconn.Usage) {
	v.t.Helper()
	b, err := os.ReadFile(v.status("requests.json"))
	noError(v.t, "read the requests", err)
	noError(v.t, "decode the requests", json.Unmarshal(b, &ops))
	return ops
}

// awaitCloses waits for the RELEASE of each OPEN, which the kernel sends after close has returned.
func (v *volume) awaitCloses() {
	v.t.Helper()
	testenv.Await(v.t, "the daemon has seen each close", func() bool {
		ops := v.served()
		opens, creates, releases := ops["open"], ops["create"], ops["release"]
		return releases.Count() >= opens.Count()+creates.Count()
	})
}

// fetches checks how many bytes the kernel reads from the daemon for a script.
func (v *volume) fetches(want int, script string) {
	v.t.Helper()
	before := v.served()["read"].Read
	v.sh(script)
	v.awaitCloses()
	if got := int(v.served()["read"].Read - before); got != want {
		v.t.Errorf("%s: %d bytes from the daemon, want %d", script, got, want)
	}
}

const keptSize = 64 << 10

// keepPages leaves v with the pages of a new file f, and the other mount with its lock.
func (v *volume) keepPages(other *volume) {
	v.t.Helper()
	other.sh(fmt.Sprintf("[ ! -e f ] || mv f $(mktemp -u oldXXXXXX); head -c %d /dev/urandom >f", keptSize))
	v.fetches(keptSize, "cksum f")
	other.sh("echo >>log")
}

// readsLike compares f with what another mount reads from the device.
func (v *volume) readsLike(other *volume, after string) {
	v.t.Helper()
	if got, want := v.sh("cksum <f"), other.sh("dd if=f bs=1M iflag=direct status=none | cksum"); got != want {
		v.t.Errorf("after %s: checksum %q, want %q", after, got, want)
	}
}

const overwriteKept = "dd if=/dev/urandom of=f bs=4k count=1 conv=notrunc status=none"

func TestKeptPages(t *testing.T) {
	a := newVolume(t).mount()
	b := a.newPeer("").mount()
	a.keepPages(b)
	for _, neighbour := range []string{"echo >>log", "touch new", "mv new newer", "chmod 600 log"} {
		b.sh(neighbour)
		a.fetches(0, "cksum f")
	}
	deleted := b.counter("inode_deleted")
	b.sh("rm newer")
	testenv.Await(t, "the neighbour is deleted", func() bool { return b.counter("inode_deleted") > deleted })
	a.fetches(0, "cksum f")

	path := "PATH=" + filepath.Dir(bin) + ":$PATH; "
	const release = "v=$(scoutfs stat -s data_version f); scoutfs release f -V $v; "
	for _, change := range []string{
		overwriteKept, overwriteKept + " oflag=direct", "echo >>f", "truncate -s 5000 f",
		"truncate -s 0 f; truncate -s 64K f", "fallocate -p -l 4096 f", "fallocate -z -l 100 f",
		"touch to; scoutfs move-blocks f -f 0 -l 4K to -t 0",
		release + "head -c 64K /dev/urandom >copy; scoutfs stage copy f -V $v",
		release + "scoutfs punch-offline -V $v -o 0 -l 64K f",
	} {
		a.keepPages(b)
		b.sh(path + change)
		a.sh("stat f") // the pages outlast a second grant
		b.sh("echo >>log")
		a.readsLike(b, change)

		a.keepPages(b)
		b.sh(path + "rm -f to; " + change)
		a.readsLike(b, change)
	}

	a.keepPages(b)
	file := openReadWrite(t, b.on("f"))
	storeThrough(t, file, func() { a.readsLike(b, "a store") })
	file.Close()

	a.keepPages(b)
	b.sh(overwriteKept + " oflag=direct")
	b.kill()
	a.readsLike(a, "a crash of the writer")
	b.mount()
}

func TestKeptPagesFreeTheirSpace(t *testing.T) {
	if kernelBefore(6, 18) {
		t.Skip("this kernel cannot prune inodes")
	}
	a := newVolume(t).mount()
	b := a.newPeer("").mount()
	deleted := func() int { return a.counter("inode_deleted") + b.counter("inode_deleted") }
	for i, remove := range []func(){
		func() { b.sh("rm f") },
		func() { b.sh("mv f g; rm " + a.on("g")) },
	} {
		a.keepPages(b)
		remove()
		testenv.Await(t, "the file is deleted", func() bool { return deleted() == i+1 })
	}
}

func TestKeptPagesAndUpgrade(t *testing.T) {
	b := newVolume(t).mount()
	a := b.newPeer("").mount()
	b.sh("echo old >held")
	held, err := os.Open(a.on("held"))
	noError(t, "open", err)
	defer held.Close()
	a.mustUpgrade()
	a.sh("cat held")
	a.awaitCloses()
	b.sh("echo new 1<>held")
	if got, err := io.ReadAll(held); string(got) != "new\n" {
		t.Errorf("a handle from before the upgrade reads %q: %v", got, err)
	}

	a.keepPages(b)
	b.sh(overwriteKept)
	if out, err := a.upgrade("--program=" + releaseProgram(t)); err != nil {
		t.Fatalf("downgrade: %v: %s", err, out)
	}
	a.readsLike(b, "a downgrade")
}

func openReadWrite(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// storeThrough increments the first byte of a file, and calls check while that page is dirty.
func storeThrough(t *testing.T, f *os.File, check func()) {
	t.Helper()
	m, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	m[0]++
	check()
	noError(t, "munmap", unix.Munmap(m))
}

// TestWritableReadersAreCached reads as SQLite does, which opens its file with O_RDWR.
func TestWritableReadersAreCached(t *testing.T) {
	a := newVolume(t).mount()
	b := a.newPeer("").mount()
	b.sh(fmt.Sprintf("head -c %d /dev/urandom >f", keptSize))
	held, err := os.Open(b.on("f"))
	noError(t, "open", err)
	defer held.Close()
	b.sh("cksum f")
	a.fetches(keptSize, "for i in 1 2 3; do cksum <>f; cksum f; done")

	for _, pair := range [][2]*volume{{a, b}, {b, a}} {
		file := openReadWrite(t, pair[0].on("f"))
		storeThrough(t, file, func() { pair[1].readsLike(pair[0], "a store") })
	}
}

func TestReadOnlyHandlesShareTheLock(t *testing.T) {
	a := newVolume(t).mount()
	b := a.newPeer("").mount()
	a.sh("head -c 4096 /dev/zero >f")
	a.awaitCloses()
	revocations := func() int {
		a.sh("cksum f")
		b.sh("cksum f")
		return a.counter("lock_invalidate_request") + b.counter("lock_invalidate_request")
	}
	if first, second := revocations(), revocations(); second != first {
		t.Errorf("readers cause %d revocations", second-first)
	}
}

// TestSQLiteKeepsLastTransaction only logs the result of FULL, since a periodic commit may save it.
func TestSQLiteKeepsLastTransaction(t *testing.T) {
	v := newVolume(t).mount()
	for _, level := range []string{"FULL", "EXTRA"} {
		v.sh(fmt.Sprintf("sqlite3 %s 'pragma synchronous=%[1]s; create table t(n); insert into t values(1)'", level))
		v.kill()
		rows := strings.TrimSpace(v.mount().sh("sqlite3 " + level + " 'select count(*) from t'"))
		t.Logf("synchronous=%s keeps %s of 1 rows", level, rows)
		if level == "EXTRA" && rows != "1" {
			t.Error("the last transaction is lost")
		}
	}
}
