// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/inode"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
)

// listReader turns the rows of a list into items.
type listReader struct {
	*Lister
	times timeParser
	last  *source.Object
}

func (l *Lister) readList(ctx context.Context) error {
	r, pathless := listReader{Lister: l}, l.Space.NewMap()
	defer pathless.Clear()
	warned := make(map[string]bool)
	rows := newRowReader(l.List, func(column string) {
		if !warned[column] && len(warned) < 100 && !slices.Contains(rcloneFields, column) {
			warned[column] = true
			l.Env.Log.Warn("the import ignores a field of the list: see doc/reference/lists.md", "field", column)
		}
	})
	if err := rows.start(); err != nil {
		return env.Wrap(err, "read the list")
	}
	l.listObjects(ctx)
	err := rows.each(func(line int, values row, err error) error {
		l.Rows++
		it := &Item{Line: line, Class: Described}
		if err == nil {
			err = r.describe(ctx, it, values)
		}
		switch name := string(it.Name); {
		case err == nil:
			if it.Type() != unix.S_IFDIR { // many lists may have the same directory
				l.FirstName = cmp.Or(l.FirstName, name)
			}
			if Match(l.Exclude, name) == "" {
				l.noteNamed(namedPath, name)
			}
			l.add(it, it.Key)
		case name == "" || name == ".":
			pathless.Put(spill.Key(l.Rows), fmt.Sprintf("line %d: %v", line, err))
		case Match(l.Exclude, name) != "":
			l.exclude(Match(l.Exclude, name), errPattern)
		default:
			l.doubts.Put(name, "")
			why := fmt.Sprintf("line %d: %v", line, err)
			l.Remark(ledger.Record{Name: name, Tag: fmt.Sprint(values), Kind: ledger.Failed, Why: why})
		}
		return cmp.Or(ctx.Err(), l.Space.Err())
	})
	for _, why := range pathless.Scan("") {
		l.Remark(l.AboutList(why))
	}
	return env.Wrap(err, "read the list")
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
	clean, err := cleanPath(path)
	it.Name = container.Name(clean)
	if f.err != nil || err != nil || len(name) == 0 {
		return env.First(f.err, env.Wrap(err, "%.200s", name), errors.New("it has no path"))
	}
	key := cmp.Or(r.below(values["key"]), path)
	it.Key, _ = cleanPath(key)
	var offset int64
	isFile := it.Type() == unix.S_IFREG
	hasSize := isFile && values["size"] != unknownSize && take(f, "size", &it.Size, parseCount)
	isEmpty := hasSize && it.Size == 0
	isPart := isFile && !(isEmpty && values["offset"] == unknownSize) && take(f, "offset", &offset, parseCount)
	if it.Key == clean && offset == 0 {
		it.Class = WholeObject
	}
	if !isFile || isEmpty {
		err := r.complete(it, path, cmp.Or(string(it.Group), path), "")
		it.defaultTimes(source.TimeOf(r.Env.Now()))
		if err == nil && it.Type() != unix.S_IFDIR && (!isPart || it.Class == WholeObject) {
			err = r.checkEmpty(ctx, it)
		}
		return cmp.Or(f.err, err)
	}
	var digest string
	take(f, "sha256", &digest, parseDigest)
	if f.err != nil || isPart && !hasSize {
		return cmp.Or(f.err, errors.New("it has an offset, but no size"))
	}
	o, err := r.object(ctx, key)
	if err != nil {
		return err
	}
	it.Size = cmp.Or(it.Size, o.Size)
	if it.Size > o.Size-offset || !isPart && it.Size != o.Size {
		return fmt.Errorf("its size or offset does not fit %q, which has %d bytes", o.Key, o.Size)
	}
	isWhole := it.Size == o.Size
	identity := fmt.Sprintln(cmp.Or(string(it.Group), o.Key), offset, digest)
	lasting := fmt.Sprintln(o.Key, offset, digest, it.Mtime)
	if isWhole && digest == "" { // an old offset or digest says nothing about a new object
		identity += o.Stamp
		lasting = o.Key + "\x00" + source.WithoutCtime(o.Stamp)
	}
	r.named.Put(ledger.KeyOf(o.Key), o.Stamp)
	err = r.complete(it, path, identity, lasting)
	it.defaultTimes(o.Mtime)
	take(f, "position", &o.Position, parsePosition)
	r.setOrigin(it, &o, offset, isWhole)
	if it.HasData() {
		it.Copies[0].SHA256 = digest
	}
	return err
}

// checkEmpty fails if the object of an empty file has data. A row without data needs no object.
func (r *listReader) checkEmpty(ctx context.Context, it *Item) error {
	key := ledger.KeyOf(it.Key)
	value, _ := r.objects.Get(key)
	o := new(source.Object)
	if value != "" {
		o = decodeObject(it.Key, value)
	} else if it.Type() == unix.S_IFREG && r.MayLack(&ledger.Record{Name: it.Key}) {
		var err error
		if o, err = r.Source.Stat(ctx, it.Key); err != nil {
			return env.Ignore(err, unix.ENOENT)
		}
	}
	if o.Size == 0 {
		r.named.Put(key, o.Stamp)
	} else if it.Type() == unix.S_IFREG {
		return fmt.Errorf("its size does not fit %q, which has %d bytes", o.Key, o.Size)
	}
	return nil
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
	var stored row                                         // "rclone lsjson --metadata" writes it
	_ = json.Unmarshal([]byte(f.row["metadata"]), &stored) // other programs may mean something else by the field
	for _, name := range []string{"uid", "gid", "atime"} {
		if stored[name] != "" {
			f.row[name] = cmp.Or(f.row[name], stored[name])
		}
	}
	hasMode := take(f, "mode", &it.Mode, parseMode) || take(&fields{row: stored}, "mode", &it.Mode, parseStoredMode)
	kind := cmp.Or(it.Type(), unix.S_IFREG)
	if isDir || strings.EqualFold(f.row["isdir"], "true") {
		kind = unix.S_IFDIR
	} else if f.row["target"] != "" {
		kind = cmp.Or(it.Type(), unix.S_IFLNK)
	}
	take(f, "type", &kind, parseType)
	it.LacksMode = !hasMode
	if !hasMode {
		it.Mode = cmp.Or(map[uint32]uint32{unix.S_IFDIR: 0o755}[kind], 0o644)
	}
	it.Mode = kind | it.Mode&0o7777
	if kind == unix.S_IFLNK {
		it.Target = container.Name(f.row["target"])
	}
	it.Group = container.Name(strings.TrimSpace(f.row["linkgroup"]))
	it.HasMtime = take(f, "mtime", &it.Mtime, r.times.parseTime)
	it.Atime = it.Mtime
	take(f, "atime", &it.Atime, r.times.parseTime)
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
	if value, _ := r.objects.Get(ledger.KeyOf(key)); value != "" {
		if o := decodeObject(key, value); o.Type() == unix.S_IFREG {
			return o, nil
		}
	}
	o, err := r.Source.Stat(ctx, key)
	if err == nil && r.IgnoreCtime && r.IsTree() {
		o.Stamp = source.WithoutCtime(o.Stamp)
	}
	return o, err
}
