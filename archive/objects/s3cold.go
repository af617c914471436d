// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
)

// warmDays is how long an object that Warm asked for stays readable.
const warmDays = 7

// cold says if an object is in a class from which it cannot be read, and no readable copy was made.
func (b *bucket) cold(out *s3.HeadObjectOutput) bool {
	return (b.isColdClass(string(out.StorageClass)) || out.ArchiveStatus != "") && !isFetched(out)
}

// withRestoreStatus makes a listing say which cold objects were fetched.
var withRestoreStatus = []types.OptionalObjectAttributes{types.OptionalObjectAttributesRestoreStatus}

// isListedAsCold is [bucket.cold] for an entry of a listing.
func (b *bucket) isListedAsCold(class string, status *types.RestoreStatus) bool {
	isFetched := status != nil && !aws.ToBool(status.IsRestoreInProgress)
	return b.isColdClass(class) && !isFetched
}

func isFetched(out *s3.HeadObjectOutput) bool {
	return strings.Contains(aws.ToString(out.Restore), `ongoing-request="false"`)
}

func isClassOfAWS(class types.StorageClass) bool {
	return class == "" || slices.Contains(class.Values(), class)
}

func (b *bucket) isColdClass(class string) bool {
	_, isKnown := b.coldClasses.Load(class)
	return isKnown || isColdClassOfAWS(class)
}

// learnClass finds out whether a class of the server's own is cold. Only a read tells that.
func (b *bucket) learnClass(ctx context.Context, key string, out *s3.HeadObjectOutput) {
	if isClassOfAWS(out.StorageClass) || b.cold(out) || isFetched(out) {
		return
	}
	got, err := b.client.GetObject(ctx, &s3.GetObjectInput{
		Bucket: &b.bucket, Key: b.name(key), VersionId: out.VersionId, Range: aws.String("bytes=0-0"),
	}, b.withoutData)
	if err == nil {
		got.Body.Close()
	} else if hasCode(err, "InvalidObjectState") {
		b.coldClasses.Store(string(out.StorageClass), true)
	}
}

func (b *bucket) Warm(ctx context.Context, key string, opts Options) error {
	return errorOf(b, "warm", key, b.with(opts).warm(ctx, key))
}

func (b *bucket) warm(ctx context.Context, key string) error {
	if err := b.check(ctx, key); err != nil {
		return err
	}
	return b.fetch(ctx, key)
}

func (b *bucket) fetch(ctx context.Context, key string) error {
	out, err := b.head(ctx, key)
	if err != nil {
		return b.missing(ctx, key, err)
	}
	b.learnClass(ctx, key, out)
	if !b.cold(out) || strings.Contains(aws.ToString(out.Restore), `ongoing-request="true"`) {
		return nil
	}
	err = b.orderFetch(ctx, key, out, b.tier)
	// The deepest classes have no expedited fetch, and AWS may lack the capacity for one.
	if _, isRefused := errors.AsType[smithy.APIError](err); isRefused && b.tier == "expedited" {
		err = b.orderFetch(ctx, key, out, "standard")
	}
	return cause(ctx, err)
}

func (b *bucket) orderFetch(ctx context.Context, key string, out *s3.HeadObjectOutput, tier string) error {
	request := &types.RestoreRequest{}
	if out.ArchiveStatus == "" { // otherwise it moves to a readable class for good
		request.Days = aws.Int32(warmDays)
	}
	if tier != "" {
		tier = strings.ToUpper(tier[:1]) + tier[1:]
		request.GlacierJobParameters = &types.GlacierJobParameters{Tier: types.Tier(tier)}
	}
	_, err := b.client.RestoreObject(ctx, &s3.RestoreObjectInput{
		Bucket: &b.bucket, Key: b.name(key), VersionId: out.VersionId, RestoreRequest: request,
	}, b.withoutData)
	if hasCode(err, "RestoreAlreadyInProgress") {
		return nil
	}
	return err
}
