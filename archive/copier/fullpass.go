// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package copier

import (
	"context"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/format"
)

// A full pass follows a change of the policy and the loss of the queue. It reads all inodes from a
// view, and queues only those that need work. It leaves the position of the cursor alone. The view
// has all changes before that position, and the index brings the later ones.
//
// A file with data records its copies, so its needs are known. Other inodes record nothing. They
// need work if they have a destination that the policy of the last pass did not give them.
//
// A worker reads the policy again after it has claimed jobs. Under an older one it would find no
// work for the inodes of a pass, and they would wait for the next dump.

// Pass is a full pass that has not finished. An interrupted one starts again.
type Pass struct {
	ID     string
	Policy uint64 // checksum of its text
	// Base is the checksum of the policy for which all inodes were queued before, or 0.
	Base uint64 `json:",omitempty"`
}

// passBatch is how many inodes a pass queues at once.
const passBatch = 10_000

var (
	errOutdated = errors.New("the policy or the cursor has changed during the pass")
	errNoView   = errors.New("no view has the inodes")
)

func policySum(p *policy.Policy) uint64 { return xxhash.Sum64String(p.Text) }

func hasPathRule(p *policy.Policy) bool {
	return slices.ContainsFunc(p.Rules, func(r policy.Rule) bool { return r.Path != "" })
}

// fullPass is a running pass.
type fullPass struct {
	*Copier
	policy *policy.Policy
	base   *policy.Policy // nil: all inodes without data need work
	// placesDirs says that no earlier policy has kept the marks of directories.
	placesDirs bool
	stable     uint64 // the stable sequence number before the view was opened
	inos       []format.Ino
}

// passAll does the pass of a cursor, and finishes it there. Without a view it moves the cursor to
// the start of the index.
func (c *Copier) passAll(ctx context.Context, at *Cursor, p *policy.Policy) error {
	base, err := c.dir.ScannedPolicy()
	if err != nil {
		return err
	}
	// Without rules for paths, no agent would follow a directory that has moved just before.
	if base != nil && (policySum(base) != at.Pass.Base || hasPathRule(base) && !hasPathRule(p)) {
		base = nil
	}
	f := &fullPass{Copier: c, policy: p, base: base, placesDirs: hasPathRule(p) && (base == nil || !hasPathRule(base))}
	passErr := errNoView
	if at.Seq > 0 { // otherwise the index brings all inodes anyway
		passErr = f.run(ctx)
	}
	if env.Ignore(passErr, errNoView) != nil {
		return passErr
	}
	now, err := ReadCursor(c.dir)
	if err != nil {
		return err
	}
	if now.Policy == at.Pass.Policy || now.Pass.Policy == at.Pass.Policy && now.Pass.ID != at.Pass.ID {
		return errOutdated // another process has finished the pass, or has lost the queue since
	}
	at.MaxIno, at.Policy, at.Pass = max(at.MaxIno, now.MaxIno), at.Pass.Policy, Pass{}
	if passErr == errNoView {
		at.Seq, at.Ino = 0, 0
	}
	return c.dir.SetNote("cursor", at)
}

func (f *fullPass) run(ctx context.Context) (err error) {
	if f.stable, err = f.env.Volume.StableSeq(); err != nil {
		return err
	}
	if _, err := f.worker.Barrier(); err != nil {
		return err
	}
	v, closeView := f.env.View(env.Snapshot)
	defer closeView()
	if v == nil {
		return errNoView
	}
	err = f.inodes.Scan(ctx, inode.Scan{View: v, Detail: inode.Whole, Visit: f.visit, Others: f.addRange})
	if err != nil {
		return err
	}
	return f.Queue(f.inos)
}

func (f *fullPass) visit(file *inode.File) error {
	if f.dir.Policy().Text != f.policy.Text {
		return errOutdated
	}
	if f.placesDirs && file.Type() == unix.S_IFDIR {
		if err := f.placeFirst(file, f.stable); err != nil {
			return err
		}
	}
	if !f.needsWork(file) {
		return nil
	}
	return f.add(file.Ino)
}

// needsWork reports whether [dispatch] would do anything new for an inode.
func (f *fullPass) needsWork(file *inode.File) bool {
	if _, ok := nextRule(f.env, f.policy, file); ok || f.inodes.NeedsUpdate(file) || file.AwaitsRecall() {
		return true
	}
	return slices.ContainsFunc(WantedCopies(f.policy, file), func(want policy.Copy) bool {
		if !file.HasData() {
			return !f.wasWanted(file, want.To)
		}
		action, _ := actionFor(f.env, file, want, false)
		return action != noAction
	})
}

// wasWanted reports whether the policy before has sent an inode to the same destination.
func (f *fullPass) wasWanted(file *inode.File, to string) bool {
	if f.base == nil || f.base.Destinations[to] != f.policy.Destinations[to] {
		return false
	}
	return file.Type() == unix.S_IFDIR || file.RuleAt(f.base, f.env.Now()).Rank(to) >= 0
}

func (f *fullPass) add(ino format.Ino) error {
	if f.inos = append(f.inos, ino); len(f.inos) < passBatch {
		return nil
	}
	inos := f.inos
	f.inos = nil
	return f.Queue(inos)
}

// addRange queues numbers that may have an inode. For a long range the index is cheaper.
func (f *fullPass) addRange(first, last format.Ino) error {
	if last-first >= passBatch {
		return errNoView
	}
	for ino := first; ino <= last; ino++ {
		if err := f.add(ino); err != nil {
			return err
		}
	}
	return nil
}
