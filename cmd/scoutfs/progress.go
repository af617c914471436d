// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"time"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/sys/unix"

	"scoutfs/internal/base/text"
)

// newByteBar shows how many of size bytes are done, at which rate, and the time left; size is -1
// if it is unknown.
func newByteBar(w io.Writer, size int64, what string, more ...progressbar.Option) *progressbar.ProgressBar {
	return progressbar.NewOptions64(size, append([]progressbar.Option{progressbar.OptionSetWriter(text.Unwrap(w)),
		progressbar.OptionSetDescription(what), progressbar.OptionShowBytes(true),
		progressbar.OptionSetSpinnerChangeInterval(0), // otherwise a goroutine draws it for ever
		progressbar.OptionThrottle(100 * time.Millisecond), progressbar.OptionClearOnFinish()}, more...)...)
}

func isTerminal(w io.Writer) bool {
	f, ok := fileOf(w)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}
