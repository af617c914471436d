// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Before Linux 6.16 the kernel copies a dirty page aside when it writes it back, and takes it for
// clean before its WRITE is answered. [Conn.InvalInode] then drops the page at once, although what
// a program has stored there is still on its way. So a revocation has to wait for such WRITEs,
// which the kernel offers no call for.
//
// It queues requests in order. A token, see the type, is queued behind all WRITEs that have begun.
// Loops read one after the other on such kernels, and note what they have read before the next one
// reads. So when the token is read, the WRITEs before it are answered or noted.

// ownPagesMinor is the protocol's minor version from which the kernel waits by itself, that of
// Linux 6.16. Tests change it.
var ownPagesMinor uint32 = 44

const (
	// manyRequests is fewer than the kernel sends at once before it holds WRITEs of pages back,
	// behind which a token does not queue.
	manyRequests = 256
	// syncLimit bounds the wait for a token, which takes microseconds.
	syncLimit = 10 * time.Second
	syncStep  = 50 * time.Microsecond
)

// readNoted reads a request and notes it, in the order in which the kernel has queued them where
// that matters.
func (c *Conn) readNoted(fd int, b *buffers, a *activity) (in [][]byte, done bool) {
	if c.dropsUnwritten.Load() {
		c.reading.Lock()
		defer c.reading.Unlock()
	}
	n, done := c.read(fd, b)
	if n == 0 {
		return nil, done
	}
	in = b.request(n)
	a.begin(in[0])
	return in, false
}

// pageWrite returns the node of a request that writes a page back, otherwise 0.
func pageWrite(in []byte) (node uint64) {
	const writeCache, flagsAt = 1, inHeaderSize + 20
	if len(in) >= headSize && binary.LittleEndian.Uint32(in[4:]) == opWrite && in[flagsAt]&writeCache != 0 {
		return binary.LittleEndian.Uint64(in[16:])
	}
	return 0
}

// isToken reports whether a request is a token that SyncPages waits for, and tells it.
func (c *Conn) isToken(in []byte) bool {
	if binary.LittleEndian.Uint32(in[4:]) != opNotifyReply {
		return false
	}
	if passed, ok := c.tokens.LoadAndDelete(binary.LittleEndian.Uint64(in[8:])); ok {
		close(passed.(chan struct{}))
	}
	return true
}

// SyncPages waits until the WRITEs of pages of some inodes are answered that the kernel has begun.
// They must be regular files that are open, and nothing that these WRITEs need may be held. It
// returns at once on kernels where InvalInode waits for them.
func (c *Conn) SyncPages(nodes []uint64) {
	for c.dropsUnwritten.Load() && len(nodes) > 0 && c.passToken(nodes[0]) {
		if c.awaitWrites(nodes) < manyRequests {
			return
		}
	}
}

// passToken returns when all requests that the kernel has queued are noted. It is false if that
// cannot be known.
func (c *Conn) passToken(node uint64) bool {
	id, passed := uint64(wakeToken)|c.count.Add(1)<<1, make(chan struct{})
	c.tokens.Store(id, passed)
	defer c.tokens.Delete(id)
	var b [32]byte
	binary.LittleEndian.PutUint64(b[0:], id)
	binary.LittleEndian.PutUint64(b[8:], node)
	if err := c.notify(notifyRetrieve, b[:]); err != nil {
		if err != unix.ENOENT && !c.ended.Load() { // the kernel has forgotten the inode, and so has written it
			c.log.Warn("fuse: what programs have stored through mappings may come late to other mounts: "+
				"let them call msync", "dir", c.dir, "err", err)
		}
		return false
	}
	for start := time.Now(); ; {
		select {
		case <-passed:
			return true
		case <-time.After(100 * time.Millisecond):
		}
		if c.ended.Load() {
			return false
		}
		if time.Since(start) > syncLimit {
			c.log.Warn("fuse: the kernel does not answer, so what programs have stored through mappings may come "+
				"late to other mounts: let them call msync", "dir", c.dir)
			return false
		}
	}
}

// awaitWrites waits for noted WRITEs of pages, and returns how many requests of all kinds there
// were.
func (c *Conn) awaitWrites(nodes []uint64) (requests int) {
	type noted struct {
		a      *activity
		unique uint64
	}
	var writes []noted
	c.mu.Lock()
	for a := range c.active {
		if u := a.unique.Load(); u != 0 {
			requests++
			if slices.Contains(nodes, a.page.Load()) {
				writes = append(writes, noted{a, u})
			}
		}
	}
	c.mu.Unlock()
	for _, w := range writes {
		for w.a.unique.Load() == w.unique && !c.ended.Load() {
			time.Sleep(syncStep)
		}
	}
	return requests
}
