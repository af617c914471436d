// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
)

// A list says nothing of what it leaves out. So an import of a list also lists the source, and
// notes which objects the rows have named.

// Lister.named maps the ledger key of each named object to the stamp that its row has seen. It also
// has keys with these prefixes, for [Lister.Resolves].
const (
	namedPath = "p" // the path of a good row
	namedDir  = "i" // an implied directory
	namedData = "d" // the [Item.Data] of an item that has got its name
)

// listObjects fills Lister.objects with all that is no directory. An error has an empty value.
func (l *Lister) listObjects(ctx context.Context) {
	add := func(o *source.Object) {
		l.Progress()
		if o.Err != nil {
			l.doubts.Put(o.Key, "")
			l.objects.Put(ledger.KeyOf(o.Key), "")
		} else if o.Type() != unix.S_IFDIR {
			l.objects.Put(ledger.KeyOf(o.Key), encodeObject(o))
		}
	}
	if err := l.eachObject(ctx, add); err != nil {
		l.Env.Log.Warn("cannot list the source, so the import cannot tell what the list leaves out", "err", err)
		l.Digest = ledger.Digest{}
		add(&source.Object{Key: ".", Err: err})
	}
}

func encodeObject(o *source.Object) string {
	return spill.Key(uint64(o.Size), uint64(o.Mtime[0]), uint64(o.Mtime[1]), uint64(o.Holes), uint64(o.Mode)) +
		o.Position + " " + o.Stamp
}

func decodeObject(key, value string) *source.Object {
	number := func(i int) int64 { return int64(spill.Number(value, i)) }
	o := &source.Object{Key: key, Holes: number(3), Entry: container.Entry{
		Size: number(0), Mtime: container.Time{number(1), number(2)}, Mode: uint32(number(4)),
	}}
	o.Position, o.Stamp, _ = strings.Cut(value[5*8:], " ")
	return o
}

// noteNamed keeps what [Lister.Resolves] needs to know of a list.
func (l *Lister) noteNamed(section, key string) {
	if l.HasOldRemarks && l.List != nil {
		l.named.Put(section+key, "")
	}
}

// HasObject reports whether the source of a list, or of tar files, has the object of a record.
func (l *Lister) HasObject(r *ledger.Record) bool {
	return l.objects.Has(ledger.KeyOf(cmp.Or(r.Object, r.Name)))
}

// AboutList returns a remark on a failure that has no path. A later list resolves it if that has
// the first name of this list, and no fewer rows. If no row was good, it needs as many rows.
func (l *Lister) AboutList(why string) ledger.Record {
	return ledger.Record{
		Name: ".", Tag: fmt.Sprintln(l.Rows, xxhash.Sum64String(l.FirstName+why)), Kind: ledger.Failed,
		Object: l.FirstName, About: l.Rows, Why: why,
	}
}

// Cover brings the ledger of the form [ledger.Coverage] up to date.
func (l *Lister) Cover(ctx context.Context, book *ledger.Ledger) error {
	objects := func(yield func(string, *string) bool) {
		for key, value := range l.objects.Scan("") {
			if !yield(key, &value) {
				return
			}
		}
	}
	return ledger.Join(book, objects, func(value *string, old ledger.Record) error {
		r := ledger.Record{Name: old.Name, Kind: ledger.Unlisted, Mount: l.MountOf(&old), Why: "it cannot be listed"}
		if value == nil {
			if !l.MayLack(&old) && (old.Mount == 0 || old.Mount == r.Mount) {
				book.Drop(old)
			}
			return ctx.Err()
		}
		if *value != "" {
			stamp := decodeObject(r.Name, *value).Stamp
			r.About = xxhash.Sum64String(stamp)
			r.Why = ""
			if seen, _ := l.named.Get(r.Key()); seen == stamp {
				r.Kind = ledger.Arrived
			}
		}
		if r.Kind == ledger.Unlisted && old.Kind != "" && old.About == r.About {
			r.Kind = old.Kind
			r.IsSettled = old.IsSettled
		}
		if r != old {
			book.Put(r)
		}
		return ctx.Err()
	})
}
