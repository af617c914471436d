// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// version is one version of a key in a versioned bucket.
type version struct {
	Info
	id       *string
	isMarker bool // a delete marker
	isLatest bool
}

// seesThrough reports whether the first version of a key is the object. The archiver writes a key
// once and deletes by version, so later versions and delete markers are not its own.
func (a *s3Address) seesThrough() bool { return a.lock != "" || a.versions == "first" }

// eachVersion calls fn for the versions of the keys with a prefix, or of one key, in the order of
// the server.
func (b *bucket) eachVersion(ctx context.Context, prefix string, isKey bool, fn func(version)) error {
	pages := s3.NewListObjectVersionsPaginator(b.client, &s3.ListObjectVersionsInput{
		Bucket: &b.bucket, Prefix: aws.String(b.base() + prefix), MaxKeys: b.pageSize,
		OptionalObjectAttributes: withRestoreStatus,
	})
	add := func(name *string, v version) {
		if v.Key = strings.TrimPrefix(aws.ToString(name), b.base()); v.Key == prefix || !isKey {
			v.id = cmp.Or(v.id, aws.String("null")) // without an ID a request would mean the latest version
			fn(v)
		}
	}
	seen := pageCheck{}
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx, b.onePage)
		if err == nil {
			err = seen.next(page.IsTruncated, page.NextKeyMarker, page.NextVersionIdMarker)
		}
		if err != nil {
			return cause(ctx, err)
		}
		for _, v := range page.Versions {
			add(v.Key, version{id: v.VersionId, isLatest: aws.ToBool(v.IsLatest), Info: Info{
				Size: aws.ToInt64(v.Size), Modified: aws.ToTime(v.LastModified),
				Cold: b.isListedAsCold(string(v.StorageClass), v.RestoreStatus),
			}})
		}
		for _, m := range page.DeleteMarkers {
			add(m.Key, version{
				id: m.VersionId, isMarker: true, isLatest: aws.ToBool(m.IsLatest),
				Info: Info{Modified: aws.ToTime(m.LastModified)},
			})
		}
	}
	return nil
}

// listVersions returns the versions of a key, from the oldest on.
func (b *bucket) listVersions(ctx context.Context, key string) (list []version, _ error) {
	if err := b.eachVersion(ctx, key, true, func(v version) { list = append(list, v) }); err != nil {
		return nil, err
	}
	// S3 lists the newest first. The times are no guide: a multipart upload has that of its start.
	slices.Reverse(list)
	slices.SortStableFunc(list, func(x, y version) int {
		if x.isLatest == y.isLatest {
			return 0
		}
		if x.isLatest {
			return 1
		}
		return -1
	})
	return list, nil
}

// listFirstVersions calls replace for versions with data. The last call for a key has its first
// version, by the order of [bucket.listVersions].
func (b *bucket) listFirstVersions(ctx context.Context, prefix string, replace func(Info)) error {
	previous := ""
	return b.eachVersion(ctx, prefix, false, func(v version) {
		if !v.isMarker && checkKey(v.Key) == nil && (!v.isLatest || v.Key != previous) {
			replace(v.Info)
			previous = v.Key
		}
	})
}

// versionOf returns the version that requests for a key must name, or nil for the latest one.
func (b *bucket) versionOf(ctx context.Context, key string) (*string, error) {
	if !b.seesThrough() {
		return nil, nil
	}
	list, err := b.listVersions(ctx, key)
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(v version) bool { return v.isMarker })
	if len(list) == 0 {
		return nil, syscall.ENOENT
	}
	return list[0].id, nil
}

// noteVersion learns from a response that the bucket has versions.
func (b *bucket) noteVersion(id *string) {
	if s := aws.ToString(id); s != "" && s != "null" {
		b.versioned.Store(true)
	}
}

func (b *bucket) Delete(ctx context.Context, key string, opts Options) error {
	b = b.with(opts)
	err := b.check(ctx, key)
	if err == nil {
		err = b.delete(ctx, key)
	}
	return errorOf(b, "delete", key, err)
}

func (b *bucket) delete(ctx context.Context, key string) error {
	if b.seesThrough() {
		return b.deleteVersions(ctx, key)
	}
	// Versions go without a delete marker, so that an interruption leaves none hidden.
	wasVersioned := b.versioned.Load()
	if wasVersioned && b.versions != "keep" {
		if err := b.deleteVersions(ctx, key); !isForbidden(err) {
			return err
		}
	}
	out, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.bucket, Key: b.name(key)}, b.withoutData)
	if err := cause(ctx, err); err != nil {
		return ignoreMissing(err)
	}
	b.noteVersion(out.VersionId)
	if !wasVersioned && b.versioned.Load() && b.versions != "keep" {
		if err := b.deleteVersions(ctx, key); !isForbidden(err) {
			return err
		}
	}
	return nil
}

// isForbidden reports whether a bucket keeps versions that were to be deleted.
func isForbidden(err error) bool {
	return errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.EOPNOTSUPP) || errors.Is(err, ErrLocked)
}

func ignoreMissing(err error) error {
	if errors.Is(err, syscall.ENOENT) {
		return nil
	}
	return err
}

// deleteVersions deletes all versions of a key. The one that readers see goes last, so that an
// interruption cannot put another one in its place.
func (b *bucket) deleteVersions(ctx context.Context, key string) error {
	list, err := b.listVersions(ctx, key)
	if err != nil {
		return err
	}
	if b.seesThrough() {
		slices.Reverse(list)
	}
	for _, v := range list {
		if v.isMarker {
			continue
		}
		if err := b.checkUnlocked(ctx, key, v.id); ignoreMissing(err) != nil {
			return err
		}
	}
	for _, v := range list {
		_, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{
			Bucket: &b.bucket, Key: b.name(key), VersionId: v.id,
		}, b.withoutData)
		if err := ignoreMissing(cause(ctx, err)); err != nil {
			return fmt.Errorf("version %s: %w", *v.id, err)
		}
	}
	return nil
}
