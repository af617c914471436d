// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"strings"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/importer/ledger"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/base/pax"
)

var (
	errNoTar      = errors.New("it is no tar file")
	errCompressed = errors.New("it is compressed, so its members cannot be read one by one: decompress it")
	errCutOff     = errors.New("the tar file is cut off")
)

// readTars reads the tar files by their positions and then by their names.
func (l *Lister) readTars(ctx context.Context) error {
	files := l.Space.NewMap()
	defer files.Clear()
	defer l.members.Clear()
	err := l.eachObject(ctx, func(o *source.Object) {
		if o.Err != nil {
			l.leaveOut(ledger.Failed, o, o.Err)
		} else if o.Type() == unix.S_IFREG {
			l.objects.Put(ledger.KeyOf(o.Key), "")
			files.Put(o.Position+"\x00"+o.Key, encodeObject(o))
		} else if o.Type() != unix.S_IFDIR {
			l.leaveOut(ledger.Skipped, o, errNoTar)
		}
	})
	if err != nil {
		return err
	}
	for key, value := range files.Scan("") {
		_, key, _ = strings.Cut(key, "\x00")
		o := decodeObject(key, value)
		t := tarFile{Lister: l, object: o}
		if l.TarDirs {
			t.dir = l.nameOf(o) + "/"
			if path.Base(t.dir) != ".tar" {
				t.dir = strings.TrimSuffix(l.nameOf(o), ".tar") + "/"
			}
		}
		err := t.read(ctx)
		t.close()
		switch {
		case cmp.Or(ctx.Err(), l.Space.Err()) != nil:
			return ctx.Err()
		case err == errNoTar && !strings.HasSuffix(l.nameOf(o), ".tar"):
			l.leaveOut(ledger.Skipped, o, err)
		case errors.Is(err, objects.ErrCold) && !l.DryRun:
			l.leaveOut(ledger.Failed, o, cmp.Or(l.Source.Warm(ctx, o.Key), fmt.Errorf("it was asked for: %w", err)))
		case err != nil:
			l.leaveOut(ledger.Failed, o, err)
		}
	}
	return nil
}

// tarFile reads the headers of one object.
type tarFile struct {
	*Lister
	object *source.Object
	dir    string // precedes the names of the members
	body   io.Closer
	in     *bufio.Reader
	pos    int64 // the offset in the object that the reader has reached
}

func (t *tarFile) close() {
	if t.body != nil {
		t.body.Close()
		t.body = nil
	}
}

func (t *tarFile) seek(ctx context.Context, off int64) error {
	gap := off - t.pos
	t.pos = off
	if t.body != nil && (gap <= 64<<10 || gap <= 4<<20 && !t.IsTree()) { // a request costs more
		_, err := t.in.Discard(int(gap))
		return err
	}
	t.close()
	body, stamp, err := t.Source.Open(ctx, t.object.Key, off, t.object.Size-off)
	if err != nil {
		return err
	}
	t.body = body
	t.in = bufio.NewReaderSize(body, 64<<10)
	if !source.Fits(stamp, t.object.Stamp) {
		return errors.New("it changes while it is read")
	}
	return nil
}

// read goes on after the end of an archive, since another one may follow.
func (t *tarFile) read(ctx context.Context) error {
	end := errNoTar
	for off := int64(0); off < t.object.Size && ctx.Err() == nil; {
		if err := t.seek(ctx, off); err != nil {
			return err
		}
		block, err := t.in.Peek(source.TarBlock)
		if len(block) == 0 || err != nil && err != io.EOF {
			return err
		}
		if len(bytes.TrimLeft(block, "\x00")) == 0 {
			off += source.TarBlock
			end = nil
			continue
		}
		magic := string(block[:min(len(block), 8)])
		m, err := source.ReadTarHeaders(t.in)
		if off == 0 && env.Is(err, tar.ErrHeader, io.ErrUnexpectedEOF) {
			return kindOf(magic)
		} else if err != nil {
			return fmt.Errorf("the members from byte %d on cannot be read: %w", off, err)
		}
		t.pos += m.Length
		if m.Stored > t.object.Size-t.pos {
			return fmt.Errorf("%s: %w", m.Name, errCutOff)
		}
		if err := t.addMember(m, off); err != nil {
			name := path.Clean(t.dir + strings.TrimLeft(m.Name, "/"))
			t.doubts.Put(name, "")
			t.Remark(ledger.Record{
				Name: name, Tag: fmt.Sprint(off), Kind: ledger.Failed, Object: t.object.Key,
				About: xxhash.Sum64String(t.object.Stamp), Why: fmt.Sprintf("in %s: %v", t.object.Key, err),
			})
		}
		off = (t.pos + m.Stored + source.TarBlock - 1) &^ (source.TarBlock - 1)
		end = errCutOff
	}
	return end
}

func kindOf(start string) error {
	for _, magic := range []string{"\x1f\x8b", "\x1f\x9d", "BZh", "\xfd7zXZ", "\x28\xb5\x2f\xfd", "\x04\x22\x4d\x18"} {
		if strings.HasPrefix(start, magic) {
			return errCompressed
		}
	}
	return errNoTar
}

var tarTypes = map[byte]uint32{
	tar.TypeReg: unix.S_IFREG, tar.TypeCont: unix.S_IFREG, tar.TypeGNUSparse: unix.S_IFREG,
	tar.TypeDir: unix.S_IFDIR, 'D': unix.S_IFDIR, tar.TypeSymlink: unix.S_IFLNK,
	tar.TypeChar: unix.S_IFCHR, tar.TypeBlock: unix.S_IFBLK, tar.TypeFifo: unix.S_IFIFO,
}

// addMember adds the member whose headers start at an offset.
func (t *tarFile) addMember(m *source.TarHeaders, off int64) (err error) {
	switch {
	case m.Typeflag == tar.TypeXGlobalHeader, m.Typeflag == 'V': // these describe the archive
		return nil
	case m.Typeflag == tar.TypeLink:
		return t.addLink(t.dir+m.Name, t.dir+m.Linkname)
	case tarTypes[m.Typeflag] == 0:
		return fmt.Errorf("a member of the type %q cannot be imported: extract it with tar", m.Typeflag)
	case uint64(m.Uid) >= math.MaxUint32, uint64(m.Gid) >= math.MaxUint32:
		return errors.New("the number of its owner or group is too large")
	}
	it := &Item{Class: Member, Key: t.object.Key, Entry: container.Entry{
		Mode: tarTypes[m.Typeflag] | uint32(m.Mode&0o7777), UID: uint32(m.Uid), GID: uint32(m.Gid), Size: m.Size,
		Atime: source.TimeOf(cmp.Or(m.AccessTime, m.ModTime)), Mtime: source.TimeOf(m.ModTime),
	}}
	switch m.Typeflag {
	case tar.TypeSymlink:
		it.Target = container.Name(m.Linkname)
	case tar.TypeChar, tar.TypeBlock:
		it.Rdev = unix.Mkdev(uint32(m.Devmajor), uint32(m.Devminor))
	}
	if it.Xattrs, err = t.xattrsOf(m.PAXRecords); err != nil {
		return err
	}
	t.setOrigin(it, t.object, off+m.Length, false)
	identity, lasting := t.dir+m.Name, ""
	if it.HasData() {
		identity = fmt.Sprintln(t.object.Key, t.object.Stamp, off)
		lasting = fmt.Sprintln(t.object.Key, source.WithoutCtime(t.object.Stamp), off)
	}
	if it.HasData() && m.Ranges != nil {
		c := &it.Copies[0]
		c.Object += source.SparseMember
		c.Offset = off
		c.Stored = m.Length + m.Stored
	}
	if err = t.complete(it, t.dir+m.Name, identity, lasting); err == nil {
		t.keep(it)
	}
	return err
}

// keep adds a member, to which later ones may be hard links.
func (t *tarFile) keep(it *Item) {
	t.members.Put(string(it.Name), it.Encode())
	t.add(it, cmp.Or(it.Key, t.object.Key))
}

// addLink gives another name to a member, and never to a file that only the volume has.
func (t *tarFile) addLink(name, target string) error {
	name, err := cleanPath(name)
	if err != nil {
		return err
	}
	target, err = cleanPath(target)
	var it *Item
	if value, ok := t.members.Get(target); ok {
		it = Decode(value)
	}
	if err != nil || it == nil || it.Type() == unix.S_IFDIR || name == "." {
		return errors.New("the target of the hard link is no earlier member")
	}
	it.Group = container.Name(fmt.Sprint(it.Print))
	t.keep(it)
	it.Name = container.Name(name)
	t.keep(it)
	return nil
}

// xattrsOf decodes the records of GNU tar, star and bsdtar.
func (l *Lister) xattrsOf(records map[string]string) (list []container.Xattr, err error) {
	err = pax.Xattrs(records, l.idOf, func(name string, value []byte) {
		list = append(list, container.Xattr{Name: container.Name(name), Value: value})
	})
	return list, err
}
