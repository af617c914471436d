// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package text

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestEscapes(t *testing.T) {
	for _, c := range []struct{ in, line, name string }{
		{"a b\\ \"é\" 日本 \ufffd", "a b\\ \"é\" 日本 \ufffd", "a b\\ \"é\" 日本 \ufffd"},
		{"a\n\tb\x1b[m\x00", `a\n\tb\x1b[m\x00`, `"a\n\tb\x1b[m\x00"`},
		{"\x7f\u009b", `\u007f\u009b`, `"\x7f\u009b"`},
		{"\x9b\xe6\x97.", `\x9b\xe6\x97.`, `"\x9b\xe6\x97."`},
		{"\u202e\u2066\u200f\u2028", `\u202e\u2066\u200f\u2028`, `"\u202e\u2066\u200f\u2028"`},
	} {
		if line, name := SafeLine(c.in), SafeName(c.in); line != c.line || name != c.name {
			t.Errorf("%q gives the line %s and the name %s", c.in, line, name)
		}
	}
}

func TestJSONKeepsItsMeaning(t *testing.T) {
	const name = "a\\\x7f\u009b\u202e\n\x1bé"
	b, err := json.Marshal(name)
	if err != nil {
		t.Fatal(err)
	}
	var back string
	text := Safe(string(b))
	if err := json.Unmarshal([]byte(text), &back); err != nil || back != name || SafeLine(text) != text {
		t.Errorf("%s decodes to %q: %v", text, back, err)
	}
}

// A buffer may be flushed in the middle of a character.
func TestWriterJoinsCharacters(t *testing.T) {
	const in, want = "é\t😀\u009b\u202e\xe6\x97\r\n", "é\t😀" + `\u009b\u202e\xe6\x97\r` + "\n"
	for size := 1; size <= len(in); size++ {
		var out strings.Builder
		w := NewSafeWriter(&out)
		for i := 0; i < len(in); i += size {
			part := in[i:min(i+size, len(in))]
			if n, err := w.Write([]byte(part)); n != len(part) || err != nil {
				t.Fatal(n, err)
			}
		}
		if out.String() != want {
			t.Errorf("writes of %d bytes give %q", size, out.String())
		}
	}
}

func TestLines(t *testing.T) {
	var out strings.Builder
	fmt.Fprintf(SafeLines(&out), "%s waits\n", "a\nb")
	if out.String() != `a\nb waits`+"\n" {
		t.Errorf("%q", out.String())
	}
}
