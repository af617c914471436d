// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

// refuseHeaders makes the server refuse requests with a header that has one of the prefixes.
func (f *fakeS3) refuseHeaders(t *testing.T, status int, code string, prefixes ...string) *atomic.Int32 {
	refused := new(atomic.Int32)
	f.before = func(w http.ResponseWriter, r *http.Request) bool {
		for name := range r.Header {
			for _, prefix := range prefixes {
				if strings.HasPrefix(name, prefix) {
					refused.Add(1)
					io.Copy(io.Discard, r.Body)
					refuse(w, status, code)
					return true
				}
			}
		}
		if r.Method == "PUT" && r.Header.Get("Content-Md5") == "" {
			t.Errorf("%s has no checksum", r.URL)
		}
		return false
	}
	return refused
}

// TestS3Dialects: a store gives up only the features that the server refuses, whichever kind of
// request meets the refusal first.
func TestS3Dialects(t *testing.T) {
	large := content(1, largeSize)
	for _, c := range []struct {
		status        int
		code, headers string
		size          int
		want          bool // that the store gives conditions up
	}{
		{403, "SignatureDoesNotMatch", "X-Amz-Checksum-", 1, false},
		{400, "InvalidRequest", "X-Amz-Checksum-", largeSize, false},
		{501, "NotImplemented", "If-None-Match", 1, true},
		{400, "InvalidArgument", "If-None-Match", largeSize, true},
	} {
		f, s := newMarked(t)
		refused := f.refuseHeaders(t, c.status, c.code, strings.Fields(c.headers)...)
		for _, key := range []string{"a", "b"} {
			refused.Store(0)
			put(t, s, key, large[:c.size])
			if !bytes.Equal(get(t, s, key, 0, -1), large[:c.size]) {
				t.Errorf("%+v: other bytes came back", c)
			}
		}
		if got := s.(*bucket).refusesConditions.Load(); got != c.want || refused.Load() > 0 {
			t.Errorf("%+v: got %v, and the second object had %d refusals", c, got, refused.Load())
		}
	}
}

func TestS3RefusalForAnotherReason(t *testing.T) {
	f, s := newMarked(t)
	f.refuseHeaders(t, 400, "InvalidArgument", "X-Amz-Meta-")
	if err := s.Put(t.Context(), "a", strings.NewReader("a"), 1, Options{}); err == nil ||
		s.(*bucket).refusesConditions.Load() {
		t.Errorf("the upload has succeeded, or conditions were given up: %v", err)
	}
}

func TestS3ChecksumOptionIsAccepted(t *testing.T) {
	for _, options := range []string{"&checksum=md5", "&checksum=crc32c"} {
		s := newFakeS3(t).open(t, options)
		put(t, s, Marker, []byte("m"))
		if !strings.Contains(s.String(), options[1:]) {
			t.Errorf("%s: the address is %v", options, s)
		}
	}
}

// TestS3OwnClass: a server may have classes that AWS lacks, also cold ones.
func TestS3OwnClass(t *testing.T) {
	f := newFakeS3(t)
	var request atomic.Value
	f.before = func(w http.ResponseWriter, r *http.Request) bool {
		if operation(r) == "POST restore" {
			b, _ := io.ReadAll(r.Body)
			request.Store(string(b))
			return true
		}
		if r.Method == "GET" && strings.HasSuffix(r.URL.Path, "/cold") {
			refuse(w, 403, "InvalidObjectState")
			return true
		}
		return false
	}
	s := f.open(t, "&class=tape-2&tier=Bulk")
	for _, key := range []string{Marker, "warm", "cold"} {
		put(t, s, key, []byte("a"))
	}
	if err := s.Warm(t.Context(), "warm", Options{}); err != nil || request.Load() != nil {
		t.Errorf("a readable object was asked for: %v", err)
	}
	_, err := s.Open(t.Context(), "cold", 0, -1, Options{})
	wantError(t, err, ErrCold)
	err = s.Warm(t.Context(), "cold", Options{})
	if got, _ := request.Load().(string); err != nil || !strings.Contains(got, "<Tier>Bulk</Tier>") {
		t.Errorf("the request was %q: %v", got, err)
	}
	if info, err := s.Stat(t.Context(), "cold", Options{}); err != nil || !info.Cold {
		t.Errorf("%+v, %v", info, err)
	}
}

func TestS3Traits(t *testing.T) {
	for options, want := range map[string]Traits{
		"class=STANDARD_IA":              {},
		"class=DEEP_ARCHIVE":             {WarmIndexes: true},
		"class=GLACIER&verify=upload":    {TrustsUploads: true, WarmIndexes: true},
		"class=GLACIER&verify=read":      {WarmIndexes: true},
		"class=GLACIER&indexes=inside":   {},
		"class=GLACIER_IR&verify=upload": {TrustsUploads: true},
		"indexes=warm":                   {WarmIndexes: true},
	} {
		a, err := parseAddress("s3://bucket?" + options)
		want.HasRanges = true
		want.Dates = ServerDates
		if got := a.Traits(); err != nil || got != want {
			t.Errorf("%s: %+v, %v", options, got, err)
		}
	}
	for _, option := range []string{"tier=hidden", "verify=", "checksum=hidden", "indexes=hidden", "class=a+hidden"} {
		if _, err := parseAddress("s3://bucket?" + option); err == nil || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v", option, err)
		}
	}
}

func TestS3NumberOfParts(t *testing.T) {
	for size, limit := range map[int64]int64{16 << 30: 1000, 32<<30 + 32<<30/128: 1000, 300 << 30: maxParts} {
		if part := partSizeFor(size); part*limit < size || part > 34<<20 {
			t.Errorf("an object of %d bytes has parts of %d", size, part)
		}
	}
}

// TestS3RefusedTier: a refusal never leads to a dearer fetch than the address has chosen.
func TestS3RefusedTier(t *testing.T) {
	for _, c := range []struct {
		tier, code string
		status     int
		want       int32
	}{
		{"expedited", "InvalidArgument", 400, 1},
		{"expedited", "GlacierExpeditedRetrievalNotAvailable", 503, 1},
		{"bulk", "InvalidArgument", 400, 0},
	} {
		f := newFakeS3(t)
		var ordered atomic.Int32
		f.before = times(1<<30, "POST restore", func(w http.ResponseWriter, r *http.Request) {
			if b, _ := io.ReadAll(r.Body); bytes.Contains(b, []byte("<Tier>Standard<")) {
				ordered.Add(1)
			} else {
				refuse(w, c.status, c.code)
			}
		})
		s := f.open(t, "&class=DEEP_ARCHIVE&tier="+c.tier)
		put(t, s, Marker, nil)
		put(t, s, "a", nil)
		if err := s.Warm(t.Context(), "a", Options{}); ordered.Load() != c.want || (err == nil) != (c.want == 1) {
			t.Errorf("%+v: %d standard fetches, %v", c, ordered.Load(), err)
		}
	}
}

// TestS3ServerSideEncryption: AWS wants the headers where an object starts, and refuses them in all
// other requests.
func TestS3ServerSideEncryption(t *testing.T) {
	const header = "X-Amz-Server-Side-Encryption"
	for options, want := range map[string]string{
		"": ",", "&sse=AES256": "AES256,", "&sse=aws:kms": "aws:kms,", "&kms=alias/A": "aws:kms,alias/A",
		"&sse=aws:kms:dsse&kms=arn:aws:kms:r:1:key/2": "aws:kms:dsse,arn:aws:kms:r:1:key/2",
	} {
		f := newFakeS3(t)
		f.before = func(_ http.ResponseWriter, r *http.Request) bool {
			got := r.Header.Get(header) + "," + r.Header.Get(header+"-Aws-Kms-Key-Id")
			starts := operation(r) == "PUT" || operation(r) == "POST uploads"
			if starts && got != want || !starts && got != "," {
				t.Errorf("%s: %s has %q", options, operation(r), got)
			}
			return false
		}
		s := f.open(t, options+"&verify=upload")
		put(t, s, Marker, nil)
		put(t, s, "a", []byte("a"))
		get(t, s, "a", 0, -1)
	}
	for _, options := range []string{"sse=", "sse=yes", "kms=", "sse=aes256&kms=a"} {
		if _, err := parseAddress("s3://bucket?" + options); err == nil {
			t.Errorf("%s is accepted", options)
		}
	}
}
