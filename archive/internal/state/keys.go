// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/sealed"
	"scoutfs/internal/client"
)

// KeysDir has a file NUMBER-ID.key for each key of encrypted destinations. They are files and not
// notes, so that no image or listing of the metadata shows them.
const KeysDir = "keys"

const keySuffix = ".key"

// Keys reads the keys. It returns nil if there are none.
func (d *Dir) Keys() (ring *sealed.Ring, _ error) {
	if d.ino == 0 {
		return nil, nil
	}
	dir, list, err := d.List(KeysDir)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list, func(x, y client.DirEntry) int { return strings.Compare(x.Name, y.Name) })
	for _, e := range list {
		if !strings.HasSuffix(e.Name, keySuffix) { // it is still being written
			continue
		}
		text, err := d.env.Volume.ReadFile(dir, e.Name, sealed.MaxRingSize)
		if err != nil {
			return nil, env.Wrap(err, "read %s", d.Path(KeysDir, e.Name))
		}
		found, err := sealed.ParseRing(text)
		if err != nil {
			return nil, fmt.Errorf("%s is damaged, since %v: remove it", d.Path(KeysDir, e.Name), err)
		}
		ring = ring.With(found.Keys()...)
	}
	return ring, nil
}

// AddKeys stores the keys of a ring that the directory lacks, and commits them.
func (d *Dir) AddKeys(ring *sealed.Ring) error {
	if ring == nil {
		return nil
	}
	old, err := d.Keys()
	if err != nil {
		return err
	}
	dir, err := d.Sub(KeysDir)
	if err != nil {
		return err
	}
	for i, k := range ring.Keys() {
		if old.Lacks(k.ID) == "" {
			continue
		}
		name := fmt.Sprintf("%06d-%s%s", i+1, k.ID, keySuffix)
		if err := d.writeFile(dir, name, k.Encode()); env.Ignore(err, unix.EEXIST) != nil {
			return env.Wrap(err, "write %s", d.Path(KeysDir, name))
		}
	}
	return d.env.Volume.Commit()
}
