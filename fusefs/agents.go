// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"encoding/binary"
	"syscall"
	"time"

	"scoutfs/format"
	"scoutfs/volume"
)

// The operations of INODE_CALL with which an agent learns of applications that wait.

func (r *request) awaitWaiters(a *format.InodeArgs) (int, error) {
	if a.Length > uint64(format.MaxAwait.Milliseconds()) {
		return 0, syscall.EINVAL
	}
	if a.Flags&format.AwaitHeals != 0 {
		r.f.vol.ExpectHealing()
	}
	count, err := r.f.vol.AwaitWaiters(&r.caller, uint32(a.Version), time.Duration(a.Length)*time.Millisecond)
	return int(count), err
}

func (r *request) waitingUser(a *format.InodeArgs) error {
	if a.Length < 4 {
		return syscall.EINVAL
	}
	var c volume.Caller
	var ok bool
	if c.UID, c.PID, ok = r.f.vol.FirstWaiter(a.Ino); ok {
		identify(&c)
	}
	if !ok || c.UID == unknownID {
		return syscall.ENOENT
	}
	return r.mem.write(a.Ptr, binary.LittleEndian.AppendUint32(nil, c.UID))
}

func (r *request) badChunks(a *format.InodeArgs) (int, error) {
	list, err := r.f.vol.BadChunks(&r.caller, a.Ino)
	return storeList(r, a, list, err)
}

func (r *request) gaps(a *format.InodeArgs) (int, error) {
	list, err := r.f.vol.Gaps(&r.caller, a.Ino, a.Version, a.Offset)
	return storeList(r, a, list, err)
}

// storeList stores as many elements as the buffer of a call takes, unless err is set.
func storeList[T any](r *request, a *format.InodeArgs, list []T, err error) (int, error) {
	list = list[:min(uint64(len(list)), a.Length/uint64(binary.Size(new(T))))]
	if len(list) == 0 || err != nil {
		return 0, err
	}
	b, err := binary.Append(nil, binary.LittleEndian, list)
	if err != nil {
		return 0, err
	}
	return len(list), r.mem.write(a.Ptr, b)
}
