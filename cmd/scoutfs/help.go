// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/archive/policy"
	"scoutfs/cmd/cmdline"
	"scoutfs/format"
	"scoutfs/mount"
)

// printUsage prints the first level of help.
func printUsage(w io.Writer, root *cobra.Command) {
	fmt.Fprintln(w, "usage: scoutfs <command> [<args>]")
	for _, task := range tasks {
		if task.common == "" {
			continue
		}
		fmt.Fprintf(w, "\n%s:\n", task.title)
		for name := range strings.FieldsSeq(task.common) {
			c, _, _ := root.Find([]string{name}) // the root takes any arguments
			fmt.Fprintf(w, "  %-7s  %s\n", c.Name(), c.Short)
		}
	}
	fmt.Fprint(w, `
Give a mount as an argument or with -p, as in 'scoutfs df /mnt/archive'.
'scoutfs help COMMAND' describes one command, and 'scoutfs help all' lists all.
`)
	printFormatVersions(w)
}

// printFormatVersions prints a line that scripts read.
func printFormatVersions(w io.Writer) {
	fmt.Fprintf(w, "\nSupported format version: %d-%d\n", format.MinVersion, format.MaxVersion)
}

// addHelp gives the root its two levels of help.
func addHelp(root *cobra.Command) {
	all := &cobra.Command{Use: "all", Hidden: true}
	root.AddCommand(all)
	root.SetHelpFunc(func(c *cobra.Command, _ []string) {
		switch c {
		case root:
			printUsage(c.OutOrStdout(), root)
		case all:
			printAllCommands(c.OutOrStdout(), root)
		default:
			fmt.Fprint(c.OutOrStdout(), cmdline.HelpPage(c))
		}
	})
}

// printAllCommands prints the second level of help, with each subcommand.
func printAllCommands(w io.Writer, root *cobra.Command) {
	fmt.Fprintf(w, "usage: scoutfs <command> [<args>]\n")
	for _, g := range root.Groups() {
		var rows []cmdline.Row
		for _, c := range cmdline.Documented(root) {
			top := c
			for top.Parent() != root {
				top = top.Parent()
			}
			if top.GroupID == g.ID && !c.HasAvailableSubCommands() {
				rows = append(rows, cmdline.Row{Term: commandName(c), Text: c.Short})
			}
		}
		fmt.Fprintf(w, "\n%s\n%s", g.Title, cmdline.Table(rows))
	}
	fmt.Fprint(w, "\n'scoutfs help completion' says how a shell completes these commands.\n")
	printFormatVersions(w)
}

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
			_ = c.RegisterFlagCompletionFunc(option, cmdline.CompleteList(words))
		}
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
	return cmdline.CompleteList(a.Dir.Policy().Names())(c, args, typed)
}
