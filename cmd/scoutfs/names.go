// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"scoutfs/base/text"
)

// Both outputs of each command are a [text.SafeWriter]. See doc/design/security.md#names-in-output.

// fileOf returns the file to which an output of a command leads.
func fileOf(w io.Writer) (*os.File, bool) {
	w = text.Unwrap(w)
	if o, ok := w.(*output); ok {
		w = o.w
	}
	f, ok := w.(*os.File)
	return f, ok
}

// exactNames returns how a command of the original prints names to out, which is still empty.
// Scripts use these names as paths, so only a terminal gets them quoted.
func exactNames(c *cobra.Command, out *bufio.Writer) func(name []byte) string {
	if wantsJSON(c) || isTerminal(c.OutOrStdout()) {
		return func(name []byte) string { return text.SafeName(string(name)) }
	}
	out.Reset(text.Unwrap(c.OutOrStdout()))
	return func(name []byte) string { return string(name) }
}

// message returns the text of a command's error. An error may have several lines, so only the
// newlines that come from the arguments are escaped.
func message(c *cobra.Command, err error) string {
	message := text.OfError(err)
	if isOriginal(c) {
		message = err.Error()
	}
	escape := func(arg string) {
		if strings.Contains(arg, "\n") {
			message = strings.ReplaceAll(message, arg, text.SafeLine(arg))
		}
	}
	for _, arg := range c.Flags().Args() {
		escape(arg)
	}
	c.Flags().Visit(func(f *pflag.Flag) { escape(f.Value.String()) })
	escape(os.Getenv(mountPathEnv))
	return message
}
