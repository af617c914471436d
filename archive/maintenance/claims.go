// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/hold"
	"scoutfs/archive/inode"
	"scoutfs/archive/policy"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// claims say how long the rules and the holds keep an old entry.
type claims struct {
	policy *policy.Policy
	times  []time.Duration // each keep_deleted, as it applies to the destination, the shortest first
	holds  []hold.Hold

	// These are set by [claims.load].
	held    *spill.Map            // the inodes that are held now
	tops    map[format.Ino]string // the present paths of the directories that rules name
	renames *spill.Map            // the present paths of such directories and of held ones, by earlier paths
}

// readClaims must precede all other work of a repacker. A later hold stops the repack.
func (p *repacker) readClaims() error {
	holds, err := hold.List(p.env.Volume)
	c := &claims{policy: p.dir.Policy(), holds: holds}
	c.times = []time.Duration{p.withLock(c.policy.KeepDeleted(nil))}
	for i := range c.policy.Rules {
		c.times = append(c.times, p.withLock(c.policy.KeepDeleted(&c.policy.Rules[i])))
	}
	slices.Sort(c.times)
	c.times = slices.Compact(c.times)
	p.claims = c
	return err
}

// areAlike reports whether all entries stay for the same time.
func (c *claims) areAlike() bool { return len(c.times) == 1 && len(c.holds) == 0 }

func (c *claims) longest() time.Duration {
	if len(c.holds) > 0 {
		return heldTime
	}
	return slices.Max(c.times)
}

func (c *claims) load(p *repacker) error {
	c.held, c.renames, c.tops = p.space.NewMap(), p.space.NewMap(), make(map[format.Ino]string)
	for i := range c.policy.Rules {
		for top := c.policy.Rules[i].Top(); top != "" && top != "."; top = path.Dir(top) {
			st, err := inode.Resolve(p.env.Volume, top)
			if err == nil {
				c.tops[st.Ino] = top
			} else if env.Ignore(env.IgnoreGone(err), unix.ENOTDIR, unix.EXDEV, unix.ELOOP) != nil {
				return err
			}
		}
	}
	if len(c.holds) == 0 {
		return nil
	}
	return p.env.Volume.Search(format.HeldName, func(inos []format.Ino) error {
		for _, ino := range inos {
			c.held.Put(spill.Key(uint64(ino)), "")
		}
		return nil
	})
}

// isHeld reports whether the inode of an entry of this volume, or its directory, is held now.
func (c *claims) isHeld(e *container.Entry, l container.Link) bool {
	return c.held.Has(spill.Key(uint64(e.Ino))) || c.held.Has(spill.Key(uint64(l.Dir)))
}

// noteRename learns from an old entry of this volume where a directory was.
func (c *claims) noteRename(e *container.Entry) {
	if e.Type() != unix.S_IFDIR || len(e.Links) == 0 {
		return
	}
	now, isTop := c.tops[e.Ino]
	if isTop && now != e.Path() {
		c.renames.Put(e.Path()+"\x00"+now, "")
	}
	if c.held.Has(spill.Key(uint64(e.Ino))) && !c.isInHold(e.Path()) {
		c.renames.Put(e.Path()+"\x00"+c.holds[0].Now, "") // all holds keep alike
	}
}

func (c *claims) isInHold(path string) bool {
	return slices.ContainsFunc(c.holds, func(h hold.Hold) bool {
		return inode.IsBelow(path, h.Now) || h.Path != "" && inode.IsBelow(path, string(h.Path))
	})
}

// timeOf returns how long a file stays that had a path.
func (c *claims) timeOf(f claim) time.Duration {
	if c.isInHold(f.Path) {
		return heldTime
	}
	return c.policy.KeepDeleted(c.policy.Match((*policy.File)(&f)))
}

// afterRenames is the longest time of the paths that a file would have now.
func (c *claims) afterRenames(f claim) (longest time.Duration) {
	for dir := path.Dir(f.Path); dir != "." && dir != "/"; dir = path.Dir(dir) {
		for key := range c.renames.Scan(dir + "\x00") {
			moved := f
			moved.Path = key[len(dir)+1:] + f.Path[len(dir):]
			longest = max(longest, c.timeOf(moved))
		}
	}
	return longest
}

// claim is what the rules know of one name of an old entry.
type claim policy.File

func claimOf(e *container.Entry, l container.Link) claim {
	age := time.Unix(0, e.Seen).Sub(time.Unix(e.Mtime[0], 0))
	return claim{Path: string(l.Path), Size: e.Size, UID: e.UID, GID: e.GID, Age: age}
}

func (f claim) encode() string {
	return spill.Key(uint64(f.Size), uint64(f.UID), uint64(f.GID), uint64(f.Age)) + f.Path
}

func decodeClaim(s string) claim {
	return claim{
		Size: int64(spill.Number(s, 0)), UID: uint32(spill.Number(s, 1)), GID: uint32(spill.Number(s, 2)),
		Age: time.Duration(spill.Number(s, 3)), Path: s[len(spill.Key(0, 0, 0, 0)):],
	}
}
