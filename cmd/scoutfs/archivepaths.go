// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/base/text"
)

// withFilesFrom lets a command take its paths from a list too.
func withFilesFrom(c *cobra.Command) *cobra.Command {
	const option = "files-from"
	file := c.Flags().String(option, "", "also take the paths in `FILE`; - is the standard input")
	c.Long += `

The list of --files-from has a path on each line, with LF or CRLF, or a zero byte after each
path. Relative paths start at the current directory. With an empty list and no PATH, the
command does nothing.`
	checkArgs, run := c.Args, c.RunE
	c.Args = func(c *cobra.Command, args []string) error {
		if checkArgs == nil || c.Flags().Changed(option) {
			return nil
		}
		return checkArgs(c, args)
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if !c.Flags().Changed(option) {
			return run(c, args)
		}
		listed, err := readPaths(c, *file)
		if err != nil {
			return fmt.Errorf("read the list '%s': %w", *file, err)
		}
		if len(args)+len(listed) == 0 { // that must not stand for the whole volume
			return nil
		}
		// As arguments, the paths get the escapes of [message].
		if err := c.Flags().Parse(slices.Concat([]string{"--"}, args, listed)); err != nil {
			return err
		}
		return run(c, c.Flags().Args())
	}
	return c
}

// readPaths returns each path of a list once.
func readPaths(c *cobra.Command, file string) ([]string, error) {
	in := c.InOrStdin()
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, errors.Unwrap(err) // the caller names the file
		}
		defer f.Close()
		in = f
	}
	paths, err := text.ReadPaths(in)
	seen := make(map[string]bool)
	return slices.DeleteFunc(paths, func(path string) bool {
		isRepeated := seen[path]
		seen[path] = true
		return isRepeated
	}), err
}

// checkLinks keeps a stage from passing over the symbolic links of a tree without a word, as in a
// repository of git-annex. A tree that has only links is a failure of the plan. A tree with links
// and files gets a warning if the plan is empty.
func (a *archiveCall) checkLinks(p *archive.Plan) {
	const advice = "'find DIR -xtype f -print0 | scoutfs archive stage --files-from -'"
	for _, top := range a.args {
		links, hasFiles := int64(0), false
		// The plan reports what cannot be read. The slash follows a link, and fails for a file.
		_ = filepath.WalkDir(top+"/", func(_ string, e fs.DirEntry, err error) error {
			if err == nil && e.Type() == fs.ModeSymlink {
				links++
			}
			hasFiles = hasFiles || err == nil && e.Type().IsRegular()
			if hasFiles && p.Files > 0 {
				return fs.SkipAll
			}
			return a.ctx.Err()
		})
		if links == 0 || hasFiles && p.Files > 0 {
			continue
		}
		fmt.Fprintf(a.c.ErrOrStderr(), "warning: stage does not follow the %s in '%s': to stage such files, use %s\n",
			plural(links, "symbolic link"), text.SafeName(top), advice)
		if !hasFiles {
			p.Failed++
			p.Error = cmp.Or(p.Error, text.SafeName(top)+": it has symbolic links, but no files")
		}
	}
}
