// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"scoutfs/base/text"
	"scoutfs/client/trees"
	"scoutfs/cmd/cmdline"
	"scoutfs/query/find"
)

// exitTar is the exit code of tar(1) after an error.
const exitTar = 2

// tarCommand has the command line of tar.
type tarCommand struct {
	trees.TarOptions
	file                     string
	extracts, creates        bool
	compressesBySuffix       bool
	hasLetterO               *bool
	beforeDir, beforeExclude int // how many arguments precede -C, and the last --exclude
}

func newTarCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "tar {-x [MEMBER...] | -c PATH...} [-f FILE] [-C DIR] [OPTION...]",
		Short: "extract or create a tar stream, many files at a time",
		Long: `Extract a tar stream or create one, like tar(1) and with the same rights. The first word
may lack its dash. A new stream has the POSIX format, with xattrs, ACLs and holes.

An extraction recognizes a compressed stream by its contents. It changes nothing outside
of its directory, and a file gets its name only when it is whole. The exit code is 2 if
any member has failed or is missing, or if the stream lacks its end.

FILE is always local. The variables TAPE and TAR_OPTIONS have no effect.`,
		Example: `  scoutfs tar xf run17.tar.zst -C /mnt/archive --strip-components=1
  scoutfs tar -czf run17.tgz -C /mnt/archive --exclude='*.tmp' run17`,
	}
	t := &tarCommand{file: "-"}
	t.addAttributeOptions(c)
	t.addNameOptions(c)
	t.addCompressors(c)
	f := c.Flags()
	f.BoolVarP(&t.extracts, "extract", "x", false, "extract a stream, or the named members and all below them")
	f.BoolVarP(&t.creates, "create", "c", false, "create a stream")
	once(c, "file", "f", "use `FILE` instead of standard input or output", &t.file)
	addTreeOptions(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if t.FollowAll && isAlone(c, args) {
			return c.Help()
		}
		names, err := t.readFirstWord(f, args)
		if err == nil {
			err = t.check(c, names, len(args)-len(names))
		}
		if err != nil {
			return err
		}
		out := observe(c, func(_, name string, isDir bool) string {
			if isDir {
				return name + "/"
			}
			return name
		})
		if t.extracts {
			return out.end(t.extract(out, names), exitTar)
		}
		return out.end(t.create(out, names), exitTar)
	}
	return c
}

func (t *tarCommand) addAttributeOptions(c *cobra.Command) {
	t.Keep = trees.KeepTimes | trees.KeepXattrs | trees.NeedOwner
	if os.Geteuid() == 0 {
		t.Keep |= trees.KeepOwner | trees.KeepMode
	}
	onFlag(c, "preserve-permissions", "p", "extract exact modes and ACLs; the default for root",
		func() { t.Keep |= trees.KeepMode })
	onFlag(c, "no-same-permissions", "", "apply the umask, and extract no ACLs", func() { t.Keep &^= trees.KeepMode })
	onFlag(c, "no-same-owner", "", "extract no owners, even as root; also -o", func() { t.Keep &^= trees.KeepOwner })
	t.hasLetterO = addLetter(c, "o")
	onFlag(c, "touch", "m", "extract no times", func() { t.Keep &^= trees.KeepTimes })
	onFlag(c, "acls", "", "like -p, and let no member inherit an ACL", func() { t.Keep |= preserved["mode"] })
	onFlag(c, "xattrs", "", "pack or extract xattrs, which is the default", func() { t.Keep |= trees.KeepXattrs })
	onFlag(c, "no-xattrs", "", "pack or extract no xattrs", func() { t.Keep &^= trees.KeepXattrs })
	f := c.Flags()
	f.BoolVar(&t.NumericOwner, "numeric-owner", false, "use only the numbers of owners and groups")
	f.BoolP("sparse", "S", false, "pack holes as holes, which is always done")
	addedLater(f, "sparse")
}

func (t *tarCommand) addNameOptions(c *cobra.Command) {
	f := c.Flags()
	f.FuncP("directory", "C", "extract into `DIR`, or find each PATH there", func(dir string) error {
		switch {
		case f.Changed("directory"):
			return fmt.Errorf("give it only once, before the paths: %w", syscall.EINVAL)
		case dir == "":
			return fmt.Errorf("name a directory: %w", syscall.EINVAL)
		}
		t.Dir = dir
		t.beforeDir = f.NArg()
		return nil
	})
	f.Func("exclude", "leave out what matches `PATTERN` anywhere in its path", func(pattern string) error {
		if t.Excluded == nil {
			t.Excluded = &trees.Exclusions{IsUTF8: find.IsUTF8Locale()}
		}
		t.beforeExclude = f.NArg()
		if err := t.Excluded.Add(pattern); err != nil {
			return fmt.Errorf("%w: %w", err, syscall.EINVAL)
		}
		return nil
	})
	f.Func("strip-components", "extract each name without its first `N` components", func(number string) error {
		n, err := strconv.ParseUint(number, 10, 31)
		t.StripComponents = int(n)
		return err
	})
	f.BoolVarP(&t.FollowAll, "dereference", "h", false, "pack the files to which symbolic links lead")
	f.BoolVar(&t.Update, "update", false, "extract only the files that are missing or older")
	f.BoolVar(&t.NoClobber, "skip-old-files", false, "replace no file")
	f.BoolVar(&t.OneFileSystem, "one-file-system", false, "leave out what is on other file systems")
	addedLater(f, "exclude", "strip-components", "dereference")
}

func (t *tarCommand) addCompressors(c *cobra.Command) {
	f := c.Flags()
	choose := func(compressor *trees.Compressor) error {
		if t.Compressor != nil && t.Compressor != compressor {
			return fmt.Errorf("choose only one compressor: %w", syscall.EINVAL)
		}
		t.Compressor = compressor
		return nil
	}
	for _, compressor := range trees.Compressors {
		f.BoolFuncP(compressor.Name, compressor.Letter, "compress with "+compressor.Name, func(value string) error {
			if value != "true" {
				return fmt.Errorf("it takes no value: %w", syscall.EINVAL)
			}
			return choose(compressor)
		})
		addedLater(f, compressor.Name)
	}
	f.FuncP("use-compress-program", "I", "compress with `COMMAND`, and extract with its -d", func(line string) error {
		if line == "" {
			return fmt.Errorf("name a program: %w", syscall.EINVAL)
		}
		return choose(trees.ProgramCompressor(line))
	})
	f.BoolVarP(&t.compressesBySuffix, "auto-compress", "a", false, "choose the compressor by the suffix of FILE")
	addedLater(f, "use-compress-program", "auto-compress")
}

// readFirstWord takes the first argument for short options, unless an option has chosen -c or -x.
// Their values follow that word in their order. It returns the other arguments.
func (t *tarCommand) readFirstWord(f *pflag.FlagSet, args []string) (rest []string, _ error) {
	if t.creates || t.extracts || len(args) == 0 {
		return args, nil
	}
	rest = args[1:]
	for _, letter := range []byte(args[0]) {
		option := f.ShorthandLookup(string([]byte{letter}))
		if option == nil || option.Name == "help" {
			return nil, usagef("invalid option -- '%c'", letter)
		}
		value := option.NoOptDefVal
		if value == "" {
			if len(rest) == 0 {
				return nil, usagef("option requires an argument -- '%c'", letter)
			}
			value = rest[0]
			rest = rest[1:]
		}
		if err := f.Set(option.Name, value); err != nil {
			return nil, &usageError{cmdline.FlagMessage(err)}
		}
		if letter == 'C' {
			t.beforeDir = 0
		}
	}
	return rest, nil
}

// check refuses what tar(1) would understand in another way. The first word and its values are the
// skipped arguments before the names.
func (t *tarCommand) check(c *cobra.Command, names []string, skipped int) error {
	usesTerminal := t.file == "-" && (t.creates && isTerminal(c.OutOrStdout()) || t.extracts && isTerminal(os.Stdin))
	switch {
	case t.extracts == t.creates || t.creates && len(names) == 0:
		return usagef("give either -x, or -c with the paths to pack")
	case t.beforeDir > skipped:
		return usagef("give -C only once, before the paths")
	case t.creates && t.beforeExclude > skipped:
		return usagef("give --exclude before the paths")
	case t.creates && (t.Update || t.NoClobber || t.StripComponents > 0 || *t.hasLetterO):
		return usagef("-o, --update, --skip-old-files and --strip-components are only for -x")
	case t.extracts && t.FollowAll:
		return usagef("-h is only for -c")
	case usesTerminal:
		return usagef("the stream would use the terminal, so give -f or a pipe")
	}
	return nil
}

func (t *tarCommand) extract(out *treeObserver, members []string) error {
	if *t.hasLetterO {
		t.Keep &^= trees.KeepOwner
	}
	if t.file == "-" {
		return trees.Unpack(out.c.InOrStdin(), members, t.TarOptions, out)
	}
	f, err := os.Open(t.file)
	if err != nil {
		return err
	}
	defer f.Close()
	return trees.Unpack(f, members, t.TarOptions, out)
}

func (t *tarCommand) create(out *treeObserver, paths []string) error {
	if t.compressesBySuffix {
		t.Compressor = cmp.Or(trees.CompressorOf(t.file), t.Compressor)
	}
	if t.file == "-" {
		w := text.Unwrap(out.out)
		if f, ok := fileOf(w); ok {
			w = f
		}
		out.out = out.c.ErrOrStderr()
		return trees.Pack(w, paths, t.TarOptions, out)
	}
	f, err := os.OpenFile(t.file, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o666)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := trees.Pack(f, paths, t.TarOptions, out); err != nil {
		return err
	}
	return f.Close()
}
