// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package lock

import (
	"cmp"
	"fmt"
	"slices"

	"scoutfs/format"
)

// Late is a mount that has not responded to invalidations.
type Late struct {
	Rid     format.Rid
	Locks   int             // the number of locks with an unanswered invalidation
	Periods int             // the age of the oldest such invalidation
	Key     format.Key      // name of that lock
	Mode    format.LockMode // the mode in which the mount holds that lock
}

// Tick begins a period of time, in which [Server.Late] counts: the server has no clock.
func (s *Server) Tick() { s.period++ }

// Late returns the mounts with invalidations that are pending for at least so many periods,
// the longest first.
func (s *Server) Late(periods int) []Late {
	if len(s.asked) == 0 {
		return nil
	}
	late := make(map[format.Rid]*Late)
	for k := range s.asked {
		for i := range k.invalidated {
			e := &k.invalidated[i]
			waited := int(s.period - e.asked)
			if waited < periods {
				continue
			}
			l := late[e.rid]
			if l == nil {
				l = &Late{Rid: e.rid}
				late[e.rid] = l
			}
			l.Locks++
			if l.Locks == 1 || waited > l.Periods || waited == l.Periods && k.key.Less(&l.Key) {
				l.Periods, l.Key, l.Mode = waited, k.key, e.mode
			}
		}
	}
	var list []Late
	for _, l := range late {
		list = append(list, *l)
	}
	slices.SortFunc(list, func(a, b Late) int { return cmp.Or(b.Periods-a.Periods, cmp.Compare(a.Rid, b.Rid)) })
	return list
}

// Describe returns a description of the lock with the given start key, for people.
func Describe(start format.Key) string {
	switch start.Zone {
	case format.ZoneFS:
		return fmt.Sprintf("inodes %d to %d", start.First, start.First|(format.LockGroup-1))
	case format.ZoneInodeIndex:
		return fmt.Sprintf("index of changes %d to %d", start.Second, start.Second|(format.LockGroup-1))
	case format.ZoneOrphan:
		return "deleted inodes"
	case format.ZoneQuota:
		return "quota rules"
	case format.ZoneTotl:
		return "totals of xattrs"
	case format.ZoneXattrIndex:
		return "index of xattrs"
	case format.ZoneRename:
		return "moves of directories"
	}
	return start.String()
}
