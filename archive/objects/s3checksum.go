// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// digest is the checksum of an object or a part. It is an MD5, because many servers ignore or
// refuse the newer checksums of S3.
type digest [md5.Size]byte

func digestOf(b []byte) digest { return md5.Sum(b) }

// header returns the value of Content-MD5.
func (d digest) header() *string { return new(base64.StdEncoding.EncodeToString(d[:])) }

var errUnconfirmed = errors.New("the server ignores checksums, and its ETag is not the MD5 of what was sent: " +
	"if this happens again, change verify=upload to verify=read in the address")

// needsProof reports whether the archiver will count the object as verified because it exists. Such
// an object is sent in parts, however small it is, so that it appears only after the proof. A
// deletion afterwards would not do: the process may be killed first, or the object may be locked.
func (u *s3Upload) needsProof() bool { return u.Traits().TrustsUploads && !u.staysReadable() }

// prove fails unless the server has shown that it has the right bytes of a part. An ETag need not
// be an MD5, as with SSE-KMS. The server must then have refused a wrong checksum once.
func (u *s3Upload) prove(ctx context.Context, sum digest, etag string) error {
	if strings.EqualFold(strings.Trim(etag, `"`), hex.EncodeToString(sum[:])) || u.comparesSums.Load() {
		return nil
	}
	id, err := u.create(ctx) // a separate upload, which is never completed
	if err != nil {
		return err
	}
	defer u.abort(ctx, u.name(u.key), id)
	_, err = u.uploadPart(ctx, id, 1, []byte("wrong"), digestOf([]byte("right")))
	switch {
	case err == nil:
		return errUnconfirmed
	case !hasCode(err, "BadDigest", "InvalidDigest"):
		return fmt.Errorf("find out whether the server compares checksums: %w", cause(ctx, err))
	}
	u.comparesSums.Store(true)
	return nil
}
