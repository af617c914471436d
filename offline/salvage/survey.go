// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package salvage

import (
	"fmt"

	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/offline/salvage/blockset"
)

var (
	itemKeys  = zoneSpan(format.ZoneInodeIndex, format.ZoneFS)
	logsKeys  = zoneSpan(format.ZoneLogTrees, format.ZoneLogTrees)
	mergeKeys = zoneSpan(format.ZoneMergeStatus, format.ZoneMergeFreeing)
)

// damage is a block that cannot be used.
type damage struct {
	*damageError
	structure string
	ref       format.BlockRef
	magic     format.Magic
	action    string // what the salvage does about the damage, for the report

	// These are set for the blocks of btrees.
	tree   *tree
	branch branch
}

// survey finds the damaged blocks, and what each other block is used for.
type survey struct {
	forest
	losses
	super    *format.Super
	damages  []*damage
	damageOf map[format.BlockRef]*damage
	holes    []*hole
	notes    []string

	used     *blockset.Set // what the super block reaches, or may reach through a damaged block
	free     *blockset.Set // what the records of free space have; used takes precedence
	freeData *blockset.Set
	evidence *blockset.Set // blocks without an owner that a second run must find as they are

	// hidesBlocks says that a damaged block has referred to blocks that are free or out of date. So
	// a block without an owner need not be the child of a lost parent.
	hidesBlocks bool
	hidesData   bool // the same for free data blocks
	lostLogs    bool // some items of logs_root are lost

	mergeSeq   uint64 // the seq of the running merge, or 0
	unmergedOf []span
	// unsureSeqs are transactions that may not have been committed.
	unsureSeqs map[uint64]bool
}

func newSurvey(r *reader, s *format.Super) *survey {
	return &survey{
		reader: r, patches: make(map[format.BlockRef][]branch),
		main:  &tree{name: "fs_root", keys: itemKeys, roots: rootOf(s.FSRoot)},
		super: s, used: blockset.New(r.total), free: blockset.New(r.total), freeData: blockset.New(s.TotalDataBlocks),
		damageOf: make(map[format.BlockRef]*damage),
		evidence: blockset.New(r.total), unsureSeqs: make(map[uint64]bool),
	}
}

func (s *survey) run() error {
	logs := &tree{name: "logs_root", keys: logsKeys, roots: rootOf(s.super.LogsRoot)}
	merge := &tree{name: "log_merge", keys: mergeKeys, roots: rootOf(s.super.LogMerge)}
	for _, step := range []func() error{
		s.walkRecords,
		func() error { return s.walkMerge(merge) },
		func() error { return s.walkLogs(logs) },
		func() error { return s.walk(s.main, s.main.roots, nil) },
		func() error { return s.adopt(logs) },
		s.findHoles,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (s *survey) use(b format.Blkno) { s.used.Add(uint64(b), 1) }

// noteDamage records a damaged block, and returns other errors.
func (s *survey) noteDamage(err error, d *damage) error {
	if d.damageError = asDamage(err); d.damageError == nil {
		return err
	}
	s.use(d.ref.Blkno)
	if known := s.damageOf[d.ref]; known == nil {
		s.damages, s.damageOf[d.ref] = append(s.damages, d), d
	} else if d.tree != nil { // fs_root shares leaves with the results of a merge
		*known = *d
	}
	return nil
}

// walk reads all blocks below some branches of a tree. fn may be nil.
func (s *survey) walk(t *tree, list []branch, fn func(*view.Item) error) error {
	for i, b := range list {
		if patch, ok := s.patches[b.ref]; ok {
			if err := s.walk(t, patch, fn); err != nil {
				return err
			}
			continue
		}
		n, err := s.node(list[i:])
		s.use(b.ref.Blkno)
		switch {
		case err != nil:
			s.patches[b.ref] = nil
			err = s.noteDamage(err, &damage{
				structure: t.name, ref: b.ref, magic: format.MagicBtree, tree: t, branch: b,
			})
		case n.level > 0:
			err = s.walk(t, n.children(b, allKeys), fn)
		default:
			err = t.visit(n, fn)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *tree) visit(leaf *node, fn func(*view.Item) error) error {
	for i := range leaf.items {
		t.maxSeq = max(t.maxSeq, leaf.items[i].Seq)
		if fn == nil {
			continue
		}
		if err := fn(&leaf.items[i]); err != nil {
			return err
		}
	}
	return nil
}

// protect marks the blocks of a tree whose items are not needed. It reports whether all can be
// read. Blocks below the key from may have been freed.
func (s *survey) protect(name string, list []branch, from format.Key) (isWhole bool, _ error) {
	isWhole = true
	for i, b := range list {
		n, err := s.node(list[i:])
		if asDamage(err) != nil && b.hi.Less(&from) {
			continue
		}
		s.use(b.ref.Blkno)
		if err != nil {
			isWhole = false
			s.hidesBlocks = s.hidesBlocks || b.level > 0
			err = s.noteDamage(err, &damage{structure: name, ref: b.ref, magic: format.MagicBtree, action: notNeeded})
		} else if n.level > 0 {
			var ok bool
			ok, err = s.protect(name, n.children(b, allKeys), from)
			isWhole = isWhole && ok
		}
		if err != nil {
			return false, err
		}
	}
	return isWhole, nil
}

// walkLogs reads the items of logs_root, and all that they refer to.
func (s *survey) walkLogs(logs *tree) error { return s.walk(logs, logs.roots, s.addLog) }

func (s *survey) addLog(it *view.Item) error {
	lt, ok := format.Load[format.LogTrees](it.Value)
	if !ok {
		s.lostLogs = true
		return nil
	}
	name := fmt.Sprintf("log tree %016x.%d", it.Key.First, it.Key.Second)
	t := &tree{
		name: name + " item_root", keys: itemKeys, roots: rootOf(lt.ItemRoot), log: &lt,
		isInput: lt.MergeInput(s.mergeSeq), maxSeq: lt.MaxItemSeq,
	}
	s.logs = append(s.logs, t)
	if err := s.walkLogRecords(name, &lt); err != nil {
		return err
	}
	return s.walk(t, t.roots, nil)
}

// walkMerge reads the state of the running merge. Without it, all log trees count for all keys.
func (s *survey) walkMerge(t *tree) error {
	before := len(s.damages)
	err := s.walk(t, t.roots, func(it *view.Item) error {
		switch it.Key.Zone {
		case format.ZoneMergeStatus:
			v, _ := format.Load[format.MergeStatus](it.Value)
			s.mergeSeq = v.Seq
		case format.ZoneMergeRange:
			v, _ := format.Load[format.MergeRange](it.Value)
			s.unmergedOf = append(s.unmergedOf, span{v.Start, v.End})
		case format.ZoneMergeRequest:
			v, _ := format.Load[format.MergeRequest](it.Value)
			s.unmergedOf = append(s.unmergedOf, span{v.Start, v.End})
			return s.walkLists(fmt.Sprint("merge request ", it.Key.Second), v.MetaAvail, v.MetaFreed)
		case format.ZoneMergeComplete:
			v, _ := format.Load[format.MergeComplete](it.Value)
			return s.addCompletion(fmt.Sprint("merge completion ", it.Key.First), &v)
		case format.ZoneMergeFreeing:
			v, _ := format.Load[format.MergeFreeing](it.Value)
			_, err := s.protect(fmt.Sprint("merge freeing ", it.Key.First), rootOf(v.Root), v.Key)
			return err
		}
		return nil
	})
	for _, d := range s.damages[before:] {
		if d.tree == t {
			d.action = "drop the state of the log merge, and merge all log trees again"
			s.mergeSeq, s.hidesBlocks = 0, true
		}
	}
	return err
}

// addCompletion puts the result of a merge into fs_root if all of it can be read. It may be the
// only way to the leaves below a damaged parent.
func (s *survey) addCompletion(name string, c *format.MergeComplete) error {
	if err := s.walkLists(name, c.MetaAvail, c.MetaFreed); err != nil {
		return err
	}
	top, isInPlace, err := s.topOf(&c.Start)
	if err != nil {
		return err
	}
	ownsBlocks := !c.MetaAvail.Ref.IsNull() || !c.MetaFreed.Ref.IsNull()
	if isInPlace && ownsBlocks && top.ref != c.Root.Ref {
		result := rootOf(c.Root)
		for i := range result {
			result[i].span = top.span
		}
		if isInPlace, err = s.protect(name, result, format.Key{}); err != nil {
			return err
		}
		if isInPlace {
			if err := s.replaceTop(top, result); err != nil {
				return err
			}
		}
	}
	if left, ok := view.Unmerged(c, func() bool { return isInPlace }); ok {
		s.unmergedOf = append(s.unmergedOf, span{left.Lo, left.Hi})
	}
	return nil
}

func (s *survey) replaceTop(top branch, result []branch) error {
	if top.ref.IsNull() {
		s.main.roots = result
		return nil
	}
	hid := s.hidesBlocks
	_, err := s.protect(s.main.name, []branch{top}, format.Key{})
	s.patches[top.ref], s.hidesBlocks = result, hid // the lists of the completion have those blocks
	return err
}

// topOf returns the block of fs_root that the result of a merge from a key on replaces.
func (s *survey) topOf(k *format.Key) (top branch, ok bool, _ error) {
	top = branch{s.super.FSRoot.Ref, int(s.super.FSRoot.Height) - 1, allKeys}
	for top.level > 1 {
		n, err := s.node([]branch{top})
		if asDamage(err) != nil {
			return top, false, nil
		}
		if err != nil {
			return top, false, err
		}
		below := n.children(top, keySpan(*k))
		if len(below) == 0 {
			return top, false, nil
		}
		top = below[0]
	}
	return top, true, nil
}
