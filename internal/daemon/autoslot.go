// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"scoutfs/format"
	"scoutfs/fusefs"
	"scoutfs/internal/cluster/slotaddr"
	"scoutfs/internal/fsck/devices"
	"scoutfs/mount"
	"scoutfs/rpc"
)

// AutoSlot is the option by which a mount takes the slot whose address its host has. The daemon
// replaces it, so package mount and the next program of an upgrade see only numbers.
const AutoSlot = "quorum_slot_nr=auto"

// addressPoll is how often a mount without a slot looks for a new address while it has no server.
const addressPoll = 250 * time.Millisecond

func isAutoSlot(option string) bool {
	return strings.EqualFold(strings.ReplaceAll(strings.TrimSpace(option), `"`, ""), AutoSlot)
}

func hasAutoSlot(options string) bool {
	list, _ := mount.SplitOptions(options) // the parser reports the error
	return slices.ContainsFunc(list, isAutoSlot)
}

// withSlot replaces [AutoSlot] in a list of options.
func withSlot(options string, slot int) string {
	list, _ := mount.SplitOptions(options) // the parser reports the error
	i := slices.IndexFunc(list, isAutoSlot)
	if i < 0 {
		return options
	}
	list[i] = fmt.Sprint("quorum_slot_nr=", slot)
	if slot == mount.NoSlot {
		list = slices.Delete(list, i, i+1)
	}
	return strings.Join(list, ",")
}

// successorArgs is the mount command for the next program of an upgrade, which must keep the slot
// whatever has happened to the host's addresses.
func (d *Daemon) successorArgs() []string {
	a := *d.args
	a.Options = []string{withSlot(strings.Join(a.Options, ","), d.opts.QuorumSlot)}
	return a.commandLine()
}

// openWithOwnSlot opens the volume with the slot of this host, or without one. A booting host may
// get its address late, and if all hosts went on without a slot, there would never be a server. So
// the mount starts again if the address appears before the volume is open.
func (d *Daemon) openWithOwnSlot(ctx context.Context) error {
	slots, err := devices.ReadSlots(ctx, d.opts.MetadevPath, d.args.Data)
	if err != nil {
		return err
	}
	if d.opts.QuorumSlot, err = slotaddr.Own(slots); err != nil {
		return err
	}
	if d.opts.QuorumSlot != mount.NoSlot {
		return d.openVolume(ctx, mount.Host{})
	}
	d.log.Info("this host has the address of no quorum slot, so the mount does not vote")
	attempt, stop := untilSlot(ctx, slots)
	defer stop()
	var isOpen atomic.Bool
	dial := func(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
		switch {
		case !isOpen.Load() && hasSlot(slots): // a server would take the cancelled attempt for a crash
			return nil, syscall.ECANCELED
		case to.Addr().Is6():
			return slotaddr.DialIPv6(ctx, netip.Addr{}, to)
		}
		return rpc.DialTCP(ctx, to)
	}
	err = d.openVolume(attempt, mount.Host{Dial: dial})
	isOpen.Store(err == nil)
	if err == nil || attempt.Err() == nil || ctx.Err() != nil {
		return err
	}
	d.log.Info("this host has got the address of a quorum slot, so the mount starts again")
	d.forgetAttempt()
	return d.openWithOwnSlot(ctx)
}

// hasSlot is also true for an error, which the next attempt reports.
func hasSlot(slots *format.QuorumConfig) bool {
	slot, err := slotaddr.Own(slots)
	return slot != mount.NoSlot || err != nil
}

// untilSlot returns a context that is cancelled when this host has the address of a slot.
func untilSlot(ctx context.Context, slots *format.QuorumConfig) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for ctx.Err() == nil && !hasSlot(slots) {
			time.Sleep(addressPoll)
		}
	}()
	return ctx, cancel
}

// forgetAttempt removes what a failed openVolume has left.
func (d *Daemon) forgetAttempt() {
	if d.status != nil {
		d.status.Close()
		d.status = nil
	}
	d.rec.Remove()
	d.kernel = fusefs.NewKernel(d.log)
}
