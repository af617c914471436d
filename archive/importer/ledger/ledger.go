// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package ledger stores what has become of each entry that a source has shown to an import.
//
// A ledger is a file in the state directory. Its numbered xattrs, the parts, are a log of records
// in which the last record of a key counts. A mount commits its changes in order, so after a crash
// a record is there only if all that preceded it is. A note has the [Summary].
package ledger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/s2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/state"
	"scoutfs/base/spill"
	"scoutfs/format"
)

// Form says how an import finds its entries. Each form has its own ledger, so that a run never
// takes the entries of another form for vanished.
type Form string

// Forms of ledgers.
const (
	Objects Form = "objects"
	Tars    Form = "tar"
	Lists   Form = "list"
	// Coverage has a record for each object of a source, which says whether a list has named it. It
	// serves all directories, so its top is 0.
	Coverage Form = "coverage"
	// Old is a ledger of release 0.4, which has no summary. See [ReadOld].
	Old Form = ""
)

// ID names a ledger.
type ID struct {
	Source string
	Top    format.Ino // the directory that gets the files
	Form   Form
}

func (id ID) file() string {
	return strings.TrimSuffix(fmt.Sprintf("imported.%s.%d.%s", id.Source, id.Top, id.Form), ".")
}

// Scope has the options that decide what a listing of a source sees.
type Scope struct {
	Exclude       []container.Name `json:"exclude,omitempty"`
	OneFileSystem bool             `json:"one_file_system,omitempty"`
	IgnoreCtime   bool             `json:"ignore_ctime,omitempty"`
}

// Digest changes with any object of a source.
type Digest struct {
	Objects int64  `json:"objects"`
	Sum     uint64 `json:"sum"`
}

// Summary describes the last run, and counts the records.
type Summary struct {
	Scope
	Dir container.Name `json:"dir"` // the path of the top at that time
	// Epoch is empty until the run has finished. It is then that of the source, which is missing if
	// the last run was of release 0.4.
	Epoch       string    `json:"epoch"`
	Began       time.Time `json:"began"`    // when the last run that has finished began
	Digest      Digest    `json:"digest"`   // zero if the source cannot be listed
	IsGivenUp   bool      `json:"given_up"` // the run need not be repeated
	HasMetadata bool      `json:"metadata"`
	Closes      Closes    `json:"closes,omitzero"`

	Counts map[Kind]int64 `json:"counts"`
	Files  int64          `json:"files"` // the names other than directories that have ever arrived
	// The parts from First up to End exist, and an interrupted run may have added more. Those from
	// Stale up to First wait for their removal.
	Stale int `json:"stale"`
	First int `json:"first"`
	End   int `json:"end"`
}

// Closes says what the runs make private. The first one decides that for all.
type Closes struct {
	Top bool `json:"top"`
	// These are for a top that all users can enter.
	Unknown bool `json:"unknown"` // the topmost entries whose modes the source does not have
	Entries bool `json:"entries"` // all entries of the top
}

// Ledger is the ledger of one source, one directory and one form.
type Ledger struct {
	ID
	Summary
	HasChanged bool // a listing has had another digest than the summary
	IsReadOnly bool // changes are not stored

	env   *env.Env
	dir   *state.Dir
	ino   format.Ino // 0 until the file exists
	space *spill.Space
	err   error

	records *spill.Map
	changes *spill.Map // new records wait here, since a map that is being scanned cannot merge its files
	logged  int64      // the records in all parts
	unsent  []byte
}

const (
	summaryNote = "summary"
	changedNote = "changed"
	partBytes   = 24 << 10
)

func partName(n int) string { return fmt.Sprint("scoutfs.hide.archive.ledger.", n) }

// Open reads the summary of a ledger, which need not exist.
func Open(e *env.Env, dir *state.Dir, id ID) (*Ledger, error) {
	l := &Ledger{ID: id, env: e, dir: dir}
	st, err := e.Volume.Lookup(dir.Ino(), id.file())
	if err == nil {
		l.ino = st.Ino
		err = env.First(state.ReadNote(e.Volume, l.ino, summaryNote, &l.Summary),
			state.ReadNote(e.Volume, l.ino, changedNote, &l.HasChanged))
	}
	l.fail("read", env.Ignore(err, unix.ENOENT))
	return l, l.err
}

// OfSource opens all ledgers of a source.
func OfSource(e *env.Env, dir *state.Dir, name string) (list []*Ledger, _ error) {
	entries, err := env.List(e.Volume, dir.Ino())
	for _, entry := range entries {
		rest, ok := strings.CutPrefix(entry.Name, "imported."+name+".")
		number, form, _ := strings.Cut(rest, ".")
		if top, err := strconv.ParseUint(number, 10, 64); ok && err == nil {
			l, err := Open(e, dir, ID{name, format.Ino(top), Form(form)})
			if err != nil {
				return nil, err
			}
			list = append(list, l)
		}
	}
	return list, err
}

func (l *Ledger) fail(verb string, err error) {
	if l.err == nil && err != nil {
		l.err = fmt.Errorf("%s %s: %w", verb, l.dir.Path(l.file()), err)
	}
}

// Err returns the first failure. After it, records may be missing, and nothing is stored.
func (l *Ledger) Err() error {
	if l.err == nil && l.space != nil {
		return l.space.Err()
	}
	return l.err
}

var errDamaged = fmt.Errorf("unless an import is rewriting it, it is damaged: remove it, and import again: %w",
	unix.EIO)

// eachPart calls fn for the parts of the log, and moves End behind the last one.
func (l *Ledger) eachPart(ctx context.Context, fn func([]byte) error) {
	for n := l.First; l.ino != 0 && l.Err() == nil; n++ {
		b, err := l.env.Volume.GetXattr(l.ino, partName(n))
		switch {
		case err == nil:
			err = cmp.Or(fn(b), ctx.Err())
		case errors.Is(err, unix.ENODATA) && n >= l.End:
			l.End = n
			return
		case errors.Is(err, unix.ENODATA):
			err = errDamaged
		}
		l.fail("read", err)
	}
}

// Load sorts the records in a space. It must precede their use.
func (l *Ledger) Load(ctx context.Context, space *spill.Space) error {
	l.space = space
	l.records = space.NewMap()
	l.changes = space.NewMap()
	l.eachPart(ctx, func(packed []byte) error {
		b, err := s2.Decode(nil, packed)
		if err != nil {
			return errDamaged
		}
		for rest := string(b); rest != ""; l.logged++ {
			r, n := Decode(rest)
			if n == 0 {
				return errDamaged
			}
			l.records.Put(r.Key(), rest[:n])
			rest = rest[n:]
		}
		return nil
	})
	return l.Err()
}

// Unload frees the memory and the temporary files of the records.
func (l *Ledger) Unload() {
	l.records.Clear()
	l.changes.Clear()
	l.space = nil
}

// Scan returns the records of a section, or of all, with their keys and in their order. It does not
// see the changes that are made meanwhile.
func (l *Ledger) Scan(section string) iter.Seq2[string, Record] {
	for key, value := range l.changes.Scan("") {
		l.records.Put(key, value)
	}
	l.changes.Clear()
	return func(yield func(string, Record) bool) {
		for key, value := range l.records.Scan(section) {
			if r, _ := Decode(value); r.Kind != "" && !yield(key, r) {
				return
			}
		}
	}
}

// Join goes through entries, which are in the order of their keys, beside the section [Names]. fn
// gets nil for a record without an entry, and a record without a kind for a new entry.
func Join[T any](l *Ledger, entries iter.Seq2[string, *T], fn func(*T, Record) error) error {
	next, stop := iter.Pull2(l.Scan(Names))
	defer stop()
	at, r, ok := next()
	var err error
	call := func(entry *T, r Record) {
		err = cmp.Or(err, l.Err())
		if err == nil {
			err = fn(entry, r)
		}
	}
	for key, entry := range entries {
		for ; ok && at < key && err == nil; at, r, ok = next() {
			call(nil, r)
		}
		if ok && at == key {
			call(entry, r)
			at, r, ok = next()
		} else {
			call(entry, Record{Name: NameOf(key)})
		}
		if err != nil {
			return err
		}
	}
	for ; ok && err == nil; at, r, ok = next() {
		call(nil, r)
	}
	return cmp.Or(err, l.Err())
}

// Get returns the record that a key had when the last scan began.
func (l *Ledger) Get(key string) Record {
	value, _ := l.records.Get(key)
	r, _ := Decode(value)
	return r
}

// Put replaces a record.
func (l *Ledger) Put(r Record) {
	value := r.Encode()
	l.changes.Put(r.Key(), value)
	l.log(value)
}

// Drop removes a record.
func (l *Ledger) Drop(r Record) { l.Put(Record{Name: r.Name, Tag: r.Tag}) }

func (l *Ledger) log(value string) {
	if len(l.unsent)+len(value) > partBytes {
		_ = l.Flush() // Err keeps the error
	}
	l.unsent = append(l.unsent, value...)
	l.logged++
}

// write runs fn if changes are stored, and makes the file first.
func (l *Ledger) write(fn func(env.Volume) error) error {
	if l.IsReadOnly || l.Err() != nil {
		return l.Err()
	}
	var err error
	if l.ino == 0 {
		l.ino, err = state.MakeFile(l.env.Volume, l.dir.Ino(), l.file())
	}
	if err == nil {
		err = fn(l.env.Volume)
	}
	l.fail("write", err)
	return l.err
}

// Flush stores the changes so far.
func (l *Ledger) Flush() error {
	b := l.unsent
	if len(b) == 0 {
		return l.Err()
	}
	l.unsent = b[:0]
	return l.write(func(v env.Volume) error {
		l.End++
		//lint:ignore SA1019 S2 is the stored format, which release 0.7 must read.
		return v.SetHidden(l.ino, partName(l.End-1), string(s2.Encode(nil, b)), unix.XATTR_CREATE)
	})
}

// SaveSummary stores the summary as it is.
func (l *Ledger) SaveSummary() error {
	return l.write(func(v env.Volume) error { return state.WriteNote(v, l.ino, summaryNote, &l.Summary) })
}

// SaveChanged stores HasChanged. That has its own note, so that a status may set it beside an
// import.
func (l *Ledger) SaveChanged() error {
	return state.WriteNote(l.env.Volume, l.ino, changedNote, l.HasChanged)
}

// Save stores all changes, and a summary with new counts. If more than half of the log is out of
// date, it appends all records and removes the earlier parts.
func (l *Ledger) Save() error {
	l.Counts = make(map[Kind]int64)
	l.Files = 0
	var records int64
	for _, r := range l.Scan("") {
		records++
		l.Counts[r.CountsAs()]++
		if !r.IsDir && r.Print != 0 {
			l.Files++
		}
	}
	if l.Flush() == nil && l.logged > 2*records {
		l.First = l.End
		l.logged = 0
		for _, r := range l.Scan("") {
			l.log(r.Encode())
		}
	}
	if err := l.Flush(); err != nil {
		return err
	}
	if err := l.SaveSummary(); err != nil || l.Stale == l.First {
		return err
	}
	err := l.write(func(v env.Volume) (err error) {
		for ; l.Stale < l.First && err == nil; l.Stale++ {
			err = env.Ignore(v.RemoveHidden(l.ino, partName(l.Stale)), unix.ENODATA)
		}
		return err
	})
	if err != nil {
		return err
	}
	return l.SaveSummary()
}

// Remove deletes a ledger.
func (l *Ledger) Remove() error {
	return l.write(func(v env.Volume) error { return v.Remove(l.dir.Ino(), l.file()) })
}
