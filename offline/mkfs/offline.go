// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mkfs

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/format"
	"scoutfs/quorum"
)

// InUseError has the mounts of a volume that have not ended, as far as its devices
// record them. It matches syscall.EBUSY. A mount that died counts until another mount of
// the volume has cleared it, and the record of its slot until the slot's next mount
// has ended.
type InUseError struct {
	Device string
	Users  []User
}

// User is a mount that has not ended.
type User struct {
	Rid   format.Rid
	Slot  int            // quorum slot; -1: none
	Addr  netip.AddrPort // the slot's address, or the one from which the mount is connected
	Known bool           // the volume has space and locks of it; otherwise only its slot's record is there
}

// Error is one line: the mounts, and how to end their use.
func (e *InUseError) Error() string {
	var mounts []string
	known := false
	for _, u := range e.Users {
		s := fmt.Sprintf("mount %016x on %s", uint64(u.Rid), u.Addr.Addr())
		if u.Slot >= 0 {
			s = fmt.Sprintf("mount %016x of quorum slot %d (%s)", uint64(u.Rid), u.Slot, u.Addr)
		}
		mounts, known = append(mounts, s), known || u.Known
	}
	what := "unmount it there; if it died, mount with that slot once more and unmount, " +
		"or see change-quorum-config --dead-slot"
	if known {
		what = "unmount it there; if it died, mount the volume once more, which clears it, and unmount " +
			"(if too few hosts are left for that, see change-quorum-config --all-dead)"
	}
	return fmt.Sprintf("%s: the volume is in use by %s: %s", e.Device, strings.Join(mounts, ", "), what)
}

// Is makes the error match syscall.EBUSY.
func (e *InUseError) Is(target error) bool { return target == syscall.EBUSY }

// Proof is the evidence that no mount writes to a volume any more.
type Proof int

// Proofs.
const (
	ByVolume Proof = iota // the volume has no record of a mount, see [CheckUnused]
	ByCaller              // the caller is sure that recorded mounts are dead
)

// Check returns an [InUseError] if there is no proof.
func (p Proof) Check(meta block.Device) error {
	if p == ByCaller {
		return nil
	}
	return CheckUnused(meta, nil)
}

// unused checks that a volume has no mount, prevents new ones on this host, and returns
// the super block as it is after that.
func unused(meta block.Device) (*format.Super, error) {
	if err := claim(meta); err != nil {
		return nil, err
	}
	if err := CheckUnused(meta, nil); err != nil {
		return nil, err
	}
	s, _, err := block.ReadSupers(meta, nil)
	return s, err
}

// CheckUnused looks for mounts on other hosts, which are recorded in the volume or a quorum
// block. The volume must not be mounted on this host. It returns an [InUseError] if there are
// any, or the reason why it cannot find out. The slots in dead count as unused.
//
// It ignores a damaged quorum block: no mount can use its slot any more, and the volume's own
// list has the last mount of the slot until another mount has cleared it.
// See doc/reference/format.md#changes-to-unmounted-volumes.
func CheckUnused(meta block.Device, dead []int) error {
	s, err := block.ReadSuper(meta)
	if err != nil {
		return err
	}
	users, err := mounted(meta, s)
	if err != nil {
		return err
	}
	for slot := range format.QuorumSlots {
		addr, ok := quorum.SlotAddr(&s.Quorum, slot)
		if !ok {
			continue
		}
		qb, err := quorum.ReadSlot(meta, s.Hdr.Fsid, slot)
		if damaged := new(format.CorruptError); errors.As(err, &damaged) {
			continue
		}
		if err != nil {
			return fail(nil, err, "the volume may be in use")
		}
		u := User{Rid: qb.Events[format.QuorumBegin].Rid, Slot: slot, Addr: addr}
		i := slices.IndexFunc(users, func(o User) bool { return o.Rid == u.Rid })
		switch {
		case !qb.InUse():
		case i >= 0:
			u.Known = true
			users[i] = u
		case !slices.Contains(dead, slot):
			users = append(users, u)
		}
	}
	if len(users) > 0 {
		return &InUseError{Device: meta.Name(), Users: users}
	}
	return nil
}

// mounted are the mounts that the volume knows.
func mounted(meta block.Device, s *format.Super) (users []User, err error) {
	cache := block.NewCache(meta, block.CacheOptions{Fsid: s.Hdr.Fsid})
	from, to := format.KeyMountedClient(0), format.KeyMountedClient(^format.Rid(0))
	err = btree.Walk(cache, &s.MountedClients, &from, &to, func(it *btree.Item) error {
		mc, _ := format.Load[format.MountedClient](it.Val)
		users = append(users, User{Rid: format.Rid(it.Key.First), Slot: -1, Addr: mc.Addr.AddrPort(), Known: true})
		return nil
	})
	if err == nil && len(users) == 0 && !s.MountedClients.Ref.IsNull() {
		err = syscall.EBUSY
	}
	if err != nil {
		return nil, fail(meta, err, "the volume may be in use: its list of mounts cannot be read")
	}
	return users, nil
}
