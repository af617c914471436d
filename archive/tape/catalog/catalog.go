// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package catalog keeps the places of all objects in one file of the spool. The file only saves
// time: the TOCs on the cartridges have the same facts.
package catalog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	bolt "go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"scoutfs/archive/tape/cartridge"
	"scoutfs/archive/tape/scsi"
)

// Cartridge is the state of a labelled cartridge.
type Cartridge struct {
	cartridge.Known
	Checked     int       `json:"checked"` // the last TOC up to which it was read back
	IsFull      bool      `json:"full"`
	IsUnscanned bool      `json:"unscanned"`       // it may have objects that the catalogue lacks
	Fault       string    `json:"fault,omitempty"` // why it is no longer written or erased
	Errors      int       `json:"errors"`
	Objects     int64     `json:"objects"`
	Bytes       int64     `json:"bytes"`
	Written     int64     `json:"written_bytes"` // the bytes of all objects, including deleted ones
	WrittenAt   time.Time `json:"written_at,omitzero"`

	// Catalogues of release 0.4 lack the fields from here on.

	Barcode    string `json:"barcode,omitempty"`   // "" if the barcode is the name
	IsReadOnly bool   `json:"read_only,omitempty"` // the drives have refused to write it
	// A cartridge whose label is unread may belong to any pool, and makes each one incomplete. The
	// exceptions are in Spared: the pools that were complete when a rebuild met the cartridge.
	Spared     []string `json:"spared,omitempty"`
	IsRebuilt  bool     `json:"rebuilt,omitempty"`     // it was not written since a rebuild has listed it
	LacksFiles bool     `json:"lacks_files,omitempty"` // some of its resident keys may not be on the disk

	UnreadSince time.Time `json:"unread_since,omitzero"` // when the first batch after Checked was written
	VerifiedAt  time.Time `json:"verified_at,omitzero"`  // when it was last read from its start
	Reread      int       `json:"reread,omitempty"`      // the TOC up to which the periodic reading has come

	Room      *int64      `json:"room,omitempty"` // the bytes that are left, if a drive has told
	Alerts    scsi.Alerts `json:"alerts,omitempty"`
	OldAlerts scsi.Alerts `json:"old_alerts,omitempty"` // not raised since the last verify began
	Corrected int64       `json:"corrected,omitempty"`  // the errors that drives have corrected
}

// IsWritable reports whether objects may be appended.
func (c Cartridge) IsWritable() bool {
	return !c.IsFull && !c.IsReadOnly && !c.IsUnscanned && c.Fault == ""
}

// IsReadBack reports whether all batches were read since they were written.
func (c Cartridge) IsReadBack() bool { return c.Checked >= c.Last }

// The buckets. The sequence number of the first is the highest version.
var (
	entries    = []byte("entries")    // maps pool and key to an Entry
	places     = []byte("places")     // the keys have pool, cartridge, file and key, and the values are empty
	cartridges = []byte("cartridges") // maps a name to a Cartridge in JSON
)

// Catalog is safe for concurrent use.
type Catalog struct {
	db      *bolt.DB
	lookups atomic.Int64
	writing sync.Mutex
	broken  error // why no change is made any more; guarded by writing

	mu         sync.Mutex
	cartridges map[string]Cartridge // guarded by mu
	sorted     []Cartridge          // nil after a change; guarded by mu
	version    int64                // guarded by mu
}

// Open opens or creates a catalogue, and locks it.
func Open(path string) (*Catalog, error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{Timeout: time.Second, FreelistType: bolt.FreelistMapType})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w: stop any other tape server; if the file is damaged, move it away and "+
			"run 'scoutfs tape rebuild'", path, err)
	}
	c := &Catalog{db: db, cartridges: make(map[string]Cartridge)}
	err = db.Update(func(tx *bolt.Tx) error {
		for _, name := range [][]byte{entries, places, cartridges} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		c.version = int64(tx.Bucket(entries).Sequence())
		return tx.Bucket(cartridges).ForEach(func(name, value []byte) error {
			var one Cartridge
			err := json.Unmarshal(value, &one)
			c.cartridges[string(name)] = one
			return err
		})
	})
	if err != nil {
		db.Close()
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return c, nil
}

// Close closes the file.
func (c *Catalog) Close() error { return c.db.Close() }

// NewVersion returns the time, or more if the clock is behind an earlier version.
func (c *Catalog) NewVersion() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version = max(c.version+1, time.Now().UnixNano())
	return c.version
}

// Cartridge returns the state of a cartridge, which is zero for an unknown one.
func (c *Catalog) Cartridge(name string) Cartridge {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cartridges[name]
}

// Cartridges returns all cartridges, sorted by name. The caller must not change the slice.
func (c *Catalog) Cartridges() []Cartridge {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sorted == nil {
		for _, name := range slices.Sorted(maps.Keys(c.cartridges)) {
			c.sorted = append(c.sorted, c.cartridges[name])
		}
	}
	return c.sorted
}

// touch counts a lookup. Now and then it unmaps the pages of the file, which stay in the page
// cache, so that the process does not grow to the size of the catalogue.
func (c *Catalog) touch(tx *bolt.Tx) {
	if c.lookups.Add(1)%1024 == 0 {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, c.db.Info().Data, uintptr(tx.Size()), unix.MADV_DONTNEED)
	}
}

func (c *Catalog) get(tx *bolt.Tx, pool, key string) (Entry, error) {
	c.touch(tx)
	value := tx.Bucket(entries).Get(join(pool, key))
	if value == nil {
		return Entry{}, nil
	}
	return decode(pool, key, value)
}

// Get returns the entry of a key, which is zero if there is none.
func (c *Catalog) Get(pool, key string) (e Entry, err error) {
	err = c.db.View(func(tx *bolt.Tx) error {
		e, err = c.get(tx, pool, key)
		return err
	})
	return e, cartridge.Local(err)
}

// List returns the entries whose keys have a prefix, sorted by key.
func (c *Catalog) List(pool, prefix string) iter.Seq2[Entry, error] {
	return c.scan(entries, join(pool, prefix), func(tx *bolt.Tx, k, v []byte) (Entry, error) {
		c.touch(tx)
		return decode(pool, string(k[len(pool)+1:]), v)
	})
}

// On returns the entries of a cartridge in their order. With the name "" it returns those that are
// on no cartridge yet.
func (c *Catalog) On(pool, name string) iter.Seq2[Entry, error] {
	prefix := join(pool, name, "")
	return c.scan(places, prefix, func(tx *bolt.Tx, k, _ []byte) (Entry, error) {
		return c.get(tx, pool, string(k[len(prefix)+4:]))
	})
}

// scan yields outside its transactions, so a slow caller blocks nothing and may make changes.
func (c *Catalog) scan(bucket, prefix []byte,
	read func(*bolt.Tx, []byte, []byte) (Entry, error)) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		var page []Entry
		for next := prefix; bytes.HasPrefix(next, prefix); page = page[:0] {
			err := c.db.View(func(tx *bolt.Tx) error {
				cursor := tx.Bucket(bucket).Cursor()
				k, v := cursor.Seek(next)
				for ; bytes.HasPrefix(k, prefix) && len(page) < 256; k, v = cursor.Next() {
					e, err := read(tx, k, v)
					if err != nil {
						return err
					}
					page = append(page, e)
				}
				next = bytes.Clone(k)
				return nil
			})
			if err != nil {
				yield(Entry{}, cartridge.Local(err))
				return
			}
			for _, e := range page {
				if !yield(e, nil) {
					return
				}
			}
		}
	}
}
