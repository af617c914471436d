// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/catalog"
	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/maker"
	"scoutfs/client"
	"scoutfs/format"
)

// User is an ordinary user for whom an agent searches. The search knows only the inodes that the
// user owned, in directories that the user can reach. A nil User is root. See
// doc/guide/security.md#know-what-users-can-undelete.
type User struct {
	UID    uint32
	Groups []uint32     // the primary one first
	Mount  string       // where the user sees the volume
	Log    *slog.Logger // gets what concerns the user's own files
}

func (u *User) owns(e *container.Entry) bool { return u == nil || e.UID == u.UID }

// mountOf returns what the paths in messages start with.
func (u *User) mountOf(v env.Volume) string {
	if u == nil {
		return v.Dir()
	}
	return u.Mount
}

// Check must precede a request. It fails unless the user can pass the directories that are on its
// paths now, whatever is behind them.
func (u *User) Check(v env.Volume, q Request) error {
	for _, p := range []string{q.Path, cmp.Or(q.To, ".")} {
		if !filepath.IsLocal(p) || filepath.Clean(p) != p || len(u.Mount)+len(p) >= maker.MaxPath {
			return fmt.Errorf("%.100q is too long, or no path in the volume: %w", p, unix.EINVAL)
		}
		dir := format.RootIno
		for name := range strings.SplitSeq(p, "/") {
			if err := u.mayUse(v, dir, unix.X_OK); err != nil {
				return env.Wrap(err, "%s", filepath.Join(u.Mount, p))
			}
			st, err := v.Lookup(dir, name)
			if env.IgnoreGone(err) != nil {
				return env.Wrap(err, "%s", filepath.Join(u.Mount, p))
			}
			if err != nil || st.Type() != unix.S_IFDIR {
				break
			}
			dir = st.Ino
		}
	}
	return nil
}

// mayUse fails unless a directory of the volume gives the user all of want, a sum of R_OK, W_OK and
// X_OK. Directory 0 is one that a dry run would make.
func (u *User) mayUse(v env.Volume, dir format.Ino, want uint32) error {
	if u == nil || dir == 0 {
		return nil
	}
	st, err := v.Stat(dir)
	if err != nil {
		return err
	}
	acl, err := v.GetXattr(dir, maker.AccessACL)
	if env.Ignore(err, unix.ENODATA, unix.EOPNOTSUPP) != nil {
		return err
	}
	if !u.isAllowed(maker.Access{Mode: st.Mode, UID: st.UID, GID: st.GID, ACL: acl}, want) {
		return unix.EACCES
	}
	return nil
}

// isAllowed decides as Linux does, but allows all to the owner, which could change the mode.
func (u *User) isAllowed(a maker.Access, want uint32) bool {
	const (
		header, entry                      = 4, 8    // bytes of an ACL
		namedUser, owningGroup, namedGroup = 2, 4, 8 // the tags of its entries
	)
	if a.UID == u.UID {
		return true
	}
	mask := a.Mode >> 3 & 7
	isMember := slices.Contains(u.Groups, a.GID)
	hasGroupRight := mask&want == want
	if len(a.ACL) > header && mask != 0 {
		hasGroupRight = false
		for b := a.ACL[header:]; len(b) >= entry; b = b[entry:] {
			le := binary.LittleEndian
			grants := uint32(le.Uint16(b[2:]))&mask&want == want
			switch tag, id := le.Uint16(b), le.Uint32(b[4:]); {
			case tag == namedUser && id == u.UID:
				return grants
			case tag == owningGroup && slices.Contains(u.Groups, a.GID),
				tag == namedGroup && slices.Contains(u.Groups, id):
				isMember = true
				hasGroupRight = hasGroupRight || grants
			}
		}
	}
	if isMember {
		return hasGroupRight
	}
	return a.Mode&want == want
}

// sight finds out which directories a user can reach. One that exists counts as it is now, and a
// deleted one as the archive knew it. One that cannot be read counts as closed.
type sight struct {
	*User
	*locator
	// isListed reports whether the search tells the names in a directory, which needs R_OK too.
	isListed func(format.Ino) bool
	entryOf  func(dir format.Ino) *container.Entry // returns nil for an unknown directory
	known    map[format.Ino]bool
}

func (u *User) sightOf(t *locator, isListed func(format.Ino) bool) *sight {
	return &sight{u, t, isListed, t.deleted.Get, make(map[format.Ino]bool)}
}

// hides reports whether the user must not learn of a name.
func (s *sight) hides(l container.Link) bool { return s.User != nil && !s.reaches(l.Dir) }

func (s *sight) reaches(old format.Ino) bool {
	if ok, isKnown := s.known[old]; isKnown {
		return ok
	}
	s.known[old] = false // entries of different times may form a loop
	want := uint32(unix.X_OK)
	if s.isListed(old) {
		want |= unix.R_OK
	}
	var parent format.Ino
	if ino := s.present(old); ino != 0 {
		if s.mayUse(s.volume, ino, want) != nil {
			return false
		}
		_ = s.volume.Names(ino, func(n client.Name) bool { parent = n.Dir; return false })
	} else if e := s.entryOf(old); e != nil && len(e.Links) > 0 && s.isAllowed(maker.AccessOf(e), want) {
		parent = e.Links[0].Dir
	}
	s.known[old] = old == format.RootIno || parent != 0 && s.reaches(parent)
	return s.known[old]
}

// narrow takes from an entry what the user must not get, and reports whether a name is left.
func (s *sight) narrow(e *container.Entry) bool {
	e.Links = slices.DeleteFunc(e.Links, s.hides)
	// Older contents may be those of an earlier owner.
	e.Copies = slices.DeleteFunc(e.Copies, func(c container.Copy) bool { return c.Version != e.Version })
	return len(e.Links) > 0
}

// own returns the user's part of some entries. isWanted gets each with the names that are left.
func (s *sight) own(
	timeline *catalog.Timeline, all *catalog.Entries, isWanted func(*container.Entry) bool,
) *catalog.Entries {
	own := timeline.NewSet()
	for e := range all.All() {
		if s.owns(e) && s.narrow(e) && isWanted(e) {
			own.Add(e)
		}
	}
	return own
}

// timelineReport returns the report for the failures of a timeline, which may name the files of
// others. finish tells a user only that there were some.
func (u *User) timelineReport(e *env.Env, r *env.Report) (_ *env.Report, finish func()) {
	if u == nil {
		return r, func() {}
	}
	hidden := new(env.Report)
	return hidden, func() {
		if hidden.Failed > 0 {
			e.Add(r, env.Report{Failed: 1,
				Error: "a part of the archive cannot be read, so files may be missing: tell the administrator"})
		}
	}
}
