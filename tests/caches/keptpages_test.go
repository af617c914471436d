// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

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
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// served returns the mount's requests so far, by operation.
func served(v *Volume) (ops map[string]fuseconn.Usage) {
	v.T.Helper()
	b, err := os.ReadFile(v.Status("requests.json"))
	NoError(v.T, "read the requests", err)
	NoError(v.T, "decode the requests", json.Unmarshal(b, &ops))
	return ops
}

// awaitCloses waits for the RELEASE of each OPEN, which the kernel sends after close has returned.
func awaitCloses(v *Volume) {
	v.T.Helper()
	testenv.Await(v.T, "the daemon has seen each close", func() bool {
		ops := served(v)
		opens, creates, releases := ops["open"], ops["create"], ops["release"]
		return releases.Count() >= opens.Count()+creates.Count()
	})
}

// fetches checks how many bytes the kernel reads from the daemon for a script.
func fetches(v *Volume, want int, script string) {
	v.T.Helper()
	before := served(v)["read"].Read
	v.Sh(script)
	awaitCloses(v)
	if got := int(served(v)["read"].Read - before); got != want {
		v.T.Errorf("%s: %d bytes from the daemon, want %d", script, got, want)
	}
}

const keptSize = 64 << 10

// keepPages leaves v with the pages of a new file f, and the other mount with its lock.
func keepPages(v *Volume, other *Volume) {
	v.T.Helper()
	other.Sh(fmt.Sprintf("[ ! -e f ] || mv f $(mktemp -u oldXXXXXX); head -c %d /dev/urandom >f", keptSize))
	fetches(v, keptSize, "cksum f")
	other.Sh("echo >>log")
}

// readsLike compares f with what another mount reads from the device.
func readsLike(v *Volume, other *Volume, after string) {
	v.T.Helper()
	if got, want := v.Sh("cksum <f"), other.Sh("dd if=f bs=1M iflag=direct status=none | cksum"); got != want {
		v.T.Errorf("after %s: checksum %q, want %q", after, got, want)
	}
}

const overwriteKept = "dd if=/dev/urandom of=f bs=4k count=1 conv=notrunc status=none"

func TestKeptPages(t *testing.T) {
	a := NewVolume(t).Mount()
	b := a.NewPeer("").Mount()
	keepPages(a, b)
	for _, neighbour := range []string{"echo >>log", "touch new", "mv new newer", "chmod 600 log"} {
		b.Sh(neighbour)
		fetches(a, 0, "cksum f")
	}
	deleted := b.Counter("inode_deleted")
	b.Sh("rm newer")
	testenv.Await(t, "the neighbour is deleted", func() bool { return b.Counter("inode_deleted") > deleted })
	fetches(a, 0, "cksum f")

	path := "PATH=" + filepath.Dir(Bin) + ":$PATH; "
	const release = "v=$(scoutfs stat -s data_version f); scoutfs release f -V $v; "
	for _, change := range []string{
		overwriteKept, overwriteKept + " oflag=direct", "echo >>f", "truncate -s 5000 f",
		"truncate -s 0 f; truncate -s 64K f", "fallocate -p -l 4096 f", "fallocate -z -l 100 f",
		"touch to; scoutfs move-blocks f -f 0 -l 4K to -t 0",
		release + "head -c 64K /dev/urandom >copy; scoutfs stage copy f -V $v",
		release + "scoutfs punch-offline -V $v -o 0 -l 64K f",
	} {
		keepPages(a, b)
		b.Sh(path + change)
		a.Sh("stat f") // the pages outlast a second grant
		b.Sh("echo >>log")
		readsLike(a, b, change)

		keepPages(a, b)
		b.Sh(path + "rm -f to; " + change)
		readsLike(a, b, change)
	}

	keepPages(a, b)
	file := openReadWrite(t, b.On("f"))
	storeThrough(t, file, func() { readsLike(a, b, "a store") })
	file.Close()

	keepPages(a, b)
	b.Sh(overwriteKept + " oflag=direct")
	b.Kill()
	readsLike(a, a, "a crash of the writer")
	b.Mount()
}

func TestKeptPagesFreeTheirSpace(t *testing.T) {
	if KernelBefore(6, 18) {
		t.Skip("this kernel cannot prune inodes")
	}
	a := NewVolume(t).Mount()
	b := a.NewPeer("").Mount()
	deleted := func() int { return a.Counter("inode_deleted") + b.Counter("inode_deleted") }
	for i, remove := range []func(){
		func() { b.Sh("rm f") },
		func() { b.Sh("mv f g; rm " + a.On("g")) },
	} {
		keepPages(a, b)
		remove()
		testenv.Await(t, "the file is deleted", func() bool { return deleted() == i+1 })
	}
}

func TestKeptPagesAndUpgrade(t *testing.T) {
	b := NewVolume(t).Mount()
	a := b.NewPeer("plainroot").Mount()
	b.Sh("echo old >held")
	held, err := os.Open(a.On("held"))
	NoError(t, "open", err)
	defer held.Close()
	a.MustUpgrade()
	a.Sh("cat held")
	awaitCloses(a)
	b.Sh("echo new 1<>held")
	if got, err := io.ReadAll(held); string(got) != "new\n" {
		t.Errorf("a handle from before the upgrade reads %q: %v", got, err)
	}

	keepPages(a, b)
	b.Sh(overwriteKept)
	if out, err := a.Upgrade("--program=" + ReleaseProgram(t)); err != nil {
		t.Fatalf("downgrade: %v: %s", err, out)
	}
	readsLike(a, b, "a downgrade")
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
	NoError(t, "munmap", unix.Munmap(m))
}

// TestWritableReadersAreCached reads as SQLite does, which opens its file with O_RDWR.
func TestWritableReadersAreCached(t *testing.T) {
	a := NewVolume(t).Mount()
	b := a.NewPeer("").Mount()
	b.Sh(fmt.Sprintf("head -c %d /dev/urandom >f", keptSize))
	held, err := os.Open(b.On("f"))
	NoError(t, "open", err)
	defer held.Close()
	b.Sh("cksum f")
	fetches(a, keptSize, "for i in 1 2 3; do cksum <>f; cksum f; done")

	for _, pair := range [][2]*Volume{{a, b}, {b, a}} {
		file := openReadWrite(t, pair[0].On("f"))
		storeThrough(t, file, func() { readsLike(pair[1], pair[0], "a store") })
	}
}

func TestReadOnlyHandlesShareTheLock(t *testing.T) {
	a := NewVolume(t).Mount()
	b := a.NewPeer("").Mount()
	a.Sh("head -c 4096 /dev/zero >f")
	awaitCloses(a)
	revocations := func() int {
		a.Sh("cksum f")
		b.Sh("cksum f")
		return a.Counter("lock_invalidate_request") + b.Counter("lock_invalidate_request")
	}
	if first, second := revocations(), revocations(); second != first {
		t.Errorf("readers cause %d revocations", second-first)
	}
}

// TestSQLiteKeepsLastTransaction only logs the result of FULL, since a periodic commit may save it.
func TestSQLiteKeepsLastTransaction(t *testing.T) {
	v := NewVolume(t).Mount()
	for _, level := range []string{"FULL", "EXTRA"} {
		v.Sh(fmt.Sprintf("sqlite3 %s 'pragma synchronous=%[1]s; create table t(n); insert into t values(1)'", level))
		v.Kill()
		rows := strings.TrimSpace(v.Mount().Sh("sqlite3 " + level + " 'select count(*) from t'"))
		t.Logf("synchronous=%s keeps %s of 1 rows", level, rows)
		if level == "EXTRA" && rows != "1" {
			t.Error("the last transaction is lost")
		}
	}
}
