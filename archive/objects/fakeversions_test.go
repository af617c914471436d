// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// fakeVersion is a version in a fakeS3. A delete marker has no object.
type fakeVersion struct {
	*fakeObject
	id string
}

// enableVersions gives the bucket versions and Object Lock.
func (f *fakeS3) enableVersions() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.versions = map[string][]fakeVersion{}
}

// serveVersioned stands before serve, which sees only the latest versions.
// The caller holds f.mu.
func (f *fakeS3) serveVersioned(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	q := r.URL.Query()
	i := slices.IndexFunc(f.versions[key], func(v fakeVersion) bool { return v.id == q.Get("versionId") })
	switch old := f.objects[key]; {
	case q.Has("object-lock"):
		fmt.Fprint(w, "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>",
			"</ObjectLockConfiguration>")
	case q.Has("versions"):
		f.listVersions(w, q.Get("prefix"), q.Get("version-id-marker"),
			r.Header.Get("X-Amz-Optional-Object-Attributes") == "RestoreStatus")
	case i >= 0:
		f.serveVersion(w, r, key, i, body)
	case q.Has("versionId"):
		refuse(w, 404, "NoSuchVersion")
	case operation(r) == "DELETE":
		f.addVersion(w, key, nil)
		f.serve(w, r, key, body)
	default:
		if n := len(f.versions[key]); n > 0 {
			w.Header().Set("X-Amz-Version-Id", f.versions[key][n-1].id)
		}
		f.serve(w, r, key, body)
		if f.objects[key] != old {
			f.addVersion(w, key, f.objects[key])
		}
	}
}

// The caller holds f.mu.
func (f *fakeS3) addVersion(w http.ResponseWriter, key string, o *fakeObject) {
	f.lastVersion++
	f.versions[key] = append(f.versions[key], fakeVersion{o, strconv.Itoa(f.lastVersion)})
	w.Header().Set("X-Amz-Version-Id", strconv.Itoa(f.lastVersion))
}

// The caller holds f.mu.
func (f *fakeS3) serveVersion(w http.ResponseWriter, r *http.Request, key string, i int, body []byte) {
	switch o := f.versions[key][i].fakeObject; {
	case r.Method == "DELETE" && o != nil && o.locked.After(time.Now()):
		refuse(w, 403, "AccessDenied")
	case r.Method == "DELETE":
		list := slices.Delete(f.versions[key], i, i+1)
		delete(f.objects, key)
		if f.versions[key] = list; len(list) > 0 && list[len(list)-1].fakeObject != nil {
			f.objects[key] = list[len(list)-1].fakeObject
		}
		w.WriteHeader(204)
	case o == nil:
		refuse(w, 405, "MethodNotAllowed")
	case r.URL.Query().Has("retention") && r.Method == "GET":
		refuse(w, 404, "NoSuchObjectLockConfiguration")
	case r.URL.Query().Has("retention"):
		var in struct{ RetainUntilDate time.Time }
		if xml.Unmarshal(body, &in) != nil || in.RetainUntilDate.Before(o.locked) || r.Header.Get("Content-Md5") == "" {
			refuse(w, 403, "AccessDenied")
			return
		}
		o.locked = in.RetainUntilDate
	default:
		o.header(w.Header())
		http.ServeContent(w, r, "", o.modified, bytes.NewReader(o.data))
	}
}

// listVersions answers with pages of two versions.
// The caller holds f.mu.
func (f *fakeS3) listVersions(w http.ResponseWriter, prefix, after string, withStatus bool) {
	fmt.Fprint(w, "<ListVersionsResult>")
	defer fmt.Fprint(w, "</ListVersionsResult>")
	n := 0
	for _, key := range slices.Sorted(maps.Keys(f.versions)) {
		for i, v := range slices.Backward(f.versions[key]) {
			if after != "" || !strings.HasPrefix(key, prefix) {
				if v.id == after {
					after = ""
				}
				continue
			}
			text := fmt.Sprintf("<Key>%s</Key><VersionId>%s</VersionId><IsLatest>%t</IsLatest>", key, v.id,
				i == len(f.versions[key])-1)
			if v.fakeObject == nil {
				fmt.Fprintf(w, "<DeleteMarker>%s</DeleteMarker>", text)
			} else {
				text += "<StorageClass>" + v.class + "</StorageClass>"
				if withStatus && v.restore != "" {
					text += fmt.Sprintf("<RestoreStatus><IsRestoreInProgress>%t</IsRestoreInProgress></RestoreStatus>",
						strings.Contains(v.restore, "true"))
				}
				fmt.Fprintf(w, "<Version>%s<Size>%d</Size><LastModified>%s</LastModified></Version>", text, len(v.data),
					v.modified.UTC().Format(time.RFC3339))
			}
			if n++; n == 2 {
				fmt.Fprintf(w, "<IsTruncated>true</IsTruncated><NextKeyMarker>%s</NextKeyMarker>"+
					"<NextVersionIdMarker>%s</NextVersionIdMarker>", key, v.id)
				return
			}
		}
	}
}
