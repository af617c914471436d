// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/cmd/cmdline"
	"scoutfs/format"
)

// rangeOptions adds the options that name a range of a file and its data version.
func rangeOptions(c *cobra.Command, length string) {
	f := c.Flags()
	f.StringP("data-version", "V", "", "data `VERSION` that FILE must have, as scoutfs stat shows it")
	f.StringP("offset", "o", "0", "start of the range: `SIZE` in bytes, or with a unit as in 16G")
	f.StringP("length", "l", "", "length of the range: `SIZE`"+length)
}

// archivedRange parses the options of [rangeOptions]. n is 0 if no length is given.
func archivedRange(c *cobra.Command) (version, off, n uint64, err error) {
	f := c.Flags()
	text := func(name string) string { return f.Lookup(name).Value.String() }
	if !f.Changed("data-version") {
		return 0, 0, 0, usagef("must provide --data-version (scoutfs stat -s data_version FILE)")
	}
	if version, err = cmdline.Number("--data-version", text("data-version")); err != nil {
		return 0, 0, 0, err
	}
	if off, err = cmdline.Size("--offset", text("offset")); err != nil {
		return 0, 0, 0, err
	}
	if f.Changed("length") {
		n, err = cmdline.Size("--length", text("length"))
	}
	return version, off, n, err
}

func newReleaseCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "release -V VERSION [-o SIZE] [-l SIZE] FILE",
		Short: "mark file region offline and free extents",
		Long: `Take the data of FILE offline and free its space. Make sure first that an archive has a
copy. The size and the times of FILE do not change. Applications that read offline data
wait until it is staged.

The command fails and changes nothing if FILE no longer has the data version VERSION. The
offset and the length must be multiples of 4096. The default length, 0, stands for the
size of FILE.

On a volume with an archive of 'scoutfs archive', the command refuses a file unless that
archive has all its copies, and none of them has to be read first. Use 'scoutfs archive
release' on such a volume.`,
		Example: `  v=$(scoutfs stat -s data_version FILE) &&
    cp FILE /archive/ && sync /archive/FILE /archive &&
    scoutfs release -V $v FILE`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return runRelease(c, args[0]) },
	}
	rangeOptions(c, "; default: all of FILE")
	c.Flags().Bool("force", false, "") // it has no effect, and scripts may still give it
	_ = c.Flags().MarkHidden("force")
	return withAttrsJSON(c)
}

func runRelease(c *cobra.Command, path string) error {
	version, off, n, err := archivedRange(c)
	if err != nil {
		return err
	}
	t, err := openTarget(path, unix.O_WRONLY)
	if err != nil {
		return err
	}
	defer t.close()
	if err := t.checkHasCopy(); err != nil {
		return err
	}
	if n == 0 {
		var st unix.Stat_t
		if err := unix.Fstat(t.Fd, &st); err != nil {
			return fmt.Errorf("stat '%s': %w", path, err)
		}
		n = client.WholeBlocks(st.Size)
	}
	err = t.Release(version, off, n)
	if errors.Is(err, syscall.EINVAL) && (off|n)%format.SmallSize != 0 {
		err = fmt.Errorf("offset and length must be multiples of %d: %w", format.SmallSize, err)
	}
	return t.failedOn("release", explainVersion(err, version))
}

// checkHasCopy explains the refusal that the ioctl would give as a bare EPERM.
func (t *target) checkHasCopy() error {
	value := make([]byte, len(client.ReleaseRefused))
	n, err := unix.Fgetxattr(t.Fd, client.ReleaseXattr, value)
	switch {
	case err == unix.ENODATA || err == unix.EOPNOTSUPP:
	case err != nil:
		return fmt.Errorf("cannot tell whether '%s' is archived: see 'scoutfs health': %w", t.path, err)
	case string(value[:n]) == client.ReleaseRefused:
		return fmt.Errorf("the archive has no copy of '%s' that a release can rely on: use 'scoutfs archive release', "+
			"which checks the copies and says what is missing: %w", t.path, unix.EPERM)
	}
	return nil
}

// explainVersion explains an error of an exchange with an archive.
func explainVersion(err error, version uint64) error {
	if errors.Is(err, syscall.ESTALE) {
		return fmt.Errorf("the file has another data version than %d: it has changed since: %w", version, err)
	}
	return err
}

func newStageCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "stage -V VERSION [-o SIZE] [-l SIZE] [--no-progress] ARCHIVE FILE",
		Short: "write archived contents to an offline region",
		Long: `Write the contents of ARCHIVE, from its beginning, to an offline region of FILE. The data
version and the times of FILE do not change, and applications that wait for the data
continue.`,
		Example: `  scoutfs stage -V $(scoutfs stat -s data_version FILE) /archive/FILE FILE`,
		Args:    cobra.ExactArgs(2),
		RunE:    func(c *cobra.Command, args []string) error { return runStage(c, args[0], args[1]) },
	}
	rangeOptions(c, "; default: all of ARCHIVE")
	c.Flags().Bool("no-progress", false, "show no progress, not even on a terminal")
	addJSONOption(c, "a JSON object when it is done")
	return c
}

func runStage(c *cobra.Command, archive, path string) error {
	version, off, n, err := archivedRange(c)
	if err != nil {
		return err
	}
	from, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer from.Close()
	if !c.Flags().Changed("length") {
		info, err := from.Stat()
		if err != nil {
			return err
		}
		n = uint64(info.Size())
	}
	t, err := openTarget(path, unix.O_WRONLY)
	if err != nil {
		return err
	}
	defer t.close()
	show := func(uint64) {}
	if off, _ := c.Flags().GetBool("no-progress"); !off && isTerminal(c.ErrOrStderr()) {
		bar := newByteBar(c.ErrOrStderr(), int64(n), "staging")
		defer func() { _ = bar.Clear() }()
		show = func(done uint64) { _ = bar.Set64(int64(done)) }
	}
	if err := t.StageAll(from, version, off, n, show); err != nil {
		return t.stageFailed(err, version)
	}
	if wantsJSON(c) {
		return printJSON(c.OutOrStdout(),
			map[string]any{"file": path, "offset": off, "bytes": n, "data_version": version})
	}
	return nil
}

// stageFailed words an error of [client.File.StageAll].
func (t *target) stageFailed(err error, version uint64) error {
	e, refused := errors.AsType[*client.StageError](err)
	switch {
	case !refused:
		return err
	case e.Err == nil:
		return fmt.Errorf("only %d of %d bytes of '%s' were staged at offset %d: %w",
			e.Staged, e.Size, t.path, e.Offset, syscall.EIO)
	}
	return fmt.Errorf("stage ioctl failed on '%s' at offset %d: %w",
		t.path, e.Offset, explainVersion(t.explain(e.Err), version))
}

func newMoveBlocksCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "move-blocks FROM-FILE -f SIZE -l SIZE TO-FILE -t SIZE",
		Short: "move fixed block regions between files",
		Long: `Move data from one file into a hole of another file, without copying it. The move leaves a
hole in FROM-FILE. The offsets must be multiples of 4096. So must the length, unless the
range reaches the end of FROM-FILE.`,
		Example: "  scoutfs move-blocks part2 -f 0 -l 1G whole -t 1G",
		Args:    cobra.ExactArgs(2),
		RunE:    func(c *cobra.Command, args []string) error { return runMoveBlocks(c, args[0], args[1]) },
	}
	f := c.Flags()
	f.StringP("from-offset", "f", "", "where the data begins in FROM-FILE: `SIZE`")
	f.StringP("length", "l", "", "length of the range: `SIZE` in bytes, or with a unit as in 16G")
	f.StringP("to-offset", "t", "", "where the data goes in TO-FILE: `SIZE`")
	return withAttrsJSON(c)
}

func runMoveBlocks(c *cobra.Command, from, to string) (err error) {
	f := c.Flags()
	for _, name := range []string{"from-offset", "length", "to-offset"} {
		if !f.Changed(name) {
			return usagef("must provide --%s", name)
		}
	}
	text := func(name string) string { return f.Lookup(name).Value.String() }
	var a format.IocMoveBlocksArgs
	if a.FromOff, err = cmdline.Size("--from-offset", text("from-offset")); err != nil {
		return err
	}
	if a.Len, err = cmdline.Size("--length", text("length")); err != nil {
		return err
	}
	if a.ToOff, err = cmdline.Size("--to-offset", text("to-offset")); err != nil {
		return err
	}
	src, err := openTarget(from, unix.O_RDWR)
	if err != nil {
		return err
	}
	defer src.close()
	dst, err := openTarget(to, unix.O_WRONLY)
	if err != nil {
		return err
	}
	defer dst.close()
	if err := dst.MoveBlocks(src.File, a); err != nil {
		return fmt.Errorf("move_blocks ioctl failed from '%s' to '%s': %w", from, to, dst.explain(err))
	}
	return nil
}

func newPunchOfflineCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "punch-offline -V VERSION -o SIZE -l SIZE FILE",
		Short: "make a hole in an offline region",
		Long: `Turn offline data of FILE into a hole, for example because the archive has lost its copy.
Applications that wait for the data read zeros.`,
		Example: "  scoutfs punch-offline -V 3 -o 0 -l 1M /mnt/archive/file",
		Args:    cobra.ExactArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return runPunchOffline(c, args[0]) },
	}
	rangeOptions(c, "")
	return withAttrsJSON(c)
}

func runPunchOffline(c *cobra.Command, path string) error {
	for _, name := range []string{"data-version", "offset", "length"} {
		if !c.Flags().Changed(name) {
			return usagef("must provide --%s", name)
		}
	}
	version, off, n, err := archivedRange(c)
	if err != nil {
		return err
	}
	t, err := openTarget(path, unix.O_WRONLY)
	if err != nil {
		return err
	}
	defer t.close()
	return t.failedOn("punch_offline", explainVersion(t.PunchOffline(version, off, n), version))
}
