// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// overwrite and hide do to a key what another program with the same credentials can do.
func overwrite(t *testing.T, s Store, key string) {
	t.Helper()
	b, data := s.(*bucket), []byte("overwritten")
	if _, err := b.client.PutObject(t.Context(), &s3.PutObjectInput{
		Bucket: &b.bucket, Key: b.name(key), Body: bytes.NewReader(data), ContentMD5: digestOf(data).header(),
	}); err != nil {
		t.Fatal(err)
	}
}

func hide(t *testing.T, s Store, key string) {
	t.Helper()
	b := s.(*bucket)
	_, err := b.client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &b.bucket, Key: b.name(key)})
	if err != nil {
		t.Fatal(err)
	}
}

func wantVersions(t *testing.T, s Store, key string, want int) {
	t.Helper()
	if list, err := s.(*bucket).listVersions(t.Context(), key); err != nil || len(list) != want {
		t.Errorf("%s has %d versions, want %d: %v", key, len(list), want, err)
	}
}

func remove(t *testing.T, s Store, key string) {
	t.Helper()
	if err := s.Delete(t.Context(), key, Options{}); err != nil {
		t.Fatal(err)
	}
}

// testVersions needs an empty bucket with Object Lock, which open reaches with more options.
func testVersions(t *testing.T, open func(options string) Store) {
	s := open("")
	for _, key := range []string{Marker, "a", "ab", "b", "kept"} {
		put(t, s, key, []byte("first"))
	}
	s = open("") // it does not know yet that there are versions
	for _, key := range []string{"a", "b"} {
		overwrite(t, s, key)
		remove(t, s, key)
		wantVersions(t, s, key, 0)
	}
	wantVersions(t, s, "ab", 1)
	remove(t, open("&versions=keep"), "kept")
	wantVersions(t, s, "kept", 2)
	remove(t, open("&versions=first"), "kept")
	wantVersions(t, s, "kept", 0)

	s, large := open("&lock=1d"), content(1, 2*int(partSize)+1)
	put(t, s, "large", large)
	put(t, s, "small", []byte("first"))
	for _, key := range []string{Marker, "large", "small"} {
		overwrite(t, s, key)
		hide(t, s, key)
		overwrite(t, s, key)
	}
	hide(t, s, Marker)
	hide(t, s, "small")
	s = open("&lock=1d")
	if got := listed(t, s, ""); !slices.Equal(got, []string{"ab", "large", Marker, "small"}) {
		t.Errorf("the keys are %v", got)
	}
	for key, want := range map[string][]byte{"large": large, "small": []byte("first")} {
		wantError(t, s.Delete(t.Context(), key, Options{}), ErrLocked)
		wantError(t, s.Put(t.Context(), key, strings.NewReader(""), 0, Options{}), syscall.EEXIST)
		info, err := s.Stat(t.Context(), key, Options{})
		if err != nil || info.Size != int64(len(want)) || !bytes.Equal(get(t, s, key, 0, -1), want) ||
			!bytes.Equal(get(t, s, key, 1, 2), want[1:3]) {
			t.Errorf("%s is not its first version: %+v, %v", key, info, err)
		}
	}
	until := time.Now().Add(10 * 24 * time.Hour)
	for _, key := range []string{"ab", "small"} {
		for _, until := range []time.Time{until, until.Add(-48 * time.Hour)} {
			if err := open("&lock=1d").Retain(t.Context(), key, until); err != nil {
				t.Error(err)
			}
		}
		id, _ := s.(*bucket).versionOf(t.Context(), key)
		out, err := s.(*bucket).headWithLock(t.Context(), key, id)
		if err != nil || out.ObjectLockRetainUntilDate == nil || out.ObjectLockRetainUntilDate.Before(until) {
			t.Errorf("the lock of %s was not extended: %v", key, err)
		}
	}
	wantError(t, s.Retain(t.Context(), "none", until), syscall.ENOENT)
}

func TestS3Versions(t *testing.T) {
	f := newFakeS3(t)
	f.enableVersions()
	testVersions(t, func(options string) Store { return f.open(t, options) })
}

// TestS3LockRunsOut: a lock is extended only if it is too short, and an object goes after it.
func TestS3LockRunsOut(t *testing.T) {
	inFakeTime(t, func(t *testing.T, f *fakeS3, s Store) {
		f.enableVersions()
		overwrite(t, s, Marker)
		s = f.open(t, "&lock=40s")
		put(t, s, "a", nil)
		f.count("")
		start := time.Now()
		for _, c := range []struct{ seconds, want int }{{44, 0}, {50, 0}, {62, 1}, {62, 0}} {
			time.Sleep(4 * time.Second)
			err := s.Retain(t.Context(), "a", start.Add(time.Duration(c.seconds)*time.Second))
			if n := f.count("PUT"); err != nil || n != c.want {
				t.Errorf("%d extensions to %d s, want %d: %v", n, c.seconds, c.want, err)
			}
		}
		time.Sleep(45 * time.Second)
		wantError(t, s.Delete(t.Context(), "a", Options{}), ErrLocked)
		time.Sleep(2 * time.Second)
		remove(t, s, "a")
		wantVersions(t, s, "a", 0)
	})
}

// TestS3VersionsRefused: credentials that may not delete versions still delete objects, and an
// interrupted deletion shows no other version.
func TestS3VersionsRefused(t *testing.T) {
	f := newFakeS3(t)
	f.enableVersions()
	f.before = func(w http.ResponseWriter, r *http.Request) bool {
		isRefused := r.Method == "DELETE" && r.URL.Query().Get("versionId") == "3"
		if isRefused {
			refuse(w, 403, "AccessDenied")
		}
		return isRefused
	}
	s, first := f.open(t, ""), f.open(t, "&versions=first")
	put(t, s, Marker, nil)
	put(t, s, "a", []byte("first"))
	overwrite(t, s, "a")
	wantError(t, first.Delete(t.Context(), "a", Options{}), syscall.EACCES)
	if got := get(t, first, "a", 0, -1); string(got) != "first" {
		t.Errorf("the object is %q", got)
	}
	remove(t, s, "a")
	_, err := s.Stat(t.Context(), "a", Options{})
	wantError(t, err, syscall.ENOENT)
}

func TestS3LockNeedsBucket(t *testing.T) {
	f := newFakeS3(t)
	f.enableVersions()
	f.before = func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("object-lock") {
			refuse(w, 404, "ObjectLockConfigurationNotFoundError")
		}
		return r.URL.Query().Has("object-lock")
	}
	err := f.open(t, "&lock=1d").Put(t.Context(), Marker, strings.NewReader(""), 0, Options{})
	if err == nil || !strings.Contains(err.Error(), "no Object Lock") || f.count("PUT") > 0 {
		t.Error(err)
	}
	for _, options := range []string{"lock=", "lock=0", "lock=90", "lock=99999d", "lock-mode=governance",
		"lock=1d&versions=keep"} {
		if _, err := parseAddress("s3://bucket?" + options); err == nil {
			t.Errorf("%s is accepted", options)
		}
	}
}
