// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"context"

	"scoutfs/format"
)

// These methods let a Client implement the interfaces through which txn and volume reach the
// server.

// AllocInodes gets up to count new inode numbers. Nr 0 means that none are left.
func (c *Client) AllocInodes(ctx context.Context, count uint64) (format.NetInoRange, error) {
	return CmdAllocInodes.Call(ctx, c, count)
}

// GetLogTrees opens the mount's next transaction, or returns the open one.
func (c *Client) GetLogTrees(ctx context.Context) (format.LogTrees, error) {
	return CmdGetLogTrees.Call(ctx, c, Empty{})
}

// CommitLogTrees makes the transaction durable and visible. lt is copied.
func (c *Client) CommitLogTrees(ctx context.Context, lt *format.LogTrees) error {
	_, err := CmdCommitLogTrees.Call(ctx, c, *lt)
	return err
}

// GetLogMerge gets a piece of the running log merge to work on; ENOENT if there is
// none now.
func (c *Client) GetLogMerge(ctx context.Context) (format.MergeRequest, error) {
	return CmdGetLogMerge.Call(ctx, c, Empty{})
}

// CommitLogMerge gives back what GetLogMerge gave; ENOENT if that was done before.
// comp is copied.
func (c *Client) CommitLogMerge(ctx context.Context, comp *format.MergeComplete) error {
	_, err := CmdCommitLogMerge.Call(ctx, c, *comp)
	return err
}

// GetSrchCompact gets a compaction of srch files to work on; Nr is 0 if there is none
// now.
func (c *Client) GetSrchCompact(ctx context.Context) (format.SrchCompact, error) {
	return CmdSrchGetCompact.Call(ctx, c, Empty{})
}

// CommitSrchCompact gives back what GetSrchCompact gave; ENOENT if that was done
// before. sc is copied.
func (c *Client) CommitSrchCompact(ctx context.Context, sc *format.SrchCompact) error {
	_, err := CmdSrchCommitCompact.Call(ctx, c, *sc)
	return err
}

// GetRoots gets the roots of the last stable super block.
func (c *Client) GetRoots(ctx context.Context) (format.NetRoots, error) {
	return CmdGetRoots.Call(ctx, c, Empty{})
}

// GetLastSeq gets the greatest transaction seq up to which the inode indexes
// are final.
func (c *Client) GetLastSeq(ctx context.Context) (uint64, error) {
	return CmdGetLastSeq.Call(ctx, c, Empty{})
}

// Statfs gets the volume's space and inode counts as of the last server commit.
func (c *Client) Statfs(ctx context.Context) (format.NetStatfs, error) {
	return CmdStatfs.Call(ctx, c, Empty{})
}

// ResizeDevices makes the volume use more of its devices. Zero and equal totals change
// nothing; EINVAL if they are smaller than now, or larger than the devices as the
// server's host sees them.
func (c *Client) ResizeDevices(ctx context.Context, r format.NetResize) error {
	_, err := CmdResizeDevices.Call(ctx, c, r)
	return err
}

// OpenInoMap gets the bitmap of the inodes of a group that any mount has in use.
func (c *Client) OpenInoMap(ctx context.Context, group uint64) ([16]uint64, error) {
	m, err := CmdOpenInoMap.Call(ctx, c, format.NetOpenInoMapArgs{Group: group})
	return m.Bits, err
}
