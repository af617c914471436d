// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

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
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/pipeline"
	"scoutfs/archive/sealed"
	"scoutfs/host/procfs"
)

// Keys of a destination.
const (
	ObjectsPrefix = "objects/"
	DumpsPrefix   = objects.Readable + "dumps/"
	GuidesPrefix  = objects.Readable + "guides/" // + the ID of a dump
	OwnersPrefix  = objects.Readable + "owners/" // numbered; the last one counts
)

// SummarySuffix ends the key of a dump's summary, with which the dump begins to count.
const SummarySuffix = ".json"

// SummaryKey returns the key of a dump's summary.
func SummaryKey(id string) string { return DumpsPrefix + id + SummarySuffix }

// DumpID returns the ID of a new dump. It has all that orders dumps, so a reader finds the newest
// one in a listing. The IDs of releases up to 0.4 have only the first part.
func DumpID(id string, generation, seq uint64) string {
	return fmt.Sprintf("%s-%016x-%d", id, generation, seq)
}

// ParseDumpID returns zeros for an ID that is not from [DumpID].
func ParseDumpID(id string) (_ container.Sum, seq uint64) {
	parts := strings.Split(id, "-")
	if len(parts) != 6 {
		return 0, 0
	}
	generation, _ := strconv.ParseUint(parts[4], 16, 64)
	seq, _ = strconv.ParseUint(parts[5], 10, 64)
	if DumpID(strings.Join(parts[:4], "-"), generation, seq) != id {
		return 0, 0
	}
	return container.Sum(generation), seq
}

// ObjectKey returns the key of an object.
func ObjectKey(id string) string {
	suffix := ".tar"
	if container.SetOf(id) != "" {
		suffix = container.HeadSuffix
	}
	return fmt.Sprintf("%s%.8s/%s%s", ObjectsPrefix, id, id, suffix)
}

// ObjectID undoes [ObjectKey].
func ObjectID(key string) string {
	return strings.TrimSuffix(strings.TrimSuffix(filepath.Base(key), ".tar"), container.HeadSuffix)
}

const (
	// stallTime is how long a call to a store may make no progress.
	stallTime = 5 * time.Minute
	// hastyStallTime replaces stallTime for a caller that has another destination to turn to.
	hastyStallTime = 10 * time.Second
	// MaxRecord bounds what is read of a marker or an owner, in bytes.
	MaxRecord = 4 << 20
)

// ErrStalled says that a call to a store was given up.
var ErrStalled = fmt.Errorf("the destination makes no progress: %w", unix.ETIMEDOUT)

// watchdog ends its context when the store has reported no progress for too long.
type watchdog struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	limit  time.Duration

	mu      sync.Mutex
	allowed time.Duration // the silence allowed after each report, 0 during a pause; guarded by mu
}

func (m manner) newWatchdog(ctx context.Context) *watchdog {
	limit := stallTime
	if m.isHasty {
		limit = hastyStallTime
	}
	w := &watchdog{limit: limit, allowed: limit}
	ctx, w.cancel = context.WithCancelCause(ctx)
	w.timer = time.AfterFunc(limit, func() { w.cancel(ErrStalled) })
	w.ctx = objects.WithProgress(ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.allowed > 0 {
			w.timer.Reset(w.allowed)
		}
	})
	return w
}

// restart allows the limit and some extra time from now on.
func (w *watchdog) restart(extra time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.allowed = w.limit + extra
	w.timer.Reset(w.allowed)
}

// pause is for the time in which the store waits for its caller.
func (w *watchdog) pause() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.allowed = 0
	w.timer.Stop()
}

func (w *watchdog) stop() {
	w.pause()
	w.cancel(nil)
}

// explain replaces the error of a call that the watchdog has ended.
func (w *watchdog) explain(s Store, err error) error {
	if err != nil && err != io.EOF && context.Cause(w.ctx) == ErrStalled {
		return fmt.Errorf("%v: for %v: %w", s, w.limit, ErrStalled)
	}
	return err
}

// Store adds time limits to a store, so that one that hangs fails.
type Store struct {
	manner
	raw           objects.Store
	seal          *sealed.Store                   // the same as raw; nil if the destination is plain
	reads, writes *limiter                        // nil without a policy
	streams       func(traffic) *pipeline.Streams // nil without a policy
	until         time.Time                       // see [Store.AsOf]
}

// String returns the address, without secrets.
func (s Store) String() string { return s.raw.String() }

// Unmarked returns the same store with [objects.Options.IsUnmarked].
func (s Store) Unmarked() Store {
	s.given.IsUnmarked = true
	return s
}

// WithSizeHint returns the same store with an [objects.Options.SizeHint].
func (s Store) WithSizeHint(n int64) Store {
	s.given.SizeHint = n
	return s
}

// List returns the objects whose keys start with prefix, sorted by key. Their sizes are right only
// after [Store.Measure].
func (s Store) List(ctx context.Context, prefix string) (list []objects.Info, _ error) {
	if err := s.Each(ctx, prefix, func(o objects.Info) { list = append(list, o) }); err != nil {
		return nil, err
	}
	return list, nil
}

// Each is [Store.List] for keys whose number grows with the archive.
func (s Store) Each(ctx context.Context, prefix string, fn func(objects.Info)) error {
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	for info, err := range s.raw.List(dog.ctx, prefix, s.options()) {
		if err != nil {
			return dog.explain(s, err)
		}
		fn(info)
		dog.restart(0)
	}
	return nil
}

// Dumps returns the IDs of a store's dumps, by the time of day.
func (s Store) Dumps(ctx context.Context) (ids []string, _ error) {
	list, err := s.List(ctx, DumpsPrefix)
	for _, o := range list {
		if id, ok := strings.CutSuffix(o.Key[len(DumpsPrefix):], SummarySuffix); ok && filepath.Base(id) == id {
			ids = append(ids, id)
		}
	}
	return ids, err
}

// Describe returns what a listing says of an object.
func (s Store) Describe(ctx context.Context, key string) (objects.Info, error) {
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	info, err := s.raw.Stat(dog.ctx, key, s.options())
	return info, dog.explain(s, err)
}

// Stat describes an object with its plain size, which may be [UnknownSize].
func (s Store) Stat(ctx context.Context, key string) (objects.Info, error) {
	info, err := s.Describe(ctx, key)
	if err != nil {
		return info, err
	}
	return s.Measure(ctx, info)
}

// Delete removes an object.
func (s Store) Delete(ctx context.Context, key string) error {
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	return dog.explain(s, s.raw.Delete(dog.ctx, key, s.options()))
}

// Open reads n bytes of an object, or up to its end if n is -1. It asks for an object that is cold,
// unless the store is from [Set.WithoutFetches].
func (s Store) Open(ctx context.Context, key string, off, n int64) (_ io.Reader, done func(), _ error) {
	dog := s.newWatchdog(ctx)
	body, err := s.raw.Open(dog.ctx, key, off, n, s.options())
	if errors.Is(err, objects.ErrCold) {
		err = cmp.Or(s.warm(ctx, key), explainCold(key, err))
	}
	if err != nil {
		defer dog.stop()
		return nil, nil, dog.explain(s, err)
	}
	dog.pause()
	return s.reads.reader(ctx, key, container.ReaderFunc(func(b []byte) (int, error) {
		dog.restart(0)
		defer dog.pause()
		n, err := body.Read(b)
		return n, dog.explain(s, err)
	})), func() { body.Close(); dog.stop() }, nil
}

// get reads at most n bytes of an object. It expects about size of them.
func (s Store) get(ctx context.Context, key string, off, n, size int64) ([]byte, error) {
	r, done, err := s.Open(ctx, key, off, n)
	if err != nil {
		return nil, err
	}
	defer done()
	room := procfs.Room()
	if size > room {
		return nil, fmt.Errorf("%v: %s: %w", s, key, procfs.ErrNoRoom)
	}
	b := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
	if _, err = b.ReadFrom(io.LimitReader(r, room+1)); int64(b.Len()) > room {
		return nil, fmt.Errorf("%v: %s: %w", s, key, procfs.ErrNoRoom)
	}
	return b.Bytes(), err
}

// Get reads a range of an object, or less if the object is shorter.
func (s Store) Get(ctx context.Context, key string, off, n int64) ([]byte, error) {
	return s.get(ctx, key, off, n, n)
}

// GetJSON decodes an object. The error matches [container.ErrDamaged] if that is not possible.
func (s Store) GetJSON(ctx context.Context, key string, v any) error {
	b, err := s.get(ctx, key, 0, MaxRecord, 0)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("%v: %s is damaged, %v: %w", s, key, err, container.ErrDamaged)
	}
	return nil
}

// Create starts an object, of unknown size if that is -1. end stores the object if it gets nil, and
// otherwise drops it.
func (s Store) Create(ctx context.Context, key string, size int64) (_ io.Writer, end func(error) error) {
	room := int64(256 << 10)
	if size >= 0 {
		room = min(room, size)
	}
	w, finish := s.createUnbuffered(ctx, key, size)
	buffered := bufio.NewWriterSize(w, int(room))
	return buffered, func(err error) error {
		if err == nil {
			err = buffered.Flush()
		}
		return finish(err)
	}
}

func (s Store) createUnbuffered(ctx context.Context, key string, size int64) (_ io.Writer, end func(error) error) {
	// A record must not wait behind data, and a dump is written too slowly to occupy a stream.
	if s.streams != nil && !strings.HasPrefix(key, objects.Readable) {
		s.given.Streams = s.streams(uploads)
		s.given.Compressors = s.streams(compression)
	}
	dog := s.newWatchdog(ctx)
	r, w := io.Pipe()
	stored := make(chan error, 1)
	go func() {
		defer dog.stop()
		read, body := int64(0), s.writes.reader(ctx, key, r)
		err := s.raw.Put(dog.ctx, key, container.ReaderFunc(func(b []byte) (int, error) {
			dog.pause()
			n, err := body.Read(b)
			read += int64(n)
			dog.restart(time.Duration(read) * 10) // a server may assemble parts at 100 MB/s
			return n, err
		}), size, s.options())
		err = dog.explain(s, err)
		r.CloseWithError(err)
		stored <- err
	}()
	return w, func(err error) error {
		w.CloseWithError(env.Wrap(err, "abandoned")) // never io.EOF
		return env.First(err, <-stored)
	}
}

// PutJSON stores a value as an object.
func (s Store) PutJSON(ctx context.Context, key string, v any) error {
	w, end := s.createUnbuffered(ctx, key, -1) // the encoder writes once
	return end(json.NewEncoder(w).Encode(v))
}

// Retain keeps an object from being deleted before a time, if the store has locks.
func (s Store) Retain(ctx context.Context, key string, until time.Time) error {
	if s.Traits().Lock == 0 {
		return nil
	}
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	return dog.explain(s, s.raw.Retain(dog.ctx, key, until))
}
