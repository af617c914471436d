// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import "strings"

// helperArgs turns the arguments of mount(8), DATA DIR [-sfnv] [-N namespace] [-o options] [-t
// type], into those of the mount command. They are nil if mount(8) only pretends to mount.
// namespace is the file of the mount namespace for the mount; empty for the current one.
func helperArgs(args []string) (out []string, namespace string) {
	out = []string{"mount"}
	var operands []string
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case arg == "-o" && i+1 < len(args):
			i++
			out = append(out, "-o", args[i])
		case arg == "-N" && i+1 < len(args):
			i++
			namespace = args[i]
		case arg == "-t" && i+1 < len(args):
			i++
		case arg == "-h" || arg == "--help":
			return []string{"mount", "--help"}, ""
		case arg == "-f":
			return nil, ""
		case strings.HasPrefix(arg, "-") && arg != "-":
			// -s sloppy, -n no mtab and -v verbose have no effect.
		default:
			operands = append(operands, arg)
		}
	}
	return append(out, operands...), namespace
}
