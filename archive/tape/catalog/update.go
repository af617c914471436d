// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"syscall"

	bolt "go.etcd.io/bbolt"

	"scoutfs/archive/tape/cartridge"
)

// Tx is a change of the catalogue. It keeps its first error, which undoes all of it.
type Tx struct {
	catalog *Catalog
	tx      *bolt.Tx
	changed map[string]*Cartridge
	version int64
	err     error
}

// Update makes a change, which is durable when it returns. After the disk has failed a change, all
// later ones fail: the file may show that change although the disk lacks it, and the next one would
// overwrite pages that the last durable state needs.
func (c *Catalog) Update(fn func(*Tx)) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	if c.broken != nil {
		return c.broken
	}
	t := &Tx{catalog: c, changed: make(map[string]*Cartridge), version: c.NewVersion()}
	err := c.db.Update(func(tx *bolt.Tx) error {
		t.tx = tx
		fn(t)
		for name, one := range t.changed {
			if one.Name == "" {
				t.note(tx.Bucket(cartridges).Delete([]byte(name)))
				continue
			}
			value, err := json.Marshal(one)
			t.note(err)
			t.note(tx.Bucket(cartridges).Put([]byte(name), value))
		}
		t.note(tx.Bucket(entries).SetSequence(uint64(t.version)))
		return t.err
	})
	if errors.Is(err, syscall.EIO) {
		c.broken = cartridge.Local(
			fmt.Errorf("change the catalogue: %w: check its disk, and restart the tape server", err))
		return c.broken
	}
	if err != nil {
		return cartridge.Local(fmt.Errorf("change the catalogue: %w", err))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version = max(c.version, t.version)
	for name, one := range t.changed {
		c.sorted = nil
		c.cartridges[name] = *one
		if one.Name == "" {
			delete(c.cartridges, name)
		}
	}
	return nil
}

// Change is Update for one cartridge.
func (c *Catalog) Change(name string, fn func(*Cartridge)) error {
	return c.Update(func(t *Tx) { fn(t.Cartridge(name)) })
}

func (t *Tx) note(err error) { t.err = cmp.Or(t.err, err) }

// Cartridge returns a state that the caller may change. A state without a name is not kept.
func (t *Tx) Cartridge(name string) *Cartridge {
	if t.changed[name] == nil {
		t.changed[name] = new(t.catalog.Cartridge(name))
	}
	return t.changed[name]
}

// Has reports whether a cartridge was known before this change.
func (t *Tx) Has(name string) bool { return t.catalog.Cartridge(name).Name != "" }

// Get is like [Catalog.Get].
func (t *Tx) Get(pool, key string) Entry {
	e, err := t.catalog.get(t.tx, pool, key)
	t.note(err)
	return e
}

// Put stores an entry, unless its key has a later version.
func (t *Tx) Put(e Entry) {
	old := t.Get(e.Pool, e.Key)
	if old.Version > e.Version {
		return
	}
	if old.Version != 0 {
		t.note(t.tx.Bucket(places).Delete(old.place()))
	}
	t.count(old, -1)
	t.count(e, 1)
	t.version = max(t.version, e.Version)
	t.note(t.tx.Bucket(entries).Put(join(e.Pool, e.Key), e.encode()))
	t.note(t.tx.Bucket(places).Put(e.place(), nil))
}

func (t *Tx) count(e Entry, sign int64) {
	if e.Exists() && e.Cartridge != "" {
		c := t.Cartridge(e.Cartridge)
		c.Objects += sign
		c.Bytes += sign * e.Size
	}
}
