// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check

import (
	"fmt"

	"scoutfs/format"
)

// treeKind is the kind of items that a tree holds.
type treeKind uint8

const (
	treeFS treeKind = iota
	treeLog
	treeLogs
	treeMerge
	treeClients
	treeSrch
	treeAlloc
)

// forest reports whether the tree holds filesystem items.
func (k treeKind) forest() bool { return k == treeFS || k == treeLog }

// wrong returns why an item does not belong in the tree, "" if it does, and the rule that it
// breaks: 13, or 39 for items that version 1 does not have.
func (k treeKind) wrong(it *format.BtreeItem, vers uint64) (rule int, why string) {
	if it.Flags&^format.ItemFlagDeletion != 0 {
		return 13, fmt.Sprintf("item flags %#x", it.Flags)
	}
	deleted := it.Flags != 0
	switch {
	case deleted && k != treeLog:
		return 13, "deletion item"
	case deleted && it.ValLen != 0:
		return 13, fmt.Sprintf("deletion item with a value of %d bytes", it.ValLen)
	case deleted && it.Key.Zone == format.ZoneTotl:
		return 13, "deletion item of a total"
	}
	if k.forest() {
		return fsItemWrong(it, vers)
	}
	zones, ok := serverItems[k]
	if !ok {
		return 13, "unknown tree"
	}
	want, ok := zones[it.Key.Zone]
	switch {
	case !ok:
		return 13, fmt.Sprintf("zone %d does not belong into this tree", it.Key.Zone)
	case k == treeSrch:
		return srchItemWrong(&it.Key, int(it.ValLen))
	case int(it.ValLen) != want:
		return 13, fmt.Sprintf("value of %d bytes instead of %d", it.ValLen, want)
	case it.Key.Zone != format.ZoneMergeRange && badServerKey(&it.Key):
		return 13, "fields of the key that must be zero are not"
	}
	return 0, ""
}

// serverItems are the zones of the server's trees and their values' lengths.
var serverItems = map[treeKind]map[uint8]int{
	treeLogs:    {format.ZoneLogTrees: 472},
	treeClients: {format.ZoneMountedClient: 40},
	treeSrch:    {format.ZoneSrch: 0},
	treeAlloc:   {format.ZoneFreeBlkno: 0, format.ZoneFreeOrder: 0},
	treeMerge: {format.ZoneMergeStatus: 56, format.ZoneMergeRange: 64, format.ZoneMergeRequest: 208,
		format.ZoneMergeComplete: 208, format.ZoneMergeFreeing: 64},
}

func badServerKey(k *format.Key) bool {
	two := k.Zone == format.ZoneLogTrees || k.Zone == format.ZoneMergeRequest || k.Zone == format.ZoneFreeBlkno
	three := k.Zone == format.ZoneFreeOrder
	switch {
	case k.Type != 0 || k.Fourth != 0, k.Third != 0 && !three, k.Second != 0 && !two && !three:
		return true
	}
	return k.Zone == format.ZoneMergeStatus && k.First != 0
}

func srchItemWrong(k *format.Key, n int) (int, string) {
	want := 0
	switch k.Type {
	case format.TypeSrchLog, format.TypeSrchFile:
		want = 88
	case format.TypeSrchPend, format.TypeSrchBusy:
		want = 584
	default:
		return 13, fmt.Sprintf("type %d does not belong into this tree", k.Type)
	}
	if n != want {
		return 13, fmt.Sprintf("value of %d bytes instead of %d", n, want)
	}
	third := k.Type == format.TypeSrchFile || k.Type == format.TypeSrchBusy
	if k.First != 0 || k.Fourth != 0 || k.Third != 0 && !third {
		return 13, "fields of the key that must be zero are not"
	}
	return 0, ""
}

// fsShape is the valid form of a kind of file system items.
type fsShape struct {
	min, max int       // bytes of the value
	fields   keyFields // 0: there are no such items
}

// keyFields are the fields of a key that may be nonzero.
type keyFields uint8

const (
	keyFirst keyFields = 1 << iota
	keySecond
	keyThird
	keyFourth
)

// fsShapes are the kinds of filesystem items by zone and type.
var fsShapes = [format.ZoneFS + 1][]fsShape{
	format.ZoneInodeIndex: {
		format.TypeMetaSeq: {fields: keySecond | keyThird}, format.TypeDataSeq: {fields: keySecond | keyThird},
	},
	format.ZoneOrphan:     {format.TypeOrphan: {fields: keySecond}},
	format.ZoneQuota:      {format.TypeQuota: {min: 48, max: 48, fields: keySecond | keyThird}},
	format.ZoneTotl:       {{min: 16, max: 16, fields: keyFirst | keySecond | keyThird}},
	format.ZoneXattrIndex: {{fields: keyFirst | keySecond | keyThird | keyFourth}},
	format.ZoneFS: {
		format.TypeInode:   {min: format.InodeSizeV1, max: format.InodeSizeV2, fields: keyFirst},
		format.TypeXattr:   {min: 1, max: format.MaxValue, fields: keyFirst | keySecond | keyThird | keyFourth},
		format.TypeDirent:  {min: 33, max: 287, fields: keyFirst | keySecond | keyThird},
		format.TypeReaddir: {min: 33, max: 287, fields: keyFirst | keySecond},
		format.TypeBackref: {min: 33, max: 287, fields: keyFirst | keySecond | keyThird},
		format.TypeSymlink: {min: 1, max: format.MaxValue, fields: keyFirst | keySecond},
		format.TypeExtent:  {min: 16, max: 16, fields: keyFirst | keySecond | keyThird},
	},
}

func fsItemWrong(it *format.BtreeItem, vers uint64) (int, string) {
	k, n := &it.Key, int(it.ValLen)
	if int(k.Zone) >= len(fsShapes) || fsShapes[k.Zone] == nil {
		return 13, fmt.Sprintf("zone %d does not belong into this tree", k.Zone)
	}
	if int(k.Type) >= len(fsShapes[k.Zone]) || fsShapes[k.Zone][k.Type].fields == 0 {
		return 13, fmt.Sprintf("type %d does not belong into zone %d", k.Type, k.Zone)
	}
	s := &fsShapes[k.Zone][k.Type]
	switch {
	case k.First != 0 && s.fields&keyFirst == 0:
		return 13, "fields of the key that must be zero are not"
	case vers < 2 && (k.Zone == format.ZoneQuota || k.Zone == format.ZoneXattrIndex):
		return 39, "a volume of format version 1 does not have such items"
	case k.Second != 0 && s.fields&keySecond == 0, k.Third != 0 && s.fields&keyThird == 0,
		k.Fourth != 0 && s.fields&keyFourth == 0:
		return 13, "fields of the key that must be zero are not"
	case it.Flags != 0:
		return 0, ""
	case n < s.min || n > s.max:
		return 13, fmt.Sprintf("value of %d bytes instead of %d to %d", n, s.min, s.max)
	case k.Zone != format.ZoneFS || k.Type != format.TypeInode || n == format.InodeSizeV1:
		return 0, ""
	case n != format.InodeSizeV2:
		return 13, fmt.Sprintf("value of %d bytes instead of 160 or 168", n)
	case vers < 2:
		return 39, "inode of format version 2 in a volume of version 1"
	}
	return 0, ""
}
