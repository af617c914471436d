// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"io"
	"net/http"
	"testing"

	"scoutfs/tests/rig/testenv"
)

func TestS3CutOffListing(t *testing.T) {
	testenv.Slow(t)
	const rows = "<Contents><Key>a/prefix/a</Key></Contents><Version><Key>a/prefix/a</Key></Version>"
	const markers = "<NextContinuationToken>a</NextContinuationToken><NextKeyMarker>a</NextKeyMarker>"
	for _, page := range []string{
		"<ListBucketResult><IsTruncated>true</IsTruncated>" + rows + "</ListBucketResult>",
		"<ListBucketResult><IsTruncated>true</IsTruncated>" + markers + rows + "</ListBucketResult>",
		"<ListBucketResult>" + markers + rows + "</ListBucketResult>",
		"<ListBucketResult><IsTruncated>false</IsTruncated>" + rows,
		"<html>down for maintenance</html>",
		"",
	} {
		f := newFakeS3(t)
		f.enableVersions()
		put(t, f.open(t, ""), Marker, nil)
		stores := []Store{f.open(t, ""), f.open(t, "&versions=first")}
		f.before = func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method == "GET" {
				io.WriteString(w, page)
			}
			return r.Method == "GET"
		}
		for _, s := range stores {
			var last error
			for _, err := range s.List(t.Context(), "", Options{}) {
				last = err
			}
			if last == nil {
				t.Errorf("%v takes %q for a whole listing", s, page)
			}
		}
		put(t, stores[0], "a", nil) // this lists the leftover uploads
	}
}
