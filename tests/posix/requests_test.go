// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"fmt"
	"maps"
	"math"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// requestsOf has the FUSE requests that common calls wait for. Each costs more than all the work in
// the daemon, so a change that adds one has to change a row here. TestCounts in tests/sim
// has messages, device I/O and allocations. Requests in brackets are for the directory that the
// last call changed: Linux 6.18 sends them, 7.3 does not.
var requestsOf = []requestRow{
	{"create", "1 CREATE, 1 FLUSH, [1 GETATTR, ]1 LOOKUP", (*requester).create},
	{"unlink", "[1 GETATTR, ]1 UNLINK", (*requester).unlink},
	{"create and write", "1 CREATE, 1 FLUSH, [1 GETATTR, ]1 LOOKUP, 1 WRITE", (*requester).write},
	{"a file of tar -x", "1 CREATE, 1 FLUSH, [1 GETATTR, ]1 GETXATTR, 1 LOOKUP, 3 SETATTR, 1 WRITE",
		(*requester).extract},
	{"1 MiB in lines", "1 CREATE, 1 FLUSH, [1 GETATTR, ]1 LOOKUP, 9 WRITE", (*requester).lines},
	{"stat", "", (*requester).stat},
	{"stat of five components", "", (*requester).walk},
	{"stat of a missing name", "", (*requester).miss},
	{"open and read of a cached file", "1 FLUSH, 1 OPEN", (*requester).read},
	{"ls -l of 100 cached files", "1 OPENDIR", (*requester).list},
	{"release of a written file", "1 FLUSH, 1 IOCTL, 1 OPEN", (*requester).release},
	{"append and fsync", "1 FSYNC, 1 WRITE", (*requester).sync},
	{"a select of SQLite", "4 SETLK", (*requester).query},
	{"100 appends and fsyncs at once", "100 FSYNC, 100 WRITE", (*requester).crowd},
}

// clusterRequestsOf has the same after a second mount has joined.
var clusterRequestsOf = []requestRow{
	{"fstat after another mount took the lock", "1 GETATTR", (*requester).handOver},
	{"create in a directory that mounts use in turn", "1 CREATE, 1 FLUSH, 1 GETATTR, 1 LOOKUP",
		(*requester).contend},
	{"a select of SQLite in a cluster", "2 LOOKUP, 4 SETLK", (*requester).query},
}

type requestRow struct {
	what, want string
	call       func(c *requester, name string)
}

var (
	brackets     = regexp.MustCompile(`\[(.*)\]`)
	lockRequests = regexp.MustCompile(`(, )?\d+ SETLK`)
)

// TestRequests counts with the kernel's tracepoint. It takes the least of some repetitions: the
// kernel may drop caches at any time. The first one does not count, as it starts from the state
// that the row before has left.
func TestRequests(t *testing.T) {
	if KernelBefore(6, 18) {
		t.Skip("the table is for Linux 6.18 and later")
	}
	t.Run("default", func(t *testing.T) { countRequests(t, "locks=auto", "1 FLUSH, ") })
	t.Run("local locks", func(t *testing.T) { countRequests(t, "locks=local", "") })
}

// countRequests checks the table. flush is what a close adds: only file locks need that request.
func countRequests(t *testing.T, options, flush string) {
	runtime.LockOSThread() // threads that share a directory need more requests
	defer runtime.UnlockOSThread()
	trace := NewRequestTrace(t)
	v := NewVolume(t)
	v.Options = options
	nodes := []*Volume{v.Mount(), v.NewPeer(options)}
	c := &requester{t: t, dir: nodes[0].On("dir") + "/", elsewhere: nodes[1].On("dir") + "/", page: make([]byte, 4096)}
	c.ok(os.MkdirAll(c.dir+"many", 0o755))
	for i := range 100 {
		fd := c.open(fmt.Sprint("many/", i), unix.O_CREAT|unix.O_WRONLY|unix.O_APPEND)
		defer unix.Close(fd)
		c.files = append(c.files, fd)
	}
	v.Sh("mkdir -p dir/a/b/c; touch dir/a/b/c/file")
	c.write(".db")
	c.database = c.open("written.db", unix.O_RDWR)
	defer unix.Close(c.database)
	trace.Follow(c.dir)
	c.expect(trace, requestsOf, flush)
	nodes[1].Mount()
	c.ok(os.Mkdir(nodes[0].On("shared"), 0o755))
	for i, v := range nodes {
		fd, err := unix.Open(v.On("shared"), unix.O_PATH|unix.O_CLOEXEC, 0)
		c.ok(err)
		defer unix.Close(fd)
		c.shared[i] = fd
	}
	c.expect(trace, clusterRequestsOf, flush)
}

func (c *requester) expect(trace *RequestTrace, rows []requestRow, flush string) {
	t := c.t
	for _, row := range rows {
		row.want = strings.Replace(row.want, "1 FLUSH, ", flush, 1)
		if flush == "" {
			row.want = lockRequests.ReplaceAllString(row.want, "")
		}
		var least map[string]int
		for i := range 7 {
			got := trace.Count(func() { row.call(c, fmt.Sprint(i)) })
			if i <= 1 {
				least = got
			}
			for op := range least {
				least[op] = min(least[op], got[op])
			}
		}
		var list []string
		for _, op := range slices.Sorted(maps.Keys(least)) {
			if least[op] > 0 {
				list = append(list, fmt.Sprint(least[op], " ", op))
			}
		}
		got := strings.Join(list, ", ")
		t.Logf("%s: %s", row.what, got)
		if got != brackets.ReplaceAllString(row.want, "") &&
			(!KernelBefore(7, 3) || got != brackets.ReplaceAllString(row.want, "$1")) {
			t.Errorf("%s: requests %q, want %q", row.what, got, row.want)
		}
	}
}

// TestMessagesOfAppends counts what the two mounts send for a new page of a file that one of them
// has open. Other messages come between, so it takes the least of some repetitions.
func TestMessagesOfAppends(t *testing.T) {
	if KernelBefore(6, 18) {
		t.Skip("this kernel is told no sizes")
	}
	leader := NewVolume(t).Mount()
	member := leader.NewPeer("").Mount()
	sent := func() int {
		return int(leader.Counters("net_send_messages")[0] + member.Counters("net_send_messages")[0])
	}
	for name, row := range map[string]struct {
		writer, reader *Volume
		want           int
	}{"leader": {leader, member, 1}, "member": {member, leader, 2}} {
		c := &requester{t: t}
		log := c.open(row.writer.On(name), openNew|unix.O_APPEND)
		defer unix.Close(log)
		defer unix.Close(c.open(row.reader.On(name), unix.O_RDONLY))
		least := math.MaxInt
		for range 10 {
			before := sent()
			c.done(unix.Write(log, make([]byte, os.Getpagesize())))
			least = min(least, sent()-before)
		}
		if least != row.want {
			t.Errorf("an append on the %s needs %d messages of mounts, want %d", name, least, row.want)
		}
	}
}

// requester makes bare system calls, since package os and the tools add others that differ between
// versions.
type requester struct {
	t              *testing.T
	dir, elsewhere string // one directory through two mounts
	files          []int
	database       int
	shared         [2]int // another directory, open on both mounts
	page           []byte
}

func (c *requester) ok(err error) {
	c.t.Helper()
	NoError(c.t, "system call", err)
}

func (c *requester) done(_ int, err error) {
	c.t.Helper()
	c.ok(err)
}

func (c *requester) open(name string, flags int) int {
	fd, err := unix.Open(c.dir+name, flags|unix.O_CLOEXEC, 0o644)
	c.ok(err)
	return fd
}

const openNew = unix.O_CREAT | unix.O_EXCL | unix.O_WRONLY

func (c *requester) create(name string) { c.ok(unix.Close(c.open(name, openNew))) }

func (c *requester) unlink(name string) { c.ok(unix.Unlink(c.dir + name)) }

func (c *requester) stat(string) { c.ok(unix.Stat(c.dir+"written0", new(unix.Stat_t))) }

func (c *requester) sync(string) { c.appendSync(c.files[0]) }

func (c *requester) walk(string) { c.ok(unix.Stat(c.dir+"a/b/c/file", new(unix.Stat_t))) }

func (c *requester) miss(string) {
	if err := unix.Stat(c.dir+"missing", new(unix.Stat_t)); err != unix.ENOENT {
		c.t.Errorf("stat of a missing name: %v", err)
	}
}

func (c *requester) write(name string) {
	fd := c.open("written"+name, openNew)
	c.done(unix.Write(fd, c.page))
	c.ok(unix.Close(fd))
}

// lines writes as many lines at once as fit in a buffer of st_blksize.
func (c *requester) lines(name string) {
	const line = 100
	fd := c.open("lines"+name, openNew)
	var st unix.Stat_t
	c.ok(unix.Fstat(fd, &st))
	for part := range slices.Chunk(make([]byte, 1<<20), int(st.Blksize)/line*line) {
		c.done(unix.Write(fd, part))
	}
	c.ok(unix.Close(fd))
}

func (c *requester) extract(name string) {
	fd := c.open("extracted"+name, openNew)
	c.done(unix.Write(fd, c.page))
	c.ok(unix.Futimes(fd, make([]unix.Timeval, 2)))
	c.ok(unix.Fchown(fd, 1, 1))
	c.ok(unix.Fchmod(fd, 0o640))
	c.ok(unix.Close(fd))
}

func (c *requester) read(string) {
	fd := c.open("written0", unix.O_RDONLY)
	c.done(unix.Read(fd, c.page))
	c.ok(unix.Close(fd))
}

// release takes the data version from the one write, as an agent has it from its copy.
func (c *requester) release(name string) {
	fd := c.open("written"+name, unix.O_WRONLY)
	a := format.IocReleaseArgs{Length: uint64(len(c.page)), DataVersion: 1}
	c.done(Ioctl(fd, format.IocRelease, &a))
	c.ok(unix.Close(fd))
}

func (c *requester) list(string) {
	entries, err := os.ReadDir(c.dir + "many")
	c.ok(err)
	if len(entries) == 0 {
		c.t.Error("the listing is empty")
	}
	for _, e := range entries {
		path := c.dir + "many/" + e.Name()
		c.ok(unix.Lstat(path, new(unix.Stat_t)))
		if _, err := unix.Lgetxattr(path, "system.posix_acl_access", nil); err != unix.ENODATA {
			c.t.Errorf("ACL of %s: %v", path, err)
		}
	}
}

func (c *requester) appendSync(fd int) {
	c.done(unix.Write(fd, c.page))
	c.ok(unix.Fsync(fd))
}

func (c *requester) crowd(string) {
	var wg sync.WaitGroup
	for _, fd := range c.files {
		wg.Go(func() { c.appendSync(fd) })
	}
	wg.Wait()
}

// query makes the calls of SQLite for a select outside of a transaction.
func (c *requester) query(string) {
	const pending = 1 << 30
	lock := func(kind int16, start, length int64) {
		c.ok(unix.FcntlFlock(uintptr(c.database), unix.F_SETLK, &unix.Flock_t{Type: kind, Start: start, Len: length}))
	}
	lock(unix.F_RDLCK, pending, 1)
	lock(unix.F_RDLCK, pending+2, 510)
	lock(unix.F_UNLCK, pending, 1)
	c.miss("") // the journal
	c.done(unix.Pread(c.database, c.page[:16], 24))
	c.miss("") // the write-ahead log
	c.ok(unix.Fstat(c.database, new(unix.Stat_t)))
	c.done(unix.Pread(c.database, c.page, 0))
	lock(unix.F_UNLCK, 0, 0)
}

func (c *requester) handOver(string) {
	c.ok(unix.Chmod(c.elsewhere+"many/0", 0o600))
	c.ok(unix.Fstat(c.files[0], new(unix.Stat_t)))
}

func (c *requester) contend(name string) {
	for i, dir := range c.shared {
		fd, err := unix.Openat(dir, fmt.Sprint(name, ".", i), openNew, 0o644)
		c.ok(err)
		c.ok(unix.Close(fd))
	}
}
