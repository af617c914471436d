// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/block"
	"scoutfs/cmd/cmdline"
	"scoutfs/format"
	"scoutfs/host/hostdir"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum/slotaddr"
)

// firstTestPort is the port of slot 0 of the older form "-Q COUNT".
const firstTestPort = 53000

func newMkfsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "mkfs -Q NR,ADDR,PORT [-Q ..] [-f] [-A] [-m SIZE] [-d SIZE] [-z BLOCKS] [-V VERS] META DATA",
		Short: "make a new file system",
		Long: `Make a new, empty file system on the metadata device META and the data device DATA.
Devices are block devices or plain files. Even with -f the command refuses a device of a
volume that is mounted on any host. It may watch the devices for some seconds to find out.

Each -Q names one of the up to 15 mounts that can vote and run the server. At least one
slot is required. ADDR is an IPv4 address, an IPv6 address without brackets, or a host
name, which is resolved once. All slots must have the same address family.

Sizes are bytes or have a unit, as in 1.5T. The metadata device should have about 5 GiB
for one mount and 4.3 GiB for each further one.

Groups and other users lose their rights to devices that are plain files. The volume gets
a cluster key, which keeps out every process that cannot read META. The original
cannot mount the volume beside this program unless it has no key: see
scoutfs cluster-key.`,
		Example: "  scoutfs mkfs -Q 0,10.0.0.1,12345 -Q 1,10.0.0.2,12345 -Q 2,10.0.0.3,12345 /dev/vg/meta /dev/vg/data",
		Args:    cobra.ExactArgs(2),
		RunE:    func(c *cobra.Command, args []string) error { return runMkfs(c, args[0], args[1]) },
	}
	f := c.Flags()
	f.StringArrayP("quorum-slot", "Q", nil, "address of quorum slot NR 0..14, as `NR,ADDR,PORT`; may be repeated")
	f.BoolP("force", "f", false, "do not check for existing contents")
	f.BoolP("allow-small-size", "A", false, "allow devices below 64 GiB")
	f.StringP("max-meta-size", "m", "", "use at most `SIZE` of the metadata device")
	f.StringP("max-data-size", "d", "", "use at most `SIZE` of the data device")
	f.StringP("data-alloc-zone-blocks", "z", "", "volume option: size of data allocation zones in 4 KiB `BLOCKS`")
	f.StringP("format-version", "V", "",
		fmt.Sprintf("format `VERSION` %d or %d, default %[2]d", format.MinVersion, format.MaxVersion))
	f.Bool("no-cluster-key", false, "create no cluster key, for clusters with the original")
	addJSONOption(c, "the new volume as a JSON object")
	return c
}

func runMkfs(c *cobra.Command, metaPath, dataPath string) error {
	o, err := mkfsOptions(c)
	if err != nil {
		return err
	}
	return offline(func(devs []*block.File) error {
		s, err := mkfs.Format(devs[0], devs[1], o)
		if err != nil {
			return err
		}
		devices.UpdateFarSpare(c.ErrOrStderr(), devs[0], devs[1])
		for _, path := range []string{metaPath, dataPath} {
			if _, err := hostdir.Conceal(path); err != nil {
				return err
			}
		}
		if wantsJSON(c) {
			return printJSON(c.OutOrStdout(), volumeJSON(metaPath, dataPath, s))
		}
		_, err = fmt.Fprint(c.OutOrStdout(), mkfs.Summary(metaPath, dataPath, s))
		return err
	}, metaPath, dataPath)
}

func mkfsOptions(c *cobra.Command) (o mkfs.Options, err error) {
	f := c.Flags()
	o.Note = func(s string) { fmt.Fprintln(c.ErrOrStderr(), s) }
	o.Inform = func(s string) { fmt.Fprintln(c.OutOrStdout(), s) }
	if wantsJSON(c) {
		o.Inform = o.Note
	}
	noKey, _ := f.GetBool("no-cluster-key")
	o.ClusterKey = !noKey
	o.Force, _ = f.GetBool("force")
	o.AllowSmall, _ = f.GetBool("allow-small-size")
	given, _ := f.GetStringArray("quorum-slot")
	if o.Slots, err = mkfsSlots(given, o.Note); err != nil {
		return o, err
	}
	for _, v := range []struct {
		name  string
		parse func(what, s string) (uint64, error)
		to    *uint64
	}{
		{"max-meta-size", cmdline.Size, &o.MaxMetaSize},
		{"max-data-size", cmdline.Size, &o.MaxDataSize},
		{"data-alloc-zone-blocks", cmdline.Number, &o.ZoneBlocks},
		{"format-version", cmdline.Number, &o.Version},
	} {
		s, _ := f.GetString(v.name)
		if !f.Changed(v.name) {
			continue
		}
		if *v.to, err = v.parse("--"+v.name, s); err != nil {
			return o, err
		}
		if *v.to == 0 {
			return o, fmt.Errorf("--%s cannot be 0: %w", v.name, syscall.EINVAL)
		}
	}
	return o, nil
}

// mkfsSlots decodes the values of -Q. One value may be a count of slots
// on this host.
func mkfsSlots(given []string, note func(string)) (map[int]netip.AddrPort, error) {
	if len(given) != 1 || strings.Contains(given[0], ",") {
		return parseSlots(given, note)
	}
	count, err := cmdline.Number("quorum slot count", given[0])
	if err != nil {
		return nil, err
	}
	if count < 1 || count > format.QuorumSlots {
		return nil, fmt.Errorf("quorum slot count %d is not in 1 to %d: %w", count, format.QuorumSlots, syscall.EINVAL)
	}
	slots := map[int]netip.AddrPort{}
	for i := range int(count) {
		slots[i] = netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(firstTestPort+i))
	}
	note(fmt.Sprintf("note: -Q COUNT is an older form for tests on one host, using ports %d to %d of 127.0.0.1",
		firstTestPort, firstTestPort+int(count)-1))
	return slots, nil
}

// parseSlots decodes the values of -Q: NR,ADDR,PORT each.
func parseSlots(given []string, note func(string)) (map[int]netip.AddrPort, error) {
	if len(given) == 0 {
		return nil, usagef("must provide at least one quorum slot with -Q NR,ADDR,PORT")
	}
	slots, err := slotaddr.Parse(given, slotaddr.Lookup, note)
	if errors.As(err, new(slotaddr.TwiceError)) {
		return nil, usagef("%v", err)
	}
	return slots, err
}

type slotJSON struct {
	Nr   int    `json:"nr"`
	Addr string `json:"addr"`
}

func slotsJSON(cfg *format.QuorumConfig) []slotJSON {
	slots := []slotJSON{}
	for i := range cfg.Slots {
		if a := cfg.Slots[i].AddrPort(); a.IsValid() {
			slots = append(slots, slotJSON{i, a.String()})
		}
	}
	return slots
}

// volumeJSON is the summary of a volume for scripts.
func volumeJSON(metaPath, dataPath string, s *format.Super) any {
	return struct {
		Meta       string     `json:"meta_device_path"`
		Data       string     `json:"data_device_path"`
		Fsid       string     `json:"fsid"`
		UUID       string     `json:"uuid"`
		Version    uint64     `json:"format_version"`
		MetaBlocks uint64     `json:"total_meta_blocks"`
		DataBlocks uint64     `json:"total_data_blocks"`
		Config     uint64     `json:"quorum_config_version"`
		Slots      []slotJSON `json:"quorum_slots"`
		MaxMounts  uint64     `json:"max_mounts"`
	}{metaPath, dataPath, fmt.Sprintf("%x", s.Hdr.Fsid), format.UUIDString(s.UUID), uint64(s.FmtVers),
		s.TotalMetaBlocks, s.TotalDataBlocks, s.Quorum.Version, slotsJSON(&s.Quorum), mkfs.MaxMounts(s)}
}
