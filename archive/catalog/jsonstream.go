// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"scoutfs/archive/container"
)

// Package json holds a whole value in memory, and its tokens are too slow for lists of millions of
// objects. So this file handles their brackets, commas and plain strings, and leaves all other
// values to that package.

// jsonWriter writes lists. Flush returns its first error.
type jsonWriter struct {
	*bufio.Writer
	needsComma bool
}

// open writes a text that starts a list.
func (w *jsonWriter) open(text string) {
	_, _ = w.WriteString(text)
	w.needsComma = false
}

// finish writes a text that completes an element.
func (w *jsonWriter) finish(text string) {
	_, _ = w.WriteString(text)
	w.needsComma = true
}

// element starts an element with a string.
func (w *jsonWriter) element(s string) {
	if w.needsComma {
		_ = w.WriteByte(',')
	}
	quoted, _ := json.Marshal(s) // it cannot fail
	w.finish(string(quoted))
}

const (
	maxJSONText  = 4 << 10  // bytes of a key, or of a string in a list
	maxJSONField = 64 << 20 // bytes of any other value
)

// jsonReader reads one value. After its first error it reads nothing.
type jsonReader struct {
	in     io.Reader
	buffer []byte
	rest   []byte // the unread part of buffer
	isLast bool   // no bytes follow rest
	err    error
}

func newJSONReader(in io.Reader) *jsonReader {
	return &jsonReader{in: in, buffer: make([]byte, 16*maxJSONText)}
}

func (r *jsonReader) stop(err error) {
	r.err = cmp.Or(r.err, err)
	r.rest = nil
	r.isLast = true
}

func (r *jsonReader) refuse(why any) { r.stop(fmt.Errorf("%v: %w", why, container.ErrDamaged)) }

// fill puts a whole string or number into rest. Only io.EOF is the end: a transfer that breaks off
// must not look like a damaged object.
func (r *jsonReader) fill() {
	for len(r.rest) < maxJSONText && !r.isLast {
		kept := copy(r.buffer, r.rest)
		n, err := r.in.Read(r.buffer[kept:])
		r.rest = r.buffer[:kept+n]
		r.isLast = err != nil
		if err != nil && err != io.EOF {
			r.stop(err)
		}
	}
}

// peek skips white space and returns the next byte, or 0 at the end.
func (r *jsonReader) peek() byte {
	for r.fill(); len(r.rest) > 0; r.fill() {
		if c := r.rest[0]; c != ' ' && c != '\n' && c != '\t' && c != '\r' {
			return c
		}
		r.rest = r.rest[1:]
	}
	return 0
}

func (r *jsonReader) accept(c byte) bool {
	if r.peek() != c {
		return false
	}
	r.rest = r.rest[1:]
	return true
}

func (r *jsonReader) expect(c byte) {
	if !r.accept(c) {
		r.refuse("its JSON lacks a " + string(c))
	}
}

// elements calls read at each element of a list, which may be null.
func (r *jsonReader) elements(open, end byte, read func()) {
	if r.peek() == 'n' {
		r.decode(r.raw(len("null")), new(any))
		return
	}
	r.expect(open)
	if r.accept(end) {
		return
	}
	for hasMore := r.err == nil; hasMore; hasMore = r.accept(',') {
		read()
	}
	r.expect(end)
}

// members calls read at each value of an object.
func (r *jsonReader) members(read func(key string)) {
	r.elements('{', '}', func() {
		key := string(r.text())
		r.expect(':')
		read(key)
	})
}

// text reads a string, which is valid until the next call.
func (r *jsonReader) text() []byte {
	if r.peek() != '"' {
		r.expect('"')
		return nil
	}
	rest := r.rest[1:min(len(r.rest), maxJSONText)]
	for i, c := range rest {
		if c == '"' {
			r.rest = r.rest[i+2:]
			return rest[:i]
		}
		if c < ' ' || c > '~' || c == '\\' {
			break
		}
	}
	var s string
	r.decode(r.raw(maxJSONText), &s)
	return []byte(s)
}

func (r *jsonReader) integer() int64 {
	first := r.peek()
	p := scanner{rest: r.rest}
	if n := int64(p.number("")); !p.hasFailed && n > 0 && first != '0' {
		r.rest = p.rest
		return n
	}
	var n int64
	r.decode(r.raw(maxJSONText), &n)
	return n
}

// field reads a value into the field of a struct that has a key.
func (r *jsonReader) field(key string, into any) {
	quoted, _ := json.Marshal(key) // it cannot fail
	r.decode(fmt.Appendf(nil, "{%s:%s}", quoted, r.raw(maxJSONField)), into)
}

// raw returns the text of the next value, and does not check it.
func (r *jsonReader) raw(limit int) (text []byte) {
	var depth int
	var isString, isEscaped bool
	for r.peek(); len(r.rest) > 0; r.fill() {
		c := r.rest[0]
		switch {
		case isEscaped:
			isEscaped = false
		case c == '"':
			isString = !isString
		case isString:
			isEscaped = c == '\\'
		case depth == 0 && strings.IndexByte(",:]} \n\t\r", c) >= 0:
			return text
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		}
		text = append(text, c)
		r.rest = r.rest[1:]
		if len(text) > limit {
			r.refuse("a value is too long")
		}
	}
	return text
}

func (r *jsonReader) decode(text []byte, into any) {
	if err := json.Unmarshal(text, into); err != nil {
		r.refuse(err)
	}
}

// end returns the first error. Nothing may follow the value.
func (r *jsonReader) end() error {
	r.peek()
	if len(r.rest) > 0 {
		r.refuse("other bytes follow its JSON")
	}
	return r.err
}
