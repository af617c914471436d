// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"

	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// invention adds files to a volume, each with an object of its own in both destinations. They are
// all like one real file, so they need neither memory nor a disk. Dumps and guides go to real
// directories, where they do not count as memory.
type invention struct {
	files  int
	unused int // further objects
	dir    string
	sample func() // is called before the last of the repeated summaries is read

	attrs   client.Attrs
	xattrs  []client.Xattr
	objects map[string][]byte // by the address of the store
}

const (
	firstInvented = 1 << 16 // inode
	repeatedDumps = 36
	inventedDay   = "19990101"
)

func inventedID(i int) string {
	return fmt.Sprintf("%s-%06d-000000-%010x", inventedDay, i/10, uint64(i%10)<<32|uint64(uint32(i)*2654435761))
}

// imitate takes the only file of a world as the pattern.
func (in *invention) imitate(w *World, name string) (err error) {
	p := w.Process()
	defer p.Kill()
	in.objects = make(map[string][]byte)
	for _, address := range []string{Store1, Store2} {
		s := w.Site.Store(address)
		in.objects[address] = s.Bytes(s.Keys(destination.ObjectsPrefix)[0])
		err = errors.Join(err, os.Mkdir(in.dir+address, 0o700),
			os.WriteFile(filepath.Join(in.dir, address, objects.Marker), nil, 0o600))
	}
	if err != nil {
		return err
	}
	if in.attrs, err = p.Env.Volume.Attrs(w.Stat(name).Ino); err != nil {
		return err
	}
	return p.Env.Volume.Xattrs(in.attrs.Ino, false, func(x client.Xattr) bool {
		in.xattrs = append(in.xattrs, x)
		return false
	})
}

// process starts a process that sees the invention.
func (in *invention) process(h *Node) *simtest.Process {
	p := h.Process()
	open := p.Env.OpenStore
	p.Env.Volume = inventedVolume{p.Env.Volume, in}
	p.Env.OpenView = simtest.NoView
	p.Env.OpenStore = func(ctx context.Context, address string, opts objects.Options) (objects.Store, error) {
		s, err := open(ctx, address, opts)
		disk, diskErr := objects.Open(ctx, in.dir+address, opts)
		return inventedStore{s, in, disk}, cmp.Or(err, diskErr)
	}
	return p
}

// repeatDump gives the last dump more names, in the form of release 0.4.
func (in *invention) repeatDump() (err error) {
	for address := range in.objects {
		parts, _ := filepath.Glob(filepath.Join(in.dir, address, destination.DumpsPrefix, "2*"))
		for _, part := range parts[len(parts)-2:] {
			for i := range repeatedDumps {
				_, suffix, _ := strings.Cut(filepath.Base(part), ".")
				name := fmt.Sprintf("%.22s-olderx%02d.%s", filepath.Base(part), i, suffix)
				err = errors.Join(err, os.Link(part, filepath.Join(filepath.Dir(part), name)))
			}
		}
	}
	return err
}

type inventedVolume struct {
	env.Volume
	*invention
}

func (v inventedVolume) Allocated(first format.Ino, n int) (inos []format.Ino, _ error) {
	if first < firstInvented {
		return v.Volume.Allocated(first, n)
	}
	for i := range min(n, firstInvented+v.files-int(first)) {
		inos = append(inos, first+format.Ino(i))
	}
	return inos, nil
}

func (v inventedVolume) Attrs(ino format.Ino) (client.Attrs, error) {
	if ino < firstInvented {
		return v.Volume.Attrs(ino)
	}
	return v.attrs, nil
}

func (v inventedVolume) Names(ino format.Ino, fn func(client.Name) bool) error {
	if ino < firstInvented {
		return v.Volume.Names(ino, fn)
	}
	fn(client.Name{Dir: format.RootIno, Name: fmt.Sprint("invented", ino)})
	return nil
}

func (v inventedVolume) Xattrs(ino format.Ino, withUser bool, fn func(client.Xattr) bool) error {
	if ino < firstInvented {
		return v.Volume.Xattrs(ino, withUser, fn)
	}
	for _, x := range v.xattrs {
		if strings.HasPrefix(x.Name, SimCopyMark) {
			x.Name = x.Name[:strings.LastIndex(x.Name, ".")+1] + inventedID(v.unused+int(ino-firstInvented))
		}
		fn(x)
	}
	return nil
}

func (v inventedVolume) SetHidden(ino format.Ino, name, value string, flags int) error {
	if ino < firstInvented {
		return v.Volume.SetHidden(ino, name, value, flags)
	}
	return nil
}

func (v inventedVolume) Put(list []client.TreeEntry) {
	for i := range list {
		if strings.HasPrefix(list[i].Name, "invented") {
			list[i].Ino = firstInvented
		} else {
			v.Volume.Put(list[i : i+1])
		}
	}
}

type inventedStore struct {
	objects.Store
	*invention
	disk objects.Store
}

func (s inventedStore) holder(key string) objects.Store {
	if strings.HasPrefix(key, destination.DumpsPrefix) || strings.HasPrefix(key, destination.GuidesPrefix) {
		return s.disk
	}
	return s.Store
}

func (s inventedStore) Put(ctx context.Context, key string, body io.Reader, size int64, opts objects.Options) error {
	return s.holder(key).Put(ctx, key, body, size, opts)
}

func (s inventedStore) Stat(ctx context.Context, key string, opts objects.Options) (objects.Info, error) {
	return s.holder(key).Stat(ctx, key, opts)
}

func (s inventedStore) Delete(ctx context.Context, key string, opts objects.Options) error {
	return s.holder(key).Delete(ctx, key, opts)
}

func (s inventedStore) Open(
	ctx context.Context, key string, off, n int64, opts objects.Options,
) (io.ReadCloser, error) {
	if strings.HasSuffix(key, fmt.Sprintf("x%d.json", repeatedDumps-1)) {
		s.sample()
	}
	if !strings.HasPrefix(key, destination.ObjectsPrefix+inventedDay) {
		return s.holder(key).Open(ctx, key, off, n, opts)
	}
	return io.NopCloser(io.NewSectionReader(bytes.NewReader(s.objects[s.String()]), off, n)), nil
}

func (s inventedStore) List(ctx context.Context, prefix string, opts objects.Options) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		size := int64(len(s.objects[s.String()]))
		for i := 0; prefix == destination.ObjectsPrefix && i < s.unused+s.files; i++ {
			if !yield(objects.Info{Key: destination.ObjectKey(inventedID(i)), Size: size}, nil) {
				return
			}
		}
		s.holder(prefix).List(ctx, prefix, opts)(yield)
	}
}
