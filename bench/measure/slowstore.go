// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package measure

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"scoutfs/bench/shaper"
)

// SlowStore is an S3 server with the latency and the connections of a cloud. It has one bucket in
// memory. It checks neither signatures nor checksums, so that it takes little CPU time from the
// clients that are compared.
type SlowStore struct {
	Delay time.Duration // before each request is served
	Rate  int64         // bytes a second for each request
	// Shaper has the link and the limits of the server.
	Shaper shaper.Shaper

	objects sync.Map // a *slowObject for each key
	uploads sync.Map // the same for unfinished uploads
}

type slowObject struct {
	modified time.Time

	mu    sync.Mutex
	parts map[int][]byte // by number; guarded by mu until the upload is complete
}

func newSlowObject() *slowObject { return &slowObject{modified: time.Now(), parts: map[int][]byte{}} }

// ReadAt implements [io.ReaderAt].
func (o *slowObject) ReadAt(b []byte, off int64) (n int, _ error) {
	for nr := 1; nr <= len(o.parts) && n < len(b); nr++ {
		part := o.parts[nr]
		n += copy(b[n:], part[min(off, int64(len(part))):])
		off = max(off-int64(len(part)), 0)
	}
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (o *slowObject) size() (n int64) {
	for _, part := range o.parts {
		n += int64(len(part))
	}
	return n
}

// Clear removes all objects.
func (s *SlowStore) Clear() { s.objects.Clear() }

// ServeHTTP implements [http.Handler].
func (s *SlowStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(s.Delay)
	s.Shaper.Serve(w, r, s.serve)
}

func (s *SlowStore) serve(w http.ResponseWriter, r *http.Request) {
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	query := r.URL.Query()
	w.Header().Set("ETag", `"same"`)
	switch {
	case key == "" && query.Has("uploads"):
		fmt.Fprint(w, "<ListMultipartUploadsResult/>")
	case key == "":
		s.list(w, query.Get("prefix"))
	case query.Has("uploads"):
		s.uploads.Store(key, newSlowObject())
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case r.Method == http.MethodDelete && query.Has("uploadId"):
		s.uploads.Delete(key)
	case r.Method == http.MethodDelete:
		s.objects.Delete(key)
	case r.Method == http.MethodPost:
		if o, ok := s.uploads.LoadAndDelete(key); ok {
			s.objects.Store(key, o)
		}
		fmt.Fprint(w, "<CompleteMultipartUploadResult><Bucket>bucket</Bucket></CompleteMultipartUploadResult>")
	case r.Method == http.MethodPut:
		s.put(w, r, key)
	default:
		s.get(w, r, key)
	}
}

func (s *SlowStore) list(w io.Writer, prefix string) {
	found := make(map[string]*slowObject)
	for key, o := range s.objects.Range {
		if strings.HasPrefix(key.(string), prefix) {
			found[key.(string)] = o.(*slowObject)
		}
	}
	var b bytes.Buffer
	for _, key := range slices.Sorted(maps.Keys(found)) {
		fmt.Fprintf(&b, "<Contents><Key>%s</Key><Size>%d</Size><LastModified>%s</LastModified></Contents>", key,
			found[key].size(), found[key].modified.UTC().Format(time.RFC3339))
	}
	fmt.Fprintf(w, "<ListBucketResult>%s</ListBucketResult>", &b)
}

// put takes an object or a part. Its ETag is the checksum that the client has sent.
func (s *SlowStore) put(w http.ResponseWriter, r *http.Request, key string) {
	b := make([]byte, max(r.ContentLength, 0))
	if _, err := io.ReadFull(s.paced(r.Body), b); err != nil {
		return
	}
	if sum, _ := base64.StdEncoding.DecodeString(r.Header.Get("Content-MD5")); len(sum) > 0 {
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sum))
	}
	nr, _ := strconv.Atoi(r.URL.Query().Get("partNumber"))
	o := newSlowObject()
	if upload, ok := s.uploads.Load(key); ok && nr > 0 {
		o = upload.(*slowObject)
	}
	o.mu.Lock()
	o.parts[cmp.Or(nr, 1)] = b
	o.mu.Unlock()
	if nr == 0 {
		s.objects.Store(key, o)
	}
}

func (s *SlowStore) get(w http.ResponseWriter, r *http.Request, key string) {
	found, ok := s.objects.Load(key)
	if !ok {
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, "<Error><Code>NoSuchKey</Code></Error>")
		return
	}
	o := found.(*slowObject)
	contents := io.NewSectionReader(o, 0, o.size())
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", o.modified, struct {
		io.Reader
		io.Seeker
	}{s.paced(contents), contents})
}

// pacedReader reads at the rate of a connection.
type pacedReader struct {
	io.Reader
	rate   int64
	window time.Duration
	due    time.Time // when the bytes so far may have moved
}

func (s *SlowStore) paced(r io.Reader) io.Reader {
	return &pacedReader{Reader: r, rate: s.Rate, window: s.Delay, due: time.Now()}
}

// Read lets a transfer make up for no longer pause than a round trip, as the window of TCP does.
func (p *pacedReader) Read(b []byte) (int, error) {
	n, err := p.Reader.Read(b)
	if earliest := time.Now().Add(-p.window); p.due.Before(earliest) {
		p.due = earliest
	}
	p.due = p.due.Add(time.Duration(int64(n) * int64(time.Second) / p.rate))
	if early := time.Until(p.due); early > 2*time.Millisecond { // each sleep costs CPU time
		time.Sleep(early)
	}
	return n, err
}
