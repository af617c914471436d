// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// Names, also missing ones, and attributes are visible on the other mount at once.
func TestSeenAtOnce(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	Within(t, nodes, CoherenceLimit, func() {
		for _, mode := range []os.FileMode{0o711, 0o750, 0o755} {
			NoError(t, "chmod", os.Chmod(a.Mnt, mode))
			HasMode(t, b.Mnt, mode)
		}
		for i := range 20 {
			name := fmt.Sprint("f", i)
			if _, err := os.Stat(b.On(name)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s before it was made: %v", name, err)
			}
			NoError(t, "write", os.WriteFile(a.On(name), []byte(name), 0o640))
			got, err := os.ReadFile(b.On(name))
			if err != nil || string(got) != name {
				t.Errorf("%s on the other mount: %q %v", name, got, err)
			}
			NoError(t, "chmod", os.Chmod(b.On(name), 0o600))
			NoError(t, "truncate", os.Truncate(b.On(name), 1))
			st, err := os.Stat(a.On(name))
			if err != nil || st.Mode().Perm() != 0o600 || st.Size() != 1 {
				t.Errorf("%s after chmod and truncate on the other mount: %v %v", name, st, err)
			}
			NoError(t, "rename", os.Rename(a.On(name), a.On("g")))
			if _, err := os.Stat(b.On(name)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s after it was renamed: %v", name, err)
			}
			NoError(t, "remove", os.Remove(b.On("g")))
			if _, err := os.Stat(a.On("g")); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("g after it was removed: %v", err)
			}
		}
	})
}

// Writers of the other mount take a lock away while lookups and reads wait for replies all the
// time.
func TestRevokedUnderLookupsAndReads(t *testing.T) {
	t.Run("at once", func(t *testing.T) { revokeUnderLookupsAndReads(t, NewCluster(t, 2, NoTurns), 100) })
	t.Run("after turns", func(t *testing.T) { revokeUnderLookupsAndReads(t, NewCluster(t, 2), 10) })
}

func revokeUnderLookupsAndReads(t *testing.T, nodes []*Volume, rounds int) {
	a, b := nodes[0], nodes[1]
	a.Sh("mkdir d; for i in $(seq 50); do echo $i > d/$i; done")
	Within(t, nodes, CoherenceLimit, func() {
		stop := make(chan struct{})
		var wg sync.WaitGroup
		for n := range 4 {
			wg.Go(func() {
				for i := n; ; i++ {
					select {
					case <-stop:
						return
					default:
					}
					if _, err := os.Stat(a.On(fmt.Sprintf("d/none%d.%d", n, i))); !errors.Is(err, os.ErrNotExist) {
						t.Errorf("stat: %v", err)
						return
					}
					if _, err := os.ReadFile(a.On(fmt.Sprint("d/", 1+i%50))); err != nil {
						t.Errorf("read: %v", err)
						return
					}
				}
			})
		}
		for i := range rounds {
			want := fmt.Sprint("version ", i)
			NoError(t, "write", os.WriteFile(b.On(fmt.Sprint("d/", 1+i%50)), []byte(want), 0o644))
			NoError(t, "write", os.WriteFile(b.On(fmt.Sprint("d/new", i)), []byte(want), 0o644))
			if got, err := os.ReadFile(a.On(fmt.Sprint("d/", 1+i%50))); err != nil || string(got) != want {
				t.Errorf("read %q, want %q: %v", got, want, err)
			}
		}
		close(stop)
		wg.Wait()
	})
}

// A write clears the set-user-id bit, which another mount keeps setting. The kernel has a page
// locked then, and the other mount requests the lock.
func TestPrivilegesGoWhileRevoked(t *testing.T) {
	nodes := NewCluster(t, 2, NoTurns)
	a, b := nodes[0], nodes[1]
	NoError(t, "write", os.WriteFile(a.On("f"), make([]byte, 4096), 0o666))
	Within(t, nodes, CoherenceLimit, func() {
		stop := make(chan struct{})
		var wg sync.WaitGroup
		wg.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
					NoError(t, "chmod", os.Chmod(b.On("f"), 0o666|os.ModeSetuid))
				}
			}
		})
		wg.Go(func() {
			defer close(stop)
			runtime.LockOSThread() // without unlock: the thread ends with its user
			f, err := os.OpenFile(a.On("f"), os.O_RDWR, 0)
			if !NoError(t, "open", err) {
				return
			}
			defer f.Close()
			NoError(t, "setfsuid", unix.Setfsuid(1000))
			for i := range 300 {
				_, err := f.WriteAt([]byte("x"), int64(i))
				NoError(t, "write", err)
			}
		})
		wg.Wait()
	})
}

// Both mounts read a file, so both hold its lock for reading; then both write
// parts of the same pages. The kernel locks a page that it does not have while
// the write waits for the upgrade, and the revocation must not wait for it.
func TestPartialWritesFromBoth(t *testing.T) {
	nodes := NewCluster(t, 2)
	const pages, slots = 8, 64 // records of 64 bytes; even ones are a's, odd ones b's
	want := bytes.Repeat([]byte{'-'}, pages*4096)
	NoError(t, "write", os.WriteFile(nodes[0].On("f"), want, 0o644))
	Within(t, nodes, CoherenceLimit, func() {
		for round := range 10 {
			var wg sync.WaitGroup
			for n, v := range nodes {
				wg.Go(func() {
					f, err := os.OpenFile(v.On("f"), os.O_RDWR, 0)
					if !NoError(t, "open", err) {
						return
					}
					defer f.Close()
					_, err = f.ReadAt(make([]byte, 10), 3*4096)
					NoError(t, "read", err)
					for i := n; i < pages*slots; i += 2 * 7 {
						_, err := f.WriteAt(record(n, round, i), int64(i)*64)
						NoError(t, "write", err)
					}
				})
			}
			for n := range nodes {
				for i := n; i < pages*slots; i += 2 * 7 {
					copy(want[i*64:], record(n, round, i))
				}
			}
			wg.Wait()
			for _, v := range nodes {
				if got, err := os.ReadFile(v.On("f")); err != nil || !bytes.Equal(got, want) {
					t.Fatalf("round %d: contents on %s differ from byte %d on: %v", round, v.Mnt,
						differ(got, want), err)
				}
			}
		}
	})
}

// record is 64 bytes that name their writer.
func record(n, round, i int) []byte { return fmt.Appendf(nil, "%-63d\n", n<<40|round<<20|i) }

// differ is the index of the first difference of two byte slices.
func differ(a, b []byte) int {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}
	return min(len(a), len(b))
}

// mapping is a shared writable mapping of a file's first page on one node. Its
// memory is only touched by system calls: a goroutine that waits in a page fault
// would keep the Go runtime, and so the time limit, from running.
type mapping struct {
	mem []byte
	tmp *os.File // carries words to and from mem
}

func mapFile(t *testing.T, path string) *mapping {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	mem, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	fd, err := unix.MemfdCreate("words", unix.MFD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	m := &mapping{mem: mem, tmp: os.NewFile(uintptr(fd), "words")}
	t.Cleanup(func() {
		m.tmp.Close()
		_ = unix.Munmap(mem)
	})
	return m
}

// store writes word i of the page.
func (m *mapping) store(i int, v uint64) {
	_, err := m.tmp.WriteAt(binary.LittleEndian.AppendUint64(nil, v), 0)
	if err == nil {
		_, err = m.tmp.ReadAt(m.mem[8*i:8*i+8], 0)
	}
	if err != nil {
		panic(err)
	}
}

// load reads word i of the page.
func (m *mapping) load(i int) uint64 {
	b := make([]byte, 8)
	_, err := m.tmp.WriteAt(m.mem[8*i:8*i+8], 8)
	if err == nil {
		_, err = m.tmp.ReadAt(b, 8)
	}
	if err != nil {
		panic(err)
	}
	return binary.LittleEndian.Uint64(b)
}

// Stores through mappings are seen by reads and mappings of the other mount, in
// both directions, again and again through the same mappings.
func TestProperty31_MappedStoresAreCoherent(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	NoError(t, "write", os.WriteFile(a.On("f"), make([]byte, 4096), 0o644))
	// Both kernels cache the page, under a lock for reading, before a program maps it.
	for _, v := range nodes {
		if _, err := os.ReadFile(v.On("f")); err != nil {
			t.Fatal(err)
		}
	}
	ma, mb := mapFile(t, a.On("f")), mapFile(t, b.On("f"))
	Within(t, nodes, CoherenceLimit, func() {
		for i := uint64(1); i <= 50; i++ {
			ma.store(0, i)
			if got := mb.load(0); got != i {
				t.Fatalf("store %d through a's mapping is %d in b's", i, got)
			}
			mb.store(1, i)
			if got := ma.load(1); got != i {
				t.Fatalf("store %d through b's mapping is %d in a's", i, got)
			}
			got, err := os.ReadFile(b.On("f"))
			if err != nil || binary.LittleEndian.Uint64(got) != i || binary.LittleEndian.Uint64(got[8:]) != i {
				t.Fatalf("stores %d: b reads % x %v", i, got[:min(16, len(got))], err)
			}
			ma.store(0, i+1000) // b has reduced a's lock to reading
			if got, err = os.ReadFile(b.On("f")); err != nil || binary.LittleEndian.Uint64(got) != i+1000 {
				t.Fatalf("store %d after the other mount had read: b reads % x %v", i+1000, got[:min(8, len(got))], err)
			}
		}
	})
}

// Two mounts store to different words of one page at the same time; no store is lost.
func TestMappedStoresAtOnce(t *testing.T) {
	nodes := NewCluster(t, 2)
	NoError(t, "write", os.WriteFile(nodes[0].On("f"), make([]byte, 4096), 0o644))
	maps := []*mapping{mapFile(t, nodes[0].On("f")), mapFile(t, nodes[1].On("f"))}
	const last = 200
	Within(t, nodes, CoherenceLimit, func() {
		var wg sync.WaitGroup
		for n, m := range maps {
			wg.Go(func() {
				for i := uint64(1); i <= last; i++ {
					m.store(n, i)
					if got := m.load(n); got != i {
						t.Errorf("mount %d: own store %d reads %d", n, i, got)
						return
					}
					time.Sleep(100 * time.Microsecond)
				}
			})
		}
		wg.Wait()
		for n, m := range maps {
			if x, y := m.load(0), m.load(1); x != last || y != last {
				t.Errorf("mount %d sees %d and %d, want %d", n, x, y, last)
			}
		}
	})
}

// A mount truncates a file that it also stores to through a mapping, while another mount reads
// the file. Until a truncation is answered the kernel writes no page back, and the lock cannot be
// released before the pages are written.
func TestTruncatedWhileMapped(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	NoError(t, "write", os.WriteFile(a.On("f"), make([]byte, 4096), 0o644))
	m := mapFile(t, a.On("f"))
	Within(t, nodes, CoherenceLimit, func() {
		var stop atomic.Bool
		var wg sync.WaitGroup
		wg.Go(func() {
			for i := uint64(0); !stop.Load(); i++ {
				m.store(0, i)
				time.Sleep(3 * time.Millisecond)
			}
		})
		wg.Go(func() {
			for i := int64(0); !stop.Load(); i++ {
				NoError(t, "truncate", os.Truncate(a.On("f"), 4096+i%4000))
				time.Sleep(3 * time.Millisecond)
			}
		})
		for range 200 {
			_, err := os.ReadFile(b.On("f"))
			NoError(t, "read", err)
		}
		stop.Store(true)
		wg.Wait()
	})
}

// A mount reads data that it has just written, while other programs read the same page there and
// another mount takes the lock away. The kernel then drops pages that a write has changed and
// that are not written to the file yet.
func TestOwnWritesWhileRevoked(t *testing.T) {
	nodes := NewCluster(t, 2, NoTurns)
	a, b := nodes[0], nodes[1]
	NoError(t, "write", os.WriteFile(a.On("f"), make([]byte, 4*4096), 0o644))
	Within(t, nodes, CoherenceLimit, func() {
		var stop atomic.Bool
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop.Store(true)
		repeat := func(v *Volume, do func(f *os.File) error) {
			wg.Go(func() {
				f, err := os.OpenFile(v.On("f"), os.O_RDWR, 0)
				if !NoError(t, "open", err) {
					return
				}
				defer f.Close()
				for !stop.Load() && NoError(t, "read or write", do(f)) {
				}
			})
		}
		for range 2 {
			repeat(a, func(f *os.File) error { _, err := f.ReadAt(make([]byte, 8), 4096); return err })
		}
		repeat(b, func(f *os.File) error { _, err := f.WriteAt(make([]byte, 4096), 2*4096); return err })
		f, err := os.OpenFile(a.On("f"), os.O_RDWR, 0)
		if !NoError(t, "open", err) {
			return
		}
		defer f.Close()
		buf := make([]byte, 4096)
		for i, end := uint64(1), time.Now().Add(8*time.Second); time.Now().Before(end); i++ {
			binary.LittleEndian.PutUint64(buf, i)
			_, err := f.WriteAt(buf, 4096)
			NoError(t, "write", err)
			_, err = f.ReadAt(buf, 4096)
			if got := binary.LittleEndian.Uint64(buf); err != nil || got != i {
				t.Errorf("read %d after %d was written: %v", got, i, err)
				return
			}
		}
	})
}

// A reader that follows a growing file sees no zeros in the place of records. The kernel leaves a
// gap of microseconds in which it may (doc/reference/limits.md); then the next read has them.
func TestReadWhileAppended(t *testing.T) {
	nodes := NewCluster(t, 1)
	log := nodes[0].On("log")
	NoError(t, "write", os.WriteFile(log, nil, 0o644))
	Within(t, nodes, CoherenceLimit, func() {
		var stop atomic.Bool
		var size, late atomic.Int64
		defer func() { t.Logf("%d reads were too early", late.Load()) }()
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				r, err := os.Open(log)
				if !NoError(t, "open", err) {
					return
				}
				defer r.Close()
				buf := make([]byte, 8192)
				for !stop.Load() {
					known := size.Load()
					from := max(0, known-4096)
					n, zero := 0, 0
					for range 2 {
						n, _ = r.ReadAt(buf, from)
						if zero = bytes.IndexByte(buf[:n], 0); zero < 0 && from+int64(n) >= known {
							break
						}
						late.Add(1)
					}
					if zero >= 0 || from+int64(n) < known {
						t.Errorf("%d bytes at %d, the first zero at %d, after %d were written", n, from, zero, known)
						stop.Store(true)
					}
				}
			})
		}
		f, err := os.OpenFile(log, os.O_WRONLY|os.O_APPEND, 0)
		NoError(t, "open", err)
		for i, began := 0, time.Now(); i < 1500 && time.Since(began) < 10*time.Second && !stop.Load(); i++ {
			n, err := f.Write(record(0, 0, i))
			NoError(t, "append", err)
			size.Add(int64(n))
		}
		stop.Store(true)
		wg.Wait()
		NoError(t, "close", f.Close())
	})
}

// Appends of two mounts at the same time: every record is there, whole.
func TestAppendsFromBoth(t *testing.T) {
	nodes := NewCluster(t, 2)
	const records = 300
	NoError(t, "write", os.WriteFile(nodes[0].On("log"), nil, 0o644))
	Within(t, nodes, CoherenceLimit, func() {
		var wg sync.WaitGroup
		for n, v := range nodes {
			wg.Go(func() {
				f, err := os.OpenFile(v.On("log"), os.O_RDWR|os.O_APPEND, 0)
				if !NoError(t, "open", err) {
					return
				}
				defer f.Close()
				for i := range records {
					if _, err := f.Write(record(n, 0, i)); !NoError(t, "append", err) {
						return
					}
					if i%10 == 0 { // this kernel's cache has the record just appended
						b, err := os.ReadFile(v.On("log"))
						if err != nil || !bytes.Contains(b, record(n, 0, i)) {
							t.Errorf("mount %d: record %d is not in what it reads: %d bytes, %v", n, i, len(b), err)
						}
					}
				}
			})
		}
		wg.Wait()
		for _, v := range nodes {
			b, err := os.ReadFile(v.On("log"))
			if err != nil || len(b) != len(nodes)*records*64 {
				t.Errorf("%s: %d bytes, want %d: %v", v.Mnt, len(b), len(nodes)*records*64, err)
			}
			next := make([]int, len(nodes))
			for at := 0; at+64 <= len(b); at += 64 {
				var x int
				_, _ = fmt.Sscanf(string(b[at:at+64]), "%d", &x)
				n := x >> 40 & 1
				if !bytes.Equal(b[at:at+64], record(n, 0, next[n])) {
					t.Fatalf("%s: record at %d is %q, want number %d of mount %d", v.Mnt, at, b[at:at+64], next[n], n)
				}
				next[n]++
			}
		}
	})
}

// Many calls of one mount wait for a lock whose release needs requests of the same mount: those
// for pages that were dirtied through mappings.
func TestManyWaitersAndDirtyPages(t *testing.T) {
	nodes := NewCluster(t, 2)
	a, b := nodes[0], nodes[1]
	const files, waiters = 8, 64
	for i := range files {
		NoError(t, "write", os.WriteFile(a.On(fmt.Sprint("f", i)), make([]byte, 4096), 0o644))
	}
	var maps []*mapping
	for i := range files {
		maps = append(maps, mapFile(t, a.On(fmt.Sprint("f", i))))
	}
	Within(t, nodes, CoherenceLimit, func() {
		for round := uint64(1); round <= 5; round++ {
			for i, m := range maps {
				m.store(i, round)
			}
			var wg sync.WaitGroup
			var made atomic.Int32
			for w := range waiters { // on both, so that the lock moves back and forth
				v := nodes[w%2]
				wg.Go(func() {
					if NoError(t, "mkdir", os.Mkdir(v.On(fmt.Sprintf("d%d.%d", round, w)), 0o755)) {
						made.Add(1)
					}
				})
			}
			for i := range files {
				got, err := os.ReadFile(b.On(fmt.Sprint("f", i)))
				if err != nil || binary.LittleEndian.Uint64(got[8*i:]) != round {
					t.Errorf("f%d: the store of round %d is not seen: %v", i, round, err)
				}
			}
			wg.Wait()
			if made.Load() != waiters {
				t.Errorf("%d of %d directories", made.Load(), waiters)
			}
		}
	})
}

// A file that is removed on one mount while another has it open stays readable there, and is
// deleted soon after it is closed.
func TestProperty55_OpenUnlinkedFileStaysReadable(t *testing.T) {
	nodes := NewCluster(t, 2, "orphan_scan_delay_ms=200")
	a, b := nodes[0], nodes[1]
	deleted := func() int64 { return a.Counters("inode_deleted")[0] + b.Counters("inode_deleted")[0] }
	before := deleted()
	NoError(t, "write", os.WriteFile(a.On("f"), []byte("still here"), 0o644))
	f, err := os.Open(b.On("f"))
	if err != nil {
		t.Fatal(err)
	}
	Within(t, nodes, CoherenceLimit, func() {
		NoError(t, "remove", os.Remove(a.On("f")))
		time.Sleep(time.Second) // some scans
		got := make([]byte, 10)
		if _, err := f.ReadAt(got, 0); err != nil || string(got) != "still here" {
			t.Errorf("open file after it was removed elsewhere: %q %v", got, err)
		}
		var st syscall.Stat_t
		if err := syscall.Fstat(int(f.Fd()), &st); err != nil || st.Nlink != 0 {
			t.Errorf("links of the removed file: %d %v", st.Nlink, err)
		}
		if n := deleted(); n != before {
			t.Errorf("%d inodes were deleted while the file was open", n-before)
		}
		NoError(t, "close", f.Close())
		for deleted() == before {
			time.Sleep(20 * time.Millisecond)
		}
	})
}
