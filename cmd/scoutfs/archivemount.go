// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"log/slog"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"scoutfs/archive"
	"scoutfs/host/process"
)

// archiveHelper is the name under which mount(8) runs the program for a mounted archive.
const archiveHelper = "mount.fuse.scoutfs-archive"

func newArchiveMount() *cobra.Command {
	c := &cobra.Command{
		Use:   "mount --from ADDRESS... [--key FILE] [OPTION...] DIR",
		Short: "show an archive, at any past time, as a read-only file system", Args: cobra.ExactArgs(1),
		Long: `Mount the archive at the addresses on DIR. This needs no volume and no right to write to a
destination. DIR lists 'latest' and the times of the dumps, and any other TIME works as a name
too. Data comes from the first ADDRESS that has a good copy. To unmount, use umount or
'fusermount3 -u'. In /etc/fstab the type is fuse.scoutfs-archive, and the options are key=FILE,
dates=WHOSE, fetch, allow_other and from=ADDRESS.

` + timeHelp + "\n\n" + datesHelp + "\n\n" + addressHelp,
		Example: `  scoutfs archive mount --from /mnt/nas/archive /mnt/past
  cp '/mnt/past/1d ago/home/kim/thesis.tex' .`,
	}
	var o archive.MountOptions
	from := c.Flags().StringArray("from", nil, "read the destination at `ADDRESS`")
	c.Flags().String("key", "", "decrypt the destinations with the saved key in `FILE`")
	c.Flags().BoolVar(&o.Fetch, "fetch", false, "let a read order a cold object, and wait for it")
	c.Flags().BoolVar(&o.AllowOther, "allow-other", false, "admit all users, with their rights of each time")
	dates := addDatesOption(c)
	foreground := c.Flags().Bool("foreground", false, "stay until the unmount, and log to standard error")
	c.RunE = archiveRun(func(a *archiveCall) error {
		if len(*from) == 0 {
			return usagef("--from is missing")
		}
		if isProgram && !*foreground && !process.IsDetached() {
			code, err := process.Detach(a.ctx, os.Args, c.ErrOrStderr())
			if err == nil && code != exitOK {
				return &exitError{code: exitFailure}
			}
			return err
		}
		o.Options = a.options
		o.Dates = *dates
		if process.IsDetached() {
			log := newDaemonLog(c.ErrOrStderr(), "archive mount", a.args[0])
			defer log.Flush()
			o.Log = slog.New(slog.NewTextHandler(log, nil))
			o.Ready = func() { log.Flush(); process.ReleaseParent() }
		}
		return archive.Mount(a.ctx, a.args[0], *from, o)
	})
	return c
}

// archiveHelperArgs turns the result of [helperArgs] into a command line of archive mount. It
// leaves out the options that mount(8) and systemd know, and passes on all others.
func archiveHelperArgs(args []string) []string {
	const general = "defaults ro rw auto noauto nofail _netdev user users nouser owner group exec noexec suid nosuid " +
		"dev nodev noatime relatime"
	out, hasSource := []string{"archive", "mount"}, false
	for i := 1; i < len(args); i++ {
		switch {
		case args[i] == "-o":
			i++
			for option := range strings.SplitSeq(args[i], ",") {
				if option == "allow_other" {
					option = "allow-other"
				}
				isGeneral := slices.Contains(strings.Fields(general), option) || strings.HasPrefix(option, "x-")
				if !isGeneral && option != "" {
					out = append(out, "--"+option)
				}
			}
		case hasSource || args[i] == "--help":
			out = append(out, args[i])
		default:
			out, hasSource = slices.Insert(out, 2, "--from="+args[i]), true
		}
	}
	return out
}
