// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/client"
	"scoutfs/format"
)

// This file sets, shows and removes the limits of directory trees, for `scoutfs project`. The
// mounts count and enforce: see doc/reference/semantics.md#project-limits.
//
// Each step leaves a state from which the same command can continue.

// firstID plus the inode number of its top directory is the number of a new project. Smaller
// numbers are left to the administrator.
const firstID = 10_000_000_000

// maxPasses bounds the walks of a tree in which applications keep moving uncounted files.
const maxPasses = 10

// Volume is what this package needs of a [client.Mount].
type Volume interface {
	Peek(ino format.Ino) (client.Attrs, error)
	Path(ino format.Ino) (string, error)
	Parents(ino format.Ino) ([]format.Ino, error)
	GetXattr(ino format.Ino, name string) ([]byte, error)
	SetHidden(ino format.Ino, name, value string, flags int) error
	RemoveHidden(ino format.Ino, name string) error
	Search(name string, fn func([]format.Ino) error) error
	QuotaRules() ([]format.QuotaRule, error)
	AddQuotaRule(format.QuotaRule) error
	DelQuotaRule(format.QuotaRule) error
	ProjectUsage(id uint64) (format.ProjectUse, error)
	CountProject(dir format.Ino, id, pos uint64) (dirs []format.Ino, next uint64, changed int, err error)
	CountInode(ino format.Ino, id uint64) error
	Commit() error
}

// Tree is a directory and all below it.
type Tree struct {
	Volume   Volume
	Dir      format.Ino
	Progress func(changed int) // is told how many inodes a step has changed; may be nil
}

// Change has the limits that [Tree.Set] changes. The others stay.
type Change struct{ Bytes, Inodes, Total *uint64 }

// The values of [Status].State.
const (
	Counted    = "counted"
	Unfinished = "unfinished" // a count runs, was interrupted, or is due after a salvage
	NoRules    = "no-rules"   // the quota rules were deleted, so nothing is limited
)

// Status is the limits and the usage of a project. A limit of 0 stands for none.
type Status struct {
	Project    uint64 `json:"project"`
	Path       string `json:"path"` // the path from the root; empty if the top directory was removed
	Bytes      uint64 `json:"bytes"`
	Limit      uint64 `json:"limit"`
	Total      uint64 `json:"total_bytes"` // online and offline
	TotalLimit uint64 `json:"total_limit"`
	Inodes     uint64 `json:"inodes"`
	InodeLimit uint64 `json:"inode_limit"`
	State      string `json:"state"`
}

var errNoProject = fmt.Errorf("it is not the top directory of a project: `scoutfs project list` shows these: %w",
	text.Explained(syscall.ENOENT))

func isGone(err error) bool { return errors.Is(err, syscall.ESTALE) || errors.Is(err, syscall.ENOENT) }

// topOf returns the project whose top directory is ino, or 0.
func topOf(v Volume, ino format.Ino) (uint64, error) {
	b, err := v.GetXattr(ino, format.ProjectTopXattr)
	if errors.Is(err, syscall.ENODATA) || isGone(err) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	id, _ := format.ParseNumber(b) // Set replaces any other value
	return id, nil
}

// tops returns the top directories of each project. An undelete can make a second one.
func tops(v Volume) (map[uint64][]format.Ino, error) {
	found := make(map[uint64][]format.Ino)
	return found, v.Search(format.ProjectTopXattr, func(inos []format.Ino) error {
		for _, ino := range inos {
			id, err := topOf(v, ino)
			if err != nil {
				return err
			}
			if a, err := v.Peek(ino); id != 0 && err == nil && a.Nlink > 0 {
				found[id] = append(found[id], ino)
			}
		}
		return nil
	})
}

func readLimits(v Volume) (map[uint64]format.ProjectLimits, error) {
	rules, err := v.QuotaRules()
	projects, _ := format.SplitQuotaRules(rules)
	return projects, err
}

// storeRules makes want the rules of a project. It adds before it deletes, so a limit always holds.
func storeRules(v Volume, id uint64, want []format.QuotaRule) error {
	old, err := v.QuotaRules()
	if err != nil {
		return err
	}
	for _, r := range want {
		if err := v.AddQuotaRule(r); err != nil && !errors.Is(err, syscall.EEXIST) {
			return fmt.Errorf("add a quota rule: %w", err)
		}
	}
	for _, r := range old {
		if format.ProjectOf(&r) != id || slices.Contains(want, r) {
			continue
		}
		if err := v.DelQuotaRule(r); err != nil && !errors.Is(err, syscall.ENOENT) {
			return fmt.Errorf("delete a quota rule: %w", err)
		}
	}
	return v.Commit()
}

// Set makes the tree a project unless it is one, changes its limits, and finishes its count.
func (t *Tree) Set(c Change) error {
	if t.Dir == format.RootIno {
		return fmt.Errorf("the root of a volume cannot be a project: choose a directory below it: %w",
			text.Explained(syscall.EINVAL))
	}
	id, err := topOf(t.Volume, t.Dir)
	isNew := id == 0
	if isNew && err == nil {
		id, err = t.markTop()
	}
	if err != nil {
		return err
	}
	return t.update(id, c, isNew)
}

// Recount counts every inode of a project's tree again.
func (t *Tree) Recount() error {
	id, err := topOf(t.Volume, t.Dir)
	if err != nil {
		return err
	}
	if id == 0 {
		return errNoProject
	}
	return t.update(id, Change{}, true)
}

// parent returns the attributes of the directory above the tree.
func (t *Tree) parent() (client.Attrs, error) {
	dirs, err := t.Volume.Parents(t.Dir)
	if err != nil {
		return client.Attrs{}, err
	}
	if len(dirs) == 0 {
		return client.Attrs{}, syscall.ENOENT
	}
	return t.Volume.Peek(dirs[0])
}

// markTop chooses the number of a new project. It keeps a number that the administrator has given
// to the directory, unless a project with rules has it.
func (t *Tree) markTop() (uint64, error) {
	own, err := t.Volume.Peek(t.Dir)
	if err != nil {
		return 0, err
	}
	parent, err := t.parent()
	if err != nil {
		return 0, err
	}
	projects, err := readLimits(t.Volume)
	if err != nil {
		return 0, err
	}
	marked, err := tops(t.Volume)
	if err != nil {
		return 0, err
	}
	id := own.Project
	for next := firstID + uint64(t.Dir); ; id, next = next, next+1 {
		if _, hasRules := projects[id]; id != 0 && id != parent.Project && !hasRules && marked[id] == nil {
			break
		}
	}
	return id, t.Volume.SetHidden(t.Dir, format.ProjectTopXattr, strconv.FormatUint(id, 10), 0)
}

// update stores the limits, and counts the tree if that is asked for or was not finished.
func (t *Tree) update(id uint64, c Change, mustCount bool) error {
	projects, err := readLimits(t.Volume)
	if err != nil {
		return err
	}
	l, hasRules := projects[id]
	if !hasRules {
		l = format.NoProjectLimits()
	}
	if c.Bytes != nil {
		l.Bytes = cmp.Or(*c.Bytes, format.NoProjectLimit)
	}
	if c.Inodes != nil {
		l.Inodes = cmp.Or(*c.Inodes, format.NoProjectLimit)
	}
	use, err := t.Volume.ProjectUsage(id)
	if err != nil {
		return err
	}
	if c.Total != nil {
		if *c.Total != 0 && use.Total == format.NoProjectLimit {
			return refusal(syscall.ENOTTY,
				"the daemon of this mount cannot count offline bytes: run `scoutfs upgrade` for all mounts")
		}
		// Releases up to 0.7 have not counted the offline bytes.
		mustCount = mustCount || l.Total == format.NoProjectLimit && *c.Total != 0
		l.Total = cmp.Or(*c.Total, format.NoProjectLimit)
	}
	l.Counting = l.Counting || mustCount || !hasRules || use.Inodes == 0 // the count is 0 after a restore, for example
	if err := storeRules(t.Volume, id, l.Rules(id)); err != nil || !l.Counting {
		return err
	}
	if err := t.count(id); err != nil {
		return err
	}
	if projects, err = readLimits(t.Volume); err != nil { // another command may have changed them
		return err
	}
	if l, hasRules = projects[id]; !hasRules {
		return fmt.Errorf("its quota rules were deleted during the count: run the command again: %w",
			text.Explained(syscall.EAGAIN))
	}
	l.Counting = false
	if err := storeRules(t.Volume, id, l.Rules(id)); err != nil {
		return err
	}
	// Only from now on no directory can move into the tree or out of it.
	if err := dropStrays(t.Volume, id); err != nil {
		return err
	}
	return t.count(id)
}

// count walks the tree until a walk changes nothing: a file may have moved past an earlier one.
func (t *Tree) count(id uint64) error {
	for range maxPasses {
		changed, err := t.walk(id)
		if err != nil {
			return fmt.Errorf("count the files: %w; the same command continues", err)
		}
		if changed == 0 {
			return t.Volume.Commit()
		}
	}
	return fmt.Errorf("%d walks have each found uncounted files: upgrade all mounts, and run the command again: %w",
		maxPasses, text.Explained(syscall.EAGAIN))
}

// walk counts each directory before its entries, so that new files inherit the project. Its memory
// grows with the depth of the tree, and not with the size of a directory.
func (t *Tree) walk(id uint64) (changed int, _ error) {
	type place struct {
		dir format.Ino
		pos uint64
	}
	for stack := []place{{dir: t.Dir}}; len(stack) > 0; {
		at := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if at.dir != t.Dir && at.pos == 0 {
			at.pos = format.FirstReaddirPos // it was counted as an entry, and may have left the tree since
		}
		dirs, next, n, err := t.Volume.CountProject(at.dir, id, at.pos)
		switch {
		case errors.Is(err, syscall.EINTR):
			stack = append(stack, at)
		case isGone(err) && at.dir != t.Dir:
		case err != nil:
			return 0, err
		case next != 0:
			stack = append(stack, place{at.dir, next})
		}
		for _, dir := range slices.Backward(dirs) {
			stack = append(stack, place{dir: dir})
		}
		changed += n
		if t.Progress != nil {
			t.Progress(n)
		}
	}
	return changed, nil
}

// Remove deletes the limits of a project. Its files then count for the project that the parent
// directory is in, or for none.
func (t *Tree) Remove() error {
	v := t.Volume
	id, err := topOf(v, t.Dir)
	if err != nil {
		return err
	}
	if id == 0 {
		return errNoProject
	}
	marked, err := tops(v)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(marked[id], func(ino format.Ino) bool { return ino != t.Dir }) {
		if err := storeRules(v, id, nil); err != nil {
			return err
		}
	}
	parent, err := t.parent()
	if err != nil {
		return err
	}
	projects, err := readLimits(v)
	if err != nil {
		return err
	}
	if _, hasRules := projects[parent.Project]; !hasRules {
		parent.Project = 0
	}
	if err := t.count(parent.Project); err != nil {
		return err
	}
	if err := dropStrays(v, id); err != nil {
		return err
	}
	if err := v.RemoveHidden(t.Dir, format.ProjectTopXattr); err != nil {
		return err
	}
	return v.Commit()
}

// Forget deletes the limits of a project whose top directory was removed.
func Forget(v Volume, id uint64) error {
	list, err := list(v, id)
	switch {
	case err != nil:
		return err
	case len(list) == 0:
		return fmt.Errorf("the volume has no project %d: %w", id, text.Explained(syscall.ENOENT))
	case list[0].Path != "":
		return fmt.Errorf("project %d has the directory '%s': name that instead: %w", id, list[0].Path,
			text.Explained(syscall.EBUSY))
	}
	if err := dropStrays(v, id); err != nil {
		return err
	}
	return storeRules(v, id, nil)
}

// Status returns the state of the project that the directory is in.
func (t *Tree) Status() ([]Status, error) {
	id, err := topOf(t.Volume, t.Dir)
	if id == 0 && err == nil {
		var a client.Attrs
		a, err = t.Volume.Peek(t.Dir)
		id = a.Project
	}
	var found []Status
	if id != 0 && err == nil {
		found, err = list(t.Volume, id)
	}
	if len(found) == 0 && err == nil {
		err = fmt.Errorf("it is in no project with limits: `scoutfs project set` makes one: %w",
			text.Explained(syscall.ENOENT))
	}
	return found, err
}

// List returns the state of all projects, in the order of their paths.
func List(v Volume) ([]Status, error) { return list(v, 0) }

// list returns the state of one project, or of all if only is 0.
func list(v Volume, only uint64) (all []Status, _ error) {
	projects, err := readLimits(v)
	if err != nil {
		return nil, err
	}
	marked, err := tops(v) // its search has all mounts commit, so the usage below is current
	if err != nil {
		return nil, err
	}
	for id := range projects {
		if marked[id] == nil {
			marked[id] = []format.Ino{0}
		}
	}
	for id, dirs := range marked {
		if only != 0 && id != only {
			continue
		}
		s, err := statusOf(v, id, projects)
		if err != nil {
			return nil, err
		}
		for _, dir := range dirs {
			if dir != 0 {
				if s.Path, err = v.Path(dir); err != nil && !isGone(err) {
					return nil, err
				}
				if s.Inodes == 0 && s.State == Counted {
					s.State = Unfinished
				}
			}
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b Status) int {
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Project, b.Project))
	})
	return all, nil
}

func statusOf(v Volume, id uint64, projects map[uint64]format.ProjectLimits) (s Status, err error) {
	l, hasRules := projects[id]
	s = Status{
		Project: id, State: Counted,
		Limit: zeroForNone(l.Bytes), TotalLimit: zeroForNone(l.Total), InodeLimit: zeroForNone(l.Inodes),
	}
	switch {
	case !hasRules:
		s.State = NoRules
	case l.Counting:
		s.State = Unfinished
	}
	use, err := v.ProjectUsage(id)
	s.Bytes, s.Inodes, s.Total = use.Bytes, use.Inodes, max(zeroForNone(use.Total), use.Bytes)
	return s, err
}
