// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	proseColumns = 100
	codeColumns  = 120
)

// columns counts a tab as four.
func columns(line string) int { return utf8.RuneCountInString(line) + 3*strings.Count(line, "\t") }

// canWrap reports whether text has more than one word. A long address has to stay whole.
func canWrap(text string) bool { return len(strings.Fields(text)) > 1 }

// verbatimLines returns the numbers of the lines with raw strings, which wrapping would change.
func verbatimLines(f *file) map[int]bool {
	lines := map[int]bool{}
	ast.Inspect(f.ast, func(n ast.Node) bool {
		if lit, ok := n.(*ast.BasicLit); ok && strings.HasPrefix(lit.Value, "`") {
			for i := f.fset.Position(lit.Pos()).Line; i <= f.fset.Position(lit.End()).Line; i++ {
				lines[i] = true
			}
		}
		return true
	})
	return lines
}

func TestWidthOfCode(t *testing.T) {
	for _, f := range files(t) {
		src, err := os.ReadFile(filepath.Join(root, f.path()))
		if err != nil {
			t.Fatal(err)
		}
		verbatim := verbatimLines(f)
		for i, line := range strings.Split(string(src), "\n") {
			text, isComment := strings.CutPrefix(strings.TrimSpace(line), "// ")
			limit := codeColumns
			if isComment {
				limit = proseColumns
			}
			if columns(line) > limit && canWrap(text) && !verbatim[i+1] {
				t.Errorf("%s:%d has %d columns; %d is the limit", f.path(), i+1, columns(line), limit)
			}
		}
	}
}

func TestWidthOfProse(t *testing.T) {
	for page, text := range markdownPages(t) {
		inCode := false
		for i, line := range strings.Split(text, "\n") {
			words := strings.TrimSpace(line)
			if strings.HasPrefix(words, "```") {
				inCode = !inCode
			}
			isVerbatim := inCode || strings.HasPrefix(line, "    ") || strings.HasPrefix(words, "|")
			if columns(line) > proseColumns && canWrap(words) && !isVerbatim {
				t.Errorf("%s:%d has %d columns; %d is the limit", page, i+1, columns(line), proseColumns)
			}
		}
	}
}
