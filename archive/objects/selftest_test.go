// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// TestSelfTestAgreesWithTheArchiver: a bucket fails if the archiver cannot work there, and only
// then.
func TestSelfTestAgreesWithTheArchiver(t *testing.T) {
	plain := func(*fakeS3) {}
	refusesParts := func(f *fakeS3) { f.before = times(1<<30, "PUT uploadId", refused) }
	ignoresSums := func(f *fakeS3) { f.ignoresSums = true }
	refusesConditions := func(f *fakeS3) { f.refuseHeaders(t, 501, "NotImplemented", "If-None-Match") }
	ignoresConditions := func(f *fakeS3) {
		f.before = func(_ http.ResponseWriter, r *http.Request) bool {
			r.Header.Del("If-None-Match")
			return false
		}
	}
	hasOnePage := func(f *fakeS3) {
		f.before = func(w http.ResponseWriter, r *http.Request) bool {
			isCutOff := r.URL.Query().Has("max-keys")
			if isCutOff {
				io.WriteString(w, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>")
			}
			return isCutOff
		}
	}
	refusesOddKeys := func(f *fakeS3) {
		f.before = func(w http.ResponseWriter, r *http.Request) bool {
			isOdd := len(r.URL.Path) > 500 || strings.HasSuffix(r.URL.Path, "/meta/a")
			if isOdd {
				refuse(w, 400, "InvalidURI")
			}
			return isOdd
		}
	}
	refusesLocks := func(f *fakeS3) {
		f.enableVersions()
		f.refuseHeaders(t, 403, "AccessDenied", "X-Amz-Object-Lock-")
	}
	for i, c := range []struct {
		server                 func(*fakeS3)
		options, checks, first string
		passes                 bool
	}{
		{refusesParts, "", "sizes", "failed", false},
		{hasOnePage, "", "list", "failed", false},
		{ignoresSums, "&verify=upload", "objects", "failed", false},
		{ignoresSums, "", "objects", "ok", true},
		{refusesConditions, "", "exists race", "warning", true},
		{ignoresConditions, "", "exists race", "warning", true},
		{refusesOddKeys, "", "missing keys", "warning", true},
		{plain, "&sse=aws:kms", "marker", "warning", true},
		{plain, "&lock=1d", "objects", "", false},
		{refusesLocks, "&lock=1d", "objects", "", false},
		{(*fakeS3).enableVersions, "&lock=1d", "objects", "ok", true},
	} {
		f := newFakeS3(t)
		c.server(f)
		checks := slices.DeleteFunc(slices.Clone(suite), func(k check) bool {
			return !strings.Contains(c.checks, k.name)
		})
		results := ""
		err := runSuite(t.Context(), "s3://bucket?endpoint="+f.url+c.options, checks, 0,
			func(_, result string, _ error) { results += result })
		if (err == nil) != c.passes || !strings.HasPrefix(results, c.first) || f.openUploads() > 0 {
			t.Errorf("case %d: %q, %d uploads are left, %v", i, results, f.openUploads(), err)
		}
	}
}
