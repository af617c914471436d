// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/archive/internal/inode"
	"scoutfs/archive/internal/source"
	"scoutfs/internal/base/spill"
)

// maxStats is the number of objects beyond which one listing replaces a request for each.
const maxStats = 200

// listReader turns the rows of a list into items.
type listReader struct {
	*Lister
	times  timeParser
	last   *source.Object
	stats  int
	listed *spill.Map // the size, mtime, position and stamp for each key of the source
}

func (l *Lister) readList(ctx context.Context) error {
	r := listReader{Lister: l, listed: l.Space.NewMap()}
	defer r.listed.Clear()
	warned := make(map[string]bool)
	rows := newRowReader(l.List, func(column string) {
		if !warned[column] && len(warned) < 100 {
			warned[column] = true
			l.Env.Log.Warn("the import ignores a field of the list: see doc/reference/lists.md", "field", column)
		}
	})
	return env.Wrap(rows.each(func(line int, values row, err error) error {
		it := &Item{Line: line}
		if err == nil {
			err = r.describe(ctx, it, values)
		}
		if err == nil {
			l.add(it)
		} else if ctx.Err() == nil {
			l.Fail(fmt.Sprint("line ", line), err)
		}
		return env.First(ctx.Err(), l.Space.Err())
	}), "read the list")
}

// fields decodes a row, and keeps the first error.
type fields struct {
	row
	err error
}

// take decodes a field unless it is empty, and reports whether it has done that.
func take[T any](f *fields, name string, to *T, parse func(string) (T, error)) bool {
	text := strings.TrimSpace(f.row[name])
	if text == "" || text == "NULL" || text == `\N` || f.err != nil {
		return false
	}
	*to, f.err = parse(text)
	if f.err != nil {
		f.err = fmt.Errorf("%s %.100q: %w", name, text, f.err)
	}
	return f.err == nil
}

func (r *listReader) describe(ctx context.Context, it *Item, values row) error {
	f, name := &fields{row: values}, []byte(values["path"])
	if _, ok := values["path"]; !ok { // the inventory of a bucket
		name = []byte(values["key"])
	}
	take(f, "pathbase64", &name, base64.StdEncoding.DecodeString)
	r.takeAttributes(f, it, bytes.HasSuffix(name, []byte("/")))
	path := r.below(string(name))
	if _, err := cleanPath(path); f.err != nil || err != nil || len(name) == 0 {
		return env.First(f.err, env.Wrap(err, "%.200s", name), errors.New("it has no path"))
	}
	identity := cmp.Or(string(it.Group), path)
	hasSize := take(f, "size", &it.Size, parseCount)
	if it.Type() != unix.S_IFREG || hasSize && it.Size == 0 {
		it.Size = 0
		err := r.complete(it, path, identity)
		it.defaultTimes(source.TimeOf(r.Env.Now()))
		return env.First(f.err, err)
	}
	var offset int64
	var digest string
	isPart := take(f, "offset", &offset, parseCount)
	take(f, "sha256", &digest, parseDigest)
	if f.err != nil || isPart && !hasSize {
		return env.First(f.err, errors.New("it has an offset, but no size"))
	}
	o, err := r.object(ctx, cmp.Or(r.below(values["key"]), path))
	if err != nil {
		return err
	}
	it.Size = cmp.Or(it.Size, o.Size)
	if it.Size > o.Size-offset || !isPart && it.Size != o.Size {
		return fmt.Errorf("its size or offset does not fit %q, which has %d bytes", o.Key, o.Size)
	}
	isWhole := it.Size == o.Size
	identity = fmt.Sprintln(cmp.Or(string(it.Group), o.Key), offset, digest)
	if isWhole && digest == "" { // an old offset or digest says nothing about a new object
		identity += o.Stamp
	}
	err = r.complete(it, path, identity)
	it.defaultTimes(o.Mtime)
	take(f, "position", &o.Position, parsePosition)
	r.setOrigin(it, &o, offset, isWhole)
	if it.HasData() {
		it.Copies[0].SHA256 = digest
	}
	return err
}

// defaultTimes must follow complete, so that [Item.Print] has only what the list says.
func (it *Item) defaultTimes(t container.Time) {
	if !it.HasMtime {
		it.Mtime = t
		it.Atime = cmp.Or(it.Atime, t)
	}
}

// below takes the directory of the source from the start of a path.
func (r *listReader) below(path string) string {
	if inode.IsBelow(path, r.Address) {
		return "." + path[len(r.Address):]
	}
	return path
}

func (r *listReader) takeAttributes(f *fields, it *Item, isDir bool) {
	hasMode := take(f, "mode", &it.Mode, parseMode)
	kind := cmp.Or(it.Type(), unix.S_IFREG)
	if isDir {
		kind = unix.S_IFDIR
	} else if f.row["target"] != "" {
		kind = cmp.Or(it.Type(), unix.S_IFLNK)
	}
	take(f, "type", &kind, parseType)
	if !hasMode {
		it.Mode = cmp.Or(map[uint32]uint32{unix.S_IFDIR: 0o755}[kind], 0o644)
	}
	it.Mode = kind | it.Mode&0o7777
	if kind == unix.S_IFLNK {
		it.Target = container.Name(f.row["target"])
	}
	it.Group = container.Name(strings.TrimSpace(f.row["linkgroup"]))
	parseTime := func(s string) (container.Time, error) {
		t, err := r.times.parse(s)
		return source.TimeOf(t), err
	}
	it.HasMtime = take(f, "mtime", &it.Mtime, parseTime)
	it.Atime = it.Mtime
	take(f, "atime", &it.Atime, parseTime)
	take(f, "uid", &it.UID, func(s string) (uint32, error) { return r.idOf("user", s) })
	take(f, "gid", &it.GID, func(s string) (uint32, error) { return r.idOf("group", s) })
	var version int64
	take(f, "dataversion", &version, parseCount)
	it.DataVersion = uint64(version)
	type list = []container.Xattr
	take(f, "xattrs", &it.Xattrs, func(s string) (list, error) { return appendXattrs[string](it.Xattrs, s) })
	take(f, "xattrsbase64", &it.Xattrs, func(s string) (list, error) { return appendXattrs[[]byte](it.Xattrs, s) })
	take(f, "acl", &it.Xattrs, func(s string) (list, error) { return r.appendACL(it.Xattrs, "access", s) })
	take(f, "defaultacl", &it.Xattrs, func(s string) (list, error) { return r.appendACL(it.Xattrs, "default", s) })
}

// object describes the object of a key as it is now.
func (r *listReader) object(ctx context.Context, key string) (source.Object, error) {
	clean, err := cleanPath(key)
	if err == nil && (r.last == nil || r.last.Key != clean) {
		r.last, err = r.stat(ctx, clean)
	}
	if err != nil {
		r.last = nil
		return source.Object{}, fmt.Errorf("%.200q in the source: %w", key, err)
	}
	return *r.last, nil
}

func (r *listReader) stat(ctx context.Context, key string) (*source.Object, error) {
	r.stats++
	if r.stats == maxStats && !r.isTree() {
		err := r.Source.List(ctx, func(o *source.Object) error {
			r.listed.Put(o.Key, spill.Key(uint64(o.Size), uint64(o.Mtime[0]))+o.Position+" "+o.Stamp)
			return ctx.Err()
		})
		if err != nil {
			r.Env.Log.Warn("cannot list the source, so the import asks for each object", "err", err)
		}
	}
	value, ok := r.listed.Get(key)
	if !ok {
		return r.Source.Stat(ctx, key)
	}
	o := source.Plain(key, int64(spill.Number(value, 0)), time.Unix(int64(spill.Number(value, 1)), 0))
	o.Position, o.Stamp, _ = strings.Cut(value[16:], " ")
	return o, nil
}
