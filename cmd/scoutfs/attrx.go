// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"scoutfs/client"
	"scoutfs/cmd/cmdline"
	"scoutfs/format"
)

// attrX is an attribute of get-attr-x and set-attr-x.
type attrX struct {
	short, long string
	help        string
	mask        uint64
	get         func(a *format.IocAttrX) any
	set         func(a *format.IocAttrX, text string) error // nil: only the file system sets it
}

// attrsX are in the order in which get-attr-x prints them. See
// doc/reference/interfaces.md#command-output.
var attrsX = []attrX{
	{"m", "meta_seq", "sequence number of the last change", format.IocAttrMetaSeq,
		func(a *format.IocAttrX) any { return a.MetaSeq }, nil},
	{"d", "data_seq", "sequence number of the last change of data", format.IocAttrDataSeq,
		func(a *format.IocAttrX) any { return a.DataSeq }, nil},
	{
		"v", "data_version", "version of the data", format.IocAttrDataVersion,
		func(a *format.IocAttrX) any { return a.DataVersion },
		func(a *format.IocAttrX, text string) (err error) {
			a.DataVersion, err = parseVersion(text)
			return err
		},
	},
	{"n", "online_blocks", "online blocks of 4096 bytes", format.IocAttrOnlineBlocks,
		func(a *format.IocAttrX) any { return a.OnlineBlocks }, nil},
	{"f", "offline_blocks", "offline blocks of 4096 bytes", format.IocAttrOfflineBlocks,
		func(a *format.IocAttrX) any { return a.OfflineBlocks }, nil},
	{
		"c", "ctime", "time of the last change of the inode", format.IocAttrCtime,
		func(a *format.IocAttrX) any { return fmt.Sprintf("%d.%d", int64(a.CtimeSec), a.CtimeNsec) },
		func(a *format.IocAttrX, text string) (err error) {
			a.CtimeSec, a.CtimeNsec, err = parseTime("--ctime", text)
			return err
		},
	},
	{
		"r", "crtime", "time of creation", format.IocAttrCrtime,
		func(a *format.IocAttrX) any { return fmt.Sprintf("%d.%d", int64(a.CrtimeSec), a.CrtimeNsec) },
		func(a *format.IocAttrX, text string) (err error) {
			a.CrtimeSec, a.CrtimeNsec, err = parseTime("--crtime", text)
			return err
		},
	},
	{
		"s", "size", "size in bytes", format.IocAttrSize, func(a *format.IocAttrX) any { return a.Size },
		func(a *format.IocAttrX, text string) (err error) {
			a.Size, err = cmdline.Size("--size", text)
			return err
		},
	},
	{
		"t", "retention", "1 if the file cannot be changed, otherwise 0", format.IocAttrBits,
		func(a *format.IocAttrX) any { return a.Bits & format.IocAttrRetention },
		func(a *format.IocAttrX, text string) error {
			on, err := cmdline.Number("--retention", text)
			if on != 0 {
				a.Bits = format.IocAttrRetention
			}
			return err
		},
	},
	{
		"p", "project_id", "project for totals and quota", format.IocAttrProjectID,
		func(a *format.IocAttrX) any { return a.ProjectID },
		func(a *format.IocAttrX, text string) (err error) {
			a.ProjectID, err = cmdline.Number("--project_id", text)
			return err
		},
	},
}

// parseVersion decodes a data version, which is never 0 for a file with data.
func parseVersion(text string) (uint64, error) {
	v, err := cmdline.Number("data version", text)
	if err == nil && v == 0 {
		err = usagef("data version 0 is that of a file without data")
	}
	return v, err
}

// parseTime decodes SECS.NSECS: two numbers, so that .5 is 5 nanoseconds.
func parseTime(what, text string) (sec uint64, nsec uint32, err error) {
	s, ns, ok := strings.Cut(text, ".")
	n, err := strconv.ParseUint(ns, 10, 32)
	if err == nil && s != "" {
		sec, err = cmdline.Signed(what, s)
	}
	if !ok || err != nil || n > 1e9 {
		return 0, 0, fmt.Errorf("%s '%s' is not SECS.NSECS, a number of seconds since 1970 and one of nanoseconds: %w",
			what, text, syscall.EINVAL)
	}
	return sec + n/1e9, uint32(n % 1e9), nil
}

func newGetAttrXCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "get-attr-x [-mdvnfcrstp] FILE",
		Short: "get extra inode attributes",
		Long: `Print the attributes of FILE that stat(1) does not show. The options select attributes.
Without an option, all attributes are printed. A single attribute is printed without its
name. Retention and the project need format version 2.`,
		Example: "  scoutfs get-attr-x --offline_blocks /mnt/archive/file",
		Args:    cobra.ExactArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return runGetAttrX(c, args[0]) },
	}
	for _, x := range attrsX {
		c.Flags().BoolP(x.long, x.short, false, x.help)
	}
	addJSONOption(c, "a JSON object")
	return c
}

// withAttrsJSON gives --json to a command that changes the file of its last argument and prints
// nothing.
func withAttrsJSON(c *cobra.Command) *cobra.Command {
	addJSONOption(c, "a JSON object with the attributes that the changed file has afterwards")
	change := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := change(c, args); err != nil || !wantsJSON(c) {
			return err
		}
		path := args[len(args)-1]
		const mask = format.IocAttrSize | format.IocAttrDataVersion | format.IocAttrOnlineBlocks |
			format.IocAttrOfflineBlocks
		a, err := getAttrX(path, mask)
		if err != nil {
			return err
		}
		return printJSON(c.OutOrStdout(), map[string]any{
			"file": path, "size": a.Size, "data_version": a.DataVersion,
			"online_blocks": a.OnlineBlocks, "offline_blocks": a.OfflineBlocks,
		})
	}
	return c
}

func runGetAttrX(c *cobra.Command, path string) error {
	var mask uint64
	for _, x := range attrsX {
		if on, _ := c.Flags().GetBool(x.long); on {
			mask |= x.mask
		}
	}
	a, err := getAttrX(path, cmp.Or(mask, format.IocAttrAll))
	if err != nil {
		return err
	}
	var fields []field
	for _, x := range attrsX {
		if a.Mask&x.mask != 0 {
			fields = append(fields, field{x.long, x.get(&a)})
		}
	}
	out := c.OutOrStdout()
	if wantsJSON(c) {
		return printFieldsJSON(out, fields)
	}
	if len(fields) == 1 {
		_, err := fmt.Fprintln(out, fields[0].value)
		return err
	}
	for _, f := range fields {
		if _, err := fmt.Fprintf(out, "%s: %v\n", f.name, f.value); err != nil {
			return err
		}
	}
	return nil
}

func newSetAttrXCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "set-attr-x [-vcrstp VALUE] FILE",
		Short: "set extra inode attributes",
		Long: `Set attributes of FILE that other commands cannot set. The size and the data version can
be set only if the file has never had data. The options for attributes that the file
system maintains itself are accepted and ignored.`,
		Example: `  scoutfs set-attr-x --retention 1 FILE  # no changes until it is 0 again
  scoutfs set-attr-x --project_id 7 DIR  # new files in DIR inherit it`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error { return runSetAttrX(c, args[0]) },
	}
	for _, x := range attrsX {
		help := x.help
		if x.set == nil {
			help += " (ignored)"
		}
		c.Flags().StringP(x.long, x.short, "", "`VALUE`: "+help)
	}
	return withAttrsJSON(c)
}

func runSetAttrX(c *cobra.Command, path string) error {
	a := format.IocAttrX{}
	for _, x := range attrsX {
		flag := c.Flags().Lookup(x.long)
		if !flag.Changed {
			continue
		}
		a.Mask |= x.mask
		if err := x.parse(&a, flag); err != nil {
			return err
		}
	}
	if a.Mask == 0 {
		return nil
	}
	return onAttrX(path, func(f client.File) error { return f.SetAttrX(a) })
}

func (x *attrX) parse(a *format.IocAttrX, flag *pflag.Flag) error {
	if x.set == nil {
		_, err := cmdline.Number("--"+x.long, flag.Value.String())
		return err
	}
	return x.set(a, flag.Value.String())
}

// onAttrX opens a file for fn, which gets or sets its attributes.
func onAttrX(path string, fn func(f client.File) error) error {
	t, err := openTarget(path, syscall.O_RDONLY)
	if err != nil {
		return err
	}
	defer t.close()
	if err := fn(t.File); err != nil {
		errno := errnoIn(err)
		return fmt.Errorf("attr_x ioctl failed on '%s': %s (%d): %w", path, errnoText(errno), int(errno),
			t.explain(err))
	}
	return nil
}

func getAttrX(path string, mask uint64) (a format.IocAttrX, err error) {
	err = onAttrX(path, func(f client.File) (err error) {
		a, err = f.GetAttrX(mask)
		return err
	})
	return a, err
}

func newSetattrCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "setattr [-t SECS.NSECS] [-r SECS.NSECS] [-V VERSION [-s SIZE [-o]]] FILE",
		Short: "set attributes on file with no data",
		Long: `Give FILE the attributes of an archived file: ctime, crtime, the data version and the
size. FILE must never have had data. Its contents become a hole or, with --offline,
offline data that can be staged. A time that is not given becomes 0.`,
		Example: `  touch FILE && scoutfs setattr -V 3 -s 10M --offline FILE`,
		Args:    cobra.ExactArgs(1),
		RunE:    func(c *cobra.Command, args []string) error { return runSetattr(c, args[0]) },
	}
	f := c.Flags()
	f.StringP("ctime", "t", "", "`SECS.NSECS` of the last change of the inode")
	f.StringP("crtime", "r", "", "`SECS.NSECS` of the creation")
	f.StringP("data-version", "V", "", "`VERSION` of the data, not 0")
	f.StringP("size", "s", "", "`SIZE` in bytes, or with a unit as in 16G")
	f.BoolP("offline", "o", false, "mark the data as offline")
	return withAttrsJSON(c)
}

func runSetattr(c *cobra.Command, path string) (err error) {
	f := c.Flags()
	var a format.IocSetattrMoreArgs
	text := func(name string) string { return f.Lookup(name).Value.String() }
	if f.Changed("ctime") {
		if a.CtimeSec, a.CtimeNsec, err = parseTime("--ctime", text("ctime")); err != nil {
			return err
		}
	}
	if f.Changed("crtime") {
		if a.CrtimeSec, a.CrtimeNsec, err = parseTime("--crtime", text("crtime")); err != nil {
			return err
		}
	}
	if f.Changed("data-version") {
		if a.DataVersion, err = parseVersion(text("data-version")); err != nil {
			return err
		}
	}
	if f.Changed("size") {
		if a.Size, err = cmdline.Size("--size", text("size")); err != nil {
			return err
		}
	}
	if f.Changed("offline") {
		a.Flags = format.IocSetattrMoreOffline
	}
	switch {
	case a.Size > 0 && a.DataVersion == 0:
		return usagef("a size needs --data-version")
	case a.Flags != 0 && a.Size == 0:
		return usagef("--offline needs a --size")
	}
	t, err := openTarget(path, syscall.O_WRONLY)
	if err != nil {
		return err
	}
	defer t.close()
	return t.failedOn("setattr_more", t.SetattrMore(a))
}
