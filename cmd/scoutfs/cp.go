// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/client/trees"
)

// preserved has the words of --preserve.
var preserved = map[string]trees.Keep{
	"mode": trees.KeepMode | trees.KeepNoACL, "ownership": trees.KeepOwner, "timestamps": trees.KeepTimes,
	"links": trees.KeepLinks, "xattr": trees.KeepXattrs | trees.NeedXattrs, "all": trees.KeepAll,
}

func newCpCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "cp [-a | -r] [-u] [OPTION...] SOURCE... TARGET",
		Short: "copy trees into or out of a volume, many files at a time",
		Long: `Copy files and trees like cp(1), with the same rights. On a volume, one request moves many
small files, and released files are recalled together.

A file gets its name only when it is whole. To continue a copy that was interrupted,
repeat it with -u. With -T, the repeated command does not copy into the first copy.

See also scoutfs rm and scoutfs tar.`,
		Example: "  scoutfs cp -auT /data/run17 /mnt/archive/run17",
	}
	var o trees.CopyOptions
	choseLinks := false
	follow := func(operands, all bool) {
		o.FollowOperands = operands
		o.FollowAll = all
		choseLinks = true
	}
	onFlag(c, "archive", "a", "the same as -dr --preserve=all", func() {
		follow(false, false)
		o.Keep |= trees.KeepAll
		o.Recursive = true
	})
	onFlag(c, "keep-links", "d", "the same as -P --preserve=links", func() {
		follow(false, false)
		o.Keep |= trees.KeepLinks
	})
	onFlag(c, "no-dereference", "P", "follow no symbolic links; the default with -r", func() { follow(false, false) })
	onFlag(c, "follow-sources", "H", "follow a SOURCE that is a symbolic link", func() { follow(true, false) })
	onFlag(c, "dereference", "L", "follow all symbolic links", func() { follow(true, true) })
	addCopyOptions(c, &o)
	var target string
	once(c, "target-directory", "t", "copy all arguments into `DIR`", &target)
	c.RunE = func(c *cobra.Command, paths []string) error {
		o.IntoTarget = c.Flags().Changed("target-directory")
		switch {
		case len(paths) == 0:
			return usagef("name a source and a target")
		case o.OntoTarget && (o.IntoTarget || len(paths) > 2):
			return usagef("-T takes one source and one target, and excludes -t")
		case !o.IntoTarget && len(paths) == 1:
			return usagef("name a target after '%s'", paths[0])
		case !o.IntoTarget:
			target = paths[len(paths)-1]
			paths = paths[:len(paths)-1]
		}
		if !choseLinks {
			o.FollowOperands = !o.Recursive
		}
		if os.Geteuid() == 0 {
			o.Keep |= trees.NeedOwner
		}
		out := observe(c, func(from, to string, _ bool) string { return "'" + from + "' -> '" + to + "'" })
		return out.end(trees.Copy(paths, target, o, out), exitFailure)
	}
	refuseH(c)
	return c
}

func addCopyOptions(c *cobra.Command, o *trees.CopyOptions) {
	eachWord := func(fn func(trees.Keep)) func(string) error {
		return func(list string) error {
			for word := range strings.SplitSeq(list, ",") {
				if preserved[word] == 0 {
					return fmt.Errorf("write mode, ownership, timestamps, links, xattr or all: %w", syscall.EINVAL)
				}
				fn(preserved[word])
			}
			return nil
		}
	}
	f := c.Flags()
	f.FuncP("preserve", "p", "keep a `LIST` of mode, ownership, timestamps, links, xattr or all",
		eachWord(func(k trees.Keep) { o.Keep |= k }))
	f.Lookup("preserve").NoOptDefVal = "mode,ownership,timestamps"
	f.Func("no-preserve", "do not keep the attributes in `LIST`", eachWord(func(k trees.Keep) {
		o.Keep &^= k
		o.DefaultMode = o.DefaultMode || k&trees.KeepMode != 0
	}))
	f.BoolVarP(&o.Update, "update", "u", false, "copy only the files that are missing or older in the target")
	f.BoolVarP(&o.NoClobber, "no-clobber", "n", false, "overwrite no file")
	onFlag(c, "interactive", "i", "ask before overwriting a file", func() {
		o.Interactive = true
		o.NoClobber = false
	})
	f.BoolVarP(&o.Force, "force", "f", false, "replace a file that cannot be opened for writing")
	f.BoolVar(&o.RemoveDestination, "remove-destination", false, "remove each existing file before it is copied")
	f.BoolVarP(&o.OntoTarget, "no-target-directory", "T", false, "make TARGET the copy, even if it is a directory")
	f.BoolVarP(&o.OneFileSystem, "one-file-system", "x", false, "leave out what is on other file systems")
	addRecursive(c, &o.Recursive, "copy")
	addTreeOptions(c)
}
