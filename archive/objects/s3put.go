// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"scoutfs/archive/pipeline"
)

const (
	maxParts  = 10_000        // S3's limit
	maxObject = 5 << 40       // the same, in bytes
	idMeta    = "scoutfs-put" // metadata with a random value, by which a Put knows its object
	// idleTime is how old the newest part of an upload is that no writer continues.
	idleTime = 24 * time.Hour
)

// Scaleway takes only 1000 parts. Parts are in memory, so they grow for that only up to an object
// of 32 GiB with its headers and encryption.
const (
	fewParts     = 1000
	fewPartsUpTo = 33 << 30
)

// partSize is the least size of a part. Tests shorten it.
var partSize int64 = 8 << 20

// partSizeFor returns the size of all parts but the last: some servers want equal ones.
func partSizeFor(size int64) int64 {
	if size < 0 {
		return 4 * partSize
	}
	return max(partSize, min(size, fewPartsUpTo)/fewParts+1, size/(maxParts-1)+1)
}

// s3Upload is an object on its way into a bucket.
type s3Upload struct {
	*bucket
	key       string
	id        string // value of idMeta
	part      int64  // size of parts
	retention retention
	queue     *pipeline.Queue // has the parts that are in memory
}

func (b *bucket) Put(ctx context.Context, key string, body io.Reader, size int64, opts Options) error {
	b = b.with(opts)
	err := b.check(ctx, key)
	if err == nil {
		err = b.put(ctx, key, withSize(body, size), size)
	}
	return errorOf(b, "put", key, err)
}

func (b *bucket) put(ctx context.Context, key string, body io.Reader, size int64) error {
	hint := b.opts.SizeHint
	if max(size, hint) > maxObject { // its parts would not fit into memory either
		return fmt.Errorf("an object has at most %d TiB: %w", maxObject>>40, syscall.EFBIG)
	}
	// Not all servers know conditional requests; and none should get 100 GB for a key that it has.
	if _, err := b.head(ctx, key); err == nil {
		return syscall.EEXIST
	} else if !errors.Is(err, syscall.ENOENT) {
		return err
	}
	if now := time.Now().Unix(); now-b.swept.Load() >= int64(sweepTime/time.Second) {
		b.swept.Store(now)
		var sweeping sync.WaitGroup
		defer sweeping.Wait()
		sweeping.Go(func() { b.sweep(ctx) })
	}
	retention, err := b.newRetention(ctx)
	if err != nil {
		return err
	}
	u := &s3Upload{bucket: b, key: key, id: rand.Text(), part: partSizeFor(size), retention: retention}
	if hint > 0 {
		u.part = partSizeFor(hint)
	}
	room := u.part
	if size >= 0 {
		room = min(room, size+1)
	}
	u.queue = cmp.Or(b.opts.Streams, pipeline.Loose()).NewQueue()
	defer u.queue.Close()
	first := u.queue.Add(ctx, int(room))
	n, err := readChunk(body, first.Buffer)
	switch {
	case err == nil:
		return u.inParts(ctx, first, n, body)
	case err == io.EOF && n > 0 && u.needsProof():
		return u.inParts(ctx, first, n, nil)
	case err == io.EOF:
		err = u.whole(ctx, first.Buffer[:n])
	}
	first.Finish(nil, nil)
	return err
}

func (u *s3Upload) staysReadable() bool { return u.key == Marker || strings.HasPrefix(u.key, Readable) }

func (u *s3Upload) storageClass() types.StorageClass {
	if u.staysReadable() {
		return ""
	}
	return u.class
}

func (u *s3Upload) whole(ctx context.Context, b []byte) error {
	sse, kmsKey := u.encryption()
	return u.finish(ctx, func(ifNoneMatch *string) error {
		body := lend(b)
		defer body.end()
		_, err := u.client.PutObject(ctx, &s3.PutObjectInput{
			Bucket: &u.bucket.bucket, Key: u.name(u.key), Body: body, ContentMD5: digestOf(b).header(),
			IfNoneMatch: ifNoneMatch, StorageClass: u.storageClass(), Metadata: map[string]string{idMeta: u.id},
			ObjectLockMode: u.retention.mode, ObjectLockRetainUntilDate: u.retention.until,
			ServerSideEncryption: sse, SSEKMSKeyId: kmsKey,
		}, u.wholeObject)
		return err
	})
}

// finish sends the request that makes the object appear. If it fails, the object may be there
// nevertheless: the response was lost, and the request repeated.
func (u *s3Upload) finish(ctx context.Context, send func(ifNoneMatch *string) error) error {
	err := u.withCondition(send)
	if err == nil || ctx.Err() != nil {
		return cause(ctx, err)
	}
	if out, headErr := u.head(ctx, u.key); headErr == nil && out.Metadata[idMeta] == u.id {
		return nil
	} else if headErr == nil {
		return syscall.EEXIST
	}
	return cause(ctx, err)
}

// create starts an upload in parts, and returns its ID.
func (u *s3Upload) create(ctx context.Context) (*string, error) {
	sse, kmsKey := u.encryption()
	out, err := u.client.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{
		Bucket: &u.bucket.bucket, Key: u.name(u.key), StorageClass: u.storageClass(),
		Metadata:       map[string]string{idMeta: u.id},
		ObjectLockMode: u.retention.mode, ObjectLockRetainUntilDate: u.retention.until,
		ServerSideEncryption: sse, SSEKMSKeyId: kmsKey,
	}, u.withoutData)
	if err != nil {
		return nil, cause(ctx, err)
	}
	return out.UploadId, nil
}

// inParts sends the first part, which has n bytes, and the rest, which is nil if there is none.
func (u *s3Upload) inParts(ctx context.Context, first *pipeline.Step, n int, rest io.Reader) error {
	id, err := u.create(ctx)
	if err != nil {
		first.Finish(nil, nil)
		return err
	}
	parts, err := u.sendParts(ctx, id, first, n, rest)
	if err == nil {
		err = u.complete(ctx, id, parts)
	}
	if err != nil {
		u.abort(ctx, u.name(u.key), id)
	}
	return err
}

// sendParts reads the body on the caller's goroutine and sends several parts at the same time.
func (u *s3Upload) sendParts(ctx context.Context, id *string, step *pipeline.Step, n int,
	body io.Reader) ([]types.CompletedPart, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var mu sync.Mutex
	var parts []types.CompletedPart // guarded by mu
	for nr := int32(1); ; nr++ {
		if n > 0 && nr > maxParts {
			cancel(fmt.Errorf("an object of unknown size ends at %d GiB: %w", maxParts*u.part>>30, syscall.EFBIG))
		}
		if n == 0 || ctx.Err() != nil {
			step.Finish(nil, nil)
			break
		}
		b := step.Buffer[:n]
		step.Go(func() ([]byte, error) {
			part, err := u.sendPart(ctx, id, nr, b)
			if err != nil {
				cancel(cause(ctx, err))
			}
			mu.Lock()
			defer mu.Unlock()
			parts = append(parts, part)
			return nil, nil
		})
		if body == nil {
			break
		}
		step = u.nextStep(ctx)
		if ctx.Err() != nil { // the body may take long
			continue
		}
		var err error
		if n, err = readChunk(body, step.Buffer); err == io.EOF {
			body = nil
		} else if err != nil {
			cancel(err)
		}
	}
	u.queue.Close()
	slices.SortFunc(parts, func(a, b types.CompletedPart) int {
		return cmp.Compare(aws.ToInt32(a.PartNumber), aws.ToInt32(b.PartNumber))
	})
	return parts, context.Cause(ctx)
}

// nextStep waits until there is room for another part.
func (u *s3Upload) nextStep(ctx context.Context) *pipeline.Step {
	for u.queue.IsReady() { // its buffer is cheaper than a new one
		_, _ = u.queue.Next()
	}
	for {
		if step := u.queue.Add(ctx, int(u.part)); step != nil {
			return step
		}
		_, _ = u.queue.Next() // a part that fails ends the context
	}
}

func (u *s3Upload) sendPart(ctx context.Context, id *string, nr int32, b []byte) (types.CompletedPart, error) {
	sum := digestOf(b)
	etag, err := u.uploadPart(ctx, id, nr, b, sum)
	if err == nil && u.needsProof() {
		err = u.prove(ctx, sum, aws.ToString(etag))
	}
	return types.CompletedPart{PartNumber: &nr, ETag: etag}, err
}

func (u *s3Upload) uploadPart(ctx context.Context, id *string, nr int32, b []byte, sum digest) (etag *string, _ error) {
	body := lend(b)
	defer body.end()
	out, err := u.client.UploadPart(ctx, &s3.UploadPartInput{
		Bucket: &u.bucket.bucket, Key: u.name(u.key), UploadId: id, PartNumber: &nr, Body: body,
		ContentMD5: sum.header(),
	}, u.onePart)
	if err != nil {
		return nil, err
	}
	return out.ETag, nil
}

func (u *s3Upload) complete(ctx context.Context, id *string, parts []types.CompletedPart) error {
	return u.finish(ctx, func(ifNoneMatch *string) error {
		_, err := u.client.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
			Bucket: &u.bucket.bucket, Key: u.name(u.key), UploadId: id, IfNoneMatch: ifNoneMatch,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: parts},
		}, u.assembly)
		return err
	})
}

// abort removes the parts of an upload, also for a moment after the end of the context. If it
// fails, sweep does that later.
func (b *bucket) abort(caller context.Context, name, id *string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(caller), silence)
	defer cancel()
	stop := context.AfterFunc(caller, func() { time.AfterFunc(cleanupTime, cancel) })
	defer stop()
	b.client.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{
		Bucket: &b.bucket, Key: name, UploadId: id,
	}, b.withoutData)
}

// sweep removes uploads that killed writers left. Errors can wait for the next sweep.
func (b *bucket) sweep(ctx context.Context) {
	prefix := b.base()
	pages := s3.NewListMultipartUploadsPaginator(b.client,
		&s3.ListMultipartUploadsInput{Bucket: &b.bucket, Prefix: &prefix})
	seen := pageCheck{}
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx, b.withoutData)
		if err != nil {
			return
		}
		for _, u := range page.Uploads {
			key := strings.TrimPrefix(aws.ToString(u.Key), prefix)
			if checkKey(key) == nil && b.idle(ctx, u) {
				b.abort(ctx, u.Key, u.UploadId)
			}
		}
		if seen.next(page.IsTruncated, page.NextKeyMarker, page.NextUploadIdMarker) != nil {
			return
		}
	}
}

// idle reports whether an upload is known to have got no part for long. SeaweedFS does not say when
// an upload began, so one without parts may be new.
func (b *bucket) idle(ctx context.Context, u types.MultipartUpload) bool {
	newest := aws.ToTime(u.Initiated)
	pages := s3.NewListPartsPaginator(b.client, &s3.ListPartsInput{Bucket: &b.bucket, Key: u.Key, UploadId: u.UploadId})
	for time.Since(newest) > idleTime && pages.HasMorePages() {
		page, err := pages.NextPage(ctx, b.withoutData)
		if err != nil {
			return false
		}
		for _, p := range page.Parts {
			if t := aws.ToTime(p.LastModified); t.After(newest) {
				newest = t
			}
		}
	}
	return !newest.IsZero() && time.Since(newest) > idleTime
}
