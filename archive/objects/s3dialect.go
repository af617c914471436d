// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"crypto/md5"
	"encoding/base64"
	"errors"
	"strings"

	"github.com/aws/smithy-go"
)

// dialect is the set of the newer features of S3 that a server refuses.
type dialect uint32

const (
	noConditions dialect = 1 << iota // If-None-Match in an upload
	noChecksums                      // the headers x-amz-checksum-*; uploads then have Content-MD5
)

func (b *bucket) dialect() dialect { return dialect(b.refused.Load()) }

// refusal returns the features that may have made the server refuse a request.
func refusal(err error) dialect {
	var api smithy.APIError
	if !errors.As(err, &api) {
		return 0
	}
	switch api.ErrorCode() {
	case "NotImplemented":
		if strings.Contains(strings.ToLower(api.ErrorMessage()), "checksum") {
			return noChecksums
		}
		return noConditions | noChecksums
	case "InvalidArgument", "InvalidRequest", "BadRequest", "UnsupportedArgument", "UnsupportedHeader":
		return noChecksums
	}
	return 0
}

// negotiate sends a request that uses some features. If the server refuses the request, it tries
// without them. It gives a feature up for good only if a request without it has succeeded.
func (b *bucket) negotiate(uses dialect, send func(dialect) error) error {
	known := b.dialect()
	err := send(known)
	suspects := refusal(err)
	for _, without := range []dialect{noConditions, noChecksums, noConditions | noChecksums} {
		if refusal(err) == 0 || without&^(suspects&uses&^known) != 0 {
			continue
		}
		if err = send(known | without); err == nil {
			b.refused.Or(uint32(without))
		}
		suspects |= refusal(err)
	}
	return err
}

// sums returns the checksum of an upload for one of two headers, and nil for the other one.
func (d dialect) sums(b []byte) (crc32c, contentMD5 *string) {
	if d&noChecksums == 0 {
		return checksum(b), nil
	}
	sum := md5.Sum(b)
	text := base64.StdEncoding.EncodeToString(sum[:])
	return nil, &text
}

// condition lets the server refuse an object if there is one with its key.
func (d dialect) condition() *string {
	if d&noConditions != 0 {
		return nil
	}
	return new("*")
}
