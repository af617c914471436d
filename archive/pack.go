// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/format"
)

const (
	smallFile = 256 << 10 // such files are read ahead, several at a time
	readAhead = 64        // files
	readSize  = 2 << 20   // of larger files
	maxFile   = 1 << 59   // sizes of objects, and the times to write them, must not overflow
)

var errNoCopy = fmt.Errorf("the file is released and has no good copy: %w", unix.EIO)

// item is an inode on its way into an object.
type item struct {
	*file
	withData bool
	source   *container.Copy // of the data; nil: the file itself
	data     []byte          // read ahead
	copy     *container.Copy // that the object has
	err      error           // why it is left out; ESTALE: the file has changed
}

// weight is about how many bytes the item takes in an object.
func (it *item) weight() int64 {
	if it.withData {
		return min(it.Size, 1<<50) + memberBytes
	}
	return 512
}

// split sorts items by path and divides them into objects. Only the last may not be full; it is nil if all are.
func (a *Archive) split(items []*item) (full [][]*item, last []*item) {
	limits := a.policy.Load().Objects
	slices.SortFunc(items, func(x, y *item) int { return cmp.Compare(x.Path(), y.Path()) })
	size := int64(0)
	for _, it := range items {
		if it.weight() >= limits.Size.Bytes {
			full = append(full, []*item{it})
			continue
		}
		if last, size = append(last, it), size+it.weight(); size >= limits.Size.Bytes || len(last) >= limits.Files {
			full, last, size = append(full, last), nil, 0
		}
	}
	return full, last
}

// pack writes an object, reads it back, and records the copies. Items that fail get their err and are left out; the
// result is about the destination or the volume.
func (a *Archive) pack(ctx context.Context, destination string, items []*item, r *Report) error {
	s, err := a.ownStore(ctx, destination)
	if err != nil {
		return err
	}
	at := place{destination, newID()}
	intent := a.path(intentsDir, a.self+"."+at.destination+"."+at.object)
	if err := unix.Mknod(intent, unix.S_IFREG|0o600, 0); err != nil {
		return wrap(err, "create %s", intent)
	}
	// If this attempt fails, the object may be there all the same. An intent without a member is finished by any.
	defer os.Rename(intent, a.path(intentsDir, "none."+at.destination+"."+at.object))
	// This also commits the data versions of the items, which a crash could else give to other data.
	if err := a.m.commit(); err != nil {
		return err
	}
	for err = errLeftOut; err == errLeftOut; {
		if items = slices.DeleteFunc(slices.Clone(items), func(it *item) bool { return it.err != nil }); len(items) == 0 {
			return os.Remove(intent)
		}
		err = a.writeObject(ctx, s, at, items)
	}
	if isHuge := items[0].weight() >= a.policy.Load().Objects.Size.Bytes; isHuge && err != nil && ignore(err, unix.ENOSPC, unix.EDQUOT, unix.EFBIG) == nil {
		items[0].err = err // the destination may have room for all others, so it must not count as failing
		return nil
	}
	if err == nil {
		err = a.record(ctx, s, at, intent, items, r)
	}
	return err
}

// errLeftOut says that a file failed after its start was written. An object has no wrong members, so it is written again.
var errLeftOut = errors.New("a file is left out")

func (a *Archive) writeObject(ctx context.Context, s store, at place, items []*item) (err error) {
	size := int64(-1)
	if len(items) == 1 && items[0].withData {
		if items[0].Size > maxFile {
			items[0].err = unix.EFBIG
			return errLeftOut
		}
		if size, items[0].err = container.SizeOf(at.destination, at.object, &items[0].Entry); items[0].err != nil {
			return errLeftOut
		}
	}
	out, end := s.create(ctx, objectKey(at.object), size)
	defer func() { err = end(err) }()
	var storeErr error
	w := container.NewWriter(writerFunc(func(b []byte) (n int, _ error) {
		n, storeErr = out.Write(b)
		return n, storeErr
	}), a.m.fsid, at.destination, at.object)
	from := a.newFetcher(ctx)
	defer from.close()
	for _, it := range items {
		if it.source != nil {
			from.announce(it.source)
		}
	}
	for group := range slices.Chunk(items, readAhead) {
		a.readSmall(from, group)
		for _, it := range group {
			if it.err != nil {
				continue
			}
			it.copy, err = w.Add(&it.Entry, a.dataOf(from, it))
			if it.data = nil; storeErr != nil || ctx.Err() != nil {
				return cmp.Or(ctx.Err(), storeErr)
			}
			if it.err = err; err != nil {
				return errLeftOut
			}
		}
	}
	if !slices.ContainsFunc(items, func(it *item) bool { return it.err == nil }) {
		return errLeftOut
	}
	return w.Close()
}

// readSmall reads the small files of a group, so that one that fails or changes costs nothing.
func (a *Archive) readSmall(from *fetcher, group []*item) {
	read := func(it *item, online bool) {
		if it.withData && it.Size <= smallFile && online == (it.source == nil) {
			var b bytes.Buffer
			it.err = a.dataOf(from, it)(&b)
			it.data = b.Bytes()
		}
	}
	parallel(group, func(_ int, it *item) { read(it, true) })
	for _, it := range group {
		read(it, false)
	}
}

func (a *Archive) dataOf(from *fetcher, it *item) func(io.Writer) error {
	switch {
	case !it.withData:
		return nil
	case it.data != nil:
		return func(w io.Writer) error { _, err := w.Write(it.data); return err }
	case it.source != nil:
		return func(w io.Writer) error { return from.readFile(w, it.file, it.source) }
	}
	return func(w io.Writer) error { return a.readOnline(from.ctx, w, it.file) }
}

// readOnline copies a file past the page cache. It fails with ESTALE if the file is not as it was examined.
func (a *Archive) readOnline(ctx context.Context, w io.Writer, f *file) error {
	return a.m.with(f.Ino, readFlags|unix.O_DIRECT, func(fd int) error {
		if f.state() == Releasable { // it may be released by now, and the read would wait for a recall
			if x, err := a.m.attrs(fd); err != nil || x.OfflineBlocks > 0 {
				return cmp.Or(err, error(unix.ESTALE))
			}
		}
		buf := make([]byte, min(f.Size, readSize))
		for off := int64(0); off < f.Size; {
			n, err := unix.Pread(fd, buf[:min(f.Size-off, readSize)], off)
			x, attrErr := a.m.attrs(fd)
			switch {
			case ctx.Err() != nil || attrErr != nil:
				return cmp.Or(ctx.Err(), attrErr)
			case x.DataVersion != f.version || x.OfflineBlocks > 0 || n == 0:
				return unix.ESTALE
			case err == unix.EINTR:
				continue
			case err != nil:
				return err
			}
			if _, err := w.Write(buf[:n]); err != nil {
				return err
			}
			off += int64(n)
			a.o.Progress(int64(n))
		}
		return nil
	})
}

// record reads a new object back, writes its copies into the xattrs of the files, and removes the intent. Copies in
// a cold object stay unverified.
func (a *Archive) record(ctx context.Context, s store, at place, intent string, items []*item, r *Report) error {
	if err := ignore(a.readBack(ctx, s, at, items), objects.ErrCold); err != nil {
		return fmt.Errorf("read back %s from %v: %w", objectKey(at.object), s, err)
	}
	if _, err := os.Lstat(intent); err != nil { // this member was taken for dead, and nothing protects the object
		return err
	}
	parallel(items, func(_ int, it *item) {
		c, flags := it.copy, 0
		if c == nil {
			c, flags = it.copyAt(at.destination), unix.XATTR_REPLACE
		}
		if it.err != nil || c == nil {
			return
		}
		c.Metadata, c.DataSeq = metadataSum(a.m.fsid, &it.Entry), it.dataSeq
		if it.err = a.edit(it.file, func(path string) error { return setCopy(path, c, flags) }); it.err == nil && it.copy != nil {
			it.Copies = append(it.Copies, *c)
		}
	})
	a.mu.Lock()
	r.Objects++
	for _, it := range items {
		if it.err == nil && it.copy != nil {
			r.add(it.Size)
		}
	}
	a.mu.Unlock()
	return ignore(os.Remove(intent), unix.ENOENT)
}

func (a *Archive) readBack(ctx context.Context, s store, at place, items []*item) error {
	info, err := s.stat(ctx, objectKey(at.object))
	if err == nil { // the first entry comes after the checksum of all was compared
		err = ignore(s.readIndex(ctx, info, func(uint64, *container.Entry) error { return fs.SkipAll }), fs.SkipAll)
	}
	from := a.newFetcher(ctx)
	defer from.close()
	from.ends[at] = info.Size
	for _, it := range items {
		if err == nil && it.err == nil && it.copy != nil {
			if err = from.copyTo(io.Discard, it.copy); err == nil {
				it.copy.Verified = time.Now().Unix()
			}
			from.countVerification(at.destination, err)
		}
	}
	return err
}

// intents returns the objects whose copies may not be recorded yet, with the members that write them.
func (a *Archive) intents() (map[place]string, error) {
	list, err := os.ReadDir(a.path(intentsDir))
	intents := make(map[place]string)
	for _, e := range list {
		if parts := strings.Split(e.Name(), "."); len(parts) == 3 {
			intents[place{parts[1], parts[2]}] = parts[0]
		}
	}
	return intents, err
}

// adoptOrphans finishes the objects whose writers died or gave up.
func (a *Archive) adoptOrphans(ctx context.Context) error {
	intents, err := a.intents()
	if len(intents) == 0 {
		return err
	}
	alive, _, err := a.members()
	if err != nil {
		return err
	}
	for at, member := range intents {
		d := a.destination(at.destination)
		if retry, _ := d.health(); time.Now().Before(retry) || slices.ContainsFunc(alive, func(m Member) bool { return m.Name == member }) {
			continue
		}
		intent := a.path(intentsDir, member+"."+at.destination+"."+at.object)
		err := a.adopt(ctx, at, intent)
		if ignore(err, unix.ENOENT, container.ErrDamaged, objects.ErrCold) == nil || isLost(err) || d.address == "" {
			_ = os.Remove(intent) // the job is done again, and a repack deletes what is of no use
		} else {
			d.note(err)
		}
	}
	return nil
}

func (a *Archive) adopt(ctx context.Context, at place, intent string) error {
	s, err := a.ownStore(ctx, at.destination)
	if err != nil {
		return err
	}
	info, err := s.stat(ctx, objectKey(at.object))
	if err != nil {
		return err
	}
	var items []*item
	err = s.readIndex(ctx, info, func(_ uint64, e *container.Entry) error {
		if n := len(e.Copies) - 1; n >= 0 && placeOf(&e.Copies[n]) == at {
			var x format.IocAttrX
			err := a.m.with(e.Ino, readFlags, func(fd int) (err error) { x, err = a.m.attrs(fd); return err })
			if err == nil && x.DataVersion == e.Version {
				items = append(items, &item{file: &file{Entry: *e, dataSeq: x.DataSeq}, copy: &e.Copies[n]})
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return a.record(ctx, s, at, intent, items, new(Report))
}
