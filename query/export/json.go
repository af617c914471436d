// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package export

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"
	"unicode"
	"unicode/utf8"

	"scoutfs/query"
)

// JSON writes a line with an object for each name.
func JSON(ctx context.Context, q *query.Query, out io.Writer) error {
	q.TryArchive()
	return query.Print(ctx, q, query.Want{}, out, NewJSONPrinter)
}

// NewJSONPrinter returns the printer of [JSON].
func NewJSONPrinter() query.Printer {
	r := new(row)
	return func(b []byte, f *query.File) []byte {
		r.set(f)
		before := byte('{')
		for i := range columns {
			c := &columns[i]
			b = append(append(append(b, before, '"'), c.name...), '"', ':')
			b, before = c.appendJSON(b, r), ','
		}
		return append(b, "}\n"...)
	}
}

func (c *column) appendJSON(b []byte, r *row) []byte {
	switch c.kind {
	case number:
		return strconv.AppendUint(b, c.number(r), 10)
	case flag:
		return strconv.AppendBool(b, c.number(r) != 0)
	case moment:
		return append(timeOf(c.moment(r)).AppendFormat(append(b, '"'), time.RFC3339Nano), '"')
	case words:
		b = append(b, '[')
		for i, w := range c.words(r) {
			if i > 0 {
				b = append(b, ',')
			}
			b = appendString(b, r.bytes(w))
		}
		return append(b, ']')
	}
	if s := c.text(r); len(s) > 0 {
		return appendString(b, s)
	}
	return append(b, "null"...)
}

// appendString appends UTF-8 as a JSON string. It also escapes what could control a terminal.
func appendString(b, s []byte) []byte {
	b = append(b, '"')
	for len(s) > 0 {
		plain := 0
		for plain < len(s) && s[plain] >= ' ' && s[plain] <= '~' && s[plain] != '"' && s[plain] != '\\' {
			plain++
		}
		if b, s = append(b, s[:plain]...), s[plain:]; len(s) == 0 {
			break
		}
		c, n := utf8.DecodeRune(s)
		switch s = s[n:]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', byte(c))
		case c <= 0xffff && !unicode.IsGraphic(c):
			b = fmt.Appendf(b, `\u%04x`, c)
		default:
			b = utf8.AppendRune(b, c)
		}
	}
	return append(b, '"')
}
