// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fuseconn

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/internal/host/mountpoint"
)

// SyncMode says which system calls a mount wants to get as the request SYNCFS. A kernel that offers
// FUSE_HAS_SYNCFS sends both in each mode but NoSync. See doc/reference/limits.md#sync-and-syncfs.
type SyncMode int

const (
	// NoSync asks for none.
	NoSync SyncMode = iota
	// RelaySync asks for sync(2). A request that comes through the relay has the node 0.
	RelaySync
	// BlockSync asks for sync(2) and syncfs(2). The mount has the type fuseblk.SUBTYPE.
	BlockSync
)

const (
	opSyncfs = 50

	initExtended    = 1 << 30        // FUSE_INIT_EXT, in the first word of flags
	initSyncfs      = 1 << (44 - 32) // FUSE_HAS_SYNCFS, in the second
	blockSyncsMinor = 45             // Linux 6.18: fuseblk gets SYNCFS

	// relayed marks the identity of a request of the relay, which counts its requests by itself.
	relayed = 1 << 60
)

var (
	errSyncUnwanted = errors.New("the mount has not asked for it")
	errSyncStarting = errors.New("the mount is starting")
	errSyncOld      = errors.New("it needs Linux 6.18")
	errSyncEnded    = errors.New("the kernel has ended the connection that receives it")
)

// syncState is how a connection learns of sync and syncfs.
type syncState struct {
	mode   SyncMode
	relay  *relay                // nil if there is none
	direct atomic.Bool           // the kernel sends SYNCFS to the mount itself
	absent atomic.Pointer[error] // why no relay is served; nil if one is
}

// Syncs reports whether the handler gets syncfs(2), and why it does not get sync(2), or nil.
func (c *Conn) Syncs() (syncfs bool, noSync error) {
	if c.syncs.direct.Load() {
		return true, nil
	}
	if err := c.syncs.absent.Load(); err != nil {
		return false, *err
	}
	return false, nil
}

func (s *syncState) lack(err error) { s.absent.Store(&err) }

// prepare is called before programs can use the mount, so that none of their calls is missed.
func (s *syncState) prepare(mode SyncMode) {
	s.mode = mode
	switch {
	case mode == NoSync:
		s.lack(errSyncUnwanted)
	case mode == BlockSync:
		s.lack(errSyncOld) // the kernel counts as too old until negotiate has seen its version
	case !s.direct.Load():
		s.lack(errSyncStarting)
		var err error
		if s.relay, err = startRelay(); err != nil {
			s.lack(err)
		}
	}
}

// negotiate adds FUSE_HAS_SYNCFS to the reply to INIT if the kernel offers it.
func (s *syncState) negotiate(request, reply []byte) {
	const inFlags2, outFlags, outFlags2 = inHeaderSize + 16, 12, 32
	le := binary.LittleEndian
	offered := len(request) >= inFlags2+4 && le.Uint32(request[inFlags2:])&initSyncfs != 0
	if offered && s.mode != NoSync {
		le.PutUint32(reply[outFlags:], le.Uint32(reply[outFlags:])|initExtended)
		le.PutUint32(reply[outFlags2:], le.Uint32(reply[outFlags2:])|initSyncfs)
		s.direct.Store(true)
	}
	if s.mode == BlockSync && le.Uint32(request[inHeaderSize+4:]) >= blockSyncsMinor {
		s.direct.Store(true)
	}
}

// EndSyncs must be called after [Conn.Serve] if the mode is [RelaySync], as soon as the last
// changes are durable or lost. From the unmount until then, sync(2) waits.
func (c *Conn) EndSyncs() { c.syncs.close() }

func (s *syncState) close() {
	if s.relay != nil {
		s.relay.close()
	}
}

// serveRelay starts to answer the relay's requests, or closes a relay that is of no use.
func (c *Conn) serveRelay() {
	s := &c.syncs
	switch {
	case s.relay == nil:
	case s.direct.Load():
		s.close()
	case c.Minor() < blockSyncsMinor:
		s.lack(errSyncOld)
		s.close()
	default:
		if err := s.relay.init(c.log); err != nil {
			s.lack(err)
			s.close()
			return
		}
		s.absent.Store(nil)
		go func() {
			<-c.stopped
			_ = s.relay.socket.SetReadDeadline(time.Now()) // fails only if it is closed
		}()
		c.loops.Go(c.relayLoop)
	}
}

// init waits for the relay and answers its first request.
func (r *relay) init(log *slog.Logger) error {
	if err := <-r.ready; err != nil {
		return err
	}
	in := make([]byte, relayBuffer)
	if _, err := r.socket.Read(in); err != nil {
		return fmt.Errorf("read INIT: %w", err)
	}
	version := make([]byte, 64) // a fuse_init_out that asks for nothing
	binary.LittleEndian.PutUint32(version, 7)
	binary.LittleEndian.PutUint32(version[4:], blockSyncsMinor)
	restore, err := mountpoint.LiftTimeLimit(log)
	defer restore()
	if err != nil { // the mount's own INIT has warned of it
		askLongestTimeout(version)
	}
	r.reply(in, 0, version)
	<-r.answered // the kernel has read the limits
	return nil
}

// reply answers a request. If that fails, the relay has ended and nothing waits for the answer.
func (r *relay) reply(request []byte, errno unix.Errno, body []byte) {
	out := binary.LittleEndian.AppendUint32(nil, uint32(outHeaderSize+len(body)))
	out = binary.LittleEndian.AppendUint32(out, -uint32(errno))
	_, _ = r.socket.Write(append(append(out, request[8:16]...), body...))
}

// relayLoop reads the relay's requests until it ends.
func (c *Conn) relayLoop() {
	r, le := c.syncs.relay, binary.LittleEndian
	for {
		in := make([]byte, relayBuffer)
		n, err := r.socket.Read(in)
		if err != nil {
			c.syncs.lack(errSyncEnded)
			if !c.ended.Load() {
				c.log.Warn("fuse: sync no longer commits: run scoutfs upgrade, or mount again", "dir", c.dir,
					"because", errSyncEnded)
			}
			return
		}
		switch le.Uint32(in[4:]) {
		case opSyncfs:
			c.loops.Go(func() {
				c.handleRelayed(in[:n])
				if !c.ended.Load() { // else it was interrupted, and waits for EndSyncs
					r.reply(in, 0, nil) // sync(2) reports no error
				}
			})
		case opInterrupt:
			c.handler.HandleRequest([][]byte{interrupt(le.Uint64(in[inHeaderSize:]) | relayed)},
				[][]byte{make([]byte, page)})
		default:
			r.reply(in, unix.ENOSYS, nil)
		}
	}
}

// handleRelayed gives a SYNCFS of the relay to the handler, after the pause if there is one.
func (c *Conn) handleRelayed(request []byte) {
	in := append([]byte(nil), request...)
	binary.LittleEndian.PutUint64(in[8:], binary.LittleEndian.Uint64(in[8:])|relayed)
	binary.LittleEndian.PutUint64(in[16:], 0)
	a := c.enter(nil)
	defer c.leave(a)
	for {
		a.begin(in)
		_, wait := c.dispatch(c.handler, [][]byte{in}, [][]byte{make([]byte, page)}, a.unique.Load())
		a.end()
		if wait == nil {
			return
		}
		resumed := make(chan struct{})
		wait.Then(func() { close(resumed) })
		<-resumed
	}
}
