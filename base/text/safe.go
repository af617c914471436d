// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// This file keeps names that users chose from controlling a terminal or forging lines of a
// log. See doc/design/security.md#names-in-output.

// escape replaces bytes that are not UTF-8, control characters other than those in keep, line and
// paragraph separators, and the characters that change the direction of text. Characters from DEL
// on get the form \uXXXX, so that encoded JSON keeps its meaning.
func escape(s, keep string) string {
	var b []byte
	done := 0
	for i := 0; i < len(s); {
		if s[i] >= ' ' && s[i] <= '~' {
			i++
			continue
		}
		r, n := utf8.DecodeRuneInString(s[i:])
		switch {
		case r < ' ' && strings.ContainsRune(keep, r):
		case r < ' ' || r == utf8.RuneError && n == 1:
			quoted := strconv.Quote(s[i : i+1])
			b, done = append(append(b, s[done:i]...), quoted[1:len(quoted)-1]...), i+n
		case unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control):
			b, done = fmt.Appendf(append(b, s[done:i]...), `\u%04x`, r), i+n
		}
		i += n
	}
	if done == 0 {
		return s
	}
	return string(b) + s[done:]
}

// SafeLine escapes a message that may contain names, so that it is one line of text.
func SafeLine(s string) string { return escape(s, "") }

// Safe is [SafeLine] that keeps newlines and tabs.
func Safe(s string) string { return escape(s, "\n\t") }

// SafeName returns a name as it is, or as a quoted Go string if [SafeLine] would change it.
func SafeName(s string) string {
	if SafeLine(s) != s {
		return strconv.Quote(s)
	}
	return s
}

// SafeWriter applies [Safe] to a stream. It cannot tell a newline in a name from the end of a line,
// so printers still pass names through [SafeName] or [SafeLine].
type SafeWriter struct {
	w io.Writer

	mu   sync.Mutex
	part string // the start of a character that the next write completes; guarded by mu
}

// NewSafeWriter returns a writer to w.
func NewSafeWriter(w io.Writer) *SafeWriter { return &SafeWriter{w: w} }

// Write implements [io.Writer].
func (w *SafeWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.part + string(b)
	w.part = ""
	for i := max(0, len(s)-utf8.UTFMax+1); i < len(s); i++ {
		if !utf8.FullRuneInString(s[i:]) {
			s, w.part = s[:i], s[i:]
			break
		}
	}
	if _, err := io.WriteString(w.w, Safe(s)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Unwrap returns the stream below w if that is a [SafeWriter], and otherwise w. It is for output
// that has to control a terminal, and for bytes that a program reads.
func Unwrap(w io.Writer) io.Writer {
	if p, ok := w.(*SafeWriter); ok {
		return p.w
	}
	return w
}

// SafeLines returns a writer to w for which each write is one message. It applies [SafeLine] to it.
func SafeLines(w io.Writer) io.Writer { return lineWriter{w} }

type lineWriter struct{ w io.Writer }

func (l lineWriter) Write(b []byte) (int, error) {
	if _, err := io.WriteString(l.w, SafeLine(strings.TrimSuffix(string(b), "\n"))+"\n"); err != nil {
		return 0, err
	}
	return len(b), nil
}
