// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume

import (
	"math"
	"strconv"
	"syscall"

	"scoutfs/alloc"
	"scoutfs/cluster/lock"
	"scoutfs/format"
)

// An inode counts for its project if it has the project's usage xattr. The xattr changes in the
// same transaction as the extents, so the total is right after any crash.
// See doc/reference/semantics.md#project-limits.

const (
	// countedIDs is where the xattr ids of an inode continue when it is first counted. So the inode
	// shows whether it can have a usage xattr, and no other inode pays for a lookup.
	countedIDs = markedIDs / 2

	// maxAdoptedExtents is how many extents a rename adds up, while commits wait for it.
	maxAdoptedExtents = 4096
)

// projectOp is the part of an operation that counts the usage of projects and keeps their limits.
// Each attempt of a change calls lock before its hold, settle within it, and unlocked after it.
type projectOp struct {
	op       *op
	rules    *quotaSet  // nil until the operation has needed them
	totals   *lock.Lock // held during a change that may alter the usage of a project
	recounts bool       // the operation may begin to count an inode for a project
	charges  []charge   // what the running change adds to each account
}

// reset forgets what was decided under the locks that the operation has released.
func (p *projectOp) reset() {
	p.rules = nil
	p.recounts = false
}

func mayBeCounted(in *format.Inode) bool { return in.Proj != 0 && in.NextXattrID >= countedIDs }

func (set *quotaSet) hasProject(id uint64) bool {
	_, ok := set.projects[id]
	return ok
}

// mayCharge reports whether the next change may alter the usage of a project.
func (p *projectOp) mayCharge() bool {
	for i := range p.op.inodes[:p.op.ninodes] {
		if s := &p.op.inodes[i]; !s.fresh && mayBeCounted(&s.old) {
			return true
		}
	}
	return p.recounts
}

// useRules takes the limits from the quota rules that the operation has read.
func (p *projectOp) useRules(set *quotaSet) { p.rules = set }

// loadRules sets p.rules. It does not keep their lock: pages must be written back while a change of
// the rules waits for operations that in turn wait for these pages.
func (p *projectOp) loadRules() error {
	if p.rules != nil {
		return nil
	}
	if set := p.op.v.quota.Load(); set != nil && set.known {
		p.rules = set
		return nil
	}
	defer p.op.releaseFrom(p.op.nlocks)
	_, err := p.op.quotaRules()
	return err
}

// lock gets the limits and the lock of the totals, if the next change may need them.
func (p *projectOp) lock() (err error) {
	if !p.mayCharge() {
		return nil
	}
	if err := p.loadRules(); err != nil {
		return err
	}
	p.totals, err = p.op.acquire(lock.Totl(), format.LockWriteOnly)
	return err
}

// covered reports whether what lock has acquired suffices for the inodes as they are now.
func (p *projectOp) covered() bool { return p.totals != nil || !p.mayCharge() }

// unlocked notes that the operation has released the lock of the totals.
func (p *projectOp) unlocked() { p.totals = nil }

// usageOf returns the bytes with which s counts for its project, if it does.
func (p *projectOp) usageOf(s *inodeEdit) (bytes int64, isCounted bool, err error) {
	if !mayBeCounted(&s.in) {
		return 0, false, nil
	}
	return p.bytesIn(s, format.ProjectUsageXattr(s.in.Proj))
}

// bytesIn returns the value of a usage xattr.
func (p *projectOp) bytesIn(s *inodeEdit, name string) (bytes int64, exists bool, _ error) {
	x, val, err := p.op.findXattr(s.lk, s.ino, name)
	if err == errNoAttr {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	n, err := totlValue(val, x.valLen)
	return int64(n), true, err
}

// storeUsage sets a usage xattr, or removes it if val is nil.
func (p *projectOp) storeUsage(s *inodeEdit, name string, val []byte) error {
	if p.totals == nil { // the inode was counted after its deletion had begun
		return syscall.EAGAIN
	}
	tags, err := parseTagged(name)
	if err != nil {
		return err
	}
	_, err = p.op.storeXattr(s, &xattrChange{name: name, val: val, tags: tags, totl: p.totals})
	return err
}

// setUsage makes s count for its project. If it did not before, the caller stores the inode.
func (p *projectOp) setUsage(s *inodeEdit, bytes int64) error {
	s.in.NextXattrID = max(s.in.NextXattrID, countedIDs)
	if s.in.OfflineBlocks != 0 || s.old.OfflineBlocks != 0 {
		if _, err := p.setOffline(s, offlineBytes(&s.in)); err != nil {
			return err
		}
	}
	return p.storeUsage(s, format.ProjectUsageXattr(s.in.Proj), strconv.AppendInt(nil, bytes, 10))
}

// chargeBlocks adds to the usage of s what w changes.
func (p *projectOp) chargeBlocks(s *inodeEdit, w *window) error {
	if !mayBeCounted(&s.in) {
		return nil
	}
	added := mappedBytes(w.cur...) - mappedBytes(w.old...)
	if added == 0 && s.in.OfflineBlocks == s.old.OfflineBlocks {
		return nil
	}
	bytes, isCounted, err := p.usageOf(s)
	if !isCounted || err != nil {
		return err
	}
	return p.setUsage(s, max(bytes+added, 0)) // the original may have added blocks
}

func mappedBytes(extents ...Extent) (n int64) {
	for i := range extents {
		if e := &extents[i]; e.mapped() {
			n += int64(e.Blocks) << format.SmallShift
		}
	}
	return n
}

// sumExtents returns the bytes of the data blocks of s. EXDEV if it has more than limit extents.
func (p *projectOp) sumExtents(s *inodeEdit, limit int) (bytes int64, err error) {
	for b := uint64(0); isReg(&s.in); limit-- {
		e, err := p.op.nextExtent(p.op.v.engine, s.lk, s.ino, b)
		switch {
		case notFound(err):
			return bytes, nil
		case err != nil:
			return 0, err
		case limit == 0:
			return 0, syscall.EXDEV
		}
		bytes, b = bytes+mappedBytes(e), e.end()
	}
	return 0, nil
}

// limiting returns the project that s counts for, or 0 if there is none that has rules.
func (p *projectOp) limiting(s *inodeEdit) (uint64, error) {
	if !mayBeCounted(&s.in) || !p.rules.hasProject(s.in.Proj) {
		return 0, nil
	}
	if _, isCounted, err := p.usageOf(s); !isCounted || err != nil {
		return 0, err
	}
	return s.in.Proj, nil
}

// alloc is allocData within the limit of a project, which is 0 if no limit applies.
func (p *projectOp) alloc(project uint64, at alloc.Place, want uint64) (format.Blkno, uint64, error) {
	if project == 0 {
		return p.op.allocData(at, want)
	}
	bytes, err := p.reserveBlocks(project, int64(want)<<format.SmallShift)
	if err != nil {
		return 0, 0, err
	}
	blkno, got, err := p.op.allocData(at, uint64(bytes)>>format.SmallShift)
	unused := bytes - int64(got)<<format.SmallShift
	p.unreserve(accountKey{project, projectBytes}, unused)
	p.unreserve(accountKey{project, projectTotal}, unused)
	return blkno, got, err
}

// reserveAll sets aside room for bytes and inodes in a project, or fails with EDQUOT.
func (p *projectOp) reserveAll(project uint64, bytes, inodes int64) error {
	for of, n := range [...]int64{projectBytes: bytes, projectInodes: inodes, projectTotal: bytes} {
		if _, err := p.reserve(accountKey{project, resource(of)}, n, n); err != nil {
			return err
		}
	}
	return nil
}

// isRecall reports whether a stage may exceed a limit. Archive software must always be able to
// bring a file back, but users can stage any data to their own files.
func (p *projectOp) isRecall(isStage bool) bool { return isStage && p.op.c.Has(CapSysAdmin) }

// reserveMove sets aside room for blocks that move into a file.
func (p *projectOp) reserveMove(m *moving, e Extent) error {
	to, err := p.limiting(m.to)
	if to == 0 || err != nil || p.isRecall(m.Stage) {
		return err
	}
	if from, err := p.limiting(m.from); from == to || err != nil {
		return err
	}
	return p.reserveAll(to, mappedBytes(e), 0)
}

// inherit counts the new inode s if its directory is counted.
func (p *projectOp) inherit(dir, s *inodeEdit) error {
	if _, isCounted, err := p.usageOf(dir); !isCounted || err != nil {
		return err
	}
	s.in.Proj = dir.in.Proj
	if err := p.reserveInode(s.in.Proj, s, 0); err != nil {
		return err
	}
	return p.setUsage(s, 0)
}

// prepareRecreate comes after op.mayCreate, and before a change that calls countRecreated.
func (p *projectOp) prepareRecreate(in *format.Inode) {
	p.recounts = isDir(in) && p.rules != nil && p.rules.hasProject(in.Proj)
}

// countRecreated is inherit for an inode from an archive, which may be the top of a project.
func (p *projectOp) countRecreated(dir, s *inodeEdit) error {
	if p.recounts {
		isTop, err := p.isTop(s)
		if err != nil {
			return err
		}
		if isTop {
			return p.setUsage(s, 0)
		}
	}
	return p.inherit(dir, s)
}

// leave stops counting s, and gives it another project. The caller stores the inode.
func (p *projectOp) leave(s *inodeEdit, id uint64) error {
	_, isCounted, err := p.usageOf(s)
	if isCounted && err == nil {
		_, err = p.setOffline(s, 0)
	}
	if isCounted && err == nil {
		err = p.storeUsage(s, format.ProjectUsageXattr(s.in.Proj), nil)
	}
	s.in.Proj = id
	return err
}

// assign gives s another project, and counts it if that project has rules. It ignores the
// limit, since an administrator asks. The caller stores the inode.
func (p *projectOp) assign(s *inodeEdit, id uint64) error {
	if id == s.in.Proj {
		return nil
	}
	if err := p.leave(s, id); err != nil || !p.recounts {
		return err
	}
	bytes, err := p.sumExtents(s, math.MaxInt)
	if err != nil {
		return err
	}
	return p.setUsage(s, bytes)
}

// prepareAssign comes before a change that calls assign.
func (p *projectOp) prepareAssign(id uint64) error {
	if id == 0 {
		return nil
	}
	if err := p.loadRules(); err != nil {
		return err
	}
	p.recounts = p.rules.hasProject(id)
	return nil
}

// crossBorder prepares s for a name in the directory to. from is the directory in which s loses a
// name, or nil. If s has to change to the project of to and cannot, the result is EXDEV, after
// which mv copies the files. The caller stores the inode.
func (p *projectOp) crossBorder(s, from, to *inodeEdit) error {
	if p.totals == nil || from == to && s.in.Proj == to.in.Proj {
		return nil
	}
	var projects [3]uint64
	for i, of := range [...]*inodeEdit{s, from, to} {
		if of == nil {
			continue
		}
		var err error
		if projects[i], err = p.limiting(of); err != nil {
			return err
		}
	}
	isTop, err := p.isTop(s)
	if err != nil {
		return err
	}
	own, left, entered := projects[0], projects[1], projects[2]
	isOpen := func(id uint64) bool { return id == 0 || p.rules.projects[id].Counting }
	switch {
	case own == entered, isTop, from == to && (entered == 0 || !p.mayAdopt(s, true, entered)):
		return nil
	case p.mayAdopt(s, from != nil, entered):
		err := p.adopt(s, to, entered)
		if err == syscall.EXDEV && isOpen(own) && isOpen(entered) {
			return nil
		}
		return err
	case left == 0 && entered == 0, // a further name outside of the tree; the inode still counts
		isOpen(own) && isOpen(entered): // the count has not reached all of the tree yet
		return nil
	}
	return syscall.EXDEV
}

// mayAdopt reports whether s can change to a project alone, without other names or entries that
// would stay behind. An undelete prepares a file elsewhere, links it, and removes the first name.
func (p *projectOp) mayAdopt(s *inodeEdit, isRename bool, id uint64) bool {
	if isDir(&s.in) {
		return s.in.Size == 0
	}
	return s.in.Nlink == 0 || s.in.Nlink == 1 && (isRename || id != 0 && p.op.c.Has(CapSysAdmin))
}

// adopt moves s to the project of a directory. id is what p.limiting returns for dir.
func (p *projectOp) adopt(s, dir *inodeEdit, id uint64) error {
	if id == 0 {
		return p.leave(s, dir.in.Proj)
	}
	bytes, err := p.sumExtents(s, maxAdoptedExtents)
	if err != nil {
		return err
	}
	if !p.rules.projects[id].Counting { // otherwise the file may be in the tree already
		if err := p.reserveInode(id, s, bytes); err != nil {
			return err
		}
	}
	if err := p.leave(s, id); err != nil {
		return err
	}
	return p.setUsage(s, bytes)
}

func (p *projectOp) isTop(s *inodeEdit) (bool, error) {
	if !isDir(&s.in) || s.in.NextXattrID == 0 {
		return false, nil
	}
	_, _, err := p.op.findXattr(s.lk, s.ino, format.ProjectTopXattr)
	if err == errNoAttr {
		return false, nil
	}
	return err == nil, err
}
