// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"io"
	"net/http"
	"syscall"
	"testing"
)

// TestS3TrustedUploads: an object that is not read back appears only with a proof. It never exists
// before that, so a killed writer or a lost answer cannot leave one for the next agent to trust.
func TestS3TrustedUploads(t *testing.T) {
	for _, c := range []struct{ ignoresSums, tagsAreSums, spoils, isStored bool }{
		{isStored: true},
		{tagsAreSums: true, isStored: true},
		{ignoresSums: true, tagsAreSums: true, isStored: true},
		{spoils: true},
		{ignoresSums: true, tagsAreSums: true, spoils: true},
		{ignoresSums: true, spoils: true},
		{ignoresSums: true},
	} {
		for _, size := range []int{1, largeSize} {
			f := newFakeS3(t)
			f.ignoresSums = c.ignoresSums
			f.tagsAreSums = c.tagsAreSums
			s := f.open(t, "&verify=upload")
			put(t, s, Marker, []byte("m"))
			f.before = func(_ http.ResponseWriter, r *http.Request) bool {
				if c.spoils && r.Method == "PUT" && r.ContentLength == 1 { // only the last part
					b, _ := io.ReadAll(r.Body)
					r.Body = io.NopCloser(bytes.NewReader([]byte{^b[0]}))
				}
				if op := operation(r); !c.isStored && (op == "PUT" || op == "POST uploadId") {
					t.Errorf("%+v: %s would make the object appear", c, op)
				}
				return false
			}
			b := content(1, size)
			err := s.Put(t.Context(), "objects/a", bytes.NewReader(b), int64(size), Options{})
			if (err == nil) != c.isStored || c.isStored && !bytes.Equal(get(t, s, "objects/a", 0, -1), b) {
				t.Errorf("%+v, %d bytes: %v", c, size, err)
			}
		}
	}
}

// TestS3ProofOfComparison: only the refusal of a wrong checksum is a proof, and one is enough.
func TestS3ProofOfComparison(t *testing.T) {
	f := newFakeS3(t)
	s := f.open(t, "&verify=upload")
	put(t, s, Marker, nil)
	refuseOnce := times(1, "PUT uploadId", refused)
	f.before = func(w http.ResponseWriter, r *http.Request) bool { return r.ContentLength > 1 && refuseOnce(w, r) }
	wantError(t, s.Put(t.Context(), "a", bytes.NewReader([]byte{1}), 1, Options{}), syscall.EACCES)
	f.count("")
	for _, key := range []string{"a", "b", "c"} {
		put(t, s, key, []byte{1})
	}
	if n := f.count("PUT uploadId"); n != 4 || f.openUploads() != 0 {
		t.Errorf("three objects took %d parts, and left %d uploads", n, f.openUploads())
	}
}
