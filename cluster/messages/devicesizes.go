// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package messages

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"scoutfs/format"
)

// This file makes sure that all mounts see a larger device before the volume uses it.
// See doc/reference/protocol.md#resize_devices.

// TrustOlderMounts is a bit in the size of the metadata device of the ioctl RESIZE_DEVICES. With it
// the caller vouches for the mounts whose programs cannot report the sizes of their devices.
const TrustOlderMounts = 1 << 63

// ResizeErrorFile is the file of the status tree that says why the mount has refused its last
// resize.
const ResizeErrorFile = "resize_error"

// sizesMagic is the request number of the question, and the first word of the answer.
const sizesMagic = 0x7a69537665446673 // sfDevSiz

const (
	sizesWait = 15 * time.Second // a mount needs less to reconnect, or for an upgrade
	sizesPoll = 250 * time.Millisecond
)

// SizesRequest asks one mount for the sizes of its devices.
func SizesRequest(rid format.Rid) format.NetOpenInoMapArgs {
	return format.NetOpenInoMapArgs{Group: format.InfoGroup(rid), ReqID: sizesMagic}
}

// SizesAnswer answers a [SizesRequest].
func SizesAnswer(have format.NetResize) [16]uint64 {
	return [16]uint64{sizesMagic, have.MetaBlocks, have.DataBlocks}
}

// Grows reports whether a resize makes a device larger, and none smaller.
func Grows(r format.NetResize, metaBlocks, dataBlocks uint64) bool {
	meta := cmp.Or(r.MetaBlocks, metaBlocks)
	data := cmp.Or(r.DataBlocks, dataBlocks)
	return meta >= metaBlocks && data >= dataBlocks && (meta > metaBlocks || data > dataBlocks)
}

// Mounts are the mounts that a volume lists.
type Mounts = map[format.Rid]format.MountedClient

// SizeSurvey asks the mounts of a volume for the sizes of their devices.
type SizeSurvey struct {
	Want format.NetResize
	List func() (Mounts, error)
	// Ask sends a [SizesRequest]. It does not block, and calls answer at most once.
	Ask func(rid format.Rid, answer func(format.NetOpenInoMap, error))
	// Trusts says whether a mount that cannot report its sizes counts as seeing the new ones.
	Trusts func(format.Rid) bool
}

// Run returns the mounts if all of them see the wanted sizes. Otherwise the error names one of
// them. It matches EINVAL for a small device, EOPNOTSUPP for the original, and EAGAIN for
// silence.
func (s SizeSurvey) Run(ctx context.Context) (Mounts, error) {
	asked := make(map[format.Rid]chan *format.NetOpenInoMap)
	good := make(map[format.Rid]bool)
	for round := 0; ; round++ {
		mounts, err := s.List() // again, since a silent mount may have been reclaimed
		if err != nil {
			return nil, err
		}
		pending := slices.DeleteFunc(slices.Sorted(maps.Keys(mounts)), func(rid format.Rid) bool { return good[rid] })
		if len(pending) == 0 {
			return mounts, nil
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if round == int(sizesWait/sizesPoll) {
			return nil, fmt.Errorf("%s does not answer, so it may not see the new size: try again when it has "+
				"returned or is fenced (see scoutfs health): %w", NameMount(mounts, pending[0]), syscall.EAGAIN)
		}
		for rid, resp := range s.collect(ctx, pending, asked) {
			if err := s.judge(rid, resp); err != nil {
				return nil, fmt.Errorf("%s %w", NameMount(mounts, rid), err)
			}
			good[rid] = true
		}
	}
}

// collect asks the mounts that have no open question in asked. It returns when all have answered,
// or after sizesPoll with the answers that have arrived.
func (s SizeSurvey) collect(
	ctx context.Context, rids []format.Rid, asked map[format.Rid]chan *format.NetOpenInoMap,
) map[format.Rid]*format.NetOpenInoMap {
	for _, rid := range rids {
		if asked[rid] == nil {
			asked[rid] = s.ask(rid)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, sizesPoll)
	defer cancel()
	answers := make(map[format.Rid]*format.NetOpenInoMap)
	for _, rid := range rids {
		select {
		case resp := <-asked[rid]:
			delete(asked, rid)
			if resp != nil {
				answers[rid] = resp
			}
		case <-ctx.Done():
		}
	}
	if len(answers) < len(rids) {
		<-ctx.Done()
	}
	return answers
}

// ask returns a channel for the answer, which is nil if the mount is not connected.
func (s SizeSurvey) ask(rid format.Rid) chan *format.NetOpenInoMap {
	answer := make(chan *format.NetOpenInoMap, 1)
	s.Ask(rid, func(resp format.NetOpenInoMap, err error) {
		if err != nil || resp.IsAbsent() {
			answer <- nil
		} else {
			answer <- &resp
		}
	})
	return answer
}

func (s SizeSurvey) judge(rid format.Rid, resp *format.NetOpenInoMap) error {
	const small = "sees only %d bytes of the %s device: grow it there first, or rescan it, since the leader and " +
		"all other mounts must see the new size: %w"
	known := resp.Bits[0] == sizesMagic
	meta := resp.Bits[1]
	data := resp.Bits[2]
	switch {
	case !known && !s.Trusts(rid):
		return fmt.Errorf("cannot report the sizes of its devices, since its program or that of the leader is older: "+
			"upgrade them, or check the sizes on all hosts and add --trust-older-mounts: %w", syscall.EOPNOTSUPP)
	case known && meta < s.Want.MetaBlocks:
		return fmt.Errorf(small, meta<<format.LargeShift, "metadata", syscall.EINVAL)
	case known && data < s.Want.DataBlocks:
		return fmt.Errorf(small, data<<format.SmallShift, "data", syscall.EINVAL)
	}
	return nil
}

// NameMount names a mount and its host for the administrator.
func NameMount(mounts Mounts, rid format.Rid) string {
	mc := mounts[rid]
	return fmt.Sprintf("mount %016x of host %s", uint64(rid), mc.Addr.AddrPort().Addr())
}
