// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package online checks a mounted volume: it runs package check on a pinned super block.
// [Mounted] is the command, and [Periodic] the task of the leader's daemon. See
// doc/guide/repair.md#check-a-mounted-volume.
package online

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"scoutfs/block"
	"scoutfs/client"
	"scoutfs/cluster/messages"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/offline/salvage"
)

// tries is how often a check starts whose pins end.
const tries = 3

// Pin is a pinned super block. [client.Pin] implements it.
type Pin interface {
	Super() *format.Super
	Err() error
	Close()
}

// Options are those of a check. All fields are optional.
type Options struct {
	Progress func(done, total uint64) // the same as in check.Options
	Again    func(why error)          // is called before the check starts again
}

// Volume is the devices of a mounted volume, and the way to pin a view of it.
type Volume struct {
	Meta, Data block.Device
	Pin        func() (Pin, error)
}

// Check checks a pinned view. It starts again if the pin has ended and the findings may only show
// that blocks were used again.
func (v Volume) Check(ctx context.Context, o Options) (*check.Report, error) {
	for try := 1; ; try++ {
		r, err := v.checkOnce(ctx, o)
		switch {
		case !errors.Is(err, client.ErrPinEnded):
			return r, err
		case try == tries:
			return nil, fmt.Errorf("no result after %d attempts: %w: try again when that is over, "+
				"or check the unmounted volume", tries, err)
		case o.Again != nil:
			o.Again(err)
		}
	}
}

func (v Volume) checkOnce(ctx context.Context, o Options) (*check.Report, error) {
	p, err := v.Pin()
	if err != nil {
		return nil, err
	}
	defer p.Close()
	r, err := run(ctx, v.Meta, v.Data, check.Options{Pinned: p.Super(), Progress: o.Progress, BeforeLocating: p.Err})
	if err != nil {
		return nil, err
	}
	// Each block has a checksum, and the number that its reference names. So a clean report needs
	// no pin to be true.
	if !r.Clean() {
		if err := p.Err(); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// run checks the super block o.Pinned.
func run(ctx context.Context, meta, data block.Device, o check.Options) (*check.Report, error) {
	pinned, steadyMeta, steadyData := o.Pinned, steady{meta}, steady{data}
	for _, d := range []struct {
		dev  block.Device
		size uint64
	}{
		{meta, pinned.TotalMetaBlocks << format.LargeShift}, {data, pinned.TotalDataBlocks << format.SmallShift},
	} {
		if !block.Reaches(d.dev, int64(d.size)) {
			return nil, fmt.Errorf("%s is smaller on this host than the volume: rescan the device", d.dev.Name())
		}
		if err := checkSame(steady{d.dev}, pinned); err != nil {
			return nil, err
		}
	}
	return check.Run(ctx, steadyMeta, steadyData, o)
}

// checkSame makes sure that a path has not come to name another device since the mount began. A
// super block that is not valid is left to the check, as damage.
func checkSame(d block.Device, pinned *format.Super) error {
	buf := block.AlignedBuf(format.SmallSize)
	defer block.FreeBuf(buf)
	if err := block.ReadAt(d, buf, int64(format.SuperBlkno)<<format.SmallShift); err != nil {
		return err
	}
	s, err := format.VerifySuper(buf, d.Name())
	if err == nil && (s.Hdr.Fsid != pinned.Hdr.Fsid || s.IsMeta() && s.Hdr.Seq < pinned.Hdr.Seq) {
		return fmt.Errorf("%s has another volume, or an old copy of this one: check the names of the devices",
			d.Name())
	}
	return nil
}

// Summary returns what health says of a report.
func Summary(r *check.Report, took time.Duration) messages.CheckResult {
	count := func(n int) uint32 { return uint32(min(n, math.MaxUint32)) }
	return messages.CheckResult{
		Secs: count(int(took.Seconds())), Errors: count(r.Counts.Errors), Warnings: count(r.Counts.Warnings),
		Leaks: count(r.Counts.Leaks), Salvage: len(r.Lost) > 0 || salvage.IsNeeded(r),
	}
}
