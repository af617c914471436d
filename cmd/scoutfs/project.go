// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"github.com/spf13/cobra"

	"scoutfs/base/text"
	"scoutfs/client/quota"
)

func newProjectCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "project COMMAND", Short: "limit the space of directory trees", Long: quota.ProjectHelp,
		RunE:    listCommands,
		Example: "  scoutfs project set /mnt/archive/physics --limit 20T",
	}
	// add makes a command that runs fn, and then prints the projects that show returns.
	add := func(use, short, long, args string, fn func(*quota.Tree) error,
		show func(*quota.Tree) ([]quota.Status, error)) *cobra.Command {
		sub := &cobra.Command{Use: use, Short: short, Long: long, Args: cobra.ExactArgs(1)}
		sub.Example = "  scoutfs project " + sub.Name() + " /mnt/archive" + args
		sub.RunE = func(c *cobra.Command, args []string) error {
			path, err := argumentOrTarget(c, args)
			if err != nil {
				return err
			}
			return quota.WithVolume(path, func(t *quota.Tree) error {
				if isTerminal(c.ErrOrStderr()) {
					t.Progress = quota.ProgressOn(text.Unwrap(c.ErrOrStderr()))
				}
				return t.Run(c.OutOrStdout(), wantsJSON(c), fn, show)
			})
		}
		if show != nil {
			addJSONOption(sub, "a JSON object for each project")
		}
		c.AddCommand(sub)
		return sub
	}
	bytes, total := quota.Limit{Least: quota.LeastBytes}, quota.Limit{Least: quota.LeastBytes}
	inodes, id := quota.Limit{}, uint64(0)
	status := (*quota.Tree).Status
	set := add("set DIR [--limit SIZE] [--total SIZE] [--inodes N]", "make a directory a project, or change its limits",
		quota.SetHelp, "/physics --limit 20T --total 500T --inodes 5000000",
		func(t *quota.Tree) error {
			return t.Set(quota.Change{Bytes: bytes.Value, Inodes: inodes.Value, Total: total.Value})
		}, status)
	set.Flags().Var(&bytes, "limit", "allow `SIZE` bytes of online data, such as 500G, or none")
	set.Flags().Var(&total, "total", "allow `SIZE` bytes of online and offline data together, or none")
	set.Flags().Var(&inodes, "inodes", "allow `N` files, directories and links, or none")
	add("show DIR", "print the usage and the limits of a project", quota.ShowHelp, "/physics", nil, status)
	all := add("list [DIR]", "print all projects of a volume", quota.ListHelp, "", nil,
		func(t *quota.Tree) ([]quota.Status, error) { return quota.List(t.Volume) })
	all.Args = cobra.MaximumNArgs(1)
	addPathOption(all)
	add("recount DIR", "count the files of a project again", quota.RecountHelp, "/physics",
		(*quota.Tree).Recount, status)
	add("remove DIR [--id PROJECT]", "delete the limits of a project", quota.RemoveHelp, "/physics",
		func(t *quota.Tree) error {
			if id != 0 {
				return quota.Forget(t.Volume, id)
			}
			return t.Remove()
		}, nil).Flags().Uint64Var(&id, "id", 0, "the `PROJECT`, if its directory was removed")
	for _, sub := range c.Commands() {
		prepare(sub)
	}
	return c
}
