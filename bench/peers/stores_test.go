// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package peers

import (
	"bytes"
	"database/sql"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	_ "github.com/mattn/go-sqlite3"
	"go.etcd.io/bbolt"
)

var (
	itemCount = flag.Int("items", 1000000, "items that each store gets")
	batchSize = flag.Int("batch", 10000, "items of a commit")
)

const cacheBytes = 256 << 20

// item has the size of a key of the format. Only the first 8 bytes of keys differ.
type item struct {
	key   [32]byte
	value [100]byte
}

// store is an open key-value store.
type store struct {
	commit func([]item) // inserts or replaces, and returns after the device is flushed
	get    func(*item) []byte
	close  func() error
}

// openStore opens the store in dir, and makes it if dir is empty.
type openStore func(t *testing.T, dir string) store

func openBbolt(t *testing.T, dir string) store {
	db, err := bbolt.Open(filepath.Join(dir, "db"), 0o600,
		&bbolt.Options{FreelistType: bbolt.FreelistMapType, NoFreelistSync: true, InitialMmapSize: 1 << 30})
	must(t, err)
	bucket := []byte("items")
	commit := func(items []item) {
		must(t, db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists(bucket)
			for i := 0; i < len(items) && err == nil; i++ {
				err = b.Put(items[i].key[:], items[i].value[:])
			}
			return err
		}))
	}
	get := func(it *item) (value []byte) {
		must(t, db.View(func(tx *bbolt.Tx) error {
			value = bytes.Clone(tx.Bucket(bucket).Get(it.key[:]))
			return nil
		}))
		return value
	}
	return store{commit, get, db.Close}
}

type errorsOnly struct{ pebble.Logger }

func (errorsOnly) Infof(string, ...any) {}

func openPebble(t *testing.T, dir string) store {
	db, err := pebble.Open(dir, &pebble.Options{
		MemTableSize: 64 << 20, CacheSize: cacheBytes, Logger: errorsOnly{pebble.DefaultLogger},
	})
	must(t, err)
	commit := func(items []item) {
		b := db.NewBatch()
		for i := range items {
			must(t, b.Set(items[i].key[:], items[i].value[:], nil))
		}
		must(t, errors.Join(b.Commit(pebble.Sync), b.Close()))
	}
	get := func(it *item) []byte {
		value, closer, err := db.Get(it.key[:])
		must(t, err)
		defer closer.Close()
		return bytes.Clone(value)
	}
	return store{commit, get, db.Close}
}

func openSqlite(t *testing.T, dir string) store {
	db, err := sql.Open("sqlite3",
		fmt.Sprintf("%s/db?_journal_mode=WAL&_synchronous=FULL&_cache_size=-%d", dir, cacheBytes>>10))
	must(t, err)
	_, err = db.Exec("CREATE TABLE IF NOT EXISTS items (k BLOB PRIMARY KEY, v BLOB) WITHOUT ROWID")
	must(t, err)
	commit := func(items []item) {
		tx, err := db.Begin()
		must(t, err)
		insert, err := tx.Prepare("REPLACE INTO items VALUES (?, ?)")
		for i := 0; i < len(items) && err == nil; i++ {
			_, err = insert.Exec(items[i].key[:], items[i].value[:])
		}
		must(t, errors.Join(err, tx.Commit()))
	}
	get := func(it *item) (value []byte) {
		must(t, db.QueryRow("SELECT v FROM items WHERE k = ?", it.key[:]).Scan(&value))
		return value
	}
	return store{commit, get, db.Close}
}

// TestStores inserts the same items into each store, in durable batches.
func TestStores(t *testing.T) {
	stores := []peer[openStore]{
		{"scoutfs", openOurs}, {"bbolt", openBbolt}, {"pebble", openPebble}, {"sqlite", openSqlite},
	}
	for _, order := range []string{"ascending", "random"} {
		t.Run(order, func(t *testing.T) {
			items, rng := make([]item, *itemCount), rand.NewChaCha8([32]byte{})
			for i := range items {
				binary.BigEndian.PutUint64(items[i].key[:], uint64(i))
				_, _ = rng.Read(items[i].value[:]) // cannot fail
			}
			if order == "random" {
				rand.New(rng).Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
			}
			compare(t, stores, func(open openStore) cost { return insertAndVerify(t, open, items) })
		})
	}
}

// insertAndVerify measures the commits, then reopens the store and reads a sample of the items.
func insertAndVerify(t *testing.T, open openStore, items []item) cost {
	dir := t.TempDir()
	s := open(t, dir)
	c := measure(func() int {
		for batch := range slices.Chunk(items, *batchSize) {
			s.commit(batch)
		}
		return len(items)
	})
	must(t, s.close())
	s = open(t, dir)
	for i := len(items) - 1; i >= 0; i -= 997 {
		if got := s.get(&items[i]); !bytes.Equal(got, items[i].value[:]) {
			t.Fatalf("item %d is %x, want %x", i, got, items[i].value)
		}
	}
	must(t, errors.Join(s.close(), os.RemoveAll(dir)))
	return c
}
