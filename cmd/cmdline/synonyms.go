// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// This file leads from the words that people try to the commands that they mean.

// AcceptLsAndList gives a command whose name has one of these words an alias with the other one.
func AcceptLsAndList(c *cobra.Command) {
	for word, other := range map[string]string{"ls": "list", "list": "ls"} {
		words := strings.Split(c.Name(), "-")
		if i := slices.Index(words, word); i >= 0 {
			words[i] = other
			c.Aliases = append(c.Aliases, strings.Join(words, "-"))
		}
	}
}

// NestedCommands returns the commands two levels below c that answer to a name, such as
// "archive undelete" for "undelete".
func NestedCommands(c *cobra.Command, name string) (found []string) {
	for _, group := range c.Commands() {
		for _, sub := range group.Commands() {
			if sub.Name() == name || sub.HasAlias(name) {
				found = append(found, group.Name()+" "+sub.Name())
			}
		}
	}
	return found
}
