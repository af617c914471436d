// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"iter"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
)

// bucket is a Store in an S3 bucket, below a prefix.
type bucket struct {
	s3Address
	client *s3.Client
	marked atomic.Bool  // the marker was there; looked for again when an object is missing
	swept  atomic.Int64 // when leftovers were last looked for, Unix seconds

	refused     atomic.Uint32 // the dialect of the server
	coldClasses sync.Map      // the names of the server's own classes that have turned out to be cold
}

func openBucket(ctx context.Context, address string) (Store, error) {
	a, err := parseAddress(address)
	if err != nil {
		return nil, err
	}
	b := &bucket{s3Address: a}
	if err := b.connect(); err != nil {
		// Without the class, since it may be a misplaced secret that connect has refused.
		b.class = ""
		return nil, errorOf(b, "open", "", err)
	}
	// A listing, since the response to HEAD does not tell a missing bucket from a missing object.
	out, err := b.client.ListObjectsV2(ctx, &s3.ListObjectsV2Input{
		Bucket: &b.bucket, Prefix: b.name(Marker), MaxKeys: aws.Int32(1),
	}, withoutData)
	if err != nil {
		return nil, errorOf(b, "open", "", cause(ctx, err))
	}
	b.marked.Store(len(out.Contents) == 1 && *out.Contents[0].Key == *b.name(Marker))
	return b, nil
}

// name is the full key of an object.
func (b *bucket) name(key string) *string {
	key = path.Join(b.prefix, key)
	return &key
}

// check says if there may be an operation on a key.
func (b *bucket) check(ctx context.Context, key string) error {
	if err := checkKey(key); err != nil {
		return err
	}
	return b.checkMarker(ctx, key)
}

func (b *bucket) checkMarker(ctx context.Context, key string) error {
	if key == Marker || b.marked.Load() {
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

func (b *bucket) head(ctx context.Context, key string) (*s3.HeadObjectOutput, error) {
	out, err := b.client.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &b.bucket, Key: b.name(key)}, withoutData)
	return out, cause(ctx, err)
}

func (b *bucket) Stat(ctx context.Context, key string) (info Info, err error) {
	if err = b.check(ctx, key); err == nil {
		var out *s3.HeadObjectOutput
		if out, err = b.head(ctx, key); err == nil {
			return Info{
				Key: key, Size: aws.ToInt64(out.ContentLength), Modified: aws.ToTime(out.LastModified),
				Cold: b.cold(out),
			}, nil
		}
		err = b.missing(ctx, key, err)
	}
	return info, errorOf(b, "stat", key, err)
}

func hasCode(err error, codes ...string) bool {
	var api smithy.APIError
	return errors.As(err, &api) && slices.Contains(codes, api.ErrorCode())
}

func (b *bucket) Delete(ctx context.Context, key string) error {
	err := b.check(ctx, key)
	if err == nil {
		_, err = b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.bucket, Key: b.name(key)}, withoutData)
		if err = cause(ctx, err); errors.Is(err, syscall.ENOENT) {
			err = nil
		}
	}
	return errorOf(b, "delete", key, err)
}

func (b *bucket) List(ctx context.Context, prefix string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		if err := b.checkMarker(ctx, ""); err != nil {
			yield(Info{}, errorOf(b, "list", prefix, err))
			return
		}
		base := ""
		if b.prefix != "" {
			base = b.prefix + "/"
		}
		pages := s3.NewListObjectsV2Paginator(b.client, &s3.ListObjectsV2Input{
			Bucket: &b.bucket, Prefix: aws.String(base + prefix),
			OptionalObjectAttributes: []types.OptionalObjectAttributes{types.OptionalObjectAttributesRestoreStatus},
		})
		for pages.HasMorePages() {
			page, err := pages.NextPage(ctx, withoutData)
			if err != nil {
				yield(Info{}, errorOf(b, "list", prefix, cause(ctx, err)))
				return
			}
			for _, o := range page.Contents {
				key := strings.TrimPrefix(aws.ToString(o.Key), base)
				if checkKey(key) != nil {
					continue // made by another program, as are the names of folders
				}
				warm := o.RestoreStatus != nil && !aws.ToBool(o.RestoreStatus.IsRestoreInProgress)
				info := Info{
					Key: key, Size: aws.ToInt64(o.Size), Modified: aws.ToTime(o.LastModified),
					Cold: b.isColdClass(string(o.StorageClass)) && !warm,
				}
				if !yield(info, nil) {
					return
				}
			}
		}
	}
}
