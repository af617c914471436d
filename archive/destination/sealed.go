// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
	"scoutfs/archive/sealed"
	"scoutfs/archive/state"
	"scoutfs/base/text"
)

// Sealed returns a store that stores its objects in a form. s must be plain.
func (set *Set) Sealed(s Store, form sealed.Form) Store {
	if form == (sealed.Form{}) {
		return s
	}
	s.seal = sealed.New(s.raw, sealed.Options{
		Form: form, FrameSize: set.env.PieceSize,
		// Dumps are compressed anyway, and a guide is read in small pages.
		Compressible: func(key string) bool {
			return !strings.HasPrefix(key, objects.Readable) || strings.HasPrefix(key, IndexesPrefix)
		},
		Keys: func(reload bool) (*sealed.Ring, error) {
			if reload || set.ring.Load() == nil {
				if _, err := set.Keys(); err != nil {
					return nil, err
				}
			}
			return set.ring.Load(), nil
		},
	})
	s.raw = s.seal
	s.seal.Unopened = s.judgeMissingKey
	return s
}

// ErrKeyGivenUp says that an object needs a key which the archive no longer has. It matches
// [container.ErrDamaged], without the text of that error.
var ErrKeyGivenUp = fmt.Errorf("a take-over has given up that key%.0w", container.ErrDamaged)

// judgeMissingKey turns a missing key into damage if the last owner does not list that key. A
// take-over has then given the key up, and its objects must not stop the tasks of the new owner.
func (s Store) judgeMissingKey(ctx context.Context, key, id string, missing error, opts objects.Options) error {
	s.given = opts
	numbers, err := s.Owners(ctx)
	if err != nil || len(numbers) == 0 || key == ownerKey(slices.Max(numbers)) {
		return missing
	}
	if o, err := s.ReadOwner(ctx, slices.Max(numbers)); err != nil || slices.Contains(o.Keys, id) {
		return missing
	}
	return fmt.Errorf("%v: %s needs key %s: %w", s, key, id, ErrKeyGivenUp)
}

// lastOpenOwner returns the number of the last record of an owner whose key this process has, or 0.
func (s Store) lastOpenOwner(ctx context.Context) (int, error) {
	numbers, err := s.Owners(ctx)
	for _, nr := range slices.Backward(numbers) {
		if _, err := s.ReadOwner(ctx, nr); !env.Is(err, sealed.ErrKey, unix.EIO) {
			return nr, err
		}
	}
	return 0, err
}

// GiveUpKeys lets a take-over go on without the newest keys of a store. It repeats the last record
// of an owner that this process can read, so all that has a newer key then counts as damaged.
func (set *Set) GiveUpKeys(ctx context.Context, s Store) error {
	_, last, missing := s.Owner(ctx)
	if !env.Is(missing, sealed.ErrKey) {
		return env.Ignore(missing, container.ErrDamaged)
	}
	nr, err := s.lastOpenOwner(ctx)
	if nr == 0 || err != nil {
		return cmp.Or(err, missing)
	}
	o, err := s.ReadOwner(ctx, nr)
	if err != nil {
		return err
	}
	set.env.Log.Warn("giving up a key, and after keep_deleted all that it has encrypted", "err", missing)
	return s.PutJSON(ctx, ownerKey(last+1), o)
}

// checkAnyKey fails unless this process has a key of the store. A reader needs no others than those
// of the objects that it opens.
func (set *Set) checkAnyKey(ctx context.Context, s Store) error {
	missing := set.checkKeys(ctx, s)
	if !env.Is(missing, sealed.ErrKey) {
		return missing
	}
	if nr, err := s.lastOpenOwner(ctx); nr > 0 || err != nil {
		return err
	}
	return missing
}

// Form says how the store keeps its objects.
func (s Store) Form() sealed.Form {
	if s.seal == nil {
		return sealed.Form{}
	}
	return s.seal.Form
}

// CheckForm fails if a policy asks for another form. The marker is not protected, so only the
// policy keeps a destination from being turned into a plain one.
func (s Store) CheckForm(p *policy.Policy, name string) error {
	if want, ok := p.Storage[name]; ok && sealed.Form(want) != s.Form() {
		return fmt.Errorf("%v is %v, but the policy has %s as %v: a destination keeps its form, so correct [storage], "+
			"or add another destination: %w", s, s.Form(), name, sealed.Form(want), text.Explained(unix.EINVAL))
	}
	return nil
}

// Keys reads the keys anew. All errors match [sealed.ErrKey], and nothing that seems to be about an
// object.
func (set *Set) Keys() (ring *sealed.Ring, err error) {
	if ring = set.env.Keys; ring == nil {
		ring, err = set.dir.Keys()
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%v: %w", err, sealed.ErrKey)
	case ring == nil && set.dir.ID != "":
		return nil, fmt.Errorf("%s has no key: %w", set.dir.Path(state.KeysDir), sealed.ErrKey)
	case ring == nil:
		return nil, sealed.ErrKey
	}
	// Keys that have vanished still serve the recalls of this process.
	gone := slices.DeleteFunc(slices.Clone(set.ring.Load().Keys()), func(k sealed.Key) bool {
		return ring.Lacks(k.ID) == ""
	})
	set.ring.Store(new(sealed.Ring).With(gone...).With(ring.Keys()...))
	return ring, nil
}

// ownerAndKeys is [Store.Owner], and fails if a key of an encrypted store is missing now.
func (set *Set) ownerAndKeys(ctx context.Context, s Store) (o Owner, nr int, ring *sealed.Ring, err error) {
	if o, nr, err = s.Owner(ctx); !s.Form().Encrypt || env.Ignore(err, unix.EIO) != nil {
		return o, nr, nil, err
	}
	ring, keyErr := set.Keys() // after the record, since a key is stored before that
	if keyErr != nil {
		return o, nr, nil, fmt.Errorf("%v is encrypted: %w", s, keyErr)
	}
	if id := ring.Lacks(o.Keys...); id != "" {
		err = fmt.Errorf("%v needs key %s: %w", s, id, sealed.ErrKey)
	}
	return o, nr, ring, err
}

// checkKeys fails if a key of the store is missing. A damaged record of the owner stops no recall.
func (set *Set) checkKeys(ctx context.Context, s Store) error {
	if !s.Form().Encrypt {
		return nil
	}
	_, _, _, err := set.ownerAndKeys(ctx, s)
	return env.Ignore(err, unix.EIO)
}

// KeyID names the key of new objects. It is empty unless the store is encrypted.
func (s Store) KeyID() (string, error) {
	if !s.Form().Encrypt {
		return "", nil
	}
	ring, err := s.seal.Keys(false)
	return ring.Newest(), err
}

// HasOldKey reports whether an object, or one of its segments, may have another key than the
// newest.
func (s Store) HasOldKey(ctx context.Context, o objects.Info) (bool, error) {
	newest, err := s.KeyID()
	if newest == "" || err != nil {
		return false, err
	}
	if set := container.SetOf(ObjectID(o.Key)); set != "" { // its name has the key that it began with
		return !strings.Contains(string(set), newest), nil
	}
	keys := []string{o.Key, IndexesPrefix + ObjectID(o.Key)} // the index is written with its object
	if o.Cold || s.Traits().IsSlow {
		slices.Reverse(keys)
	}
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	var objectErr error
	for _, key := range keys {
		id, err := s.seal.KeyOf(dog.ctx, key, s.options())
		if !env.Is(err, unix.ENOENT, unix.EIO, objects.ErrCold) {
			return err == nil && id != newest, dog.explain(s, err)
		}
		if key == o.Key {
			objectErr = err
		}
	}
	if errors.Is(objectErr, objects.ErrCold) {
		return false, cmp.Or(s.warm(ctx, o.Key), objectErr)
	}
	return false, objectErr
}

func (s Store) warm(ctx context.Context, key string) error {
	if s.leavesCold {
		return nil
	}
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	return dog.explain(s, s.raw.Warm(dog.ctx, key, s.options()))
}

func (s Store) compresses(key string) bool { return s.seal != nil && s.seal.Compresses(key) }

// UnknownSize is the size of a compressed object that may be cold, and has no warm index.
const UnknownSize = math.MaxInt64

// Measure gives an object of a listing its plain size, in which the offsets of copies count. It
// reads a compressed object or its warm index, but asks for no cold one. An object that is too
// damaged to tell its size is empty.
func (s Store) Measure(ctx context.Context, o objects.Info) (_ objects.Info, err error) {
	if !s.compresses(o.Key) {
		return o, nil
	}
	if !strings.HasPrefix(o.Key, objects.Readable) && (o.Cold || s.Traits().WarmIndexes) {
		if strings.HasPrefix(o.Key, container.SegmentPrefix) {
			o.Size = UnknownSize
			return o, nil
		}
		index, err := s.Stat(ctx, IndexesPrefix+ObjectID(o.Key))
		if err == nil {
			o.Size, err = s.sizeByIndex(ctx, index)
		}
		if !env.Is(err, unix.ENOENT, unix.EIO, objects.ErrCold) {
			return o, err
		}
	}
	dog := s.newWatchdog(ctx)
	defer dog.stop()
	o.Size, err = s.seal.Size(dog.ctx, o.Key, s.options())
	if errors.Is(err, objects.ErrCold) {
		o.Size, o.Cold = UnknownSize, true
	}
	return o, dog.explain(s, env.Ignore(err, objects.ErrCold, container.ErrDamaged))
}

// sizeByIndex returns the size of an object from its warm index, which has the object's last bytes
// from the offset of its index on.
func (s Store) sizeByIndex(ctx context.Context, index objects.Info) (size int64, _ error) {
	if index.Size == UnknownSize {
		return 0, explainCold(index.Key, objects.ErrCold)
	}
	const assumed = 1 << 62
	hasEnd := false
	// ReadIndex reads the end of the object, and then asks for the index.
	err := container.ReadIndex(assumed, func(off, n int64) ([]byte, error) {
		if hasEnd {
			size = off + index.Size
			return nil, fs.SkipAll
		}
		hasEnd = true
		return s.get(ctx, index.Key, max(index.Size-(assumed-off), 0), n, n)
	}, nil)
	return size, env.Ignore(err, fs.SkipAll)
}
