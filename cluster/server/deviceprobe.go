// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"sync"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/server/store"
	"scoutfs/format"
)

// probeOff is the last block of the data device before those of files. Nothing is stored there.
const probeOff = int64(format.FirstDataBlkno-1) << format.SmallShift

// deviceProbe tests whether the server's own devices read, write and flush. If all hosts have lost
// a device, no mount is to blame.
type deviceProbe struct {
	mu        sync.Mutex
	running   bool      // guarded by mu
	succeeded time.Time // when the last test ended; zero if it failed; guarded by mu
}

// start begins a test, unless one runs. Stop does not wait for the test, which may hang: it changes
// no byte of the data device, and the store refuses it once the server stops.
func (p *deviceProbe) start(s *Server) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running {
		return
	}
	p.running = true
	go func() {
		err := s.testDevices()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.running, p.succeeded = false, time.Time{}
		if err == nil {
			p.succeeded = time.Now()
		}
	}()
}

func (p *deviceProbe) succeededWithin(d time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.succeeded) < d
}

// testDevices makes a commit, and writes a block of the data device again as it is.
func (s *Server) testDevices() error {
	if err := s.store.Update(s.ctx, func(*store.Hold) error { return nil }); err != nil {
		return err
	}
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(s.o.Data, buf, probeOff); err != nil {
		return err
	}
	if err := s.ctx.Err(); err != nil {
		return err
	}
	if err := block.WriteAt(s.o.Data, buf, probeOff); err != nil {
		return err
	}
	return s.o.Data.Flush()
}
