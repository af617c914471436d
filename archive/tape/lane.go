// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"slices"
	"time"

	"scoutfs/archive/tape/catalog"
	"scoutfs/archive/tape/library"
	"scoutfs/archive/tape/scsi"
	"scoutfs/base/syncs"
)

// lane appends to one cartridge of a pool at a time. A pool has a lane for each drive that it may
// write with.
type lane struct {
	*writer
	more chan struct{}
	name string // the cartridge that the lane has chosen, or ""; guarded by mu
}

// run asks for a drive whenever the lane has work and a cartridge.
func (l *lane) run() {
	for l.ctx.Err() == nil {
		name := l.choose()
		if name == "" {
			select {
			case <-l.more:
			case <-time.After(watchTime):
			case <-l.ctx.Done():
			}
		} else if err := l.use(l.ctx, name, "write", l.fill); library.IsRefusal(err) {
			l.closeFor(name, err)
		} else if err != nil {
			// Server.use has recorded the failure, so the next choice may be another cartridge.
			syncs.Sleep(l.ctx, 5*time.Second)
		}
	}
}

// closeFor stops the writing to a sound cartridge that takes no more.
func (l *lane) closeFor(name string, refusal error) {
	l.log.Warn("a cartridge is closed for writing, and another one is used", "cartridge", name, "err", refusal)
	l.mu.Lock()
	delete(l.failures, name) // it may still be read
	l.mu.Unlock()
	l.note(name, func(c *catalog.Cartridge) {
		c.IsReadOnly = scsi.IsProtected(refusal) || scsi.IsIncompatible(refusal)
		c.IsFull = c.IsFull || !c.IsReadOnly
	})
}

// choose takes the fullest cartridge of the pool that has room, is at hand, and has no other lane.
// It returns "" if there is none, or if the other lanes keep up with the work.
func (l *lane) choose() string {
	hasWork := l.hasWork()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.name = ""
	var taken []string
	for _, other := range l.lanes {
		if other.name != "" {
			taken = append(taken, other.name)
		}
	}
	var best catalog.Cartridge
	hasRoom := false
	for _, c := range l.catalog.Cartridges() {
		if c.Pool != l.pool || !c.IsWritable() || !l.has(c.Name) {
			continue
		}
		hasRoom = true
		if (best.Name == "" || c.Written > best.Written) && !slices.Contains(taken, c.Name) &&
			l.resting(c.Name) == nil {
			best = c
		}
	}
	if isStuck := hasWork && !hasRoom; !l.isStuck.Swap(isStuck) && isStuck {
		l.log.Warn("a cartridge with room is wanted: insert one, or run 'scoutfs tape label'", "pool", l.pool)
	}
	waiting := int64(0)
	for _, one := range l.queue {
		waiting += one.entry.Size
	}
	if hasWork && waiting >= int64(len(taken))*l.batchBytes()/2 {
		l.name = best.Name
	}
	return l.name
}

// fill writes batches until the turn in the drive is over, the cartridge takes no more, or no
// further work arrives.
func (l *lane) fill(t *library.Turn) error {
	for !t.IsOver() && l.ctx.Err() == nil {
		c := l.catalog.Cartridge(t.Label.Name)
		if c.Pool != l.pool || !c.IsWritable() {
			break
		}
		if l.hasWork() {
			if err := l.writeBatch(t, c); err != nil {
				return err
			}
			if l.catalog.Cartridge(c.Name).IsFull { // the backlog may not have fitted
				l.askForBacklog(0)
			}
		} else if !t.Linger(l.ctx, l.more) {
			break
		}
	}
	return nil
}
