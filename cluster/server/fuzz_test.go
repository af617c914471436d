// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"context"
	"crypto/subtle"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
)

// FuzzHandlers sends any two requests as a mount that has a transaction open. The server has to go
// on serving another mount, and the volume has to stay intact.
//
// A member is trusted with what it commits. So if the server accepts a commit that the mount has
// not prepared, nothing more is required of the volume.
func FuzzHandlers(f *testing.F) {
	count := []byte{9, 0, 0, 0, 0, 0, 0, 0}
	f.Add(uint8(format.CmdAllocInodes), count, uint8(format.CmdCommitLogTrees), []byte{})
	f.Add(uint8(format.CmdResizeDevices), slices.Concat(count, count), uint8(format.CmdLock), []byte{1})
	f.Add(uint8(format.CmdCommitLogMerge), count, uint8(format.CmdFileLock), count)
	f.Fuzz(func(t *testing.T, cmd1 uint8, data1 []byte, cmd2 uint8, data2 []byte) {
		synctest.Test(t, func(t *testing.T) {
			v := newVolume(t, 1)
			s := v.start(allDead, losesSoon)
			m, other := v.mount(s, 7, 0, nil), v.mount(s, 8, 0, nil)
			must(t, m.open(t.Context()))
			must(t, m.write(1, 1))
			must(t, m.flush())
			if m.sendAny(format.NetCmd(cmd1), data1) || m.sendAny(format.NetCmd(cmd2), data2) {
				return
			}
			m.l.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must(t, other.open(ctx))
			must(t, other.write(1, 0))
			must(t, other.commit(ctx, 1))
			must(t, s.Err())
			s.Stop()
			v.audit()
		})
	})
}

// sendAny sends a request, and reports whether the server has accepted a forged commit. Data that
// is shorter than the command's request changes a plausible request, unless it is a single byte.
func (m *mount) sendAny(cmd format.NetCmd, data []byte) (forged bool) {
	req := slices.Clone(map[format.NetCmd][]byte{
		format.CmdCommitLogTrees:    format.Bytes(&m.lt),
		format.CmdCommitLogMerge:    format.Bytes(&format.MergeComplete{Rid: m.rid}),
		format.CmdSrchCommitCompact: format.Bytes(&format.SrchCompact{}),
		format.CmdLock:              format.Bytes(&format.NetLock{}),
		format.CmdOpenInoMap:        format.Bytes(&format.NetOpenInoMapArgs{}),
	}[cmd])
	if len(data) > len(req) || len(data) == 1 {
		req = data[:min(len(data), format.NetMaxData)]
	} else {
		subtle.XORBytes(req, req, data)
	}
	// A request may wait for a lock, or make the server close the connection.
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := m.l.Call(ctx, cmd, req)
	return err == nil && cmd == format.CmdCommitLogTrees && !slices.Equal(req, format.Bytes(&m.lt))
}
