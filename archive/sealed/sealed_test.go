// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sealed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
)

const testFrame = 24 << 10

var forms = []Form{{Compress: true}, {Encrypt: true}, {true, true}}

// memory is a store that counts its reads.
type memory struct {
	objects.Store
	data         map[string][]byte
	opens, bytes int
	hint         int64
	fault        error // follows the first half of each read
}

func (m *memory) String() string { return "memory" }

func (m *memory) Put(ctx context.Context, key string, body io.Reader, size int64, opts objects.Options) error {
	b, err := io.ReadAll(body)
	if err == nil && size >= 0 && size != int64(len(b)) {
		err = fmt.Errorf("%d bytes, not %d", len(b), size)
	}
	m.hint = opts.SizeHint
	if err == nil {
		m.data[key] = b
	}
	return err
}

func (m *memory) Stat(_ context.Context, key string, opts objects.Options) (objects.Info, error) {
	if b, ok := m.data[key]; ok {
		return objects.Info{Key: key, Size: int64(len(b))}, nil
	}
	return objects.Info{}, syscall.ENOENT
}

func part(b []byte, off, n int64) []byte {
	if b = b[min(off, int64(len(b))):]; n >= 0 {
		b = b[:min(n, int64(len(b)))]
	}
	return b
}

func (m *memory) Open(ctx context.Context, key string, off, n int64, opts objects.Options) (io.ReadCloser, error) {
	if _, err := m.Stat(ctx, key, opts); err != nil {
		return nil, err
	}
	b := part(m.data[key], off, n)
	if m.opens, m.bytes = m.opens+1, m.bytes+len(b); m.fault != nil {
		return io.NopCloser(io.MultiReader(bytes.NewReader(b[:len(b)/2]), iotest.ErrReader(m.fault))), nil
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

func (m *memory) List(ctx context.Context, _ string, opts objects.Options) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		for _, key := range slices.Sorted(maps.Keys(m.data)) {
			yield(m.Stat(ctx, key, opts))
		}
	}
}

type fixture struct {
	*Store
	t    *testing.T
	raw  *memory
	ring *Ring
}

func newRing(t *testing.T) *Ring {
	ring, err := new(Ring).WithNew()
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

func newFixture(t *testing.T, form Form) *fixture {
	f := &fixture{t: t, raw: &memory{data: make(map[string][]byte)}, ring: newRing(t)}
	f.Store = New(f.raw, Options{
		Form: form, FrameSize: testFrame, Compressible: func(string) bool { return true },
		Keys: func(bool) (*Ring, error) { return f.ring, nil },
	})
	return f
}

func eachForm(t *testing.T, test func(t *testing.T, f *fixture)) {
	for _, form := range forms {
		t.Run(form.String(), func(t *testing.T) { test(t, newFixture(t, form)) })
	}
}

// put stores bytes that do not shrink under the key "o".
func (f *fixture) put(size int) []byte {
	f.t.Helper()
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	if err := f.Put(f.t.Context(), "o", bytes.NewReader(b), int64(size), objects.Options{}); err != nil {
		f.t.Fatal(err)
	}
	return b
}

func fresh() objects.Options { return objects.Options{Epoch: NewEpoch()} }

func (f *fixture) get(opts objects.Options, off, n int64) ([]byte, error) {
	r, err := f.Open(f.t.Context(), "o", off, n, opts)
	if err != nil {
		return nil, fmt.Errorf("open: %v", err)
	}
	defer r.Close()
	return io.ReadAll(r)
}

func (f *fixture) expect(opts objects.Options, data []byte, off, n int64) {
	f.t.Helper()
	if got, err := f.get(opts, off, n); err != nil || !bytes.Equal(got, part(data, off, n)) {
		f.t.Fatalf("%d bytes at %d of %d: got %d bytes, %v", n, off, len(data), len(got), err)
	}
}

func (f *fixture) size() (int64, error) {
	if f.Compress {
		return f.Size(f.t.Context(), "o", fresh())
	}
	info, err := f.Stat(f.t.Context(), "o", objects.Options{})
	return info.Size, err
}

// standard decodes the object with the streaming readers of the libraries.
func (f *fixture) standard() (_ []byte, err error) {
	var r io.Reader = bytes.NewReader(f.raw.data[f.Name("o")])
	if f.Encrypt {
		identities, _ := age.ParseIdentities(strings.NewReader(f.ring.Encode()))
		if r, err = age.Decrypt(r, identities...); err != nil {
			return nil, err
		}
	}
	if f.Compress {
		z, _ := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
		defer z.Close()
		r = z
	}
	return io.ReadAll(r)
}

func TestRanges(t *testing.T) {
	eachForm(t, func(t *testing.T, f *fixture) {
		for _, size := range []int64{0, 1, testFrame, chunkSize, chunkSize + 1, 2*chunkSize + 5} {
			data, opts := f.put(int(size)), fresh()
			if got, err := f.standard(); err != nil || !bytes.Equal(got, data) {
				t.Fatalf("the libraries get %d of %d bytes: %v", len(got), size, err)
			}
			if got, err := f.size(); got != size || err != nil {
				t.Fatalf("the size is %d, want %d: %v", got, size, err)
			}
			for _, off := range []int64{0, testFrame - 1, chunkSize - 1, chunkSize, size, 1<<63 - 1} {
				for _, n := range []int64{0, 2, chunkSize, -1, 1<<63 - 1} {
					f.expect(opts, data, off, n)
				}
			}
		}
	})
}

func TestLongTable(t *testing.T) {
	f := newFixture(t, Form{true, true})
	f.FrameSize = 16
	data := f.put(16 * tailGuess / 2)
	f.expect(objects.Options{}, data, 20_000, 100)
	if f.raw.opens != 4 { // the header, the guess, the table and the frames
		t.Errorf("%d requests", f.raw.opens)
	}
	if table, _ := f.readTable(t.Context(), "o", decryptedSize(int64(len(f.raw.data["o.zst.age"]))),
		objects.Options{}); table == nil {
		t.Error("the table cannot be read")
	}
}

func TestRequests(t *testing.T) {
	eachForm(t, func(t *testing.T, f *fixture) {
		data := f.put(40 * testFrame)
		expect := func(opts objects.Options, off, n int64, opens, limit int) {
			t.Helper()
			f.raw.opens, f.raw.bytes = 0, 0
			f.expect(opts, data, off, n)
			if f.raw.opens != opens || f.raw.bytes > limit {
				t.Errorf("%d bytes at %d: %d requests for %d bytes", n, off, f.raw.opens, f.raw.bytes)
			}
		}
		first, neighbour := 2, 0
		if f.Compress && f.Encrypt {
			first = 3
		} else if f.Encrypt {
			neighbour = 1
		}
		expect(objects.Options{}, 20*testFrame+10, 100, first, 4*chunkStep)
		expect(objects.Options{}, 20*testFrame+200, 100, neighbour, chunkStep)
		expect(objects.Options{}, 20*testFrame+300, -1, 1, 21*testFrame+chunkStep)
		expect(fresh(), 20*testFrame+10, 100, first, 4*chunkStep)
	})
}

// TestDamage: a wrong byte spoils only its surroundings, and never looks like a missing key.
func TestDamage(t *testing.T) {
	eachForm(t, func(t *testing.T, f *fixture) {
		data := f.put(4 * chunkSize)
		name := f.Name("o")
		good := f.raw.data[name]
		expectDamage := func(what string, stored []byte) {
			t.Helper()
			f.raw.data[name] = stored
			got, err := f.get(fresh(), 0, -1)
			if !errors.Is(err, container.ErrDamaged) || !bytes.HasPrefix(data, got) {
				t.Fatalf("%s: %d bytes, %v", what, len(got), err)
			}
		}
		flipped := func(at int) []byte { b := slices.Clone(good); b[at] ^= 1; return b }
		for at := 0; f.Encrypt && at < int(payload); at += 7 {
			expectDamage(fmt.Sprint("byte ", at), flipped(at))
		}
		expectDamage("a plain object", data)
		expectDamage("an empty object", nil)
		expectDamage("the middle", flipped(len(good)/2+1000))
		f.expect(objects.Options{}, data, 0, testFrame)
		f.expect(objects.Options{}, data, 4*chunkSize-100, 100)
		expectDamage("whole chunks are missing", good[:payload+2*chunkStep])
		f.expect(objects.Options{}, data, testFrame, testFrame)
		if size, err := f.size(); size > 2*chunkSize+payload || err != nil {
			t.Errorf("the rest has %d bytes: %v", size, err)
		}
		f.raw.data[name] = flipped(len(good) - 1)
		f.expect(fresh(), data, 2*chunkSize, testFrame)
	})
}

// TestFailedRead: a repack deletes dumps that are damaged, so a failure must not look like damage.
func TestFailedRead(t *testing.T) {
	eachForm(t, func(t *testing.T, f *fixture) {
		data := f.put(3 * chunkSize)
		for _, f.raw.fault = range []error{syscall.EIO, io.ErrUnexpectedEOF} {
			if _, err := f.get(fresh(), 0, -1); err == nil || errors.Is(err, container.ErrDamaged) {
				t.Errorf("a read after %v: %v", f.raw.fault, err)
			}
			if _, err := f.size(); f.Compress &&
				(!errors.Is(err, f.raw.fault) || errors.Is(err, container.ErrDamaged)) {
				t.Errorf("the size after %v: %v", f.raw.fault, err)
			}
		}
		f.raw.fault = nil
		f.expect(fresh(), data, 0, -1)
	})
}

func TestFailedBody(t *testing.T) {
	eachForm(t, func(t *testing.T, f *fixture) {
		for _, fault := range []error{io.ErrUnexpectedEOF, fmt.Errorf("abandoned: %w", io.EOF)} {
			for _, size := range []int{10, testFrame, chunkSize} {
				body := io.MultiReader(bytes.NewReader(make([]byte, size)), iotest.ErrReader(fault))
				if err := f.Put(t.Context(), "o", body, -1, objects.Options{}); !errors.Is(err, fault) {
					t.Errorf("%v after %d bytes: %v", fault, size, err)
				}
			}
		}
		for _, size := range []int64{2, 4} {
			if f.Put(t.Context(), "o", strings.NewReader("abc"), size, objects.Options{}) == nil {
				t.Errorf("3 bytes pass for %d", size)
			}
		}
		if len(f.raw.data) > 0 {
			t.Error("a part of an object is stored")
		}
		f.put(10 * testFrame)
		if f.Compress && f.raw.hint < int64(len(f.raw.data[f.Name("o")])) {
			t.Errorf("the store was told to expect %d bytes", f.raw.hint)
		}
	})
}

func TestKeys(t *testing.T) {
	f := newFixture(t, Form{true, true})
	data, first := f.put(100), f.ring
	for _, f.ring = range []*Ring{nil, newRing(t)} {
		if _, err := f.Open(t.Context(), "o", 0, -1, objects.Options{}); !errors.Is(err, ErrKey) ||
			errors.Is(err, syscall.EIO) {
			t.Errorf("without the key: %v", err)
		}
	}
	f.ring = first.With(f.ring.Keys()...)
	f.expect(objects.Options{}, data, 0, -1)
	for _, want := range f.ring.IDs() {
		if id, err := f.KeyOf(t.Context(), "o", objects.Options{}); id != want || err != nil {
			t.Errorf("the key is %s, want %s: %v", id, want, err)
		}
		f.put(100)
	}
	public := first.keys[0].secret().Recipient().String()
	if text := fmt.Sprintf("%+v %#v", first, first) + first.Encode(); strings.Contains(text, public) ||
		strings.Count(text, "AGE-SECRET") != 1 {
		t.Error("a key can be printed")
	}
}

func TestPlainObjectsAreHidden(t *testing.T) {
	f := newFixture(t, Form{true, true})
	f.put(1)
	f.raw.data["p"], f.raw.data["q.age"], f.raw.data[objects.Marker] = nil, nil, nil
	var keys []string
	for o := range f.List(t.Context(), "", objects.Options{}) {
		keys = append(keys, o.Key)
	}
	_, err := f.Open(t.Context(), "p", 0, -1, objects.Options{})
	if !slices.Equal(keys, []string{"o", objects.Marker}) || !errors.Is(err, syscall.ENOENT) {
		t.Errorf("%q, %v", keys, err)
	}
}

func TestCacheIsBounded(t *testing.T) {
	c := newCache[int, int](10)
	for i := range 100 {
		c.put(i, i, 3, 0)
		c.get(0, 0)
	}
	if _, ok := c.get(0, 0); !ok || len(c.entries) != 3 || c.order.Len() != 3 {
		t.Errorf("%d entries, the busy one: %v", len(c.entries), ok)
	}
}

func TestKeyFile(t *testing.T) {
	ring, path := newRing(t), filepath.Join(t.TempDir(), "key")
	if err := errors.Join(ring.Save(path), ring.Save(path)); err != nil {
		t.Fatal(err)
	}
	if err := newRing(t).Save(path); !errors.Is(err, syscall.EEXIST) {
		t.Errorf("another key: %v", err)
	}
	info, _ := os.Stat(path)
	if saved, err := ReadRing(path); err != nil || saved.Encode() != ring.Encode() || info.Mode() != 0o600 {
		t.Errorf("%v, mode %v", err, info.Mode())
	}
	for _, text := range []string{"", "# nothing\n", strings.TrimSpace(ring.Encode()) + "X"} {
		if _, err := ParseRing([]byte(text)); err == nil || strings.Contains(err.Error(), "AGE-") {
			t.Errorf("a wrong file: %v", err)
		}
	}
}
