// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"scoutfs/base/syncs"
)

// objectReader reads a part of an object, and goes on with a new request when a connection is cut.
type objectReader struct {
	ctx      context.Context
	b        *bucket
	key      string
	etag     *string
	version  *string
	body     io.ReadCloser
	answered time.Time // when body began
	next     int64
	left     int64
	requests int
	attempts int      // the attempts since the last byte arrived
	cuts     int      // how many of those the server has ended itself
	retryer  *retryer // decides whether another attempt follows
}

// objectVersion is what [Options.Versions] keeps of an object.
type objectVersion struct{ etag, id *string }

var errReplaced = errors.New("the object was replaced while it was read: find out who writes to the bucket")

func (b *bucket) Open(ctx context.Context, key string, off, n int64, opts Options) (io.ReadCloser, error) {
	r, err := b.with(opts).open(ctx, key, off, n)
	if err != nil {
		return nil, errorOf(b, "open", key, err)
	}
	return r, nil
}

func (b *bucket) open(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	if err := checkRange(key, off, n); err != nil {
		return nil, err
	}
	if err := b.checkMarker(ctx, key); err != nil {
		return nil, err
	}
	r := &objectReader{ctx: ctx, b: b, key: key, next: off, left: n}
	if n == 0 {
		_, err := b.head(ctx, key)
		r.body = io.NopCloser(bytes.NewReader(nil))
		return r, b.missing(ctx, key, err)
	}
	var err error
	versions := cmp.Or(b.opts.Versions, new(sync.Map))
	if first, ok := versions.Load(key); ok {
		r.etag = first.(objectVersion).etag
		r.version = first.(objectVersion).id
	} else if r.version, err = b.versionOf(ctx, key); err != nil {
		return nil, b.missing(ctx, key, err)
	}
	out, err := r.request()
	if hasCode(err, "InvalidRange", "RequestedRangeNotSatisfiable") {
		r.left, r.body = 0, io.NopCloser(bytes.NewReader(nil))
		return r, nil
	}
	if err != nil {
		return nil, b.missing(ctx, key, cause(ctx, err))
	}
	b.noteVersion(out.VersionId)
	if key == Marker {
		b.marked.Store(true)
	}
	r.etag, r.left = out.ETag, aws.ToInt64(out.ContentLength)
	first, _ := versions.LoadOrStore(key, objectVersion{r.etag, r.version})
	if aws.ToString(first.(objectVersion).etag) != aws.ToString(r.etag) {
		r.Close()
		return nil, errReplaced
	}
	if r.left == 0 { // SeaweedFS serves a folder like an empty object, but not to HEAD
		if _, err := b.head(ctx, key); err != nil {
			r.Close()
			return nil, b.missing(ctx, key, err)
		}
	}
	return r, nil
}

// request asks for what is left.
func (r *objectReader) request() (*s3.GetObjectOutput, error) {
	in := &s3.GetObjectInput{Bucket: &r.b.bucket, Key: r.b.name(r.key), IfMatch: r.etag, VersionId: r.version}
	switch {
	case r.left > 0:
		in.Range = aws.String(fmt.Sprintf("bytes=%d-%d", r.next, r.next+r.left-1))
	case r.next > 0:
		in.Range = aws.String(fmt.Sprintf("bytes=%d-", r.next))
	}
	retries := r.b.withoutData
	if r.etag != nil && r.b.opts.patience() > 0 { // a failure would waste the bytes that have arrived
		retries = r.b.onePart
	}
	out, err := r.b.client.GetObject(r.ctx, in, retries)
	if hasCode(err, "PreconditionFailed") {
		return nil, errReplaced
	}
	if err != nil {
		return nil, err
	}
	if in.Range != nil && !r.isAnsweredBy(out) {
		out.Body.Close()
		return nil, fmt.Errorf("the server ignores the range of a request: %w", syscall.EOPNOTSUPP)
	}
	r.body = out.Body
	r.answered = time.Now()
	r.requests++
	return out, nil
}

// isAnsweredBy reports whether a response has the range that is left. A server may send the whole
// object if the range covers it.
func (r *objectReader) isAnsweredBy(out *s3.GetObjectOutput) bool {
	if out.ContentRange != nil {
		return strings.HasPrefix(*out.ContentRange, fmt.Sprintf("bytes %d-", r.next))
	}
	return r.next == 0 && out.ContentLength != nil && *out.ContentLength <= r.left
}

// yield leaves the link to more urgent downloads, and then asks for the rest.
func (r *objectReader) yield() error {
	r.body.Close()
	r.b.opts.AwaitTurn(r.ctx)
	_, err := r.request()
	return cause(r.ctx, err)
}

func (r *objectReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil { // the connection learns of it only a little later
		return 0, errorOf(r.b, "read", r.key, cause(r.ctx, err))
	}
	if r.left > 0 && r.body != (closedBody{}) && r.b.opts.MustYield(r.answered) {
		if err := r.yield(); err != nil {
			return 0, errorOf(r.b, "read", r.key, err)
		}
	}
	for {
		n, err := r.body.Read(p)
		r.next += int64(n)
		r.left -= int64(n)
		if n > 0 {
			r.attempts = 0
			if err != io.EOF && r.left > 0 {
				err = nil // the next Read handles it
			}
		}
		if n > 0 && err == nil || err == io.EOF && r.left <= 0 || len(p) == 0 {
			return n, err
		}
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			if err = r.resume(err); err != nil {
				return n, errorOf(r.b, "read", r.key, err)
			}
		}
		if n > 0 {
			return n, nil
		}
	}
}

// minCuts is from how many answers on that end at the same byte a slow server counts as damaged. A
// quick one gets maxAttempts. A server that checks its data, as MinIO does, has sent its status
// when it finds damage, and can then only close the connection.
const minCuts = 3

// resume replaces a broken connection, unless the error is about the content.
func (r *objectReader) resume(err error) error {
	if r.attempts++; r.attempts == 1 {
		r.retryer = quickRetryer(retryTime)
		r.cuts = 0
	}
	if r.ctx.Err() != nil || r.left <= 0 || errors.Is(err, fs.ErrClosed) {
		return cause(r.ctx, err)
	}
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) {
		r.cuts++
	}
	if r.attempts >= maxAttempts || !r.retryer.persists(err) {
		if r.cuts == r.attempts && r.cuts >= minCuts {
			return fmt.Errorf("the server has ended %d answers in a row at byte %d, so its data is damaged: %w",
				r.cuts, r.next, syscall.EIO)
		}
		return cause(r.ctx, err)
	}
	r.body.Close()
	delay, _ := r.retryer.RetryDelay(r.attempts, err)
	if !syncs.Sleep(r.ctx, delay) {
		return ended(r.ctx)
	}
	_, err = r.request()
	return cause(r.ctx, err)
}

type closedBody struct{}

func (closedBody) Read([]byte) (int, error) { return 0, fs.ErrClosed }
func (closedBody) Close() error             { return nil }

func (r *objectReader) Close() error {
	err := r.body.Close()
	r.body = closedBody{}
	return err
}
