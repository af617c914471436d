// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// fakeS3 is an S3 server with one bucket in memory, on loopback, that can be told to misbehave.
type fakeS3 struct {
	url string
	// before sees each request first; if it returns true, it has handled it.
	before func(http.ResponseWriter, *http.Request) bool
	// after sees each request that was carried out; if it returns true, the connection is cut.
	after func(*http.Request) bool
	// ignoresSums makes the server take any body. With tagsAreSums the ETag of a part is its MD5.
	ignoresSums, tagsAreSums bool

	mu            sync.Mutex
	authorization string                   // of the last request; guarded by mu
	requests      map[string]int           // by operation; guarded by mu
	objects       map[string]*fakeObject   // guarded by mu
	uploads       map[string]*fakeUpload   // by id; guarded by mu
	versions      map[string][]fakeVersion // the oldest first; nil without versioning; guarded by mu
	lastVersion   int                      // guarded by mu
}

type fakeObject struct {
	data           []byte
	modified       time.Time
	id             string    // the metadata idMeta
	class, restore string    // headers
	locked         time.Time // until
}

type fakeUpload struct {
	key       string
	object    fakeObject // all but the data
	parts     map[int][]byte
	initiated time.Time
}

func emptyFakeS3() *fakeS3 {
	return &fakeS3{requests: map[string]int{}, objects: map[string]*fakeObject{}, uploads: map[string]*fakeUpload{}}
}

func newFakeS3(t *testing.T) *fakeS3 {
	f := emptyFakeS3()
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	f.url = server.URL
	return f
}

// open returns a store on the server.
func (f *fakeS3) open(t *testing.T, options string) Store {
	t.Helper()
	s, err := Open(t.Context(), "s3://bucket/a/prefix?endpoint="+f.url+options, Options{})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// operation names a request: its method and the parameter that tells requests with one method
// apart.
func operation(r *http.Request) string {
	for _, name := range []string{"uploads", "uploadId", "restore", "list-type"} {
		if r.URL.Query().Has(name) {
			return r.Method + " " + name
		}
	}
	return r.Method
}

func (f *fakeS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	f.requests[operation(r)]++
	f.authorization = r.Header.Get("Authorization")
	f.mu.Unlock()
	if f.before != nil && f.before(w, r) {
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	if strings.Contains(r.Header.Get("Authorization"), "accept-encoding") || r.URL.Query().Has("x-id") ||
		r.Header.Get("Accept-Encoding") != "identity" {
		refuse(w, 403, "SignatureDoesNotMatch") // see plainRequests
		return
	}
	key, ok := strings.CutPrefix(r.URL.Path, "/bucket")
	if !ok {
		refuse(w, 404, "NoSuchBucket")
		return
	}
	if !f.ignoresSums && !matchesSums(r, body) {
		refuse(w, 400, "BadDigest")
		return
	}
	answer := httptest.NewRecorder()
	f.mu.Lock()
	if key = strings.TrimPrefix(key, "/"); f.versions != nil {
		f.serveVersioned(answer, r, key, body)
	} else {
		f.serve(answer, r, key, body)
	}
	f.mu.Unlock()
	if f.after != nil && f.after(r) {
		panic(http.ErrAbortHandler)
	}
	maps.Copy(w.Header(), answer.Header())
	w.WriteHeader(answer.Code)
	w.Write(answer.Body.Bytes())
}

func matchesSums(r *http.Request, body []byte) bool {
	signed := r.Header.Get("X-Amz-Content-Sha256")
	if signed != fmt.Sprintf("%x", sha256.Sum256(body)) && (r.TLS == nil || signed != "UNSIGNED-PAYLOAD") {
		return false
	}
	return r.Method != "PUT" || r.Header.Get("Content-Md5") == *digestOf(body).header()
}

func (f *fakeS3) tagOf(part []byte) string {
	if f.tagsAreSums {
		return fmt.Sprintf(`"%x"`, digestOf(part))
	}
	return fmt.Sprintf(`"%032x"`, crc32.ChecksumIEEE(part))
}

// signer returns the credentials and region of the last request, and forgets them.
func (f *fakeS3) signer() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	a := f.authorization
	f.authorization = ""
	return a
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>no</Message></Error>", code)
}

// serve carries out a request.
// The caller holds f.mu.
func (f *fakeS3) serve(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	o := f.objects[key]
	switch op := operation(r); {
	case op == "GET list-type":
		f.list(w, r.URL.Query().Get("prefix"), r.URL.Query().Get("continuation-token"))
	case strings.Contains(op, "upload"):
		f.serveUpload(w, r, key, body)
	case op == "PUT":
		if o != nil && r.Header.Get("If-None-Match") == "*" {
			refuse(w, 412, "PreconditionFailed")
			return
		}
		f.objects[key] = newFakeObject(r, body)
	case op == "DELETE":
		delete(f.objects, key)
		w.WriteHeader(204)
	case o == nil:
		refuse(w, 404, "NoSuchKey")
	case op == "POST restore":
		o.restore = `ongoing-request="true"`
		w.WriteHeader(202)
	case op == "GET" && isColdClassOfAWS(o.class) && !strings.Contains(o.restore, "false"):
		refuse(w, 403, "InvalidObjectState")
	default:
		o.header(w.Header())
		http.ServeContent(w, r, "", o.modified, bytes.NewReader(o.data))
	}
}

func newFakeObject(r *http.Request, data []byte) *fakeObject {
	locked, _ := time.Parse(time.RFC3339, r.Header.Get("X-Amz-Object-Lock-Retain-Until-Date"))
	return &fakeObject{
		data: data, modified: time.Now(), id: r.Header.Get("X-Amz-Meta-" + idMeta),
		class: r.Header.Get("X-Amz-Storage-Class"), locked: locked,
	}
}

func (o *fakeObject) header(h http.Header) {
	for name, value := range map[string]string{
		"Storage-Class": o.class, "Restore": o.restore, "Meta-" + idMeta: o.id,
	} {
		if value != "" {
			h.Set("X-Amz-"+name, value)
		}
	}
	if !o.locked.IsZero() {
		h.Set("X-Amz-Object-Lock-Retain-Until-Date", o.locked.Format(time.RFC3339))
	}
	h.Set("ETag", fmt.Sprintf(`"%x"`, crc32.ChecksumIEEE(o.data)))
}

// list answers with pages of two objects.
// The caller holds f.mu.
func (f *fakeS3) list(w http.ResponseWriter, prefix, after string) {
	type content struct {
		Key, LastModified, StorageClass string
		Size                            int
	}
	var out struct {
		XMLName               xml.Name `xml:"ListBucketResult"`
		IsTruncated           bool
		NextContinuationToken string
		Contents              []content
	}
	for _, key := range slices.Sorted(maps.Keys(f.objects)) {
		if !strings.HasPrefix(key, prefix) || key <= after {
			continue
		}
		if len(out.Contents) == 2 {
			out.IsTruncated, out.NextContinuationToken = true, out.Contents[1].Key
			break
		}
		o := f.objects[key]
		out.Contents = append(out.Contents, content{key, o.modified.UTC().Format(time.RFC3339), o.class, len(o.data)})
	}
	xml.NewEncoder(w).Encode(out)
}

// serveUpload handles the requests of uploads in parts.
// The caller holds f.mu.
func (f *fakeS3) serveUpload(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	id := r.URL.Query().Get("uploadId")
	u := f.uploads[id]
	switch op := operation(r); {
	case op == "GET uploads":
		fmt.Fprint(w, "<ListMultipartUploadsResult>")
		for id, u := range f.uploads {
			fmt.Fprintf(w, "<Upload><Key>%s</Key><UploadId>%s</UploadId>", u.key, id)
			if !u.initiated.IsZero() {
				fmt.Fprintf(w, "<Initiated>%s</Initiated>", u.initiated.UTC().Format(time.RFC3339))
			}
			fmt.Fprint(w, "</Upload>")
		}
		fmt.Fprint(w, "</ListMultipartUploadsResult>")
	case op == "POST uploads":
		id = rand.Text()
		f.uploads[id] = &fakeUpload{
			key: key, object: *newFakeObject(r, nil), parts: map[int][]byte{}, initiated: time.Now(),
		}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", id)
	case u == nil:
		refuse(w, 404, "NoSuchUpload")
	case op == "GET uploadId":
		fmt.Fprint(w, "<ListPartsResult></ListPartsResult>")
	case op == "PUT uploadId":
		nr, _ := strconv.Atoi(r.URL.Query().Get("partNumber"))
		u.parts[nr] = body
		w.Header().Set("ETag", f.tagOf(body))
	case op == "DELETE uploadId":
		delete(f.uploads, id)
		w.WriteHeader(204)
	case f.objects[key] != nil && r.Header.Get("If-None-Match") == "*":
		refuse(w, 412, "PreconditionFailed")
	default:
		f.complete(w, id, u, body)
	}
}

// The caller holds f.mu.
func (f *fakeS3) complete(w http.ResponseWriter, id string, u *fakeUpload, body []byte) {
	var in struct {
		Part []struct {
			PartNumber int
			ETag       string
		}
	}
	if err := xml.Unmarshal(body, &in); err != nil || len(in.Part) != len(u.parts) {
		refuse(w, 400, "InvalidPart")
		return
	}
	for i, p := range in.Part {
		if p.PartNumber != i+1 || p.ETag != f.tagOf(u.parts[p.PartNumber]) {
			refuse(w, 400, "InvalidPart")
			return
		}
		u.object.data = append(u.object.data, u.parts[p.PartNumber]...)
	}
	f.objects[u.key] = &u.object
	delete(f.uploads, id)
	fmt.Fprint(w, "<CompleteMultipartUploadResult></CompleteMultipartUploadResult>")
}
