// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/cluster/filelock"
	"scoutfs/cluster/rpc"
	"scoutfs/fence/proof"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
	"scoutfs/volume"
)

// A mount goes to a new program in the same process with its rid, its cluster locks and its
// conversation with the server. The server sees a connection that broke, and the kernel keeps its
// caches. See doc/design/upgrade.md.
//
//	PauseWork, Commit, Suspend     can be undone
//	HandOver                       ends the quorum member and all I/O
//	Open with Options.Inherit      in the new program
//	Continue                       when it serves the kernel

// State is a mount between two programs.
type State struct {
	Rid            format.Rid
	Meta, Data     int // descriptors
	Claims         []block.ClaimState
	Live           []byte // the present mountstate.MountOptions as JSON, so that a new option keeps its default
	CompactDelayMS uint64
	LastOpened     uint32
	Session        *rpc.Session
	Locks          []format.NetLock
	FileLocks      *filelock.State // nil if the kernel keeps them
	Volume         *volume.State
	Key            clusterkey.Handover
	Snapshot       bool // the devices are read-only
	AutoSlot       bool // see [Options]
}

// Descriptors returns the descriptors that have to stay open.
func (s *State) Descriptors() []int {
	fds := []int{s.Meta, s.Data}
	for _, c := range s.Claims {
		if c.FD >= 0 {
			fds = append(fds, c.FD)
		}
	}
	for _, fd := range []int{s.Key.UDP, s.Key.TCP} {
		if fd != 0 {
			fds = append(fds, fd)
		}
	}
	return fds
}

var errNotQuiet = errors.New("locks or commits are still under way")

// CanHandOver returns an error that says why a new program could not continue this mount without
// delay or loss.
func (m *Mount) CanHandOver() error {
	if err := differentDevices(m.o.MetadevPath, m.o.Device); err != nil {
		return err
	}
	if len(m.stalledDevices()) > 0 {
		return errors.New("a device does not answer")
	}
	if !m.client.Load().Connected() {
		return errors.New("the mount has no server: see scoutfs quorum-status")
	}
	if !m.isLeader() {
		return nil
	}
	s, voters := m.status.clusterStatus(), 0
	for _, slot := range s.Slots {
		if slot.State == mountstate.SlotLeader || slot.State == mountstate.SlotFollower {
			voters++
		}
	}
	switch {
	case voters < s.VotesNeeded:
		return fmt.Errorf("this mount leads, and only %d of the %d members that the next election needs answer",
			voters, s.VotesNeeded)
	case len(s.Fencing) > 0 || s.Server != nil && len(s.Server.Missing) > 0:
		return errors.New("this mount leads, and its server waits for other mounts: see scoutfs quorum-status")
	}
	return nil
}

// PauseWork waits for the end of merges, compactions and deletions that run, and starts no others
// until ResumeWork, which has to follow after an error too. The server would wait for the result of
// a merge as long as the mount exists. It also ends the intent log on all mounts, since the next
// program may be one that refuses a volume with records.
func (m *Mount) PauseWork(ctx context.Context) error {
	if !syncs.Await(ctx, m.engine.Load().PauseWork) {
		return errors.New("a merge of logs does not end")
	}
	if !syncs.Await(ctx, m.vol.Load().PauseWork) {
		return errors.New("a deletion does not end")
	}
	if m.client.Load().WithdrawIntents(ctx) != nil {
		return errors.New("a mount does not commit its intent log: see scoutfs quorum-status")
	}
	return nil
}

// ResumeWork undoes PauseWork.
func (m *Mount) ResumeWork() {
	m.engine.Load().ResumeWork()
	m.vol.Load().ResumeWork()
	m.client.Load().RejoinIntents()
}

// Commit commits the open transaction.
func (m *Mount) Commit(ctx context.Context) error {
	if err := m.engine.Load().Commit(ctx); err != nil {
		return fmt.Errorf("the commit does not end: %w", err)
	}
	return nil
}

// IsQuiet returns nil if no exchange with the server is under way that Suspend would have to wait
// for.
func (m *Mount) IsQuiet() error {
	if !m.sessionRests() || !m.locksRest() {
		return errNotQuiet
	}
	return nil
}

func (m *Mount) sessionRests() bool { return m.client.Load().Session() != nil }

func (m *Mount) locksRest() bool {
	_, ok := m.locks.Load().Grants()
	return ok
}

// lockWait is how long Suspend waits for a lock that is being requested or revoked. A revocation
// that has just begun may need the kernel, and then does not end.
const lockWait = 100 * time.Millisecond

// awaitQuiet reports whether the locks and the session have come to rest. The server opens the next
// transaction without the kernel, however slowly, so only ctx limits the wait for the session.
func awaitQuiet(ctx context.Context, locksRest, sessionRests func() bool) (quiet bool) {
	began := time.Now()
	syncs.Await(ctx, func() bool {
		if !locksRest() {
			return time.Since(began) >= lockWait
		}
		quiet = sessionRests()
		return quiet
	})
	return quiet
}

// Suspend commits, disconnects from the server and returns the mount's state. No request of the
// kernel may be served any more. Reconnect undoes it, and has to follow after an error too.
func (m *Mount) Suspend(ctx context.Context) (*State, error) {
	if err := m.Commit(ctx); err != nil {
		return nil, err
	}
	c, v := m.client.Load(), m.vol.Load()
	if !awaitQuiet(ctx, m.locksRest, m.sessionRests) || !syncs.Await(ctx, c.Suspend) {
		return nil, errNotQuiet
	}
	s := &State{Rid: m.rid, CompactDelayMS: m.live.compactDelayMS.Load(), LastOpened: v.Opened(), Session: c.Session()}
	var ok bool
	s.Locks, ok = m.locks.Load().Grants()
	if !ok || s.Session == nil {
		return nil, errNotQuiet
	}
	s.Key = clusterkey.Handover{Supported: true, InUse: m.HasClusterKey()}
	s.Volume, s.Snapshot = v.State(), m.IsSnapshot()
	s.AutoSlot = m.o.AutoSlot
	if m.fileLocks != nil {
		s.FileLocks = m.fileLocks.State()
	}
	var err error
	s.Live, err = json.Marshal(m.live.snapshot())
	return s, err
}

// Reconnect undoes Suspend.
func (m *Mount) Reconnect() { m.client.Load().Resume() }

// HandOver follows Suspend and cannot be undone. A leader resigns. It returns when no I/O is under
// way or can begin, and adds the devices to s. They stay locked, so that no server takes the mount
// for dead.
func (m *Mount) HandOver(s *State) {
	m.keepPorts(&s.Key)
	if err := m.endQuorum(clean); err != nil {
		m.log.Error("the next leader may have this mount fenced: check the metadata device, and mount again if it does",
			"err", err)
	}
	m.port.close()
	s.Meta, s.Data = m.dev.metaFile.(*block.File).HandOver(), m.dev.dataFile.(*block.File).HandOver()
	for _, c := range m.dev.claims {
		s.Claims = append(s.Claims, c.HandOver())
	}
}

// inherit takes over devices and options. The devices stay open after an error, for the previous
// program.
func (m *Mount) inherit(s *State, o block.OpenOptions) error {
	live := m.o.MountOptions
	if err := json.Unmarshal(s.Live, &live); err != nil {
		return fmt.Errorf("mount: options of the previous program: %w", err)
	}
	m.live.store(live)
	m.o.AutoSlot = s.AutoSlot
	m.live.compactDelayMS.Store(s.CompactDelayMS)
	o.ReadOnly = s.Snapshot
	meta, err := block.Adopt(s.Meta, m.o.MetadevPath, o)
	if err != nil {
		return err
	}
	data, err := block.Adopt(s.Data, m.o.Device, o)
	if err != nil {
		return err
	}
	d := &devices{metaFile: meta, dataFile: data, meta: newFencedDevice(meta), data: newFencedDevice(data)}
	d.writeback = block.NewWriteback(d.data)
	for _, c := range s.Claims {
		d.claims = append(d.claims, block.AdoptClaim(c))
	}
	d.inheritReservation(s)
	m.dev, m.rid, m.continued = d, s.Rid, make(chan struct{})
	m.concealInherited(s)
	if d.readOnly = s.Snapshot; d.readOnly {
		return m.readSnapshot()
	}
	if m.super, err = checkSupers(d.meta, d.data); err != nil {
		return err
	}
	if m.dataMajMin, err = majMin(m.o.Device); err != nil {
		return err
	}
	if m.registry, err = proof.OpenRegistry(m.o.RegistryDir, m.super.Hdr.Fsid); err != nil {
		return err
	}
	if m.entry, err = m.registry.Get(m.rid); err == nil {
		m.entry.ExpectPulses()
		m.registerSlot()
		_ = m.registry.Add(m.rid, m.entry) // the entry of the previous program serves too, but not against clones
	}
	return nil
}

// inheritVolume returns the state of the volume, or nil for a new mount.
func (m *Mount) inheritVolume() *volume.State {
	s := m.o.Inherit
	if s == nil {
		return nil
	}
	v := s.Volume
	s.Volume = nil // it may be large
	return v
}

// Continue lets an inherited mount give up locks and tell which inodes are in use. It is called
// once, when the kernel's requests are served.
func (m *Mount) Continue() {
	m.serveNames()
	close(m.continued)
}

// awaitContinued reports whether the mount may answer for the kernel's caches and references. It
// waits for Continue.
func (m *Mount) awaitContinued() bool {
	if m.continued == nil {
		return true
	}
	select {
	case <-m.continued:
		return true
	case <-m.ctx.Done():
		return false
	}
}
