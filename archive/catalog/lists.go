// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
)

// Lists are the parts of a summary that grow with the archive, by the names of the destinations.
type Lists struct {
	// Live has the objects that entries refer to, each with the bytes that they refer to. The
	// repack of each release deletes what is not there.
	Live map[string]iter.Seq2[string, int64]

	// Covered has the IDs of the objects whose indexes say nothing newer than the
	// dump. The writer lists the objects, then leaves out those that have an intent, and only then
	// reads Seq. A restore reads the indexes of all other objects. A destination that could not be
	// listed has no key.
	//
	// If a file of the dump has no copy in a destination, a restore searches that destination for
	// the file that had the name before. It goes back through the dumps, and through the objects
	// that each covers first, until it finds such a file or a dump that does not have the name.
	Covered map[string]iter.Seq[string]
}

// startOfLists follows all other fields of a summary. No string of JSON can contain it.
const startOfLists = `,"live":{`

// EncodeSummary writes a summary and its lists as one object of JSON.
func EncodeSummary(out io.Writer, sum *Summary, lists Lists) error {
	short, err := json.Marshal(sum)
	if err != nil {
		return err
	}
	w := jsonWriter{Writer: bufio.NewWriter(out)}
	w.open(string(short[:len(short)-1]) + startOfLists)
	for _, name := range slices.Sorted(maps.Keys(lists.Live)) {
		w.element(name)
		w.open(":{")
		for id, bytes := range lists.Live[name] {
			w.element(id)
			w.finish(":" + strconv.FormatInt(bytes, 10))
		}
		w.finish("}")
	}
	w.open(`},"covered":{`)
	for _, name := range slices.Sorted(maps.Keys(lists.Covered)) {
		w.element(name)
		w.open(":[")
		for id := range lists.Covered[name] {
			w.element(id)
		}
		w.finish("]")
	}
	w.finish("}}\n")
	return w.Flush()
}

// visitor gets the elements of [Lists]. Each function may be nil. What they get is right only if
// the whole summary can be read.
type visitor struct {
	Live func(at destination.Place, bytes int64)
	// Covered also gets the fields that were read so far.
	Covered func(at destination.Place, sum *Summary)
}

// ReadSummary returns the summary of a dump. The error matches [container.ErrDamaged] if the
// destination has answered with something else.
func ReadSummary(ctx context.Context, s destination.Store, id string) (*Summary, error) {
	return visitSummary(ctx, s, id, visitor{})
}

// headBytes is more than a summary usually has before its lists.
const headBytes = 16 << 10

// ReadHead is [ReadSummary] that may leave the lists unread, and so does not notice their damage.
func ReadHead(ctx context.Context, s destination.Store, id string) (*Summary, error) {
	if summaryInID(id) != nil { // summaries of releases up to 0.4 may have fields after the lists
		b, err := s.Get(ctx, destination.SummaryKey(id), 0, headBytes)
		if err != nil {
			return nil, err
		}
		if head, _, ok := bytes.Cut(b, []byte(startOfLists)); ok {
			return decodeSummary(bytes.NewReader(append(head, '}')), id, visitor{})
		}
	}
	return ReadSummary(ctx, s, id)
}

func visitSummary(ctx context.Context, s destination.Store, id string, v visitor) (*Summary, error) {
	key := destination.SummaryKey(id)
	r, done, err := s.Open(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer done()
	sum, err := decodeSummary(r, id, v)
	return sum, env.Wrap(err, "%v: %s", s, key)
}

// EachLive calls fn for the objects of one destination that a dump in a store refers to.
func (s *Summary) EachLive(ctx context.Context, from destination.Store, name string, fn func(id string)) error {
	_, err := visitSummary(ctx, from, s.ID, visitor{Live: func(at destination.Place, _ int64) {
		if at.Destination == name {
			fn(at.Object)
		}
	}})
	return err
}

// EachCovered calls fn for the objects of one destination that a dump in a store covers.
func (s *Summary) EachCovered(ctx context.Context, from destination.Store, name string, fn func(id string)) error {
	_, err := visitSummary(ctx, from, s.ID, visitor{Covered: func(at destination.Place, _ *Summary) {
		if at.Destination == name {
			fn(at.Object)
		}
	}})
	return err
}

// maxDestinations is more than a policy has room for.
const maxDestinations = 1 << 14

func decodeSummary(in io.Reader, id string, v visitor) (*Summary, error) {
	r, sum := newJSONReader(in), &Summary{ID: id}
	r.members(func(field string) {
		switch strings.ToLower(field) {
		case "live":
			r.members(func(name string) { v.readLive(r, container.Unalias(name)) }) // 0.2 has stored aliases
		case "covered":
			r.members(func(name string) { v.readCovered(r, name, sum) })
		default:
			r.field(field, sum)
			sum.ID = id // the entries are beside the summary, whatever that says
		}
	})
	if !sum.IsValid() {
		r.refuse("it is not the summary of a dump")
	}
	if named := summaryInID(id); named != nil && (named.Generation != sum.Generation || named.Seq != sum.Seq) {
		r.refuse("it is the summary of another dump")
	}
	if err := r.end(); err != nil {
		return nil, err
	}
	return sum, nil
}

func (v visitor) readLive(r *jsonReader, name string) {
	r.elements('{', '}', func() {
		at := destination.Place{Destination: name}
		if id := r.text(); v.Live != nil {
			at.Object = string(id)
		}
		r.expect(':')
		if bytes := r.integer(); v.Live != nil && r.err == nil {
			v.Live(at, bytes)
		}
	})
}

func (v visitor) readCovered(r *jsonReader, name string, sum *Summary) {
	sum.covers = append(sum.covers, name)
	if len(sum.covers) > maxDestinations {
		r.refuse("it has too many destinations")
	}
	r.elements('[', ']', func() {
		if id := r.text(); v.Covered != nil && r.err == nil {
			v.Covered(destination.Place{Destination: name, Object: string(id)}, sum)
		}
	})
}
