// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/sealed"
	"scoutfs/client"
	"scoutfs/format"
)

// KeysDir has a file NUMBER-ID.key for each key of encrypted destinations. The state directory also
// has each key in an xattr, which outlasts a removal of the files and the loss of the data device.
const KeysDir = "keys"

const keySuffix = ".key"

// storedKey is a key as the volume has it.
type storedKey struct {
	text              []byte
	hasFile, hasXattr bool
}

// storedKeys returns the keys by their names NUMBER-ID.
func (d *Dir) storedKeys() (map[string]storedKey, error) {
	keys := make(map[string]storedKey)
	if d.ino == 0 {
		return keys, nil
	}
	err := d.env.Volume.Xattrs(d.ino, false, func(x client.Xattr) bool {
		if name, ok := strings.CutPrefix(x.Name, format.KeyPrefix); ok {
			keys[name] = storedKey{text: slices.Clone(x.Value), hasXattr: true}
		}
		return false
	})
	if env.IgnoreGone(err) != nil {
		return nil, env.Wrap(err, "read the keys of %s", d.Path())
	}
	dir, list, err := d.List(KeysDir)
	if err != nil {
		return nil, err
	}
	for _, e := range list {
		name, isComplete := strings.CutSuffix(e.Name, keySuffix)
		if !isComplete {
			continue
		}
		k := keys[name]
		k.hasFile = true
		if !k.hasXattr {
			if k.text, err = d.env.Volume.ReadFile(dir, e.Name, sealed.MaxRingSize); err != nil {
				return nil, env.Wrap(err, "read %s", d.Path(KeysDir, e.Name))
			}
		}
		keys[name] = k
	}
	return keys, nil
}

func (d *Dir) ringOf(keys map[string]storedKey) (ring *sealed.Ring, _ error) {
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		found, err := sealed.ParseRing(keys[name].text)
		if err != nil && keys[name].hasXattr {
			return nil, fmt.Errorf("the xattr %s of %s is damaged, since %v: remove it", format.KeyPrefix+name,
				d.Path(), err)
		}
		if err != nil {
			return nil, fmt.Errorf("%s is damaged, since %v: remove it", d.Path(KeysDir, name+keySuffix), err)
		}
		ring = ring.With(found.Keys()...)
	}
	return ring, nil
}

// Keys reads the keys. It returns nil if there are none.
func (d *Dir) Keys() (*sealed.Ring, error) {
	keys, err := d.storedKeys()
	if err != nil {
		return nil, err
	}
	return d.ringOf(keys)
}

// AddKeys stores the keys of a ring that the volume lacks, and commits them. It also completes each
// key that has only its file or only its xattr, so the ring may be nil.
func (d *Dir) AddKeys(ring *sealed.Ring) error {
	keys, err := d.storedKeys()
	if err != nil {
		return err
	}
	old, err := d.ringOf(keys)
	if err != nil {
		return err
	}
	for i, k := range ring.Keys() {
		if old.Lacks(k.ID) != "" {
			keys[fmt.Sprintf("%06d-%s", i+1, k.ID)] = storedKey{text: []byte(k.Encode())}
		}
	}
	maps.DeleteFunc(keys, func(_ string, k storedKey) bool { return k.hasFile && k.hasXattr })
	if len(keys) == 0 && ring == nil {
		return nil
	}
	names := slices.Sorted(maps.Keys(keys))
	for _, name := range names { // these come first, since they need no room on the data device
		if err := d.env.Volume.SetHidden(d.ino, format.KeyPrefix+name, string(keys[name].text), 0); err != nil {
			return env.Wrap(err, "store a key in %s", d.Path())
		}
	}
	dir, err := d.Sub(KeysDir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if keys[name].hasFile {
			continue
		}
		if err := d.writeFile(dir, name+keySuffix, string(keys[name].text)); env.Ignore(err, unix.EEXIST) != nil {
			return env.Wrap(err, "write %s", d.Path(KeysDir, name+keySuffix))
		}
	}
	return d.env.Volume.Commit()
}

// KeepKeys is [Dir.AddKeys] without new keys. It leaves a directory alone that fails [Dir.Check].
func (d *Dir) KeepKeys() error {
	if err := d.Check(); err != nil {
		return err
	}
	return d.AddKeys(nil)
}
