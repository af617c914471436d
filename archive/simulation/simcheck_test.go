// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simulation_test

import (
	"bytes"
	"context"
	"errors"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing/synctest"

	"github.com/cespare/xxhash/v2"

	. "scoutfs/archive"
	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/inode"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/tests/rig/testvolume"
)

// simSnapshot is the volume as a power cut would leave it after a step, the destinations, and the
// model. The checks run on this copy, so they do not disturb the run.
type simSnapshot struct {
	run          *simRun
	step         int
	boot         func() *testvolume.Volume
	stores       [2]*simtest.Store
	files        []simFile
	keepsDeleted bool
	owesCopies   bool
	rewound      []string
	imported     map[string][]byte
}

func (r *simRun) snapshot() *simSnapshot {
	for _, w := range r.writers {
		defer w.lock.Acquire()()
		for _, f := range w.own {
			_ = w.machine.host().Try(func(u simtest.User) { w.noteRelease(u, f) }) // the host may crash
		}
	}
	defer r.mounting.Acquire()()
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &simSnapshot{
		run: r, step: r.step, boot: r.world.Vol.Snapshot(), keepsDeleted: r.keepsDeleted, imported: r.imported,
		rewound: slices.Clone(r.past.made), owesCopies: r.owesCopies,
		stores: [2]*simtest.Store{r.world.Store1.Clone(), r.world.Store2.Clone()},
	}
	for _, f := range r.files {
		s.files = append(s.files, *f)
	}
	return s
}

func (s *simSnapshot) problem(format string, args ...any) {
	s.run.problem("after step "+simSteps[s.step].name+": "+format, args...)
}

// mount gives a volume its own copy of the destinations.
func (s *simSnapshot) mount(name string, vol *testvolume.Volume) *Node {
	site := simtest.NewSite(s.run.t)
	site.SetStore(Store1, s.stores[0].Clone())
	site.SetStore(s.run.second, s.stores[1].Clone())
	return NewNode(s.run.t, site, name, vol)
}

func (s *simSnapshot) check() {
	h := s.mount("snapshot", s.boot())
	h.Mount.JumpClock(SimLease) // the members have died with the power
	if s.owesCopies {
		h.EditPolicy(simKept, simExpired) // the policy under which the files were acknowledged
	}
	s.checkRecall(h)
	h.Vol.Close()

	from := []string{s.run.second, Store1}[:1+s.step%2] // the second destination has no rot, so it suffices
	h = s.mount("restored", testvolume.New(s.run.t, testvolume.Options{}))
	defer h.Vol.Close()
	// Before the first object or dump, only the control files show that a store is an archive.
	second := h.Site.Store(s.run.second)
	if len(second.Keys(destination.ObjectsPrefix))+len(second.Keys(destination.DumpsPrefix)) > 0 {
		ControlFaults[(s.step+int(s.run.seed%64))%len(ControlFaults)].Spoil(second)
	}
	// Files that have no copy yet count as failed.
	if _, err := h.RestoreWithKeys(s.run.keys, false, from...); err != nil {
		s.problem("the restore from %v fails: %v", from, err)
		return
	}
	s.checkRestored("a restore", h)
}

// simFound is a file on a volume.
type simFound struct {
	names     []string
	data      []byte
	isOffline bool
	isMixed   bool // the archiver says that it may mix two versions
}

// isBeside reports whether the file has the last exact contents of a mixed one.
func (g *simFound) isBeside() bool { return strings.Contains(g.names[0], ".exact-") }

// stageAll recalls all files of a volume, and returns them by their owners.
func (s *simSnapshot) stageAll(h *Node) map[uint32][]*simFound {
	if _, err := h.Attempt(Stage(".")); err != nil {
		s.problem("stage on %s: %v", h.Name, err)
	}
	mixed := s.mixedFiles(h)
	owners, inodes := make(map[uint32][]*simFound), make(map[format.Ino]*simFound)
	var walk func(name string)
	walk = func(name string) {
		switch a := h.Stat(name); {
		case name == container.Dir:
		case a.Type() == syscall.S_IFDIR:
			for _, entry := range h.List(name) {
				walk(path.Join(name, entry))
			}
		case inodes[a.Ino] != nil:
			inodes[a.Ino].names = append(inodes[a.Ino].names, name)
		default:
			f := &simFound{names: []string{name}, isOffline: a.Offline > 0, isMixed: mixed[Mounted(name)]}
			if !f.isOffline {
				f.data = s.read(h, name, a.UID)
			}
			inodes[a.Ino], owners[a.UID] = f, append(owners[a.UID], f)
		}
	}
	walk(".")
	s.checkImported(h)
	return owners
}

// mixedFiles returns the paths for which `ls` shows mixed contents.
func (s *simSnapshot) mixedFiles(h *Node) map[string]bool {
	paths := make(map[string]bool)
	_, err := h.Attempt(func(ctx context.Context, a *Archive) (Report, error) {
		return a.List(ctx, []string{Mounted(".")}, func(f *FileStatus) error {
			paths[f.Path] = inode.IsMixed(&container.Entry{Version: f.Version, Copies: f.Copies})
			return nil
		})
	})
	if err != nil {
		s.problem("ls on %s: %v", h.Name, err)
	}
	return paths
}

// read returns nil for a rotten file that the mount refuses to read, since no agent heals it here.
func (s *simSnapshot) read(h *Node, name string, uid uint32) (data []byte) {
	err := h.Try(func(u simtest.User) { data = u.Read(name) })
	isRotten := slices.ContainsFunc(s.files, func(f simFile) bool { return f.uid == uid && f.isRotten })
	if err != nil && (!isRotten || !errors.Is(err, syscall.EIO)) {
		s.problem("%v", err)
	}
	return data
}

// checkRecall releases all files that can be released, undeletes, and recalls all.
func (s *simSnapshot) checkRecall(h *Node) {
	if _, err := h.Attempt(Release(".")); err != nil { // files that are pending count as failed
		s.problem("release: %v", err)
	}
	wasOffline := make(map[uint32]bool)
	for _, f := range s.files {
		if len(f.names) == 0 {
			continue
		}
		wasOffline[f.uid] = h.Stat(f.names[0]).Online == 0
		if f.acked == len(f.versions)-1 && !wasOffline[f.uid] && h.Ls(f.names[0]).State != Damaged.String() {
			s.problem("%v is acknowledged, and lacks a copy: %+v", &f, h.Ls(f.names[0]))
		}
	}
	if s.keepsDeleted {
		_, _ = h.Attempt(Undelete(".")) // there may be nothing to find, and deleted files without a copy
	}
	found := s.stageAll(h)
	s.checkPast("a recall", found[simPastOwner], s.rewound)
	for _, f := range s.files {
		list := found[f.uid]
		switch {
		case len(f.names) == 0:
			s.checkCopies("an undelete", &f, list, s.keepsDeleted && !f.sharesName)
		case f.isRotten && !wasOffline[f.uid]:
		case !slices.ContainsFunc(list, func(g *simFound) bool { return !g.isOffline }):
			s.problem("%v cannot be recalled: %+v", &f, h.Ls(f.names[0]))
		case !slices.ContainsFunc(list, func(g *simFound) bool { return bytes.Equal(g.data, f.data) }):
			s.problem("%v has wrong bytes after a recall: %+v", &f, h.Ls(f.names[0]))
		}
	}
}

// checkCopies checks what has come back of a file. That must be one of its versions. If the file is
// required, it must be the acknowledged version or a newer one. Only a file that has changed since
// that version may be marked as mixed instead.
func (s *simSnapshot) checkCopies(after string, f *simFile, list []*simFound, isRequired bool) (best *simFound) {
	for _, g := range list {
		sum := xxhash.Sum64(g.data)
		switch {
		case g.isOffline:
			s.problem("after %s, %v cannot be recalled as %v", after, f, g.names)
		case g.isMixed && f.acked < len(f.versions)-1:
			best = g
		case slices.Contains(f.versions[f.acked:], sum) && !g.isBeside():
			best = g
		case !slices.Contains(f.versions, sum) && !f.isRotten: // a scrub keeps the rotten bytes in another file
			s.problem("after %s, %v has bytes that it never had, as %v", after, f, g.names)
		}
	}
	if best == nil && isRequired && f.acked > 0 {
		s.problem("after %s, %v lacks its acknowledged version; %d other versions are there", after, f, len(list))
	}
	return best
}

func (s *simSnapshot) checkRestored(after string, h *Node) {
	found := s.stageAll(h)
	s.checkPast(after, found[simPastOwner], nil)
	for _, f := range s.files {
		g := s.checkCopies(after, &f, found[f.uid], len(f.names) > 0)
		sorted := func(names []string) []string { return slices.Sorted(slices.Values(names)) }
		if g != nil && len(f.names) > 0 && f.ackedMoves == f.moves && !slices.Equal(sorted(g.names), sorted(f.names)) {
			s.problem("after %s, %v has the names %v", after, &f, g.names)
		}
	}
}
