// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"embed"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"scoutfs/cmd/cmdline"
	"scoutfs/mount"
)

// pages are the manual pages that belong to no command, as Markdown.
//
//go:embed man/*.md
var pages embed.FS

// exitHelp is the exit status of a command whose help has no paragraph "Exit codes".
const exitHelp = `  0  success
  1  failure; standard error says why
  64  arguments that cannot be understood`

// newManCommand makes the manual pages that `make install` installs.
func newManCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "man DIR [POLICY.md]",
		Short:  "write the manual pages to a directory, and one from doc/reference/policy.md if that is named",
		Hidden: true,
		Args:   cobra.RangeArgs(1, 2),
		RunE: func(c *cobra.Command, args []string) error {
			if err := writeManual(c.Root(), args[0]); err != nil || len(args) == 1 {
				return err
			}
			return writePolicyPage(args[0], args[1])
		},
	}
}

func writePolicyPage(dir, source string) error {
	const name = "scoutfs-policy.5"
	frame, err := pages.ReadFile("man/" + name + ".md")
	if err != nil {
		return err
	}
	reference, err := os.ReadFile(source)
	if err != nil {
		return err
	}
	text := strings.Replace(string(frame), "@POLICY@", cmdline.FromReference(string(reference)), 1)
	return cmdline.WriteMarkdown(dir, name, text)
}

func writeManual(root *cobra.Command, dir string) error {
	var list strings.Builder
	for _, g := range root.Groups() {
		list.WriteString(cmdline.GroupList(g, root.Commands()))
	}
	fill := strings.NewReplacer("@COMMANDS@", list.String(), "@OPTIONS@", cmdline.Markdown(mount.OptionsHelp()),
		"@EXIT@", cmdline.Markdown(exitHelp), "@HELPER_EXIT@", cmdline.Markdown(helperExitHelp))
	for _, name := range []string{"scoutfs.8", "scoutfs.5", "mount.scoutfs.8"} {
		text, err := pages.ReadFile("man/" + name + ".md")
		if err != nil {
			return err
		}
		if err := cmdline.WriteMarkdown(dir, name, fill.Replace(string(text))); err != nil {
			return err
		}
	}
	return cmdline.WriteCommands(dir, root, exitHelp)
}
