// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// appendCall appends one record with one call.
type appendCall func(record []byte) (int, error)

// appendKind is a way to append. The kernel sends each record in several requests.
type appendKind struct {
	name        string
	size, count int // of the records of each host, with -short
	open        func(t *testing.T, path string) appendCall
}

var appendKinds = []appendKind{
	{"write", 2<<20 + 100, 8, appendInPieces(appender, 1)},
	{"writev", 6000, 150, appendInPieces(appender, 300)},
	{"writev-1024", 1024 * 70, 30, appendInPieces(appender, 1024)},
	{"O_RDWR", 6000, 100, appendInPieces(rdwr|unix.O_APPEND, 300)},
	{"O_DIRECT", 2<<20 + PageSize, 8, appendInPieces(appender|unix.O_DIRECT, 1)},
	{"aio", 2<<20 + PageSize, 8, appendByAIO},
	{"fcntl", 6000, 100, appendAfterFcntl},
	{"fcntl-large", 2<<20 + 100, 8, appendAfterFcntl},
	{"mapped-buffer", 2<<20 + 100, 8, appendFromMapping},
}

func appendInPieces(flags, pieces int) func(*testing.T, string) appendCall {
	return func(t *testing.T, path string) appendCall {
		fd := openFD(t, path, flags)
		return func(record []byte) (int, error) {
			if pieces == 1 {
				return unix.Write(fd, record)
			}
			return unix.Writev(fd, slices.Collect(slices.Chunk(record, len(record)/pieces)))
		}
	}
}

func appendByAIO(t *testing.T, path string) appendCall {
	f := openLog(t, path, appender|unix.O_DIRECT)
	return func(record []byte) (int, error) {
		n, err := AsyncWrite(t, f, record, 0)
		return int(n), err
	}
}

func appendAfterFcntl(t *testing.T, path string) appendCall {
	fd := openFD(t, path, rdwr)
	_, err := unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_APPEND)
	MustSucceed(t, "fcntl", err)
	return func(record []byte) (int, error) { return unix.Write(fd, record) }
}

// appendFromMapping takes each record from a file beside the log, which is not cached. So the call
// needs a further cluster lock between its requests, or the same one.
func appendFromMapping(t *testing.T, path string) appendCall {
	fd := openFD(t, path, appender)
	source, err := os.CreateTemp(filepath.Dir(path), "source")
	MustSucceed(t, "create", err)
	t.Cleanup(func() { source.Close() })
	return func(record []byte) (int, error) {
		from := int(source.Fd())
		if err := errors.Join(Pwrite(from, record, 0), unix.Fadvise(from, 0, 0, unix.FADV_DONTNEED)); err != nil {
			return 0, err
		}
		mapped, err := unix.Mmap(from, 0, len(record), unix.PROT_READ, unix.MAP_SHARED)
		if err != nil {
			return 0, err
		}
		defer unix.Munmap(mapped)
		return unix.Write(fd, mapped)
	}
}

// recordMark is each byte of a record. Its lowest bit names the host.
func recordMark(host, n int) byte { return byte(2 + 2*(n%127) + host) }

// callTimes finds calls that wait for a time limit of the daemon. A busy machine can hold up any
// call, but not one in ten.
type callTimes struct {
	mu         sync.Mutex
	all, stuck int
	longest    time.Duration
}

func (c *callTimes) measure(call func()) {
	began := time.Now()
	call()
	took := time.Since(began)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all++
	c.longest = max(c.longest, took)
	if took > time.Second*Slowness {
		c.stuck++
	}
}

func (c *callTimes) judge(t *testing.T, what string) {
	t.Logf("the longest of %d %s took %v", c.all, what, c.longest.Round(time.Millisecond))
	if c.stuck > 2+c.all/10 {
		t.Errorf("%d of %d %s took over a second", c.stuck, c.all, what)
	}
}

// appendOnBothHosts has both hosts append, and counts the records that are not whole.
func appendOnBothHosts(t *testing.T, p hostPair, kind appendKind, mixed *tally) {
	count := raceRounds(t, 5) * kind.count / 5
	var times callTimes
	var hosts sync.WaitGroup
	var done [2]atomic.Int64
	calls := []appendCall{kind.open(t, p.here+"/log"), kind.open(t, p.there+"/log")}
	for host, call := range calls {
		record := alignedBytes(t, kind.size)
		hosts.Go(func() {
			// The faster host goes on for a while, so that the calls overlap.
			for n := 0; n < count || n < 3*count && done[1-host].Load() < int64(count); n++ {
				copy(record, bytes.Repeat([]byte{recordMark(host, n)}, len(record)))
				times.measure(func() {
					if wrote, err := call(record); wrote != len(record) {
						t.Errorf("appended %d of %d bytes: %v", wrote, len(record), err)
					}
				})
				done[host].Add(1)
			}
		})
	}
	hosts.Wait()
	times.judge(t, "appends")
	got, err := storedBytes(p.there + "/log")
	if want := int(done[0].Load()+done[1].Load()) * kind.size; err != nil || len(got) != want {
		t.Fatalf("the log has %d bytes, want %d: %v", len(got), want, err)
	}
	var next [2]int
	for record := range slices.Chunk(got, kind.size) {
		mixed.add(t, difference(record, bytes.Repeat(record[:1], kind.size)))
		host := int(record[0] % 2)
		if !t.Failed() && record[0] != recordMark(host, next[host]) {
			t.Errorf("record %d of host %d has the mark %d", next[host], host, record[0])
		}
		next[host]++
	}
}

// TestAppendIsOneRecord: two hosts append to one log, and no record has bytes of another.
func TestAppendIsOneRecord(t *testing.T) {
	forHostPairs(t, func(t *testing.T, p hostPair) {
		var mixed tally
		for _, kind := range appendKinds {
			p.run(t, kind.name, func(t *testing.T, p hostPair) {
				MustSucceed(t, "create", CreateEmpty(p.here+"/log"))
				appendOnBothHosts(t, p, kind, &mixed)
			})
		}
		mixed.report(t, "records of two appending hosts are mixed")
	}, NoTurns, "pagecache")
}

// TestAppendBesideOtherCalls: the same holds while both hosts use the log in other ways, and no
// call waits for another one that waits for it.
func TestAppendBesideOtherCalls(t *testing.T) {
	others := map[string]func(path string) error{
		"chmod": func(path string) error { return os.Chmod(path, 0o600) },
		"stat":  func(path string) error { return unix.Stat(path, new(unix.Stat_t)) },
		"rename": func(path string) error {
			return errors.Join(os.Rename(path, path+".1"), os.Rename(path+".1", path))
		},
	}
	forHostPairs(t, func(t *testing.T, p hostPair) {
		var mixed tally
		for name, call := range others {
			for _, kind := range appendKinds {
				if !slices.Contains([]string{"write", "writev", "mapped-buffer"}, kind.name) {
					continue
				}
				kind.count /= 2
				p.run(t, kind.name+"-"+name, func(t *testing.T, p hostPair) {
					MustSucceed(t, "create", CreateEmpty(p.here+"/log"))
					var times callTimes
					defer times.judge(t, "other calls")
					for host, dir := range []string{p.here, p.there} {
						link := fmt.Sprint(dir, "/link", host)
						MustSucceed(t, "link", os.Link(dir+"/log", link))
						defer keepDoing(func() (ok bool) {
							pauseUpTo(5 * time.Millisecond)
							times.measure(func() { ok = NoError(t, name, call(link)) })
							return ok
						})()
					}
					appendOnBothHosts(t, p, kind, &mixed)
				})
			}
		}
		mixed.report(t, "records of two appending hosts are mixed")
	}, "pagecache")
}

// flagCall is a pwritev2 with or without a flag that decides whether it appends.
type flagCall struct {
	name         string
	handle, flag int
	appends      bool
}

// appendsByFlag reports whether the call appends although its WRITEs do not say so.
func (c flagCall) appendsByFlag() bool {
	return c.flag == unix.RWF_APPEND && c.handle&unix.O_APPEND == 0
}

var flagCalls = []flagCall{
	{"RWF_APPEND", rdwr, unix.RWF_APPEND, true},
	{"RWF_APPEND-O_WRONLY", unix.O_WRONLY, unix.RWF_APPEND, true},
	{"RWF_APPEND-O_APPEND", appender, unix.RWF_APPEND, true},
	{"RWF_NOAPPEND", appender, unix.RWF_NOAPPEND, false},
	{"RWF_NOAPPEND-O_RDWR", rdwr | unix.O_APPEND, unix.RWF_NOAPPEND, false},
	{"plain", rdwr, 0, false},
	{"plain-O_APPEND", appender, 0, true},
}

// TestAppendFlags makes such calls after another host has moved the end of the file, or has not.
func TestAppendFlags(t *testing.T) {
	const first = 100
	forHostPairs(t, func(t *testing.T, p hostPair) {
		for _, c := range flagCalls {
			if c.flag == unix.RWF_NOAPPEND && KernelBefore(6, 9) { // the kernel lacks it
				continue
			}
			lengths := []int{4, 6000, 2 << 20}
			if testing.Short() && !c.appendsByFlag() || Emulated {
				lengths = lengths[:2]
			}
			p.run(t, c.name, func(t *testing.T, p hostPair) {
				for _, end := range []int{first, first + 50, first + 2*PageSize, first - 50} {
					for _, off := range []int{2, first, first + 70} {
						for _, n := range lengths {
							what := fmt.Sprintf("%d bytes at %d, after the end has moved to %d", n, off, end)
							NoError(t, what, c.try(p, first, end, off, n))
						}
					}
				}
			})
		}
	}, "pagecache", "nopagecache", loneMount)
}

func (c flagCall) try(p hostPair, first, end, off, n int) error {
	want := bytes.Repeat([]byte{'1'}, first)
	data := make([]byte, n)
	for i := range data {
		data[i] = byte('a' + i%23)
	}
	defer os.Remove(p.here + "/f")
	err := WithFile(p.here+"/f", c.handle|unix.O_CREAT, func(fd int) error {
		err := Pwrite(fd, want, 0)
		if end > first {
			want = append(want, bytes.Repeat([]byte{'2'}, end-first)...)
			grow := func(fd int) error { return Pwrite(fd, want[first:], 0) }
			err = errors.Join(err, WithFile(p.there+"/f", appender, grow))
		} else if end < first {
			want = want[:end]
			err = errors.Join(err, os.Truncate(p.there+"/f", int64(end)))
		}
		return errors.Join(err, c.write(fd, data, off, end != first))
	})
	if c.appends {
		off = end
	}
	want = append(want, make([]byte, max(0, off+n-end))...)
	copy(want[off:], data)
	for _, dir := range []string{p.here, p.there} {
		if err != nil {
			break
		}
		got, readErr := os.ReadFile(dir + "/f")
		err = errors.Join(readErr, difference(got, want))
	}
	return err
}

// write makes the call. If the kernel has a stale end of the file, RWF_APPEND may fail with EINTR
// or be short, and must then work when it is repeated.
func (c flagCall) write(fd int, data []byte, off int, stale bool) error {
	n, err := unix.Pwritev2(fd, [][]byte{data}, int64(off), c.flag)
	if stale && c.appendsByFlag() && n < len(data) && (err == nil || err == unix.EINTR) {
		return c.write(fd, data[max(n, 0):], off, false)
	}
	if n != len(data) {
		return fmt.Errorf("wrote %d of %d bytes: %v", n, len(data), err)
	}
	return nil
}

// TestAppendFlagOnTwoHosts: two hosts append with RWF_APPEND at once, and none overwrites the
// other.
func TestAppendFlagOnTwoHosts(t *testing.T) {
	const size = 40
	forHostPairs(t, func(t *testing.T, p hostPair) {
		p.run(t, "log", func(t *testing.T, p hostPair) {
			count := raceRounds(t, 200)
			var hosts sync.WaitGroup
			for host, dir := range []string{p.here, p.there} {
				fd := openFD(t, dir+"/log", rdwr|unix.O_CREAT)
				hosts.Go(func() {
					for left := count * size; left > 0; pauseUpTo(time.Millisecond) {
						record := bytes.Repeat([]byte{recordMark(host, 0)}, min(left, size))
						n, err := unix.Pwritev2(fd, [][]byte{record}, 0, unix.RWF_APPEND)
						if err != unix.EINTR && !NoError(t, "append", err) {
							return
						}
						left -= max(n, 0)
					}
				})
			}
			hosts.Wait()
			got, err := storedBytes(p.here + "/log")
			for host := range 2 {
				if n := bytes.Count(got, []byte{recordMark(host, 0)}); n != count*size || len(got) != 2*n {
					t.Errorf("%d of %d bytes are from host %d, want %d: %v", n, len(got), host, count*size, err)
				}
			}
		})
	}, "pagecache", "nopagecache")
}
