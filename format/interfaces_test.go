// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format_test

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"scoutfs/format"
)

// documented are the structures that the manual describes, in the order of the tables of each
// heading.
var documented = map[string][]any{
	"WALK_INODES":           {format.IocWalkInodesArgs{}, format.IocWalkEntry{}},
	"INO_PATH":              {format.IocInoPathArgs{}, format.IocInoPathResult{}},
	"RELEASE":               {format.IocReleaseArgs{}},
	"STAGE":                 {format.IocStageArgs{}},
	"STAT_MORE":             {format.IocStatMoreResult{}},
	"DATA_WAITING":          {format.IocDataWaitingArgs{}, format.IocDataWaitingEntry{}},
	"SETATTR_MORE":          {format.IocSetattrMoreArgs{}},
	"LISTXATTR_HIDDEN":      {format.IocListxattrHiddenArgs{}},
	"SEARCH_XATTRS":         {format.IocSearchXattrsArgs{}},
	"STATFS_MORE":           {format.IocStatfsMoreResult{}},
	"DATA_WAIT_ERR":         {format.IocDataWaitErrArgs{}},
	"ALLOC_DETAIL":          {format.IocAllocDetailArgs{}, format.IocAllocDetailEntry{}},
	"MOVE_BLOCKS":           {format.IocMoveBlocksArgs{}},
	"RESIZE_DEVICES":        {format.NetResize{}},
	"READ_XATTR_TOTALS":     {format.IocReadXattrTotalsArgs{}, format.IocXattrTotal{}},
	"GET_ALLOCATED_INOS":    {format.IocGetAllocatedInosArgs{}},
	"GET_REFERRING_ENTRIES": {format.IocGetReferringArgs{}, format.IocReferringEntry{}},
	"GET_ATTR_X":            {format.IocAttrX{}},
	"GET_QUOTA_RULES":       {format.IocGetQuotaRulesArgs{}},
	"READ_XATTR_INDEX":      {format.IocReadXattrIndexArgs{}, format.IocXattrIndexEntry{}},
	"PUNCH_OFFLINE":         {format.IocPunchOfflineArgs{}},
	"INJECT_TOTL_DELTA":     {format.IocInjectTotlDeltaArgs{}},
	"GET_EXTENTS":           {format.IocGetExtentsArgs{}, format.IocExtent{}},
	"INODE_CALL":            {format.InodeArgs{}, format.XattrsHead{}},
	"Quota rules":           {format.QuotaRule{}},
}

// TestDocumentedIoctls compares the numbers and structures in doc/reference/ioctls.md, and the
// quota rule in doc/reference/interfaces.md, with those of this package.
func TestDocumentedIoctls(t *testing.T) {
	var text []byte
	for _, name := range []string{"ioctls.md", "interfaces.md"} {
		page, err := os.ReadFile("../doc/reference/" + name)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, page...)
	}
	ours := []format.IoctlInfo{
		{Nr: format.IocGetExtents, Name: "GET_EXTENTS"}, {Nr: format.IocInodeCall, Name: "INODE_CALL"},
	}
	for _, x := range append(format.Ioctls[:], ours...) {
		if row := fmt.Sprintf("\n| [%s](#%s) | %#x | %d |", x.Name, strings.ToLower(x.Name), uint32(x.Nr),
			x.Nr.Size()); !strings.Contains(string(text), row) {
			t.Errorf("the table of ioctls has no line that begins with%s", row)
		}
	}
	tables := structureTables(t, string(text))
	for name, types := range documented {
		if len(tables[name]) != len(types) {
			t.Errorf("%s: %d tables of structures, want %d", name, len(tables[name]), len(types))
			continue
		}
		for i, v := range types {
			if want := fieldsOf(reflect.TypeOf(v)); !slices.Equal(tables[name][i], want) {
				t.Errorf("%s: offsets and sizes %v, %T has %v", name, tables[name][i], v, want)
			}
		}
		delete(tables, name)
	}
	for name := range tables {
		t.Errorf("%s: the test does not know this structure", name)
	}
}

// place is where a field lies in its structure, in bytes.
type place struct{ offset, size int }

func fieldsOf(typ reflect.Type) (list []place) {
	for f := range typ.Fields() {
		list = append(list, place{int(f.Offset), int(f.Type.Size())})
	}
	return list
}

// structureTables returns the tables with the columns offset and type, by the heading before them.
func structureTables(t *testing.T, text string) map[string][][]place {
	t.Helper()
	found := map[string][][]place{}
	heading, column := "", -1
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		cells := strings.Split(line, " | ")
		switch {
		case strings.HasPrefix(line, "#"):
			heading = strings.TrimLeft(line, "# ")
		case !strings.HasPrefix(line, "|"):
			column = -1
		case column < 0:
			cells[0] = strings.TrimPrefix(cells[0], "| ")
			if column = slices.Index(cells, "offset"); column >= 0 && slices.Index(cells, "type") == column+1 {
				found[heading] = append(found[heading], nil)
			} else {
				column = len(cells) // a table of something else
			}
		case column < len(cells)-1 && !strings.HasPrefix(line, "|---"):
			cells[0] = strings.TrimLeft(cells[0], "| ")
			offset, err := strconv.Atoi(strings.TrimLeft(cells[column], "| "))
			if err != nil {
				t.Errorf("%s: %v in %q", heading, err, line)
			}
			last := &found[heading][len(found[heading])-1]
			*last = append(*last, place{offset, sizeOf(t, cells[column+1])})
		}
	}
	return found
}

// sizeOf is the length of a type as the tables name it.
func sizeOf(t *testing.T, name string) int {
	t.Helper()
	elem, count, array := strings.Cut(strings.TrimSuffix(name, "]"), "[")
	size, ok := map[string]int{"u8": 1, "u16": 2, "u32": 4, "s32": 4, "u64": 8, "s64": 8, "entry": 24}[elem]
	if !ok {
		t.Errorf("unknown type %q", name)
	}
	if !array {
		return size
	}
	n, err := strconv.Atoi(count)
	if err != nil {
		t.Errorf("type %q: %v", name, err)
	}
	return n * size
}
