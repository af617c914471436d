// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"scoutfs/base/syncs"
	"scoutfs/format"
	"scoutfs/txn"
)

// After a crash, changed contents must have a data version that no program has seen with other
// contents. Two rules achieve that (doc/reference/semantics.md#data-version):
//
//   - A program learns only versions that are committed, so that none is given out twice.
//   - Blocks of the committed file are overwritten in place only while no program can have seen the
//     committed version. Otherwise the blocks are exposed: the write goes to new blocks
//     (relocate.go), or it waits for the commit of a new version.

// GetVersion is [Volume.Getattr] for a caller that passes the data version on to a program. If the
// version is not durable yet, GetVersion commits.
func (v *Volume) GetVersion(c *Caller, ino format.Ino) (Attr, error) {
	o := v.start(c)
	defer o.end()
	a, durable, err := o.showVersion(ino)
	if err != nil {
		return Attr{}, err
	}
	o.unlock()
	if !durable {
		if err := v.engine.Commit(&o.wait); err != nil {
			return Attr{}, o.lockError(err)
		}
	}
	return a, nil
}

// showVersion reads the attributes of ino and notes that a program sees the version.
func (o *op) showVersion(ino format.Ino) (a Attr, durable bool, err error) {
	v := o.v
	lk, err := o.acquirePage(ino, format.LockRead)
	if err != nil {
		return a, false, err
	}
	gate := v.versionGate(ino)
	gate.Lock()
	defer gate.Unlock()
	st := &v.stripes[stripeOf(ino)]
	st.Lock() // an overwrite in place that is under way has yet to raise the version
	defer st.Unlock()
	a.Ino = ino
	if err := o.readInode(lk, ino, &a.Inode); err != nil {
		return a, false, err
	}
	o.countPreallocated(lk, &a)
	a.Atime = v.atimes.get(ino, a.Atime)
	if a.Nlink == 0 {
		v.refs.FoundUnlinked(ino)
	}
	return a, !isReg(&a.Inode) || v.versions.see(ino, &a.Inode, v.engine), nil
}

// noteVersions records what a step that has succeeded did to data versions, before its hold ends.
func (o *op) noteVersions() {
	t, seq := &o.v.versions, o.hold.Seq()
	for i := range o.inodes[:o.ninodes] {
		s := &o.inodes[i]
		switch {
		case !isReg(&s.in):
			continue
		case s.fresh:
			t.create(s.ino, seq)
		case s.in.DataVersion != s.old.DataVersion:
			t.raise(s, seq)
		}
		if s.isVersionKnown {
			t.see(s.ino, &s.in, o.v.engine)
		}
	}
}

// versionGate returns the mutex that keeps programs from seeing a version which was committed for a
// write before that write is done. Without it a program that polls the version would starve the
// writer. Writers lock it for reading.
func (v *Volume) versionGate(ino format.Ino) *syncs.RWMutex {
	return &v.versions.gates[stripeOf(ino)%uint16(len(v.versions.gates))]
}

// exposedError is what a step returns that has to overwrite exposed blocks in place.
type exposedError struct {
	s       *inodeEdit
	offline uint64 // blocks of the file when the step decided that it need not wait for them

	change dataChange // what the step has passed to prepareChange
}

func (*exposedError) Error() string { return "volume: a new data version has to be committed first" }

func (s *inodeEdit) exposed() error {
	e := &exposedError{s: s, offline: s.old.OfflineBlocks}
	if s.log != nil {
		e.change = s.log.dataChange
		e.change.waits = waitPages
	}
	return e
}

// changeExposed repeats a change that has failed with e, after the commit of a new version.
func (o *op) changeExposed(kind txn.Kind, fn func() error, e *exposedError) error {
	gate := o.v.versionGate(e.s.ino)
	gate.RLock()
	defer gate.RUnlock()
	for {
		if err := o.commitVersion(kind, e); err != nil {
			return err
		}
		err := o.changeOnce(kind, fn)
		next, ok := err.(*exposedError)
		if !ok {
			return err
		}
		e = next
	}
}

// commitVersion commits a file. It raises the version first, unless the open transaction has
// changed the data already. The commit also takes the checksums from the chunks of the failed step.
func (o *op) commitVersion(kind txn.Kind, e *exposedError) error {
	s, needed := e.s, false
	err := o.changeOnce(kind, func() error {
		// After a release in between, the archive could not stage the file under another version.
		if s.in.OfflineBlocks > e.offline {
			return nil
		}
		if err := o.prepare(s, e.change, true); err != nil {
			return err
		}
		c, exposed := o.v.versions.exposure(s, o.tx.Seq())
		needed = exposed
		hasNewVersion := c.isRaised || c.isUnseen
		if !exposed || hasNewVersion && s.log == nil {
			return nil
		}
		if !hasNewVersion {
			s.in.DataVersion++
		}
		if err := o.recordChange(s, e.change.off); err != nil {
			return err
		}
		return o.writeInode(s)
	})
	if err != nil || !needed {
		return err
	}
	if err := o.v.engine.Commit(&o.wait); err != nil {
		return o.lockError(err)
	}
	return nil
}
