// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

var negative = regexp.MustCompile(`^-[0-9]`)

// ProtectNegatives rewrites a command line so that arguments such as -1 are not taken for options:
// the options come first, then --, then the arguments in their order.
func ProtectNegatives(root *cobra.Command, line []string) []string {
	if len(line) == 0 || !slices.ContainsFunc(line, negative.MatchString) {
		return line
	}
	c, _, err := root.Find(line[:1])
	if err != nil {
		return line
	}
	options, args := []string{line[0]}, []string{"--"}
	for i := 1; i < len(line); i++ {
		switch word := line[i]; {
		case word == "--":
			return slices.Concat(options, args, line[i+1:])
		case word == "-" || !strings.HasPrefix(word, "-") || negative.MatchString(word):
			args = append(args, word)
		case !needsValue(c, word):
			options = append(options, word)
		case i+1 == len(line):
			return append(options, word) // the parser reports the missing value
		default:
			options = append(options, word, line[i+1])
			i++
		}
	}
	return append(options, args...)
}

// needsValue reports whether an option takes the next word as its value.
func needsValue(c *cobra.Command, option string) bool {
	if name, isLong := strings.CutPrefix(option, "--"); isLong {
		f := c.Flags().Lookup(name)
		return f != nil && f.NoOptDefVal == ""
	}
	for i := 1; i < len(option); i++ {
		if f := c.Flags().ShorthandLookup(option[i : i+1]); f != nil && f.NoOptDefVal == "" {
			return i == len(option)-1
		}
	}
	return false
}
