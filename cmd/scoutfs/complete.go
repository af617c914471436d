// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/policy"
	"scoutfs/mount"
)

// optionWords has the values that completion offers, by command and option.
var optionWords = map[string][]string{
	"archive audit --by": policy.Owners,
	"archive log --by":   logGroupings,
	"archive log --kind": archive.EventKinds,
	"du --by":            {"dir", "user", "group", "project", "age", "size", "state"},
	"top --by":           {"op", "user", "program"},
	"mount --options":    mount.OptionWords(),
	"setup --options":    mount.OptionWords(),
}

// addCompletions makes a shell offer the values of a command's options.
func addCompletions(c *cobra.Command) {
	// Both calls fail only for an option that the command lacks.
	_ = c.RegisterFlagCompletionFunc("destination", completeDestination)
	for key, words := range optionWords {
		option, isOwn := strings.CutPrefix(key, commandName(c)+" --")
		if isOwn {
			_ = c.RegisterFlagCompletionFunc(option, completeList(words))
		}
	}
}

// completeList offers words, also after a comma.
func completeList(words []string) cobra.CompletionFunc {
	return func(_ *cobra.Command, _ []string, typed string) (list []string, _ cobra.ShellCompDirective) {
		directive := cobra.ShellCompDirectiveNoFileComp
		before := typed[:strings.LastIndex(typed, ",")+1]
		for _, word := range words {
			if !strings.HasPrefix(before+word, typed) {
				continue
			}
			list = append(list, before+word)
			if strings.HasSuffix(word, "=") {
				directive |= cobra.ShellCompDirectiveNoSpace
			}
		}
		return list, directive
	}
}

// completeDestination asks the volume of the first argument, or the one that a report would take.
func completeDestination(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	call := &archiveCall{c: c, args: args}
	if call.completeArgs() != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	a, err := archive.Open(call.args[0], archive.Options{Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer a.Close()
	return completeList(a.Dir.Policy().Names())(c, args, typed)
}
