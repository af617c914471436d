// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"syscall"

	"scoutfs/format"
)

// IntentsRequest is the request of INTENTS. See doc/reference/protocol.md#intents.
type IntentsRequest struct {
	Op  format.IntentsOp
	Seq uint64 // the transaction that asks for a permit
}

// CmdIntents is answered with 1 for a permit, and otherwise with 0.
var CmdIntents = define(format.CmdIntents, codec[IntentsRequest]{encode: encodeIntents, decode: decodeIntents}, u64)

func encodeIntents(r IntentsRequest) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, uint64(r.Op)), r.Seq)
}

func decodeIntents(b []byte) (IntentsRequest, error) {
	if len(b) != 16 {
		return IntentsRequest{}, syscall.EMSGSIZE
	}
	return IntentsRequest{Op: format.IntentsOp(b[0]), Seq: binary.LittleEndian.Uint64(b[8:])}, nil
}

// PermitRecords reports whether the open transaction may write intent records.
func (c *Client) PermitRecords(ctx context.Context, seq uint64) bool {
	answer, err := CmdIntents.Call(ctx, c, IntentsRequest{format.IntentsPermit, seq})
	return err == nil && answer == 1
}

// Publish returns when all mounts have committed what their records have made durable. Unless
// isPatient, it leaves out mounts that are late.
func (c *Client) Publish(ctx context.Context, isPatient bool) error {
	if isPatient {
		return c.callIntents(ctx, format.IntentsPublishAll)
	}
	return c.callIntents(ctx, format.IntentsPublish)
}

// WithdrawIntents returns when the volume has no records and no mark. It gets none until
// RejoinIntents, or until the mount greets with another program that can replay.
func (c *Client) WithdrawIntents(ctx context.Context) error {
	c.setWithdrawn(true)
	return c.callIntents(ctx, format.IntentsWithdraw)
}

// RejoinIntents undoes WithdrawIntents, without waiting.
func (c *Client) RejoinIntents() {
	if c.setWithdrawn(false) {
		CmdIntents.Send(c, IntentsRequest{Op: format.IntentsRejoin}, func(uint64, error) {})
	}
}

func (c *Client) setWithdrawn(is bool) (was bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	was, c.hasWithdrawn = c.hasWithdrawn, is
	return was
}

// callIntents succeeds with a server that lacks the command, since that permits no records.
func (c *Client) callIntents(ctx context.Context, op format.IntentsOp) error {
	_, err := CmdIntents.Call(ctx, c, IntentsRequest{Op: op})
	if errors.Is(err, syscall.EOPNOTSUPP) {
		return nil
	}
	return err
}
