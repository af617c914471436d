// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"scoutfs/base/stats"
)

// opOffline stands for all requests that were deferred. They wait for an archive, maybe for
// hours, and would hide the latency of their operation.
const opOffline = 63

// opNames are the names of operations by opcode. All others count as the first one.
var opNames = [opOffline + 1]string{
	0: "other", 1: "lookup", 2: "forget", 3: "getattr", 4: "setattr", 5: "readlink", 6: "symlink", 8: "mknod",
	9: "mkdir", 10: "unlink",
	11: "rmdir", 12: "rename", 13: "link", 14: "open", 15: "read", 16: "write", 17: "statfs", 18: "release",
	20: "fsync", 21: "setxattr",
	22: "getxattr", 23: "listxattr", 24: "removexattr", 25: "flush", 27: "opendir", 28: "readdir",
	29: "releasedir", 30: "fsyncdir", 34: "access", 35: "create", 39: "ioctl", 42: "forget", 43: "fallocate",
	44: "readdir", 45: "rename", 46: "lseek", 47: "copy_file_range", 50: "syncfs", 51: "tmpfile", 52: "getattr",
	53: "copy_file_range", opOffline: "offline",
}

// statShards is how many copies of the counters there are, so that CPUs seldom share one.
const statShards = 16

// Stats counts and times requests, from their arrival in the daemon until their reply is ready.
// The zero value is ready, and safe for concurrent use.
type Stats struct {
	shards  [statShards][len(opNames)]usage
	callers atomic.Pointer[callerTable] // nil unless [Stats.Callers] was called a moment ago
}

// Measure makes the connection count its requests in s. It is called before Serve.
func (c *Conn) Measure(s *Stats) { c.stats = s }

// Waiting is how many requests are deferred now.
func (c *Conn) Waiting() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waiting)
}

// Usage is the sum of some requests.
type Usage struct {
	stats.Counts
	Read    uint64 `json:"read_bytes"`
	Written uint64 `json:"written_bytes"`
}

// Add adds other requests.
func (u *Usage) Add(o Usage) {
	u.Counts.Add(o.Counts)
	u.Read, u.Written = u.Read+o.Read, u.Written+o.Written
}

type usage struct {
	read, written atomic.Uint64
	times         stats.Histogram
}

func (u *usage) add(op, bytes uint32, d time.Duration) {
	u.times.Observe(d)
	switch op {
	case opRead:
		u.read.Add(uint64(bytes))
	case opWrite:
		u.written.Add(uint64(bytes))
	}
}

func (u *usage) snapshot() Usage { return Usage{u.times.Counts(), u.read.Load(), u.written.Load()} }

// Operations returns the requests so far by operation, without operations that had none.
func (s *Stats) Operations() map[string]Usage {
	all := make(map[string]Usage)
	for op, name := range opNames {
		sum := all[name]
		for i := range s.shards {
			sum.Add(s.shards[i][op].snapshot())
		}
		if sum.Count() > 0 {
			all[name] = sum
		}
	}
	return all
}

// span is a request that is being timed.
type span struct {
	start      time.Duration // counted from statsEpoch; 0: no request is being timed
	op, thread uint32
	deferred   bool
}

// statsEpoch is the zero of spans. time.Since reads one clock, time.Now two.
var statsEpoch = time.Now()

// begin starts to time a request, unless that has begun: a request is handled again after it was
// deferred, or when its transfer failed. s may be nil.
func (s *Stats) begin(sp *span, header []byte) {
	if s != nil && sp.start == 0 && len(header) >= inHeaderSize {
		*sp = span{
			start: time.Since(statsEpoch) | 1, op: binary.LittleEndian.Uint32(header[4:]),
			thread: binary.LittleEndian.Uint32(header[32:]),
		}
	}
}

// LeaveOut keeps requests that only wait for an event out of the [Stats]. It is called before
// Serve.
func (c *Conn) LeaveOut(isIdle func(in [][]byte) bool) { c.isIdle = isIdle }

func (c *Conn) dropIdle(sp *span, in [][]byte) {
	if c.isIdle != nil && c.isIdle(in) {
		sp.start = 0
	}
}

// end counts a request whose reply has n bytes, of which payload has those after the header.
func (s *Stats) end(sp *span, shard uint32, n int, payload []byte) {
	if sp.start == 0 {
		return
	}
	d, op, bytes := time.Since(statsEpoch)-sp.start, sp.op, uint32(max(n-outHeaderSize, 0))
	if op == opWrite && bytes > 0 {
		bytes = binary.LittleEndian.Uint32(payload)
	}
	sp.start = 0
	if sp.deferred {
		op = opOffline
	} else if op >= opOffline || opNames[op] == "" {
		op = 0
	}
	s.shards[shard%statShards][op].add(sp.op, bytes, d)
	if t := s.callers.Load(); t != nil {
		t.of(sp.thread, time.Since(statsEpoch)).add(sp.op, bytes, d)
	}
}
