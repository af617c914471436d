// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"
)

// maxDepth limits the parts of a key, and the nesting of values. No setting needs more than four.
const maxDepth = 16

// element is the header of a table, or a value, and its place in the text.
type element struct {
	kind       unstable.Kind
	key        []string // the full key, without the positions in lists
	keyOffset  int
	start, end int    // the offsets of a string with its quotes, of the brace that opens a table, or of a header's key
	value      string // is set only for a string
}

// walk calls visit for each element of a text, in order. It stops at a syntax error, and leaves
// reporting that to the decoder.
func walk(text []byte, visit func(element) error) error {
	w := walker{text, visit}
	var p unstable.Parser
	var table []string
	for p.Reset(text); p.NextExpression(); {
		var err error
		if n := p.Expression(); n.Kind == unstable.KeyValue {
			err = w.value(n.Value(), keyOf(n, table), 0)
		} else {
			header := keyOf(n, nil)
			table = header.key
			err = w.check(header, 0)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

type walker struct {
	text  []byte
	visit func(element) error
}

// keyOf returns the element for the key of a header or an assignment.
func keyOf(n *unstable.Node, table []string) element {
	e := element{kind: n.Kind, key: slices.Clone(table)}
	for parts := n.Key(); parts.Next(); {
		part := parts.Node()
		if len(e.key) == len(table) {
			e.keyOffset, e.start = int(part.Raw.Offset), int(part.Raw.Offset)
		}
		e.key, e.end = append(e.key, string(part.Data)), int(part.Raw.Offset+part.Raw.Length)
	}
	return e
}

func (w walker) check(e element, depth int) error {
	if max(depth, len(e.key)) > maxDepth {
		return fmt.Errorf("line %d: no setting is nested so deeply", lineAt(w.text, e.keyOffset))
	}
	return w.visit(e)
}

func (w walker) value(n *unstable.Node, e element, depth int) error {
	e.kind, e.value = n.Kind, string(n.Data)
	e.start, e.end = int(n.Raw.Offset), int(n.Raw.Offset+n.Raw.Length)
	err := w.check(e, depth)
	for children := n.Children(); err == nil && children.Next(); {
		if child := children.Node(); child.Kind == unstable.KeyValue {
			err = w.value(child.Value(), keyOf(child, e.key), depth+1)
		} else {
			err = w.value(child, e, depth+1)
		}
	}
	return err
}

// quote writes a string in TOML, which lacks some escapes of Go.
func quote(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		switch {
		case c == '"' || c == '\\':
			b.Write([]byte{'\\', c})
		case c < ' ' || c == 0x7f:
			fmt.Fprintf(&b, `\u%04x`, c)
		default:
			b.WriteByte(c)
		}
	}
	return `"` + b.String() + `"`
}
