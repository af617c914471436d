// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	. "scoutfs/tests/harness"
)

// workloads add the writers and readers of a run. finds is the violation of the planted fault.
var workloads = []struct {
	name, finds string
	add         func(*checker)
}{
	{"append", oldSize, func(c *checker) { c.appends(1, unix.O_APPEND) }},
	{"append-from-all", oldSize, func(c *checker) { c.appends(3, unix.O_APPEND) }},
	{"append-after-cut", oldSize, (*checker).appendsAfterCut},
	{"extend", oldSize, func(c *checker) { c.appends(1, 0) }},
	{"extend-new", oldSize, func(c *checker) { c.appends(1, unix.O_EXCL) }},
	{"truncate", falseZeros, func(c *checker) { c.truncations(0, 0) }},
	{"truncate-new", falseZeros, func(c *checker) { c.truncations(unix.O_EXCL, 0) }},
	{"truncate-far", falseZeros, func(c *checker) { c.truncations(0, 1) }},
	{"truncate-log", falseZeros, func(c *checker) { c.truncations(unix.O_APPEND, 1) }},
	{"overwrite", oldData, func(c *checker) { c.overwrites(false) }},
	{"store", oldData, func(c *checker) { c.overwrites(true) }},
	{"direct", oldData, func(c *checker) { c.bypassingWrites(unix.O_DIRECT) }},
	{"overwrite-new", oldData, func(c *checker) { c.bypassingWrites(unix.O_EXCL) }},
	{"map-the-end", busError, (*checker).mappedEnds},
	{"rename", oldData, (*checker).renames},
	{"replace-dir", oldName, func(c *checker) { c.directories(0) }},
	{"exchange-dir", oldName, func(c *checker) { c.directories(unix.RENAME_EXCHANGE) }},
	{"list", oldListing, (*checker).listings},
	{"list-on", oldListing, (*checker).continuedListings},
}

// appends has writers on the first n mounts, and on each mount two programs that follow the file.
func (c *checker) appends(n, flags int) {
	const size = 64 // of a record
	var begun, done atomic.Int64
	counts := make([]int, n)
	for w := range n {
		fd := c.open(w, unix.O_WRONLY|flags)
		c.writers = append(c.writers, func(wrong bool) {
			var b []byte
			for range 3 { // some appends cross the end of a page
				b = append(b, record(w, 0, counts[w])...)
				counts[w]++
			}
			begun.Add(3 * size)
			if !wrong {
				_, err := unix.Write(fd, b)
				c.ok("append", err)
			}
			done.Add(3 * size)
		})
	}
	for i := range 2 * len(c.dirs) {
		m := i % len(c.dirs)
		fd, buf, at, next := c.open(m, unix.O_RDONLY), make([]byte, 64<<10), int64(0), make([]int, n)
		c.readers = append(c.readers, func() {
			var st unix.Stat_t
			if want := done.Load(); rand.N(8) == 0 && c.ok("fstat", unix.Fstat(fd, &st)) && st.Size < want {
				c.violation(oldSize, "mount %d: fstat says %d of %d bytes", m, st.Size, want)
			}
			for got := len(buf); got == len(buf); {
				want, ok := done.Load(), false
				if got, ok = c.read(m, fd, buf, at, func() bool { return begun.Load() != want }); !ok {
					if end := at + int64(got); end > begun.Load()+PageSize { // no race explains that
						c.violation(falseZeros, "mount %d: a read ends at %d, far behind the file's end", m, end)
					}
					return
				}
				if end := at + int64(got); got < len(buf) && end < want {
					c.violation(oldSize, "mount %d: a read ends at %d of %d bytes", m, end, want)
				}
				for b := buf[:got]; len(b) >= size; b, at = b[size:], at+size {
					w := 0
					for w < n && !bytes.Equal(b[:size], record(w, 0, next[w])) {
						w++
					}
					if w == n {
						c.violation(wrongBytes, "mount %d: %q at %d after the records %v", m, b[:size], at, next)
						return
					}
					next[w]++
				}
			}
		})
	}
}

// appendsAfterCut has another mount empty the file before the appends begin, as logrotate does.
func (c *checker) appendsAfterCut() {
	c.appends(1, unix.O_APPEND)
	c.resize(1 << 20)
	c.ok("truncate", unix.Truncate(c.path(1), 0))
}

// truncations has one writer that cuts a file and extends it again, and two readers on each mount.
// It writes on the first mount, and cuts on the mount cutter.
func (c *checker) truncations(flags, cutter int) {
	var begun, done, size atomic.Int64
	w, fill := c.open(0, unix.O_WRONLY|flags), bytes.Repeat([]byte{'x'}, 40000)
	c.writers = append(c.writers, func(wrong bool) {
		n := size.Load()
		begun.Add(1)
		switch {
		case wrong:
			c.ok("truncate", unix.Ftruncate(w, 0))
			n = 1 << 20
			c.ok("truncate", unix.Ftruncate(w, n))
		case n > 20000:
			n = rand.Int64N(n)
			c.ok("truncate", unix.Truncate(c.path(cutter), n))
		default:
			written, err := unix.Pwrite(w, fill[:1+rand.N(len(fill))], n)
			c.ok("write", err)
			n += int64(written)
		}
		size.Store(n)
		done.Add(1)
	})
	for i := range 2 * len(c.dirs) {
		m := i % len(c.dirs)
		fd, buf := c.open(m, unix.O_RDONLY), make([]byte, 64<<10)
		c.readers = append(c.readers, func() {
			version := done.Load()
			want, off, b := size.Load(), 4096*rand.Int64N(6), buf[:4096<<rand.N(5)]
			changed := func() bool { return begun.Load() != version }
			n, ok := c.read(m, fd, b, off, changed)
			if ok && !changed() && int64(n) != min(int64(len(b)), max(0, want-off)) {
				c.violation(oldSize, "mount %d: %d of %d bytes at %d of %d", m, n, len(b), off, want)
			}
		})
	}
}

// overwrites has each mount count in its own byte of one page, by writes or by stores. A byte
// cannot be read in part. All read in both ways.
func (c *checker) overwrites(mapped bool) {
	const places = 1000 // of each mount: one for each count, until they are used again
	c.ok("write", os.WriteFile(c.path(0), make([]byte, 4096), 0o644))
	place := func(m int, n int64) (at int, value byte) { return m*places + int(n%places), byte(1 + n/places) }
	done := make([]atomic.Int64, len(c.dirs))
	for m := range c.dirs {
		w, r, writer, reader := c.open(m, unix.O_RDWR), c.open(m, unix.O_RDONLY), c.memory(), c.memory()
		page, err := unix.Mmap(w, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if !c.ok("mmap", err) {
			return
		}
		c.atEnd = append(c.atEnd, func() { c.ok("munmap", unix.Munmap(page)) })
		c.writers = append(c.writers, func(wrong bool) {
			at, value := place(m, done[m].Load()+1)
			if !wrong && mapped {
				c.ok("store", writer.copy(page[at:at+1], []byte{value}))
			} else if !wrong {
				_, err := unix.Pwrite(w, []byte{value}, int64(at))
				c.ok("write", err)
			}
			done[m].Add(1)
		})
		c.readers = append(c.readers, func() {
			from, got := rand.N(len(done)), []byte{0}
			n := done[from].Load()
			at, want := place(from, n)
			var err error
			if rand.N(2) == 0 {
				err = reader.copy(got, page[at:at+1])
			} else {
				_, err = unix.Pread(r, got, int64(at))
			}
			if c.ok("read", err) && n > 0 && got[0] != want && done[from].Load() < n+places-1 {
				c.violation(oldData, "mount %d: byte %d is %d, not %d", m, at, got[0], want)
			}
		})
	}
}

// bypassingWrites has one writer that fills the blocks of a file in turn, past the page cache. Each
// mount reads the newest one through its pages, and with O_DIRECT. It also reads the next one, so
// that pages are filled during their write.
func (c *checker) bypassingWrites(flags int) {
	const blocks = 16
	var done atomic.Int64
	w := c.open(0, unix.O_WRONLY|flags)
	c.ok("truncate", unix.Ftruncate(w, blocks*PageSize))
	c.writers = append(c.writers, func(wrong bool) {
		if n := done.Load() + 1; !wrong {
			c.ok("write", Pwrite(w, Stamped(uint64(n), PageSize), int(n%blocks)*PageSize))
		}
		done.Add(1)
	})
	for i := range 2 * len(c.dirs) {
		fd, buf := c.open(i/2, unix.O_RDONLY|i%2*unix.O_DIRECT), block.AlignedBuf(PageSize)
		c.atEnd = append(c.atEnd, func() { block.FreeBuf(buf) })
		c.readers = append(c.readers, func() {
			n := done.Load()
			_, err := unix.Pread(fd, buf, n%blocks*PageSize)
			if c.ok("read", err) && !bytes.Equal(buf, Stamped(uint64(n), PageSize)) && done.Load() < n+blocks-1 {
				c.violation(oldData, "reader %d: %x after write %d", i, buf[:8], n)
			}
			_, err = unix.Pread(fd, buf, (n+1)%blocks*PageSize)
			c.ok("read", err)
		})
	}
}

// mappedEnds has one writer that extends a file in all ways. On each mount, one reader maps the end
// that fstat reports, and one the end that the writer has published.
func (c *checker) mappedEnds() {
	const step = 3000
	var done atomic.Int64
	w, appender, fill := c.open(0, unix.O_WRONLY), c.open(0, unix.O_WRONLY|unix.O_APPEND),
		bytes.Repeat([]byte{'x'}, step)
	const ways = 4
	c.writers = append(c.writers, func(wrong bool) {
		var err error
		switch size := done.Load(); {
		case wrong:
			done.Add(step)
		case size/step%ways == 0:
			_, err = unix.Pwrite(w, fill, size)
		case size/step%ways == 1:
			_, err = unix.Write(appender, fill)
		case size/step%ways == 2:
			err = unix.Ftruncate(w, size+step)
		default:
			err = unix.Fallocate(w, 0, size, step)
		}
		c.ok("extend", err)
		done.Add(step)
	})
	for i := range 2 * len(c.dirs) {
		m, asks := i/2, i%2 == 0
		fd, reader := c.open(m, unix.O_RDONLY), c.memory()
		c.readers = append(c.readers, func() {
			finished := done.Load()
			st := unix.Stat_t{Size: finished}
			if asks && !c.ok("fstat", unix.Fstat(fd, &st)) || st.Size == 0 {
				return
			}
			last, got := st.Size-1, []byte{0}
			page, err := unix.Mmap(fd, last&^4095, 4096, unix.PROT_READ, unix.MAP_SHARED)
			if !c.ok("mmap", err) {
				return
			}
			if err := reader.copy(got, page[last%4096:][:1]); err != nil {
				c.violation(busError, "mount %d: byte %d, after fstat: %t: %v", m, last, asks, err)
			} else if isData := last/step%ways < 2; isData != (got[0] == 'x') {
				c.violation(wrongBytes, "mount %d: byte %d is %d, after fstat: %t, with %d finished",
					m, last, got[0], asks, finished)
			}
			c.ok("munmap", unix.Munmap(page))
		})
	}
}

// renames replaces a file from each mount in turn. It always exists, and is whole.
func (c *checker) renames() {
	var done atomic.Uint64
	body := func(v uint64) []byte { return bytes.Repeat(binary.LittleEndian.AppendUint64(nil, v), 1+int(v%700)) }
	c.ok("write", os.WriteFile(c.path(0), body(0), 0o644))
	c.writers = append(c.writers, func(wrong bool) {
		v := done.Load() + 1
		if path := c.path(int(v / 4)); !wrong && c.ok("write", os.WriteFile(path+".new", body(v), 0o644)) {
			c.ok("rename", unix.Rename(path+".new", path))
		}
		done.Store(v)
	})
	for m := range c.dirs {
		buf := make([]byte, 8192)
		c.readers = append(c.readers, func() {
			want := done.Load()
			fd, err := unix.Open(c.path(m), unix.O_RDONLY|unix.O_CLOEXEC, 0)
			if !c.ok("open", err) {
				return
			}
			defer unix.Close(fd)
			n, err := unix.Read(fd, buf)
			if !c.ok("read", err) {
				return
			}
			if v := binary.LittleEndian.Uint64(buf); !bytes.Equal(buf[:n], body(v)) {
				c.violation(wrongBytes, "mount %d: %d bytes of version %d", m, n, v)
			} else if v < want {
				c.violation(oldData, "mount %d: version %d after %d", m, v, want)
			}
		})
	}
}

// directories replaces a directory by one from another parent, whose owner is its version. Each
// reader keeps the last one open, so that the kernel cannot forget it, and lists the parent at
// times.
func (c *checker) directories(flags uint) {
	var done atomic.Uint32
	c.ok("mkdir", os.MkdirAll(c.path(0)+"/d", 0o755))
	c.ok("mkdir", os.MkdirAll(c.path(0)+"/from", 0o755))
	c.writers = append(c.writers, func(wrong bool) {
		v := done.Load() + 1
		top := c.path(int(v / 64)) // a mount lends no names for a second after its own rename
		next := fmt.Sprint(top, "/from/", v)
		if !wrong && c.ok("mkdir", unix.Mkdir(next, 0o755)) && c.ok("chown", unix.Chown(next, int(v), 0)) {
			c.ok("rename", unix.Renameat2(unix.AT_FDCWD, next, unix.AT_FDCWD, top+"/d", flags))
		}
		done.Store(v)
	})
	for m := range 2 * len(c.dirs) {
		last, calls := -1, 0
		c.atEnd = append(c.atEnd, func() { unix.Close(last) })
		c.readers = append(c.readers, func() {
			want := done.Load()
			fd, err := unix.Open(c.path(m)+"/d", unix.O_PATH|unix.O_CLOEXEC, 0)
			if !c.ok("open", err) {
				return
			}
			unix.Close(last)
			last = fd
			var st unix.Stat_t
			if c.ok("fstat", unix.Fstat(fd, &st)) && st.Uid < want {
				c.violation(oldName, "mount %d: version %d after %d", m%len(c.dirs), st.Uid, want)
			}
			calls++
			if calls%64 == 0 {
				_, err := os.ReadDir(c.path(m))
				c.ok("list", err)
			}
		})
	}
}

// listings has one writer that adds a name to a directory and removes the one before, from each
// mount in turn. One reader on each mount opens the directory each time, and another rewinds it.
func (c *checker) listings() {
	var begun, done atomic.Int64
	name := func(m int, n int64) string { return fmt.Sprint(c.path(m), "/", n) }
	c.ok("mkdir", os.MkdirAll(name(0, 0), 0o755))
	c.writers = append(c.writers, func(wrong bool) {
		if n := begun.Add(1); !wrong {
			c.ok("mkdir", unix.Mkdir(name(int(n/4), n), 0o755))
			c.ok("rmdir", unix.Rmdir(name(int(n/4), n-1)))
		}
		done.Add(1)
	})
	list := func(fd int) error {
		n := done.Load()
		names, err := namesFrom(fd, 0)
		if slices.Contains(names, fmt.Sprint(n-1)) ||
			begun.Load() == n && !slices.Equal(names, []string{fmt.Sprint(n)}) {
			c.violation(oldListing, "%v after step %d", names, n)
		}
		return err
	}
	fd := c.closeAtEnd(unix.Open(c.path(2), unix.O_RDONLY|unix.O_CLOEXEC, 0))
	c.readers = append(c.readers, func() { c.ok("list", list(fd)) })
	for m := range c.dirs {
		c.readers = append(c.readers, func() { c.ok("list", WithFile(c.path(m), unix.O_RDONLY, list)) })
	}
}

// continuedListings renames the only entry of a directory, and then lists from the offset behind
// "..", as a server for NFS does. The kernel checks its cached listing only at offset 0, so no
// other reader may run. The writer lists before and after the change, with one handle or with two.
func (c *checker) continuedListings() {
	name := func(m, n int) string { return fmt.Sprint(c.path(m), "/", n) }
	n := 0
	from := func(offset int64) func(fd int) error {
		return func(fd int) error {
			names, err := namesFrom(fd, offset)
			c.reads.Add(1)
			if !slices.Equal(names, []string{fmt.Sprint(n)}) {
				c.violation(oldListing, "%v from %d on after step %d", names, offset, n)
			}
			return err
		}
	}
	c.ok("mkdir", os.MkdirAll(name(0, 0), 0o755))
	c.writers = append(c.writers, func(wrong bool) {
		dir, writer := c.path(n/6), n/2
		change := func() {
			if n++; !wrong {
				c.ok("rename", unix.Rename(name(writer, n-1), name(writer, n)))
			}
		}
		c.ok("list", WithFile(dir, unix.O_RDONLY, from(0)))
		if n%2 == 0 || dir == c.path(writer) { // POSIX lets an open directory miss a change
			change()
		} else {
			c.ok("list", WithFile(dir, unix.O_RDONLY, func(fd int) error {
				c.ok("list", from(0)(fd))
				change()
				names, err := namesFrom(fd, 2) // it leaves out names that are newer than its start
				if slices.Contains(names, fmt.Sprint(n-1)) {
					c.violation(oldListing, "%v in an open directory after step %d", names, n)
				}
				return err
			}))
		}
		c.ok("list", WithFile(dir, unix.O_RDONLY, from(2)))
	})
}
