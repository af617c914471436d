// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"scoutfs/archive/source"
)

// A bucket or a program can be the source of an import. It then needs no marker, and may have keys
// that no store accepts.

// Tunable is a source that has a use for options.
type Tunable interface{ With(Options) source.Source }

type bucketSource struct{ b *bucket }

// AsSource implements [source.Provider].
func (b *bucket) AsSource() source.Source { return bucketSource{b}.With(Options{}) }

// With implements [Tunable].
func (s bucketSource) With(opts Options) source.Source {
	opts.IsUnmarked = true
	return bucketSource{s.b.with(opts)}
}

// stampOf prefers the ETag, which stays when an object moves to another class.
func stampOf(etag *string, modified *time.Time) string {
	return cmp.Or(strings.Trim(aws.ToString(etag), `"`), fmt.Sprint(aws.ToTime(modified).Unix()))
}

func foreignObject(key string, size *int64, etag *string, modified *time.Time) *source.Object {
	o := source.Plain(key, aws.ToInt64(size), aws.ToTime(modified).Truncate(time.Second)) // as HEAD has it
	o.Stamp = stampOf(etag, modified)
	if o.Size == 0 && (key == "" || strings.HasSuffix(key, "/")) {
		o.Mode = syscall.S_IFDIR | 0o755
	}
	return o
}

// List asks for encoded keys, since XML cannot have control characters.
func (s bucketSource) List(ctx context.Context, fn func(*source.Object) error) error {
	isEmpty := true
	err := s.b.eachKey(ctx, "", types.EncodingTypeUrl, func(key string, o *types.Object) error {
		isEmpty = false
		found := foreignObject(key, o.Size, o.ETag, o.LastModified)
		if key == source.Self {
			found.Err = errors.New("a file has no name")
		}
		return fn(found)
	})
	if err != nil || !isEmpty || s.b.prefix == "" {
		return err
	}
	o, err := s.Stat(ctx, source.Self)
	if errors.Is(err, syscall.ENOENT) || err == nil && o.Size == 0 {
		return nil
	} else if err != nil {
		return err
	}
	return fn(o)
}

func (s bucketSource) Stat(ctx context.Context, key string) (*source.Object, error) {
	out, err := s.b.headVersion(ctx, key, nil)
	if err != nil {
		return nil, err
	}
	o := foreignObject(key, out.ContentLength, out.ETag, out.LastModified)
	o.IsCold = s.b.cold(out)
	o.Metadata = out.Metadata
	kind, _, _ := strings.Cut(aws.ToString(out.ContentType), ";")
	if o.Size == 0 && strings.HasSuffix(kind, "directory") {
		o.Mode = syscall.S_IFDIR | 0o755
	}
	return o, nil
}

func (s bucketSource) Open(ctx context.Context, key string, off, n int64) (source.Body, string, error) {
	r := &objectReader{ctx: ctx, b: s.b, key: key, next: off, left: n}
	out, err := r.request()
	if hasCode(err, "InvalidRange", "RequestedRangeNotSatisfiable") {
		return source.Body{}, "", source.ErrChanged
	} else if err != nil {
		return source.Body{}, "", cause(ctx, err)
	}
	r.etag = out.ETag
	r.left = cmp.Or(aws.ToInt64(out.ContentLength), n)
	stamp := stampOf(out.ETag, out.LastModified)
	return source.Body{ReadCloser: r, Stamp: func() (string, error) {
		if r.requests == 1 { // one response has one version, but not all servers obey If-Match
			return stamp, nil
		}
		return stampNow(ctx, s, key)
	}}, stamp, nil
}

func (s bucketSource) Warm(ctx context.Context, key string) error {
	return s.b.fetch(ctx, key)
}

func stampNow(ctx context.Context, s source.Source, key string) (string, error) {
	o, err := s.Stat(ctx, key)
	if err != nil {
		return "", err
	}
	return o.Stamp, nil
}

type programSource struct{ p *program }

// AsSource implements [source.Provider].
func (p *program) AsSource() source.Source {
	p.isSource = true
	return programSource{p}
}

// parse takes a time before 1970 at a source for 0. At a destination it shows a faulty program.
func (p *program) parse(line string) (placed, error) {
	if f := strings.SplitN(line, " ", 3); p.isSource && len(f) == 3 && strings.HasPrefix(f[1], "-") {
		line = f[0] + " 0 " + f[2]
	}
	return parsePlaced(line)
}

func (s programSource) object(at placed) *source.Object {
	o := source.Plain(at.Key, at.Size, at.Modified.Truncate(time.Second)) // only list may have a fraction
	o.IsCold = at.Cold
	if s.p.ordered {
		o.Position = at.position
	}
	return o
}

func (s programSource) List(ctx context.Context, fn func(*source.Object) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	err := s.p.each(ctx, "", func(at placed) {
		if err := fn(s.object(at)); err != nil {
			stop(err)
		}
	})
	return cmp.Or(context.Cause(ctx), err)
}

func (s programSource) Stat(ctx context.Context, key string) (*source.Object, error) {
	at, err := s.p.stat(ctx, key)
	return s.object(at), err
}

func (s programSource) Open(ctx context.Context, key string, off, n int64) (source.Body, string, error) {
	at, err := s.p.stat(ctx, key)
	if err != nil {
		return source.Body{}, "", err
	}
	r, err := s.p.get(ctx, at, off, n, Options{IsUnmarked: true})
	stamp := func() (string, error) { return stampNow(ctx, s, key) }
	return source.Body{ReadCloser: r, Stamp: stamp}, s.object(at).Stamp, err
}

func (s programSource) Warm(ctx context.Context, key string) error {
	_, err := s.p.call(ctx, 0, "warm", key)
	return err
}
