// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/internal/base/text"
	"scoutfs/internal/trees"
)

// exitTar is the exit code of tar(1) after an error.
const exitTar = 2

func newTarCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "tar {-x | -c PATH...} [-f FILE] [-C DIR] [OPTION...]",
		Short: "extract or create a tar stream, many files at a time",
		Long: `Extract a whole tar stream, or create one, like tar(1) and with the same rights. A new
stream has the POSIX format, with xattrs, ACLs and holes. Compress it in a pipe.

An extraction changes nothing outside of its directory, and a file gets its name only when
it is whole. The exit code is 2 if any member has failed.`,
		Example: `  zstd -dc run17.tar.zst | scoutfs tar -x -C /mnt/archive
  scoutfs tar -c -f run17.tar -C /mnt/archive run17`,
	}
	var o trees.TarOptions
	addTarOptions(c, &o)
	f := c.Flags()
	extracts := f.BoolP("extract", "x", false, "extract a stream")
	creates := f.BoolP("create", "c", false, "create a stream")
	file := f.StringP("file", "f", "-", "use `FILE` instead of standard input or output")
	c.RunE = func(c *cobra.Command, paths []string) error {
		switch {
		case *extracts == *creates || *creates != (len(paths) > 0):
			return usagef("give either -x without paths, or -c with the paths to pack")
		case *creates && (o.Update || o.NoClobber):
			return usagef("--update and --skip-old-files are only for -x")
		case *file == "-" && (*creates && isTerminal(c.OutOrStdout()) || *extracts && isTerminal(os.Stdin)):
			return usagef("the stream would use the terminal, so give -f or a pipe")
		}
		out := observe(c, func(_, name string, isDir bool) string {
			if isDir {
				return name + "/"
			}
			return name
		})
		return out.end(runTar(out, *file, paths, o), exitTar)
	}
	return c
}

func addTarOptions(c *cobra.Command, o *trees.TarOptions) {
	o.Keep = trees.KeepTimes | trees.KeepXattrs | trees.NeedOwner
	if os.Geteuid() == 0 {
		o.Keep |= trees.KeepOwner | trees.KeepMode
	}
	onFlag(c, "preserve-permissions", "p", "extract exact modes and ACLs; the default for root",
		func() { o.Keep |= trees.KeepMode })
	onFlag(c, "no-same-permissions", "", "apply the umask, and extract no ACLs", func() { o.Keep &^= trees.KeepMode })
	onFlag(c, "no-same-owner", "o", "extract no owners, even as root", func() { o.Keep &^= trees.KeepOwner })
	onFlag(c, "touch", "m", "extract no times", func() { o.Keep &^= trees.KeepTimes })
	onFlag(c, "acls", "", "like -p, and let no member inherit an ACL", func() { o.Keep |= preserved["mode"] })
	onFlag(c, "xattrs", "", "extract xattrs, which is the default", func() { o.Keep |= trees.KeepXattrs })
	onFlag(c, "no-xattrs", "", "extract no xattrs", func() { o.Keep &^= trees.KeepXattrs })
	f := c.Flags()
	f.FuncP("directory", "C", "extract into `DIR`, or find each PATH there", func(dir string) error {
		if o.Dir != "" || f.NArg() > 0 {
			return fmt.Errorf("give it only once, before the paths: %w", syscall.EINVAL)
		}
		o.Dir = dir
		return nil
	})
	f.BoolVar(&o.Update, "update", false, "extract only the files that are missing or older")
	f.BoolVar(&o.NoClobber, "skip-old-files", false, "replace no file")
	f.BoolVar(&o.NumericOwner, "numeric-owner", false, "use only the numbers of owners and groups")
	f.BoolVar(&o.OneFileSystem, "one-file-system", false, "leave out what is on other file systems")
	addTreeOptions(c)
}

// runTar packs the paths, or extracts if there are none.
func runTar(out *treeObserver, file string, paths []string, o trees.TarOptions) error {
	switch {
	case file == "-" && len(paths) == 0:
		return trees.Unpack(out.c.InOrStdin(), o, out)
	case file == "-":
		w := text.Unwrap(out.out)
		if f, ok := fileOf(w); ok {
			w = f
		}
		out.out = out.c.ErrOrStderr()
		return trees.Pack(w, paths, o, out)
	case len(paths) == 0:
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()
		return trees.Unpack(f, o, out)
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o666)
	if err != nil {
		return err
	}
	return cmp.Or(trees.Pack(f, paths, o, out), f.Close())
}
