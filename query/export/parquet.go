// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package export

import (
	"context"
	"encoding/binary"
	"io"
	"reflect"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/compress/zstd"

	"scoutfs/query"
)

// A row group stays in memory until it is complete, and its description until the file is. So small
// groups would cost more memory than large ones, at a billion files.
const (
	groupBytes = 16 << 20
	groupRows  = 1 << 20
	batchRows  = 256
)

// Parquet writes a file with a row for each name.
func Parquet(ctx context.Context, q *query.Query, out io.Writer) error {
	q.TryArchive()
	t := &table{values: make([][]parquet.Value, len(columns))}
	t.w = parquet.NewGenericWriter[any](out, schema(), parquet.Compression(&zstd.Codec{Level: zstd.SpeedFastest}))
	if err := query.Print(ctx, q, query.Want{}, t, newPacker); err != nil {
		return err
	}
	return t.w.Close()
}

func schema() *parquet.Schema {
	g := make(parquet.Group)
	for _, c := range columns {
		g[c.name] = map[kind]parquet.Node{
			number:       parquet.Encoded(parquet.Uint(64), &parquet.DeltaBinaryPacked),
			flag:         parquet.Leaf(parquet.BooleanType),
			moment:       parquet.Encoded(parquet.Timestamp(parquet.Microsecond), &parquet.DeltaBinaryPacked),
			text:         parquet.String(),
			optionalText: parquet.Optional(parquet.String()),
			word:         parquet.Optional(parquet.Encoded(parquet.String(), &parquet.RLEDictionary)),
			words:        parquet.List(parquet.Encoded(parquet.String(), &parquet.RLEDictionary)),
		}[c.kind]
	}
	return parquet.NewSchema("file", ordered{g})
}

// ordered has its fields in the order of the columns. A group sorts them by name.
type ordered struct{ parquet.Group }

// Fields implements parquet.Node.
func (o ordered) Fields() []parquet.Field {
	place := func(f parquet.Field) int {
		return slices.IndexFunc(columns, func(c column) bool { return c.name == f.Name() })
	}
	fields := o.Group.Fields()
	slices.SortFunc(fields, func(x, y parquet.Field) int { return place(x) - place(y) })
	return fields
}

// GoType implements parquet.Node. No Go value is converted.
func (o ordered) GoType() reflect.Type { return reflect.TypeFor[map[string]any]() }

// newPacker returns a printer of rows for [table.Write]. A row has a number for each column: the
// value, the length of the text that follows, or how many texts follow.
func newPacker() query.Printer {
	r := new(row)
	put := binary.LittleEndian.AppendUint64
	return func(b []byte, f *query.File) []byte {
		r.set(f)
		for i := range columns {
			switch c := &columns[i]; c.kind {
			case number, flag:
				b = put(b, c.number(r))
			case moment:
				b = put(b, uint64(timeOf(c.moment(r)).UnixMicro()))
			case words:
				list := c.words(r)
				b = put(b, uint64(len(list)))
				for _, w := range list {
					b = append(put(b, uint64(len(w))), w...)
				}
			default:
				s := c.text(r)
				b = append(put(b, uint64(len(s))), s...)
			}
		}
		return b
	}
}

// table passes packed rows to the writer of the file.
type table struct {
	w       *parquet.GenericWriter[any]
	values  [][]parquet.Value // the values of the current batch, indexed by column
	rows    int               // the number of rows in the open row group
	written int64             // the size of the file before that group
}

// Write takes whole rows.
func (t *table) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		for n := 0; n < batchRows && len(rest) > 0; n++ {
			rest = t.unpack(rest)
			t.rows++
		}
		for i, w := range t.w.ColumnWriters() {
			if _, err := w.WriteRowValues(t.values[i]); err != nil {
				return 0, err
			}
			t.values[i] = t.values[i][:0]
		}
	}
	if t.rows >= groupRows || t.w.Size()-t.written >= groupBytes {
		if err := t.w.Flush(); err != nil {
			return 0, err
		}
		t.rows, t.written = 0, t.w.Size()
	}
	return len(b), nil
}

// unpack adds the first row to the batch, and returns the others.
func (t *table) unpack(b []byte) []byte {
	take := func() (n uint64) {
		n, b = binary.LittleEndian.Uint64(b), b[8:]
		return n
	}
	takeText := func(n uint64) (v parquet.Value) {
		v, b = parquet.ByteArrayValue(b[:n]), b[n:]
		return v
	}
	for i := range columns {
		add := func(v parquet.Value, repetition, definition int) {
			t.values[i] = append(t.values[i], v.Level(repetition, definition, i))
		}
		switch kind, n := columns[i].kind, take(); {
		case kind == number || kind == moment:
			add(parquet.Int64Value(int64(n)), 0, 0)
		case kind == flag:
			add(parquet.BooleanValue(n != 0), 0, 0)
		case kind == text:
			add(takeText(n), 0, 0)
		case n == 0:
			add(parquet.NullValue(), 0, 0)
		case kind == words:
			for k := range int(n) {
				add(takeText(take()), min(k, 1), 1)
			}
		default:
			add(takeText(n), 0, 1)
		}
	}
	return b
}
