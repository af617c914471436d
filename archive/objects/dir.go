// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// directory is a Store in a directory. Each call opens the directory and stays in it: a disk that
// is unmounted meanwhile is busy or, with a lazy unmount, still the one that gets the object;
// between calls it can be unmounted.
type directory struct {
	Basic
	path  string
	swept atomic.Int64 // when leftovers were last looked for, Unix seconds
}

func openDir(ctx context.Context, name string) (Store, error) {
	name, err := filepath.Abs(name)
	if err != nil {
		return nil, err
	}
	d := &directory{path: name}
	if err := d.with(ctx, "open", "", Options{}, func(*os.Root, steps) error { return nil }); err != nil {
		return nil, err
	}
	return d, nil
}

func (d *directory) String() string { return d.path }

func (d *directory) Traits() Traits { return Traits{} }

// errorOf names the store and the key. Names of files are left out: they repeat both.
func errorOf(store Store, op, key string, err error) error {
	if err == nil {
		return nil
	}
	if pe, ok := errors.AsType[*fs.PathError](err); ok {
		err = pe.Err
	}
	if key != "" {
		op += " " + key
	}
	return fmt.Errorf("%v: %s: %w", store, op, err)
}

// with runs one operation in the directory.
func (d *directory) with(ctx context.Context, name, key string, opts Options,
	op func(*os.Root, steps) error) error {
	s := newSession()
	defer s.end(func() {})
	return errorOf(d, name, key, s.do(ctx, func() error {
		root, err := d.root(key, opts.IsUnmarked)
		if err != nil {
			return err
		}
		defer root.Close()
		return op(root, s.steps)
	}))
}

// root opens the directory for an operation on a key. Only the marker can be looked for, made or
// removed in a directory without marker; "" does not need one.
func (d *directory) root(key string, isUnmarked bool) (*os.Root, error) {
	root, err := os.OpenRoot(d.path)
	if key != "" && errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNoMarker // ENOENT would say that the object is lost
	} else if err != nil {
		return nil, err
	}
	if key == Marker || key == "" || isUnmarked {
		return root, nil
	}
	if _, err = root.Lstat(Marker); err == nil {
		return root, nil
	}
	root.Close()
	if errors.Is(err, fs.ErrNotExist) {
		err = ErrNoMarker
	}
	return nil, err
}

func (d *directory) Stat(ctx context.Context, key string, opts Options) (Info, error) {
	var info Info // an operation that was left behind may still set it
	if err := checkKey(key); err != nil {
		return info, errorOf(d, "stat", key, err)
	}
	err := d.with(ctx, "stat", key, opts, func(root *os.Root, _ steps) error {
		st, err := statObject(root, key)
		if err == nil {
			info = infoOf(key, st)
		}
		return err
	})
	if err != nil {
		return Info{}, err
	}
	return info, nil
}

func infoOf(key string, st fs.FileInfo) Info {
	return Info{Key: key, Size: st.Size(), Modified: st.ModTime()}
}

// statObject reports directories, and files where the key has directories, as no object.
func statObject(root *os.Root, key string) (fs.FileInfo, error) {
	st, err := root.Stat(key)
	if errors.Is(err, syscall.ENOTDIR) || err == nil && !st.Mode().IsRegular() {
		err = syscall.ENOENT
	}
	return st, err
}

func (d *directory) Warm(ctx context.Context, key string, opts Options) error {
	_, err := d.Stat(ctx, key, opts)
	return err
}

func (d *directory) Delete(ctx context.Context, key string, opts Options) error {
	if err := checkKey(key); err != nil {
		return errorOf(d, "delete", key, err)
	}
	return d.with(ctx, "delete", key, opts, func(root *os.Root, _ steps) error {
		d.sweepIfDue(root) // a full disk may get no Put
		if _, err := statObject(root, key); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err := root.Remove(key); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return syncDir(root, path.Dir(key))
	})
}

func syncDir(root *os.Root, name string) error {
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}

// syncDirs makes the entry of an object durable, and those of its directories.
func syncDirs(root *os.Root, key string) error {
	for key != "." {
		key = path.Dir(key)
		if err := syncDir(root, key); err != nil {
			return err
		}
	}
	return nil
}

func (d *directory) List(ctx context.Context, prefix string, opts Options) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		d.walk(ctx, ".", prefix, opts, yield)
	}
}

// walk yields the objects below the directory name, whose keys sort as if each directory's name
// ended with a slash. It returns false when the listing is over.
func (d *directory) walk(ctx context.Context, name, prefix string, opts Options,
	yield func(Info, error) bool) bool {
	var list []Info // directories have a key that ends with a slash
	err := d.with(ctx, "list", path.Join(name, "*"), opts, func(root *os.Root, s steps) (err error) {
		list, err = readDir(root, name, prefix, s)
		return err
	})
	if err != nil {
		yield(Info{}, err)
		return false
	}
	for _, info := range list {
		if sub, ok := strings.CutSuffix(info.Key, "/"); ok {
			if !d.walk(ctx, sub, prefix, opts, yield) {
				return false
			}
		} else if !yield(info, nil) {
			return false
		}
	}
	return true
}

func readDir(root *os.Root, name, prefix string, s steps) (list []Info, err error) {
	f, err := root.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	entries, err := f.ReadDir(-1)
	for _, e := range entries {
		s.report()
		key := path.Join(name, e.Name())
		// A NAS may keep its own directories, such as @eaDir and #recycle, closed to its clients.
		if strings.HasPrefix(e.Name(), ".") || key == "lost+found" || isClosedToClients(root, key) {
			continue
		}
		if e.IsDir() {
			key += "/"
			if strings.HasPrefix(key, prefix) || strings.HasPrefix(prefix, key) {
				list = append(list, Info{Key: key})
			}
		} else if strings.HasPrefix(key, prefix) {
			if st, err := statObject(root, key); err == nil {
				list = append(list, infoOf(key, st))
			} else if !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}
	}
	slices.SortFunc(list, func(a, b Info) int { return cmp.Compare(a.Key, b.Key) })
	return list, err
}

func isClosedToClients(root *os.Root, key string) bool {
	if !strings.ContainsAny(path.Base(key)[:1], "@#") {
		return false
	}
	f, err := root.OpenFile(key, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err == nil {
		f.Close()
	}
	return errors.Is(err, fs.ErrPermission)
}

// fileReader reads a part of an object.
type fileReader struct {
	ctx  context.Context
	s    *session
	what func(error) error
	file *os.File
	next int64
	left int64
	buf  []byte
	data []byte // the part of buf that was not returned yet
}

func (d *directory) Open(ctx context.Context, key string, off, n int64, opts Options) (io.ReadCloser, error) {
	if err := checkRange(key, off, n); err != nil {
		return nil, errorOf(d, "open", key, err)
	}
	r := &fileReader{
		ctx: ctx, s: newSession(), next: off, left: n, what: func(err error) error {
			return errorOf(d, "read", key, err)
		},
	}
	if n < 0 {
		r.left = math.MaxInt64
	}
	err := r.s.do(ctx, func() error {
		root, err := d.root(key, opts.IsUnmarked)
		if err != nil {
			return err
		}
		defer root.Close()
		if _, err := statObject(root, key); err != nil {
			return err
		}
		if r.file, err = root.Open(key); err != nil {
			return err
		}
		// A verification must read the disk, not memory. The kernel drops only folios that lie in
		// the range as a whole.
		const folio = 2 << 20
		length := int64(0) // 0 means up to the end
		if n >= 0 {
			length = min(n, 1<<62) + 2*folio
		}
		unix.Fadvise(int(r.file.Fd()), off&^(folio-1), length, unix.FADV_DONTNEED)
		return nil
	})
	if err != nil {
		r.Close()
		return nil, errorOf(d, "open", key, err)
	}
	return r, nil
}

func (r *fileReader) Read(p []byte) (int, error) {
	if len(r.data) == 0 && len(p) > 0 {
		if err := r.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.data)
	r.data = r.data[n:]
	return n, nil
}

// fill reads the next chunk. The bytes before a bad sector are good, so only the next call fails.
func (r *fileReader) fill() error {
	if r.left == 0 {
		return io.EOF
	}
	if r.buf == nil {
		r.buf = make([]byte, chunkSize)
	}
	b := r.buf[:min(chunkSize, r.left)]
	var n int
	var readErr error
	givenUp := r.s.do(r.ctx, func() error {
		n, readErr = r.file.ReadAt(b, r.next)
		return nil
	})
	switch {
	case givenUp != nil: // the read may still be running
		return r.what(givenUp)
	case n == 0 && readErr == io.EOF:
		return io.EOF
	case n == 0:
		return r.what(readErr)
	}
	r.data = b[:n]
	r.next += int64(n)
	r.left -= int64(n)
	return nil
}

func (r *fileReader) Close() error {
	r.s.end(func() {
		if r.file != nil {
			r.file.Close()
		}
	})
	return nil
}
