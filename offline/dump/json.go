// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package dump

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"scoutfs/format"
)

// jsonWriter writes a line for each structure: an object with its type in "structure", the tree,
// list or file that it belongs to in "of", its block in "blkno", and its contents in "value". The
// fields of a value are those of package format in snake case. An item also has "key", "seq",
// "deletion" and "type". Damage is a structure "fault" with a "message".
type jsonWriter struct {
	line  []byte
	names map[reflect.Type][]string
}

// Values with more fields than a struct of package format.
type (
	childValue struct{ Ref format.BlockRef }
	nameValue  struct {
		Ino       format.Ino
		Hash, Pos uint64
		Type      uint8
		Name      string
	}
	xattrValue struct {
		Part    uint8
		NameLen uint8
		ValLen  uint16
		Name    string
	}
	targetValue struct {
		Part   uint64
		Target string
	}
	freeValue struct {
		Start  format.Blkno
		Blocks uint64
	}
	listValue struct {
		Hdr    format.BlockHeader
		Next   format.BlockRef
		Blknos []uint64
	}
	srchParentValue struct {
		Hdr  format.BlockHeader
		Refs []format.BlockRef
	}
	srchValue struct {
		Hdr               format.BlockHeader
		First, Last, Tail format.SrchEntry
		Entries           []format.SrchEntry
	}
	bloomValue struct {
		Hdr      format.BlockHeader
		TotalSet uint64
	}
)

// put writes the line of a structure if the output is JSON.
func (p *printer) put(structure string, blkno format.Blkno, value any) {
	p.putItem(structure, blkno, nil, value)
}

// value writes the line of an item if the output is JSON.
func (p *printer) value(it *item, kind string, value any) { p.putItem(kind, it.blkno, it, value) }

func (p *printer) putItem(kind string, blkno format.Blkno, it *item, value any) {
	if p.json == nil || p.broken {
		return
	}
	b := append(p.json.line[:0], `{"structure":`...)
	if it == nil {
		b = appendString(b, kind)
	} else {
		b = append(b, `"item"`...)
	}
	b = append(b, `,"of":`...)
	b = appendString(b, strings.TrimSpace(p.of+" "+p.name))
	b = append(b, `,"blkno":`...)
	b = strconv.AppendUint(b, uint64(blkno), 10)
	if it != nil {
		b = fmt.Appendf(b, `,"key":"%v","seq":%d,"deletion":%t,"type":"%s"`, it.key, it.seq,
			it.flags&format.ItemFlagDeletion != 0, kind)
	}
	if value != nil {
		b = append(b, `,"value":`...)
		b = p.json.append(b, reflect.ValueOf(value))
	}
	p.json.line = append(b, "}\n"...)
	p.write(p.json.line)
}

// fault writes the line of an error.
func (p *printer) fault(err error) {
	if p.json == nil || p.broken {
		return
	}
	var blkno format.Blkno
	if c, ok := errors.AsType[*format.CorruptError](err); ok {
		blkno = c.Blkno
	}
	b := append(p.json.line[:0], `{"structure":"fault","of":`...)
	b = appendString(b, strings.TrimSpace(p.of+" "+p.name))
	b = fmt.Appendf(b, `,"blkno":%d,"message":`, blkno)
	p.json.line = append(appendString(b, err.Error()), "}\n"...)
	p.write(p.json.line)
}

func appendString(b []byte, s string) []byte {
	text, _ := json.Marshal(s) // a string cannot fail
	return append(b, text...)
}

// signed are the numbers that package format keeps in two's complement.
var signed = map[string]bool{
	"Totl.Total": true, "Totl.Count": true, "LogTrees.InodeCountDelta": true, "Timespec.Sec": true,
}

// append writes a value: structs as objects, keys, addresses and ids as text.
func (j *jsonWriter) append(b []byte, v reflect.Value) []byte {
	switch x := v.Interface().(type) {
	case format.Key:
		return appendString(b, x.String())
	case format.Inet:
		return appendString(b, x.String())
	case format.Magic:
		return appendString(b, x.String())
	case format.Rid:
		return fmt.Appendf(b, `"%016x"`, uint64(x))
	case [16]byte:
		return appendString(b, hex.EncodeToString(x[:]))
	}
	switch v.Kind() {
	case reflect.Pointer:
		return j.append(b, v.Elem())
	case reflect.Struct:
		return j.appendStruct(b, v)
	case reflect.Array, reflect.Slice:
		b = append(b, '[')
		for i := range v.Len() {
			if i > 0 {
				b = append(b, ',')
			}
			b = j.append(b, v.Index(i))
		}
		return append(b, ']')
	case reflect.String:
		return appendString(b, v.String())
	default:
		return strconv.AppendUint(b, v.Uint(), 10)
	}
}

func (j *jsonWriter) appendStruct(b []byte, v reflect.Value) []byte {
	t := v.Type()
	names, ok := j.names[t]
	if !ok {
		for field := range t.Fields() {
			names = append(names, snake(field.Name))
		}
		j.names[t] = names
	}
	b = append(b, '{')
	first := true
	for i, name := range names {
		if name == "_" {
			continue // padding
		}
		if !first {
			b = append(b, ',')
		}
		first = false
		b = append(append(append(b, '"'), name...), `":`...)
		if f := v.Field(i); signed[t.Name()+"."+t.Field(i).Name] {
			b = strconv.AppendInt(b, int64(f.Uint()), 10)
		} else {
			b = j.append(b, f)
		}
	}
	return append(b, '}')
}

// snake turns FSRoot into fs_root.
func snake(name string) string {
	upper := func(i int) bool { return i >= 0 && i < len(name) && name[i] >= 'A' && name[i] <= 'Z' }
	var out strings.Builder
	for i := range len(name) {
		if upper(i) && i > 0 && (!upper(i-1) || i+1 < len(name) && !upper(i+1)) {
			out.WriteByte('_')
		}
		out.WriteByte(name[i])
	}
	return strings.ToLower(out.String())
}
