// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/rivo/uniseg"

	"scoutfs/host/process"
)

// These match a word with the spaces before it. A short text in quotes is one word, and for a shell
// a long one is too.
var (
	proseWord = regexp.MustCompile(` *(?:"[^"]{0,50}"|'[^']{0,50}')?[^ ]*`)
	shellWord = regexp.MustCompile(` *(?:"(?:\\.|[^"])*"|'[^']*'|\\.|[^ ])+`)
)

// widthEnv gives the child of [bounded], which cannot see the terminal, the width for its output.
const widthEnv = "SCOUTFS_CHILD_WIDTH"

// foldWidth returns the width of a terminal. In a pipe, programs expect whole lines.
func foldWidth(w io.Writer) int {
	if width, err := strconv.Atoi(os.Getenv(widthEnv)); err == nil && process.IsChild() {
		return width
	}
	if isTerminal(w) {
		return columnsOf(w)
	}
	return math.MaxInt
}

// fold breaks long lines between words, and indents what follows. It never cuts a word, so that a
// long path can still be copied. Each line of the result has its newline.
func fold(page string, width int, indent string) string {
	var b strings.Builder
	for line := range strings.Lines(page) {
		b.WriteString(foldLine(strings.TrimSuffix(line, "\n"), proseWord, width, "", indent))
	}
	return b.String()
}

// foldCommand is [fold] for a line that a shell must still understand.
func foldCommand(line string, width int, indent string) string {
	return foldLine(line, shellWord, width, ` \`, indent)
}

func foldLine(line string, word *regexp.Regexp, width int, mark, indent string) string {
	if len(line) <= width {
		return line + "\n"
	}
	var b strings.Builder
	column := 0
	for _, w := range word.FindAllString(line, -1) {
		if column > len(indent) && column+uniseg.StringWidth(w)+len(mark) > width {
			b.WriteString(mark + "\n")
			column = 0
			w = indent + strings.TrimLeft(w, " ")
		}
		b.WriteString(w)
		column += uniseg.StringWidth(w)
	}
	return b.String() + "\n"
}
