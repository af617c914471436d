// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"errors"
	"fmt"
	"syscall"

	"scoutfs/format"
)

// maxKnownDirs bounds the memory of a search for strays.
const maxKnownDirs = 1 << 20

// strays finds the inodes that count for a project but have no name in its tree. They were moved
// out during a count, or on a mount of the original.
type strays struct {
	v      Volume
	id     uint64
	owners map[format.Ino]uint64 // the project of the nearest top directory at or above a directory
}

// dropStrays makes the strays of a project count for the project that they are in, if any.
func dropStrays(v Volume, id uint64) error {
	s := &strays{v: v, id: id, owners: make(map[format.Ino]uint64)}
	err := v.Search(format.ProjectUsageXattr(id), func(inos []format.Ino) error {
		for _, ino := range inos {
			if err := s.check(ino); err != nil && !isGone(err) && !errors.Is(err, syscall.ENODATA) {
				return fmt.Errorf("inode %d: %w", ino, err)
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("look for files that have left the tree: %w; the same command continues", err)
	}
	return v.Commit()
}

func (s *strays) check(ino format.Ino) error {
	parents, err := s.v.Parents(ino)
	if len(parents) == 0 || err != nil { // an open file without a name stays in its project
		return err
	}
	var owner uint64
	for _, dir := range parents {
		if owner, err = s.owner(dir); owner == s.id || err != nil {
			return err
		}
	}
	if id, err := topOf(s.v, ino); id != 0 || err != nil {
		return err
	}
	if _, err := s.v.GetXattr(ino, format.ProjectUsageXattr(s.id)); err != nil { // a search finds others too
		return err
	}
	return s.v.CountInode(ino, owner)
}

func (s *strays) owner(dir format.Ino) (uint64, error) {
	if id, ok := s.owners[dir]; ok || dir == format.RootIno {
		return id, nil
	}
	id, err := topOf(s.v, dir)
	if err != nil {
		return 0, err
	}
	if id == 0 {
		parents, err := s.v.Parents(dir)
		if err != nil {
			return 0, err
		}
		if len(parents) == 0 {
			return 0, syscall.ENOENT
		}
		if id, err = s.owner(parents[0]); err != nil {
			return 0, err
		}
	}
	if len(s.owners) == maxKnownDirs {
		clear(s.owners)
	}
	s.owners[dir] = id
	return id, nil
}
