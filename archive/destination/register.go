// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/state"
	"scoutfs/client"
	"scoutfs/format"
)

const (
	// RegisterPrefix and the name of a destination are a subdirectory of the state directory. It
	// has a file for each day, with an xattr for each object and dump of that day.
	//
	// A note of the same name exists once the directory has a file, and outlasts the files if root
	// removes them. It is true while records are known to be lost.
	RegisterPrefix = "register."
	recordPrefix   = "scoutfs.hide.archive.known."
)

// Standing says what an object or a dump is to this volume.
type Standing int

// The standings. Their numbers are stored.
const (
	Known     Standing = iota // the volume has written it, or was restored from it
	Stranger                  // another volume, or another copy of this one, has written it
	Abandoned                 // it was a stranger, and a take-over has given it up
)

// Record is what the volume knows of an object or a dump. A size is 0 while it is unknown.
type Record struct {
	Standing Standing
	Listed   int64 // the size in a listing
	Plain    int64 // the size without compression
	Segments int64 // the sum of the listed sizes of a head's segments, if these are compressed
	IsGone   bool  // a repack has deleted it, or an audit has found it missing or too short
}

func (r Record) encode() string {
	return fmt.Sprint(r.Standing, r.Listed, r.Plain, r.Segments, r.IsGone)
}

func decodeRecord(text string) Record {
	next := func() int64 {
		var field string
		field, text, _ = strings.Cut(text, " ")
		n, _ := strconv.ParseInt(field, 10, 64) // a size that cannot be read is unknown
		return n
	}
	r := Record{Standing: Standing(next()), Listed: next(), Plain: next(), Segments: next()}
	r.IsGone = strings.HasPrefix(text, "true")
	return r
}

// Register has a record of each object and dump of one destination that the volume knows. A record
// is committed before its object is written, so a crash never loses it, while a rollback of the
// devices does. Records stay for ever, since a deleted object can come back with a backup of its
// store. A Register serves one goroutine.
type Register struct {
	set    *Set
	name   string
	dir    format.Ino // 0 until the directory has a file
	isLost bool       // see [RegisterPrefix]
	files  map[string]format.Ino

	isPadded bool // see [Register.padOldFiles]
}

// Register opens the register of a destination. It writes nothing.
func (set *Set) Register(name string) (*Register, error) {
	r := &Register{set: set, name: name, files: make(map[string]format.Ino)}
	// The note is first written after the directory, so it has to be read before that.
	var isLost *bool
	if err := set.dir.Note(RegisterPrefix+name, &isLost); err != nil {
		return nil, err
	}
	st, err := set.env.Volume.Lookup(set.dir.Ino(), RegisterPrefix+name)
	if env.Ignore(err, unix.ENOENT) != nil {
		return nil, r.wrap(err)
	}
	if hasFiles := err == nil && st.Size > 0; hasFiles {
		r.dir = st.Ino
	}
	r.isLost = isLost != nil && (*isLost || r.dir == 0)
	return r, nil
}

// NoteLostRegister makes the next audit take all that a destination has for the volume's own.
func (set *Set) NoteLostRegister(name string) error {
	return set.dir.SetNote(RegisterPrefix+name, true)
}

// wrap hides the errno, which callers would take for an answer of the destination.
func (r *Register) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("use %s: %v", r.set.dir.Path(RegisterPrefix+r.name), err)
}

func (r *Register) makeDir() (err error) {
	if r.dir != 0 {
		return nil
	}
	d := r.set.dir
	if r.isLost { // the new directory hides the loss, so the note comes first
		if err := r.set.NoteLostRegister(r.name); err != nil {
			return err
		}
	}
	if r.dir, err = d.Sub(RegisterPrefix + r.name); err != nil {
		return err
	}
	if _, err := r.makeFile(leadsPart); err != nil {
		return err
	}
	return d.SetNote(RegisterPrefix+r.name, r.isLost)
}

// file returns the file for a part of the register, or 0 if there is none.
func (r *Register) file(part string) (format.Ino, error) {
	if r.dir == 0 || r.files[part] != 0 {
		return r.files[part], nil
	}
	st, err := r.set.env.Volume.Lookup(r.dir, part)
	if err != nil {
		return 0, env.Ignore(err, unix.ENOENT)
	}
	r.files[part] = st.Ino
	return st.Ino, nil
}

func (r *Register) makeFile(part string) (format.Ino, error) {
	if err := r.makeDir(); err != nil {
		return 0, err
	}
	if ino, err := r.file(part); ino != 0 || err != nil {
		return ino, err
	}
	if err := r.padOldFiles(); err != nil {
		return 0, err
	}
	if _, err := state.MakeFile(r.set.env.Volume, r.dir, part); env.Ignore(err, unix.EEXIST) != nil {
		return 0, err
	}
	return r.file(part)
}

// padOldFiles precedes a new file. The files of release 0.5 are empty, and if a cleanup took only
// these, the rest would look whole. It works once, since a restore makes a file for each day.
func (r *Register) padOldFiles() error {
	if r.isPadded {
		return nil
	}
	list, err := env.List(r.set.env.Volume, r.dir)
	if err != nil {
		return err
	}
	for _, e := range list {
		state.Pad(r.set.env.Volume, e.Ino)
	}
	r.isPadded = true
	return nil
}

func dayOf(id string) string { return id[:min(len(id), len("20060102"))] }

// IsID reports whether a name can be that of an object or a dump. Other programs may leave files
// in a destination.
func IsID(id string) bool {
	return !env.TimeOf(id).IsZero() && len(recordPrefix+id) <= unix.NAME_MAX && !strings.Contains(id, "/")
}

// WouldKnow reports whether the register would have an ID if this volume had written it.
func (r *Register) WouldKnow(id string) bool { return env.IsAnnouncedID(id) && !r.isLost }

// isStranger is for the results of [Register.Get].
func (r *Register) isStranger(id string, record Record, hasRecord bool) bool {
	if hasRecord {
		return record.Standing == Stranger
	}
	return r.WouldKnow(id)
}

// Get returns the record of an ID, and reports whether there is one.
func (r *Register) Get(id string) (_ Record, ok bool, _ error) {
	if !IsID(id) {
		return Record{}, false, nil
	}
	ino, err := r.file(dayOf(id))
	if ino == 0 {
		return Record{}, false, r.wrap(err)
	}
	value, err := r.set.env.Volume.GetXattr(ino, recordPrefix+id)
	return decodeRecord(string(value)), err == nil, r.wrap(env.Ignore(err, unix.ENODATA))
}

// Put sets the record of an ID.
func (r *Register) Put(id string, record Record) error {
	return r.PutAll(func(yield func(string, Record) bool) { yield(id, record) })
}

// PutAll sets many records with few requests.
func (r *Register) PutAll(records iter.Seq2[string, Record]) error {
	return r.change(func(yield func(change) bool) {
		records(func(id string, record Record) bool { return yield(change{dayOf(id), id, record.encode()}) })
	})
}

// change is a new value of an ID in a part of the register. The empty value removes the ID.
type change struct{ part, id, value string }

func (r *Register) change(all iter.Seq[change]) (failure error) {
	for batch := range env.Batches(env.Filter(all, func(c change) bool { return IsID(c.id) }), env.MaxTogether) {
		for _, c := range batch {
			if _, err := r.makeFile(c.part); err != nil {
				return r.wrap(err)
			}
		}
		env.Together(r.set.env.Volume, batch, func(v env.Volume, _ int, c change) {
			var err error
			if c.value == "" {
				err = env.Ignore(v.RemoveHidden(r.files[c.part], recordPrefix+c.id), unix.ENODATA)
			} else {
				err = v.SetHidden(r.files[c.part], recordPrefix+c.id, c.value, 0)
			}
			failure = cmp.Or(failure, err)
		})
		if failure != nil {
			break
		}
	}
	return r.wrap(failure)
}

// each calls fn for the IDs in a part of the register, in no order.
func (r *Register) each(part string, fn func(id, value string)) error {
	ino, err := r.file(part)
	if ino == 0 {
		return r.wrap(err)
	}
	return r.wrap(r.set.env.Volume.Xattrs(ino, false, func(x client.Xattr) bool {
		if id, ok := strings.CutPrefix(x.Name, recordPrefix); ok {
			fn(id, string(x.Value))
		}
		return false
	}))
}

// days returns the days that have records, in order.
func (r *Register) days() (days []string, _ error) {
	_, list, err := r.set.dir.List(RegisterPrefix + r.name)
	for _, e := range list {
		if e.Name != leadsPart {
			days = append(days, e.Name)
		}
	}
	slices.Sort(days)
	return days, r.wrap(err)
}

// Announce must precede the writing of an object or a dump. It commits all changes of the mount.
func (r *Register) Announce(id string) error {
	if err := r.Put(id, Record{}); err != nil {
		return err
	}
	return r.wrap(r.set.env.Volume.Commit())
}

// RecordSizes notes the sizes of an object that was just written, and returns what [Store.Stat]
// would.
func (set *Set) RecordSizes(ctx context.Context, s Store, at Place) (objects.Info, error) {
	o, err := s.Describe(ctx, ObjectKey(at.Object))
	if err != nil {
		return o, err
	}
	record := Record{Listed: o.Size}
	if o, err = s.Measure(ctx, o); err != nil {
		return o, err
	}
	if o.Size != UnknownSize {
		record.Plain = o.Size
	}
	if segments := container.SetOf(at.Object); segments != "" && s.Form().Compress {
		if record.Segments, err = s.SegmentBytes(ctx, segments); err != nil {
			return o, err
		}
	}
	r, err := set.Register(at.Destination)
	if err != nil {
		return o, err
	}
	return o, r.Put(at.Object, record)
}
