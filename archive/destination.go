// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
)

// Keys of a destination.
const (
	objectsPrefix = "objects/"
	dumpsPrefix   = objects.Readable + "dumps/"
	ownersPrefix  = objects.Readable + "owners/" // numbered; the last one counts
)

func objectKey(id string) string { return fmt.Sprintf("%s%.8s/%s.tar", objectsPrefix, id, id) }

func objectID(key string) string { return strings.TrimSuffix(filepath.Base(key), ".tar") }

const (
	stallTime  = 5 * time.Minute // without progress, after which a call to a store is given up
	minBackoff = time.Second
	maxBackoff = 10 * time.Minute
)

// marker is the contents of [objects.Marker].
type marker struct {
	Archive     string `json:"archive"`
	Destination string `json:"destination"`
}

// owner says which volume may write to a destination.
type owner struct {
	Fsid   container.Sum `json:"fsid"`
	Since  time.Time     `json:"since"`
	Policy string        `json:"policy"` // for a restore without a dump
}

// destination is a store of this archive.
type destination struct {
	name, address string

	mu      sync.Mutex
	store   objects.Store // +checklocks:mu; nil until it was reached
	failure error         // +checklocks:mu; of the last use
	backoff time.Duration // +checklocks:mu
	retry   time.Time     // +checklocks:mu
}

func (a *Archive) destination(name string) *destination {
	key := [2]string{name, a.policy.Load().Destinations[name]}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.destinations[key] == nil {
		a.destinations[key] = &destination{name: name, address: key[1]}
	}
	return a.destinations[key]
}

// note records the outcome of a use.
func (d *destination) note(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failure = err; err == nil {
		d.backoff, d.retry = 0, time.Time{}
	} else if time.Now().After(d.retry) {
		d.backoff = min(max(2*d.backoff, minBackoff), maxBackoff)
		d.retry = time.Now().Add(d.backoff)
	}
}

// health returns when the destination is worth another try, and its last error.
func (d *destination) health() (time.Time, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.retry, d.failure
}

func (a *Archive) failing() map[string]string {
	errs := make(map[string]string)
	for name := range a.policy.Load().Destinations {
		if _, err := a.destination(name).health(); err != nil {
			errs[name] = err.Error()
		}
	}
	return errs
}

// store returns the store of a destination. Another disk at its address would make all copies look lost, so the marker must fit.
func (a *Archive) store(ctx context.Context, name string) (store, error) {
	d := a.destination(name)
	d.mu.Lock()
	s := store{d.store}
	d.mu.Unlock()
	if s.Store != nil {
		return s, nil
	}
	if d.address == "" {
		return s, fmt.Errorf("the policy has no destination %s: add it again", name)
	}
	s, m, err := openStore(ctx, d.address)
	if err == nil {
		err = a.checkMarker(s, m, name)
	}
	if err != nil {
		return s, fmt.Errorf("destination %s: %v", name, err) // ENOENT would say that an object is lost
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.store = s.Store
	return s, nil
}

func (a *Archive) checkMarker(s store, m marker, name string) error {
	switch m {
	case marker{a.id, name}:
		return nil
	case marker{}:
		return fmt.Errorf("%v: %w", s, objects.ErrNoMarker)
	}
	return fmt.Errorf("%v is destination %s of archive %s, not %s of %s: choose another place, or restore from it: %w",
		s, m.Destination, m.Archive, name, a.id, unix.EEXIST)
}

// ownStore is store for callers that write, delete, or rely on objects staying. It reads the marker each time: two
// disks of this archive may have changed places, and a repack would then find no use for any of their objects.
func (a *Archive) ownStore(ctx context.Context, name string) (store, error) {
	s, err := a.store(ctx, name)
	if err != nil {
		return s, err
	}
	m, err := s.marker(ctx)
	if err = cmp.Or(err, a.checkMarker(s, m, name)); err != nil {
		return s, err
	}
	o, _, err := s.owner(ctx)
	if err == nil && uint64(o.Fsid) != a.m.fsid {
		err = fmt.Errorf("%v belongs to volume %016x; if that is lost, run 'scoutfs archive init --take-over %s': %w", s, o.Fsid, a.m.dir, unix.EPERM)
	}
	return s, err
}

// store adds time limits to a store, so that one that hangs fails.
type store struct{ objects.Store }

// openStore returns a store and its marker, which is zero if it has none.
func openStore(ctx context.Context, address string) (s store, m marker, err error) {
	ctx, cancel := context.WithTimeout(ctx, stallTime)
	defer cancel()
	if s.Store, err = objects.Open(ctx, address); err == nil {
		m, err = s.marker(ctx)
	}
	return s, m, err
}

func (s store) marker(ctx context.Context) (m marker, err error) {
	err = s.getJSON(ctx, objects.Marker, &m)
	return m, ignore(err, unix.ENOENT, objects.ErrNoMarker)
}

// owner returns the last record of an owner, and its number.
func (s store) owner(ctx context.Context) (o owner, nr int, _ error) {
	list, err := s.list(ctx, ownersPrefix)
	if err == nil && len(list) > 0 {
		key := list[len(list)-1].Key
		nr, _ = strconv.Atoi(key[len(ownersPrefix):])
		err = s.getJSON(ctx, key, &o)
	}
	return o, nr, err
}

// watchdog returns a context that ends when the timer fires.
func watchdog(ctx context.Context) (_ context.Context, _ *time.Timer, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	t := time.AfterFunc(stallTime, func() { cancel(fmt.Errorf("no progress for %v: %w", stallTime, unix.ETIMEDOUT)) })
	return ctx, t, func() { t.Stop(); cancel(nil) }
}

func (s store) list(ctx context.Context, prefix string) (list []objects.Info, _ error) {
	ctx, timer, stop := watchdog(ctx)
	defer stop()
	for info, err := range s.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		list = append(list, info)
		timer.Reset(stallTime)
	}
	return list, nil
}

func (s store) stat(ctx context.Context, key string) (objects.Info, error) {
	ctx, _, stop := watchdog(ctx)
	defer stop()
	return s.Stat(ctx, key)
}

func (s store) delete(ctx context.Context, key string) error {
	ctx, _, stop := watchdog(ctx)
	defer stop()
	return s.Delete(ctx, key)
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// open reads a range of an object. It asks for one that is cold.
func (s store) open(ctx context.Context, key string, off, n int64) (_ io.Reader, done func(), _ error) {
	ctx, timer, stop := watchdog(ctx)
	body, err := s.Open(ctx, key, off, n)
	if errors.Is(err, objects.ErrCold) {
		err = cmp.Or(s.Warm(ctx, key), err)
	}
	if err != nil {
		stop()
		return nil, nil, err
	}
	return readerFunc(func(b []byte) (int, error) {
		timer.Reset(stallTime)
		defer timer.Stop()
		return body.Read(b)
	}), func() { body.Close(); stop() }, nil
}

func (s store) get(ctx context.Context, key string, off, n int64) ([]byte, error) {
	r, done, err := s.open(ctx, key, off, n)
	if err != nil {
		return nil, err
	}
	defer done()
	b := bytes.NewBuffer(make([]byte, 0, n+1+bytes.MinRead))
	_, err = b.ReadFrom(r)
	return b.Bytes(), err
}

func (s store) getJSON(ctx context.Context, key string, v any) error {
	b, err := s.get(ctx, key, 0, -1)
	if err != nil {
		return err
	}
	return wrap(json.Unmarshal(b, v), "%v: %s is damaged", s, key)
}

func (s store) readIndex(ctx context.Context, o objects.Info, fn func(fsid uint64, e *container.Entry) error) error {
	return container.ReadIndex(o.Size, func(off, n int64) ([]byte, error) { return s.get(ctx, o.Key, off, n) }, fn)
}

// create starts an object, of unknown size if that is -1. end stores it if it gets nil, else it drops it.
func (s store) create(ctx context.Context, key string, size int64) (_ io.Writer, end func(error) error) {
	ctx, timer, stop := watchdog(ctx)
	r, w := io.Pipe()
	stored := make(chan error, 1)
	go func() {
		defer stop()
		err := s.Put(ctx, key, readerFunc(func(b []byte) (int, error) {
			timer.Stop()
			defer timer.Reset(stallTime + time.Duration(size)*10) // a server may assemble parts at 100 MB/s
			return r.Read(b)
		}), size)
		r.CloseWithError(err)
		stored <- err
	}()
	buffered := bufio.NewWriterSize(w, 256<<10)
	return buffered, func(err error) error {
		if err == nil {
			err = buffered.Flush()
		}
		w.CloseWithError(wrap(err, "abandoned")) // never io.EOF
		return cmp.Or(err, <-stored)
	}
}

func (s store) putJSON(ctx context.Context, key string, v any) error {
	w, end := s.create(ctx, key, -1)
	return end(json.NewEncoder(w).Encode(v))
}
