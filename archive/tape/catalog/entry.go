// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"

	"scoutfs/archive/tape/cartridge"
)

// Entry is the latest version of a key. A deleted key keeps its entry, since the note of the
// deletion must stay on some cartridge while an older one may have the object.
type Entry struct {
	cartridge.Object
	Pool      string `json:"pool"`
	Cartridge string `json:"cartridge"`      // "" while the entry is in the backlog
	IsChecked bool   `json:"checked"`        // it was read back; Failures has the result
	Failures  uint8  `json:"failures"`       // the number of failed reads since the last successful one
	IsLost    bool   `json:"lost,omitempty"` // a reclaim has failed to read it
}

// Exists reports whether the entry is that of an object.
func (e Entry) Exists() bool { return e.Version != 0 && !e.IsDeleted }

// MaxFailures is more than one, since a single failure may have been that of a drive.
const MaxFailures = 2

// IsUnreadable reports whether the last reads have failed. A later one may still succeed.
func (e Entry) IsUnreadable() bool { return e.Failures >= MaxFailures }

func join(parts ...string) []byte { return []byte(strings.Join(parts, "\x00")) }

var be = binary.BigEndian

func (e Entry) place() []byte {
	return append(be.AppendUint32(join(e.Pool, e.Cartridge, ""), uint32(e.File)), e.Key...)
}

func (e Entry) encode() []byte {
	b := make([]byte, 35, 35+len(e.Cartridge))
	be.PutUint32(b[4:], uint32(e.File))
	be.PutUint64(b[8:], uint64(e.Size))
	be.PutUint64(b[16:], e.Sum)
	be.PutUint64(b[24:], uint64(e.Version))
	b[32] = e.Failures
	if e.IsDeleted {
		b[33] = 1
	}
	if e.IsChecked {
		b[34] = 1
	}
	if e.IsLost {
		b[34] |= 2
	}
	b = append(b, e.Cartridge...)
	be.PutUint32(b, checksum(e.Key, b[4:]))
	return b
}

func checksum(key string, b []byte) uint32 { return uint32(xxhash.Sum64String(key) ^ xxhash.Sum64(b)) }

func decode(pool, key string, b []byte) (Entry, error) {
	if len(b) < 35 || be.Uint32(b) != checksum(key, b[4:]) {
		return Entry{}, fmt.Errorf("the catalogue is damaged at %q: move it away and run 'scoutfs tape rebuild'", key)
	}
	o := cartridge.Object{Key: key, File: int(be.Uint32(b[4:])), Size: int64(be.Uint64(b[8:])), Sum: be.Uint64(b[16:]),
		Version: int64(be.Uint64(b[24:])), IsDeleted: b[33] != 0}
	return Entry{Object: o, Pool: pool, Cartridge: string(b[35:]), IsChecked: b[34]&1 != 0, IsLost: b[34]&2 != 0,
		Failures: b[32]}, nil
}
