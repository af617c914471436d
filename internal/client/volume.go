// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package client

import (
	"math"
	"runtime"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	"scoutfs/internal/ioctl"
)

// Calls about the whole volume.

func statfs(fd int) (s format.IocStatfsMoreResult, err error) {
	err = call(fd, format.IocStatfsMore, &s)
	return s, err
}

// StableSeq returns the sequence number up to which all mounts have committed.
func (m *Mount) StableSeq() (uint64, error) {
	s, err := statfs(m.fd)
	return s.CommittedSeq, err
}

// Space returns how full the data device is.
func (m *Mount) Space() (Space, error) {
	s, err := statfs(m.fd)
	if err != nil {
		return Space{}, err
	}
	for room := uint64(256); ; room *= 4 {
		arg := format.IocAllocDetailArgs{EntriesNr: room}
		list, err := ioctl.WithArray(m.fd, format.IocAllocDetail, &arg, &arg.EntriesPtr,
			make([]format.IocAllocDetailEntry, room))
		if err == unix.EOVERFLOW {
			continue
		}
		blocks := s.TotalDataBlocks
		for _, e := range list {
			if e.Bits&format.IocAllocMeta == 0 {
				blocks -= min(blocks, e.Blocks)
			}
		}
		return Space{Used: blockBytes(blocks), Total: blockBytes(s.TotalDataBlocks)}, err
	}
}

// SpaceWaiters returns how many programs of this mount wait for free data blocks.
func (m *Mount) SpaceWaiters() (int, error) {
	n, err := m.inodeCall(&ioctl.InodeArgs{Op: ioctl.OpSpaceWaiters}, nil)
	if err == unix.ENOTTY {
		return 0, nil
	}
	return n, err
}

// Changed returns up to n entries of the meta_seq index, from first on and up to the sequence
// number last.
func (m *Mount) Changed(first format.IocWalkEntry, last uint64, n int) ([]format.IocWalkEntry, error) {
	arg := format.IocWalkInodesArgs{First: first, Last: format.IocWalkEntry{Major: last, Ino: math.MaxUint64},
		NrEntries: uint32(n)}
	return ioctl.WithArray(m.fd, format.IocWalkInodes, &arg, &arg.EntriesPtr, make([]format.IocWalkEntry, n))
}

// Unstable is Changed up to the end of the index, where the inodes are that change all the time. A
// daemon without INODE_CALL stops at the stable sequence number.
func (m *Mount) Unstable(first format.IocWalkEntry, n int) ([]format.IocWalkEntry, error) {
	size := format.Size[format.IocWalkEntry]()
	buf := make([]byte, n*size)
	found, err := m.inodeCall(&ioctl.InodeArgs{Op: ioctl.OpUnstable, Offset: first.Major, Ino: first.Ino}, buf)
	if err == unix.ENOTTY {
		return m.Changed(first, math.MaxUint64, n)
	}
	if err != nil {
		return nil, err
	}
	list := make([]format.IocWalkEntry, found)
	for i := range list {
		list[i], _ = format.Load[format.IocWalkEntry](buf[i*size:])
	}
	return list, nil
}

// Allocated returns up to n numbers of inodes, from first on and within its lock group.
func (m *Mount) Allocated(first format.Ino, n int) ([]format.Ino, error) {
	arg := format.IocGetAllocatedInosArgs{StartIno: first, InosBytes: 8 * uint64(n)}
	return ioctl.WithArray(m.fd, format.IocGetAllocatedInos, &arg, &arg.InosPtr, make([]format.Ino, n))
}

// Search calls fn with batches of the inodes that had an xattr at the last commit.
func (m *Mount) Search(name string, fn func([]format.Ino) error) error {
	var pin runtime.Pinner
	defer pin.Unpin()
	buf := make([]format.Ino, 1<<16)
	arg := format.IocSearchXattrsArgs{
		LastIno: math.MaxUint64, NamePtr: ioctl.Address(&pin, []byte(name)), NameBytes: uint16(len(name)),
		NrInodes: uint64(len(buf)),
	}
	for arg.OutputFlags&format.IocSearchXattrsEnd == 0 {
		list, err := ioctl.WithArray(m.fd, format.IocSearchXattrs, &arg, &arg.InodesPtr, buf)
		if len(list) == 0 {
			return err
		}
		arg.NextIno = list[len(list)-1] + 1
		if err := fn(list); err != nil {
			return err
		}
	}
	return nil
}

// Waiting returns the inodes for whose data programs of this mount wait.
func (m *Mount) Waiting() (inos []format.Ino, _ error) {
	buf := make([]format.IocDataWaitingEntry, 256)
	for arg := (format.IocDataWaitingArgs{EntsNr: uint16(len(buf))}); ; {
		list, err := ioctl.WithArray(m.fd, format.IocDataWaiting, &arg, &arg.EntsPtr, buf)
		if len(list) == 0 {
			return slices.Compact(inos), err
		}
		for _, e := range list {
			inos, arg.AfterIno, arg.AfterIblock = append(inos, e.Ino), e.Ino, e.Iblock
		}
	}
}

// FailWaiters gives an error to the programs of this mount that wait for an inode.
func (m *Mount) FailWaiters(ino format.Ino, errno syscall.Errno) error {
	const all = format.IocDataWaitRead | format.IocDataWaitWrite | format.IocDataWaitChangeSize
	return call(m.fd, format.IocDataWaitErr, &format.IocDataWaitErrArgs{Ino: ino, Count: math.MaxInt64, Op: all,
		Err: -int64(errno)})
}

// Totals returns up to n totals from a name on.
func (m *Mount) Totals(from [3]uint64, n int) ([]format.IocXattrTotal, error) {
	arg := format.IocReadXattrTotalsArgs{PosName: from, TotalsBytes: uint64(n * format.Size[format.IocXattrTotal]())}
	return ioctl.WithArray(m.fd, format.IocReadXattrTotals, &arg, &arg.TotalsPtr, make([]format.IocXattrTotal, n))
}

// QuotaRules returns all rules. EOPNOTSUPP with format version 1.
func (m *Mount) QuotaRules() (all []format.QuotaRule, _ error) {
	for arg := (format.IocGetQuotaRulesArgs{RulesNr: 256}); ; {
		list, err := ioctl.WithArray(m.fd, format.IocGetQuotaRules, &arg, &arg.RulesPtr,
			make([]format.QuotaRule, arg.RulesNr))
		if len(list) == 0 {
			return all, err
		}
		all = append(all, list...)
	}
}
