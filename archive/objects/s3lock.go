// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"scoutfs/base/text"
)

// maxLock bounds the harm of a slip in the address: a retention cannot be shortened.
const maxLock = 30 * 365 * 24 * time.Hour

func (a *s3Address) parseLock() (err error) {
	if a.lock == "" {
		if a.lockMode != "" {
			return errors.New("lock-mode in the address needs a time, such as lock=90d")
		}
		return nil
	}
	if a.lockTime, err = text.ParseDuration(a.lock); err != nil || a.lockTime < time.Second || a.lockTime > maxLock {
		return errors.New("lock in the address must be a time such as 90d, of at most 30 years")
	}
	if a.versions != "" && a.versions != "first" {
		return errors.New("an address with lock always uses the first version of a key: remove its option versions")
	}
	return nil
}

// retention is the Object Lock of a version. The zero value is none.
type retention struct {
	mode  types.ObjectLockMode
	until *time.Time
}

// retentionFor returns the retention of an object that is needed until a time.
func (a *s3Address) retentionFor(needed time.Time) retention {
	r := retention{types.ObjectLockModeCompliance, new(needed.Add(time.Second - 1).Truncate(time.Second))}
	if a.lockMode == "governance" {
		r.mode = types.ObjectLockModeGovernance
	}
	return r
}

// newRetention returns the retention of a new object. It first checks the bucket, because a server
// without Object Lock may ignore the headers.
func (b *bucket) newRetention(ctx context.Context) (retention, error) {
	if b.lock == "" {
		return retention{}, nil
	}
	if !b.canLock.Load() {
		out, err := b.client.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: &b.bucket},
			b.withoutData)
		if err != nil && !hasCode(err, "ObjectLockConfigurationNotFoundError") {
			// %v, since ENOENT would seem to be about the object.
			return retention{}, fmt.Errorf("read the Object Lock configuration of the bucket: %v", cause(ctx, err))
		}
		if err != nil || out.ObjectLockConfiguration == nil ||
			out.ObjectLockConfiguration.ObjectLockEnabled != types.ObjectLockEnabledEnabled {
			return retention{}, errors.New("the bucket has no Object Lock: enable it, or remove lock from the address")
		}
		b.canLock.Store(true)
	}
	return b.retentionFor(time.Now().Add(b.lockTime + b.Traits().Slack())), nil
}

func (b *bucket) Retain(ctx context.Context, key string, until time.Time) error {
	return errorOf(b, "extend the retention of", key, b.retain(ctx, key, until))
}

func (b *bucket) retain(ctx context.Context, key string, until time.Time) error {
	if err := b.check(ctx, key); err != nil {
		return err
	}
	id, err := b.versionOf(ctx, key)
	if err != nil {
		return b.missing(ctx, key, err)
	}
	out, err := b.headWithLock(ctx, key, id)
	if err != nil {
		return b.missing(ctx, key, err)
	}
	has := aws.ToTime(out.ObjectLockRetainUntilDate)
	if !has.Before(until) {
		return nil
	}
	r := b.retentionFor(until)
	if out.ObjectLockMode != "" && has.After(time.Now()) { // a server may refuse to change the mode
		r.mode = out.ObjectLockMode
	}
	_, err = b.client.PutObjectRetention(ctx, &s3.PutObjectRetentionInput{
		Bucket: &b.bucket, Key: b.name(key), VersionId: out.VersionId,
		Retention: &types.ObjectLockRetention{Mode: types.ObjectLockRetentionMode(r.mode), RetainUntilDate: r.until},
	}, b.withoutData, withMD5)
	if err != nil {
		// Another agent may have set a later time meanwhile.
		out, headErr := b.headWithLock(ctx, key, id)
		if headErr != nil || aws.ToTime(out.ObjectLockRetainUntilDate).Before(until) {
			return cause(ctx, err)
		}
	}
	return nil
}

// headWithLock describes a version with its retention, which some servers leave out of the answer
// to HEAD. If the retention cannot be read, the server still enforces it.
func (b *bucket) headWithLock(ctx context.Context, key string, id *string) (*s3.HeadObjectOutput, error) {
	out, err := b.headVersion(ctx, key, id)
	if err != nil {
		return nil, err
	}
	got, err := b.client.GetObjectRetention(ctx, &s3.GetObjectRetentionInput{
		Bucket: &b.bucket, Key: b.name(key), VersionId: id,
	}, b.withoutData)
	if err == nil && got.Retention != nil {
		out.ObjectLockMode = types.ObjectLockMode(got.Retention.Mode)
		out.ObjectLockRetainUntilDate = got.Retention.RetainUntilDate
	}
	return out, nil
}

// withMD5 replaces the checksum that the library adds to some requests by one that all servers
// know.
func withMD5(o *s3.Options) {
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
		if _, err := stack.Finalize.Remove("AWSChecksum:ComputeInputPayloadChecksum"); err != nil {
			return err
		}
		return smithyhttp.AddContentChecksumMiddleware(stack)
	})
}

// checkUnlocked fails with [ErrLocked] if a version cannot be deleted yet. Servers have no
// common code for that.
func (b *bucket) checkUnlocked(ctx context.Context, key string, id *string) error {
	out, err := b.headWithLock(ctx, key, id)
	switch {
	case err != nil:
		return err
	case out.ObjectLockLegalHoldStatus == types.ObjectLockLegalHoldStatusOn:
		return fmt.Errorf("%w by a legal hold", ErrLocked)
	case aws.ToTime(out.ObjectLockRetainUntilDate).After(time.Now()):
		return fmt.Errorf("%w until %s", ErrLocked, out.ObjectLockRetainUntilDate.Format(time.RFC3339))
	}
	return nil
}
