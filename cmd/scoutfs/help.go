// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"scoutfs/format"
)

// tasks has the commands that most people need.
var tasks = []struct{ title, commands string }{
	{"Archive files", "archive tape"},
	{"Find and copy files, and manage space", "cp df du find project"},
	{"Set up a cluster", "mkfs setup mount umount upgrade"},
	{"Keep it healthy", "health mounts top check fence report"},
}

// printUsage prints the first level of help.
func printUsage(w io.Writer, root *cobra.Command) {
	fmt.Fprintln(w, "usage: scoutfs <command> [<args>]")
	for _, task := range tasks {
		fmt.Fprintf(w, "\n%s:\n", task.title)
		for name := range strings.FieldsSeq(task.commands) {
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
	help := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		switch c {
		case root:
			printUsage(c.OutOrStdout(), root)
		case all:
			printAllCommands(c.OutOrStdout(), root)
		default:
			help(c, args)
		}
	})
}

// printAllCommands prints the second level of help, in the groups and the form of the original.
func printAllCommands(w io.Writer, root *cobra.Command) {
	width := 0
	for _, c := range root.Commands() {
		width = max(width, len(c.Name()))
	}
	fmt.Fprintf(w, "usage: scoutfs <command> [<args>]\n")
	for _, g := range groups {
		var list strings.Builder
		for _, e := range ordered(root) {
			if e.GroupID == g.ID {
				_, args, _ := strings.Cut(e.Use, " ")
				fmt.Fprintf(&list, "  %*s  %s\n  %*s  %s\n", width, e.Name(), args, width, "", e.Short)
			}
		}
		if list.Len() > 0 {
			fmt.Fprintf(w, "\n%s\n%s", g.Title, list.String())
		}
	}
	printFormatVersions(w)
}

// ordered is the commands in the order of their table, then cobra's own.
func ordered(root *cobra.Command) (list []*cobra.Command) {
	own := map[string]bool{}
	for _, e := range commands {
		name := e.make().Name()
		own[name] = true
		for _, c := range root.Commands() {
			if c.Name() == name {
				list = append(list, c)
			}
		}
	}
	for _, c := range root.Commands() {
		if !own[c.Name()] && !c.Hidden {
			list = append(list, c)
		}
	}
	return list
}
