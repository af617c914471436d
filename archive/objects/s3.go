// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"iter"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"scoutfs/archive/source"
)

// bucket is a Store in an S3 bucket, below a prefix. Each call works on a copy that has its
// options.
type bucket struct {
	Basic
	s3Address
	*bucketState
	client   *s3.Client
	pageSize *int32 // the keys in one page of a listing; nil leaves it to the server
	opts     Options
}

// bucketState is what all calls to a bucket share.
type bucketState struct {
	throttle Throttle
	marked   atomic.Bool  // the marker was there; looked for again when an object is missing
	swept    atomic.Int64 // when leftovers were last looked for, Unix seconds

	refusesConditions atomic.Bool // the server does not implement If-None-Match
	comparesSums      atomic.Bool // the server has refused a part with a wrong checksum
	coldClasses       sync.Map    // the names of the server's own classes that have turned out to be cold
	versioned         atomic.Bool // a response has had a version
	canLock           atomic.Bool // the bucket has Object Lock
}

func (b bucket) with(opts Options) *bucket {
	b.opts = opts
	return &b
}

func openBucket(ctx context.Context, address string, opts Options) (Store, error) {
	a, err := parseAddress(address)
	if err != nil {
		return nil, err
	}
	b := &bucket{s3Address: a}
	if err := b.connect(ctx); err != nil {
		// Without the class, since it may be a misplaced secret that connect has refused.
		b.class = ""
		return nil, errorOf(b, "open", "", err)
	}
	if opts.ReadsMarker {
		return b, nil
	}
	// A listing, since the response to HEAD does not tell a missing bucket from a missing object.
	out, err := b.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{
		Bucket: &b.bucket, Prefix: b.name(Marker), MaxKeys: aws.Int32(1),
	}, b.with(opts).withoutData)
	if err != nil {
		return nil, errorOf(b, "open", "", cause(ctx, err))
	}
	b.marked.Store(len(out.Contents) == 1 && *out.Contents[0].Key == *b.name(Marker))
	return b, nil
}

// name is the full key of an object.
func (b *bucket) name(key string) *string {
	if key == source.Self {
		return &b.prefix
	}
	key = b.base() + key
	return &key
}

// base is what the full keys of all objects start with.
func (b *bucket) base() string {
	if b.prefix == "" {
		return ""
	}
	return b.prefix + "/"
}

// check says if there may be an operation on a key.
func (b *bucket) check(ctx context.Context, key string) error {
	if err := checkKey(key); err != nil {
		return err
	}
	return b.checkMarker(ctx, key)
}

func (b *bucket) checkMarker(ctx context.Context, key string) error {
	if key == Marker || b.marked.Load() || b.opts.IsUnmarked {
		return nil
	}
	_, err := b.head(ctx, Marker)
	b.marked.Store(err == nil)
	if errors.Is(err, syscall.ENOENT) {
		err = ErrNoMarker
	}
	return err
}

// missing looks for the marker again before it says that an object is lost.
func (b *bucket) missing(ctx context.Context, key string, err error) error {
	if errors.Is(err, syscall.ENOENT) {
		b.marked.Store(false)
		if err := b.checkMarker(ctx, key); err != nil {
			return err
		}
	}
	return err
}

// head describes an object. The VersionId of the result is the one that requests must name.
func (b *bucket) head(ctx context.Context, key string) (*s3.HeadObjectOutput, error) {
	id, err := b.versionOf(ctx, key)
	if err != nil {
		return nil, err
	}
	return b.headVersion(ctx, key, id)
}

func (b *bucket) headVersion(ctx context.Context, key string, id *string) (*s3.HeadObjectOutput, error) {
	out, err := b.client.HeadObject(ctx, &s3.HeadObjectInput{
		Bucket: &b.bucket, Key: b.name(key), VersionId: id,
	}, b.withoutData)
	if err != nil {
		return nil, cause(ctx, err)
	}
	b.noteVersion(out.VersionId)
	out.VersionId = id
	return out, nil
}

func (b *bucket) Stat(ctx context.Context, key string, opts Options) (Info, error) {
	b = b.with(opts)
	if err := b.check(ctx, key); err != nil {
		return Info{}, errorOf(b, "stat", key, err)
	}
	out, err := b.head(ctx, key)
	if err != nil {
		return Info{}, errorOf(b, "stat", key, b.missing(ctx, key, err))
	}
	return Info{Key: key, Size: aws.ToInt64(out.ContentLength), Modified: aws.ToTime(out.LastModified),
		Cold: b.cold(out)}, nil
}

func hasCode(err error, codes ...string) bool {
	var api smithy.APIError
	return errors.As(err, &api) && slices.Contains(codes, api.ErrorCode())
}

func (b *bucket) List(ctx context.Context, prefix string, opts Options) iter.Seq2[Info, error] {
	// Servers that keep objects in directories, such as SeaweedFS, list a/b before a-b.
	return sorted(b, prefix, func(add func(Info)) error { return b.with(opts).list(ctx, prefix, add) })
}

func (b *bucket) list(ctx context.Context, prefix string, add func(Info)) error {
	if err := b.checkMarker(ctx, ""); err != nil {
		return err
	}
	if b.seesThrough() {
		return b.listFirstVersions(ctx, prefix, add)
	}
	return b.eachKey(ctx, prefix, "", func(key string, o *types.Object) error {
		if checkKey(key) != nil {
			return nil // made by another program, as are the names of folders
		}
		add(Info{
			Key: key, Size: aws.ToInt64(o.Size), Modified: aws.ToTime(o.LastModified),
			Cold: b.isListedAsCold(string(o.StorageClass), o.RestoreStatus),
		})
		return nil
	})
}

func (b *bucket) eachKey(
	ctx context.Context, prefix string, encoding types.EncodingType, fn func(string, *types.Object) error,
) error {
	pages := s3.NewListObjectsV2Paginator(b.client, &s3.ListObjectsV2Input{
		Bucket: &b.bucket, Prefix: aws.String(b.base() + prefix), MaxKeys: b.pageSize, EncodingType: encoding,
		OptionalObjectAttributes: withRestoreStatus,
	})
	seen := pageCheck{}
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx, b.onePage)
		if err == nil {
			err = seen.next(page.IsTruncated, page.NextContinuationToken, nil)
		}
		if err != nil {
			return cause(ctx, err)
		}
		for _, o := range page.Contents {
			key := aws.ToString(o.Key)
			if plain, err := url.QueryUnescape(key); err == nil && page.EncodingType == types.EncodingTypeUrl {
				key = plain
			}
			if err := fn(strings.TrimPrefix(key, b.base()), &o); err != nil {
				return err
			}
		}
	}
	return nil
}
