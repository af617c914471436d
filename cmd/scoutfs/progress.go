// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"io"
	"time"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"

	"scoutfs/base/text"
)

// newByteBar shows how many of size bytes are done, at which rate, and the time left; size is -1
// if it is unknown.
func newByteBar(w io.Writer, size int64, what string, more ...progressbar.Option) *progressbar.ProgressBar {
	return progressbar.NewOptions64(size, append([]progressbar.Option{progressbar.OptionSetWriter(text.Unwrap(w)),
		progressbar.OptionSetDescription(what), progressbar.OptionShowBytes(true),
		progressbar.OptionUseIECUnits(true),
		progressbar.OptionSetSpinnerChangeInterval(0), // otherwise a goroutine draws it for ever
		progressbar.OptionThrottle(100 * time.Millisecond), progressbar.OptionClearOnFinish()}, more...)...)
}

func isTerminal(w io.Writer) bool {
	f, ok := fileOf(w)
	return ok && term.IsTerminal(int(f.Fd()))
}

// windowOf returns the size of a terminal, or zeros if w is none or does not know it.
func windowOf(w io.Writer) (rows, columns int) {
	if f, ok := fileOf(w); ok {
		if columns, rows, err := term.GetSize(int(f.Fd())); err == nil && columns > 0 {
			return rows, columns
		}
	}
	return 0, 0
}

// columnsOf returns the width of a terminal, or the usual one.
func columnsOf(w io.Writer) int {
	_, columns := windowOf(w)
	return cmp.Or(columns, tableWidth)
}
