// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"bytes"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/btree/view"
	"scoutfs/format"
)

// patient is a file that the salvage may change.
type patient struct {
	file
	old map[format.Key][]byte // the items that the volume has of it

	// These are from the indexes, which may be newer than the inode item. They are 0 if unknown.
	metaSeq, dataSeq uint64
	isIndexed        bool // an index item that cannot be stale names it
	isOrphan         bool
	isDeleted        bool // a log tree has the deletion of its inode item
	isStale          bool // the inode item is known to be out of date
	hasStaleData     bool // the size and the extents are known to be out of date

	oldXattrs     int             // the number of the file's xattrs on the volume
	oldXattrID    uint64          // the file's next_xattr_id on the volume
	deletedXattrs map[uint64]bool // the hashes of the names of which log trees have deletions
	nameBytes     uint64          // the size of a directory that may have lost entries

	hasLostData   bool
	record        *container.Entry // what the archive knows; may be nil
	source        string           // where the record was found, for the report
	mayLackXattrs bool             // the record is from freed blocks, which need not have all
	isCurrent     bool             // the record has the attributes and names that the file had last
	isGone        bool             // the salvage removes it
	isChanged     bool             // it gets a new meta_seq, so that an archiver examines it
	formerly      []link           // names that it has lost, for the report
	result        *File
}

// rebuild decides what becomes of the suspects.
type rebuild struct {
	*audit
	o        *Options
	suspects map[format.Ino][]view.Item
	files    map[format.Ino]*patient
	// The entries of the files in memory are taken out of the sums of their directories while they
	// may change.
	takenOut map[format.Ino][]link
	holds    map[format.Ino]bool // directories in which a file in memory has a name
	seq      uint64              // the seq that changed items get
	nextIno  format.Ino
	now      format.Timespec

	names     map[name]*patient // the names of the files in memory, once they are settled
	fragments []fragment
	lostDir   *patient         // nil until it is needed
	state     *container.Entry // what the archive knows of its state directory
	rules     []view.Item      // quota rules that come back
	archives  []string         // the addresses that were read
}

func newRebuild(a *audit, o *Options) *rebuild {
	seq := a.super.Seq
	for _, t := range append([]*tree{a.main}, a.logs...) {
		seq = max(seq, t.maxSeq)
	}
	now := o.Now()
	return &rebuild{
		audit: a, o: o, files: make(map[format.Ino]*patient), takenOut: make(map[format.Ino][]link),
		holds: make(map[format.Ino]bool), names: make(map[name]*patient), seq: seq + 1,
		nextIno: max(a.super.NextIno, a.lastIno+1),
		now:     format.Timespec{Sec: uint64(now.Unix()), Nsec: uint32(now.Nanosecond())},
	}
}

func (r *rebuild) run() (err error) {
	if r.suspects, err = r.gather(); err != nil {
		return err
	}
	for _, ino := range slices.Sorted(maps.Keys(r.suspects)) {
		if _, err := r.load(ino); err != nil {
			return err
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(r.holds)) {
		if _, err := r.load(dir); err != nil {
			return err
		}
	}
	if err := r.askArchive(); err != nil {
		return err
	}
	if err := r.searchFreed(); err != nil {
		return err
	}
	for _, p := range r.sorted() {
		r.settle(p)
	}
	if err := r.recoverRules(); err != nil {
		return err
	}
	return r.place()
}

func (r *rebuild) sorted() (list []*patient) {
	for _, ino := range slices.Sorted(maps.Keys(r.files)) {
		list = append(list, r.files[ino])
	}
	return list
}

// load brings a file into memory, whether it exists or not.
func (r *rebuild) load(ino format.Ino) (*patient, error) {
	if p := r.files[ino]; p != nil {
		return p, nil
	}
	p := &patient{ino: ino, old: make(map[format.Key][]byte), deletedXattrs: make(map[uint64]bool)}
	err := r.versions(inodeSpan(ino), func(it *view.Item) error {
		if it.Value == nil {
			p.isDeleted = p.isDeleted || it.Key.Type == format.TypeInode
			if it.Key.Type == format.TypeXattr && it.Key.Fourth == 0 {
				p.deletedXattrs[it.Key.Second] = true
			}
			return nil
		}
		it.Value = bytes.Clone(it.Value) // with a copy, the leaf need not stay in memory
		p.add(it)
		if it.Key.Type != format.TypeDirent && it.Key.Type != format.TypeReaddir {
			p.old[it.Key] = it.Value
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	r.count(&p.file, -1)
	p.oldXattrs, p.oldXattrID = len(p.xattrs), p.in.NextXattrID
	distant := r.suspects[ino]
	if !r.isSuspect(ino) {
		p.eachDistant(func(k format.Key, value []byte) { distant = append(distant, view.Item{Key: k, Value: value}) })
	}
	for i := range distant {
		r.addDistant(p, &distant[i])
	}
	r.files[ino] = p
	if err := r.vote(p); err != nil {
		return nil, err
	}
	return p, r.findStale(p)
}

func (r *rebuild) addDistant(p *patient, it *view.Item) {
	p.old[it.Key] = it.Value
	switch k := &it.Key; {
	case k.Zone == format.ZoneInodeIndex && k.Type == format.TypeMetaSeq:
		p.metaSeq, p.isIndexed = max(p.metaSeq, k.Second), p.isIndexed || !r.stale.has(*k)
	case k.Zone == format.ZoneInodeIndex:
		p.dataSeq = max(p.dataSeq, k.Second)
	case k.Zone == format.ZoneOrphan:
		p.isOrphan = true
	}
	if l, ok := parseLink(it); ok {
		p.links = append(p.links, l)
		if it.Key.Type == format.TypeDirent {
			r.takenOut[l.dir] = append(r.takenOut[l.dir], l)
		}
	}
}

// wasDeleted reports whether the newest version of an item is a deletion.
func (r *rebuild) wasDeleted(k format.Key) (isDeleted bool, _ error) {
	err := r.versions(keySpan(k), func(it *view.Item) error {
		isDeleted = it.Value == nil
		return nil
	})
	return isDeleted, err
}

// vote keeps the entries of a file that still exist. The three items of an entry are made together
// and deleted together, and their keys never come back.
func (r *rebuild) vote(p *patient) error {
	all, seen := append(p.links, r.remains.links[p.ino]...), make(map[link]bool)
	p.links = nil
	for _, l := range all {
		if seen[l] {
			continue
		}
		seen[l] = true
		isSure, isMissing, isDeleted, deletions := false, false, false, 0
		for _, k := range l.keys() {
			if r.remains.deleted[k] {
				deletions++
			}
			if _, ok := p.old[k]; ok {
				isSure = isSure || !r.stale.has(k)
				continue
			}
			deleted, err := r.wasDeleted(k)
			if err != nil {
				return err
			}
			isDeleted, isMissing = isDeleted || deleted, isMissing || !r.lost.has(k)
		}
		if !isDeleted && (isSure || !isMissing && deletions < 2) && p.ino != format.RootIno {
			p.links, r.holds[l.dir] = append(p.links, l), true
		}
	}
	return nil
}

// findStale compares an inode item with the indexes, if a lost leaf may have had a newer one.
func (r *rebuild) findStale(p *patient) error {
	if !p.hasInode() || !r.stale.has(format.KeyInode(p.ino)) {
		return nil
	}
	metaMoved, err := r.hasMoved(p, format.KeyMetaSeq(p.in.MetaSeq, p.ino))
	if err != nil {
		return err
	}
	dataMoved, err := r.hasMoved(p, format.KeyDataSeq(p.in.DataSeq, p.ino))
	p.hasStaleData = dataMoved && p.kind() == unix.S_IFREG || p.dataSeq > p.in.DataSeq
	p.isStale = metaMoved || p.metaSeq > p.in.MetaSeq || p.hasStaleData
	if shown := r.remains.files[p.ino]; shown != nil && shown.inodeSeq > p.inodeSeq {
		p.isStale = true
		p.hasStaleData = p.hasStaleData || shown.in.DataVersion != p.in.DataVersion
	}
	p.isStale = p.isStale || r.remains.deleted[format.KeyInode(p.ino)]
	return err
}

// hasMoved reports whether an index item of a file is gone, and not merely lost.
func (r *rebuild) hasMoved(p *patient, k format.Key) (bool, error) {
	if _, ok := p.old[k]; ok || !r.lost.has(k) {
		return !ok, nil
	}
	return r.wasDeleted(k)
}

// hasEntries reports whether some file has a name in p.
func (r *rebuild) hasEntries(p *patient) bool {
	return r.holds[p.ino] || p.entries.count > uint64(len(r.takenOut[p.ino]))
}

// exists reports whether a file was there before the damage, as far as anything shows.
func (r *rebuild) exists(p *patient) bool {
	key := format.KeyInode(p.ino)
	switch {
	case p.ino == 0:
		return false
	case p.ino == format.RootIno, r.hasEntries(p):
		return true
	case p.isDeleted:
		return false
	case len(p.links) > 0:
		return true
	case p.isOrphan, p.hasInode() && p.in.Nlink == 0 && !p.isStale, r.remains.deleted[key]:
		return false // no mount has it open any more
	case p.hasInode():
		// A deletion takes the index items too. The original leaks inodes that never had any.
		isEmpty := len(p.old) == 1 && p.in.Size == 0
		return p.metaSeq > 0 || r.lost.meets(indexSpan(format.TypeMetaSeq, p.in.MetaSeq)) || !p.isStale && !isEmpty
	case !r.lost.has(key):
		return p.isIndexed && len(p.extents) > 0
	}
	shown := r.remains.files[p.ino]
	return p.metaSeq > 0 || p.dataSeq > 0 || len(p.extents) > 0 || shown != nil && shown.hasInode() ||
		r.mayBeUnseen(p)
}

// mayBeUnseen reports whether a file that only the archive knows may have lost all its items.
func (r *rebuild) mayBeUnseen(p *patient) bool {
	return p.record != nil && r.lost.meets(indexSpan(format.TypeMetaSeq, 0)) &&
		slices.ContainsFunc(p.record.Links, func(l container.Link) bool { return r.mayBeLost(linkOf(p, l)) })
}

// edits returns the items that change, in ascending order. A nil value is a deletion.
func (r *rebuild) edits() (list []view.Item) {
	changes := make(map[format.Key][]byte)
	for _, p := range r.files {
		for k := range p.old {
			changes[k] = nil
		}
	}
	for _, p := range r.files {
		put := func(k format.Key, value []byte) {
			if old, ok := p.old[k]; ok && bytes.Equal(old, value) {
				delete(changes, k)
			} else {
				changes[k] = append([]byte{}, value...)
			}
		}
		if !p.isGone {
			p.eachOwn(put)
			p.eachDistant(put)
			r.count(&p.file, 1)
		}
	}
	for k := range r.oldTotals {
		if _, ok := r.totals[k]; !ok {
			r.totals[k] = format.Totl{}
		}
	}
	for k, t := range r.totals {
		if t == r.oldTotals[k] {
			continue
		}
		changes[k] = nil
		if t != (format.Totl{}) {
			changes[k] = format.Bytes(&t)
		}
	}
	for _, k := range r.badRules {
		changes[k] = nil
	}
	for _, rule := range r.rules {
		changes[rule.Key] = rule.Value
	}
	for _, k := range slices.SortedFunc(maps.Keys(changes), func(a, b format.Key) int { return a.Compare(&b) }) {
		list = append(list, view.Item{Key: k, Seq: r.seq, Value: changes[k]})
	}
	return list
}

// recoverRules takes the quota rules that a damaged leaf still shows.
func (r *rebuild) recoverRules() error {
	for _, rule := range r.remains.rules {
		isDeleted, err := r.wasDeleted(rule.Key)
		if err != nil {
			return err
		}
		if !isDeleted {
			r.rules = append(r.rules, rule)
		}
	}
	if len(r.badRules) > 0 || r.super.FmtVers >= 2 && r.lost.meets(zoneSpan(format.ZoneQuota, format.ZoneQuota)) {
		r.notes = append(r.notes, "changes of quota rules may be lost: compare 'scoutfs quota-list' with your records")
	}
	return nil
}
