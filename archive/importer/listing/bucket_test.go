// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"scoutfs/archive/container"
)

// foreignBucket serves objects as another client has left them. Each has its data, and then pairs
// of names and values of its metadata.
type foreignBucket map[string][]string

func (b foreignBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q, o := r.URL.Query(), b[strings.TrimPrefix(r.URL.Path, "/bucket/")]
	switch {
	case q.Has("list-type"):
		fmt.Fprintf(w, "<ListBucketResult><EncodingType>%s</EncodingType>", q.Get("encoding-type"))
		for key, o := range b {
			shown := key
			if q.Get("encoding-type") == "url" {
				shown = url.QueryEscape(key)
			}
			if strings.HasPrefix(key, q.Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key><Size>%d</Size><ETag>e</ETag></Contents>", shown, len(o[0]))
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case o == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		for pair := range slices.Chunk(o[1:], 2) {
			w.Header().Set("X-Amz-Meta-"+pair[0], pair[1])
		}
		w.Header().Set("ETag", "e")
		http.ServeContent(w, r, "", time.Unix(1, 0), strings.NewReader(o[0]))
	}
}

func (b foreignBucket) address(t *testing.T, prefix string) string {
	server := httptest.NewServer(b)
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test-secret")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	return "s3://bucket/" + prefix + "?region=us-east-1&endpoint=" + server.URL
}

// expectItems compares the mode, the owner and the data or target of all items.
func (f *found) expectItems(t *testing.T, want map[string]string) {
	t.Helper()
	got := make(map[string]string)
	for name, it := range f.items {
		data := []byte(it.Target)
		if it.HasData() {
			data, _, _ = f.read(it)
		}
		got[name] = strings.TrimSpace(fmt.Sprintf("%o %d %s", it.Mode, it.UID, data))
	}
	if !maps.Equal(got, want) || f.failures != nil {
		t.Errorf("the items are %q, want %q; %q", got, want, f.failures)
	}
}

func TestOddKeys(t *testing.T) {
	b := foreignBucket{
		"p/a\x01 +%41": {"1"}, "p/d": {""}, "p/d-": {""}, "p/d/f": {"2"}, "p/e": {""}, "p/e/": {""},
		"p/h_$folder$": {""},
	}
	list(t, Request{Address: b.address(t, "p")}).expectItems(t, map[string]string{
		"a\x01 +%41": "100644 0 1", "d": "40755 0", "d-": "100644 0", "d/f": "100644 0 2", "e": "40755 0",
		"h": "40755 0",
	})
}

func TestOneTarInBucket(t *testing.T) {
	dir := t.TempDir()
	shell(t, dir, `echo 1 > f; ln f g; tar --owner=0 --mode=600 -cf t.tar f g`)
	data, _ := os.ReadFile(dir + "/t.tar")
	address := foreignBucket{"p/t.tar": {string(data)}}.address(t, "p/t.tar")
	f := list(t, Request{Address: address, Tar: true, TarDirs: true})
	f.expectItems(t, map[string]string{"t/f": "100600 0 1", "t/g": "100600 0 1"})
}

func TestObjectMetadata(t *testing.T) {
	b := foreignBucket{
		"p/rclone": {"1", "mode", "100640", "uid", "7", "mtime", "1500000000.123456789"},
		"p/s3fs":   {"2", "mode", "33152", "uid", "8", "gid", "9", "mtime", "1500000001"},
		"p/link":   {"s3fs", "mode", "41471"}, "p/d/": {"", "mode", "493"}, "p/e": {"", "mode", "16832"},
		"p/tmp/": {"", "mode", "41777"}, "p/plain": {"3"}, "p/closed/": {"", "mode", "448"},
	}
	f := list(t, Request{Address: b.address(t, "p"), Metadata: true})
	f.expectItems(t, map[string]string{
		"rclone": "100640 7 1", "s3fs": "100600 8 2", "link": "120777 0 s3fs", "d": "40755 0", "e": "40700 0",
		"tmp": "41777 0", "plain": "100644 0 3", "closed": "40700 0",
	})
	if x, y := f.items["rclone"], f.items["s3fs"]; x.Mtime != (container.Time{1500000000, 123456789}) ||
		y.Mtime[0] != 1500000001 || y.GID != 9 {
		t.Errorf("the items are %+v and %+v", x, y)
	}
}

func TestRcloneList(t *testing.T) {
	address := foreignBucket{"p/d/f": {"1"}, "p/g": {"2"}}.address(t, "p")
	list(t, Request{Address: address, List: strings.NewReader(`[
{"Path":"d","Name":"d","Size":-1,"IsDir":true},
{"Path":"d/f","Name":"f","Size":1,"IsDir":false,"Metadata":{"mode":"100600","uid":"7"}},
{"Path":"g","Name":"g","Size":-1,"IsDir":false}
]`)}).expectItems(t, map[string]string{"d": "40755 0", "d/f": "100600 7 1", "g": "100644 0 2"})
}

func TestMatch(t *testing.T) {
	for pattern, want := range map[string]string{
		"b": "a/b", "b/": "a/b", "/b": "", "/a": "a", "./a/*": "a/b", "*.tmp": "a/b/c.tmp", "**/b/c*": "a/b/c.tmp",
		"b/c.tmp": "", "*": "a",
	} {
		if got := Match([]string{pattern}, "a/b/c.tmp"); got != want {
			t.Errorf("%s matches %q, want %q", pattern, got, want)
		}
	}
}
