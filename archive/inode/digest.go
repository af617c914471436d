// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"

	"scoutfs/archive/container"
)

// MaxDigestHoles is how many bytes of holes a file with a digest may have. SHA-256 must go through
// each zero, and any user can make a file of nearly 2^63 bytes.
const MaxDigestHoles = 64 << 30

// Digest returns the SHA-256 of the present contents as the copies record it, or "".
func (f *File) Digest() string {
	for i := range f.Copies {
		if c := &f.Copies[i]; c.Version == f.Version && c.Size == f.Size && isDigest(c.SHA256) &&
			!Dissents(&f.Entry, c) {
			return c.SHA256
		}
	}
	return ""
}

// Digester computes the SHA-256 of the contents of a file.
type Digester struct {
	io.WriterAt
	stream *container.Stream
	hash   hash.Hash
	size   int64
}

// NewDigester returns a digester for a file of a size.
func NewDigester(size int64) *Digester {
	h := sha256.New()
	stream := container.NewStream(h, container.Whole(size))
	return &Digester{stream, stream, h, size}
}

// Finish returns the digest as sha256sum prints it. What was not written counts as zeros.
func (d *Digester) Finish() string {
	_ = d.stream.Fill(d.size) // a hash cannot fail
	return hex.EncodeToString(d.hash.Sum(nil))
}
