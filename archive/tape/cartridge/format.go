// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package cartridge reads and writes the files of one cartridge. doc/design/tape.md has the layout:
//
//	label | object | object | TOC | object | TOC | end of data
//
// A TOC is the table of contents of the objects since the previous one. A write erases all that
// follows it, so only write.go writes, and it has the rules for that.
package cartridge

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	// RecordSize is the length of each record but the first. Zeros fill the last record of a file.
	RecordSize = 256 << 10

	software = "SCOUTFS" // in the standard label, from byte 24 on
	version  = 1
	maxTOC   = 64 << 20
)

// Label says whose a cartridge is.
type Label struct {
	Name string `json:"name"` // the barcode that the library reported at the labelling
	Pool string `json:"pool"`
	// ID is random, and new after each erasure. Each TOC repeats it, so the data of a user's
	// file cannot pass for a TOC.
	ID string `json:"id"`
}

// NewLabel returns a label that no cartridge has.
func NewLabel(name, pool string) Label { return Label{Name: name, Pool: pool, ID: rand.Text()} }

// labelRecord follows the standard label.
type labelRecord struct {
	Format int `json:"scoutfs_tape"`
	Label
}

// standard returns the volume label of ISO 1001, by which other software sees that a tape is taken.
func (l Label) standard() []byte {
	return fmt.Appendf(nil, "VOL1%-6.6s%14s%-13s%-14.14s%28s4", l.Name, "", software, strings.ToUpper(l.Pool), "")
}

// Object is an object on a cartridge, or the note of its deletion.
type Object struct {
	Key       string `json:"key"`
	File      int    `json:"file"` // 0 for a deletion
	Size      int64  `json:"size"`
	Sum       uint64 `json:"xxh64,string"`   // the checksum of the records, including their padding
	Version   int64  `json:"version,string"` // the time of its commit in ns; the highest one of a key counts
	IsDeleted bool   `json:"deleted,omitempty"`
}

// TOC is the table of contents that follows each batch of objects. The catalogue can be rebuilt
// from the TOCs.
type TOC struct {
	File     int       `json:"file"`
	Previous int       `json:"previous"`   // the file of the last TOC that the server had recorded
	Peers    []string  `json:"cartridges"` // the names in the pool, so that a rebuild knows what it lacks
	IsFull   bool      `json:"full,omitempty"`
	Objects  []Object  `json:"objects"`
	Earlier  *Earlier  `json:"earlier,omitempty"` // TOCs of release 0.4 lack it
	Time     time.Time `json:"-"`                 // when it was written; only set in a TOC that was read

	size int // the bytes of its JSON
}

func (l Label) tocName(file int) string {
	return fmt.Sprintf(".scoutfs-tape/%s.%d.json", l.ID, file)
}

// encode returns a TOC as a tar file.
func (l Label) encode(toc *TOC) (*bytes.Buffer, error) {
	text, err := json.MarshalIndent(toc, "", " ")
	if err != nil {
		return nil, err
	}
	toc.size = len(text)
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err = w.WriteHeader(&tar.Header{Name: l.tocName(toc.File), Mode: 0o600, Size: int64(len(text)),
		ModTime: time.Now(), Uname: checksum(text)})
	if err == nil {
		_, err = w.Write(text)
	}
	return &b, errors.Join(err, w.Close())
}

func checksum(b []byte) string { return fmt.Sprintf("%016x", xxhash.Sum64(b)) }

func decode(b []byte) (*TOC, error) {
	r := tar.NewReader(bytes.NewReader(b))
	h, err := r.Next()
	if err == nil {
		b, err = io.ReadAll(r)
	}
	toc := new(TOC)
	if err != nil || h.Uname != checksum(b) || json.Unmarshal(b, toc) != nil {
		return nil, ErrDamaged
	}
	toc.size = len(b)
	toc.Time = h.ModTime
	return toc, nil
}

// Copy copies an object, and returns its size and the checksum that it will have on a cartridge.
func Copy(w io.Writer, r io.Reader) (size int64, sum uint64, err error) {
	h, buf := xxhash.New(), make([]byte, RecordSize)
	size, err = io.CopyBuffer(io.MultiWriter(w, h), struct{ io.Reader }{r}, buf)
	clear(buf)
	h.Write(buf[:records(size)*RecordSize-size])
	return size, h.Sum64(), err
}

// records gives an empty object a record too, since other tools stop at two filemarks in a row.
func records(size int64) int64 { return max((size+RecordSize-1)/RecordSize, 1) }
