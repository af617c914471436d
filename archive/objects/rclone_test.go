// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build rclone

package objects

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

// TestRclone runs the suite through the shipped adapter against servers of the real rclone.
func TestRclone(t *testing.T) {
	rclone, err := exec.LookPath("rclone")
	mustDo(t, err)
	adapter, err := filepath.Abs("../../packaging/scoutfs-rclone")
	mustDo(t, err)
	for kind, c := range map[string]struct{ serve, remote string }{
		"webdav": {"", `:webdav,url="http://127.0.0.1:PORT":bucket`},
		"s3": {"--auth-key=test,test", `:s3,provider=Rclone,access_key_id=test,secret_access_key=test,` +
			`endpoint="http://127.0.0.1:PORT":bucket`},
	} {
		t.Run(kind, func(t *testing.T) {
			home, dir := t.TempDir(), t.TempDir()
			mustDo(t, os.Mkdir(dir+"/bucket", 0o755))
			l, err := net.Listen("tcp", "127.0.0.1:0")
			mustDo(t, err)
			addr := l.Addr().(*net.TCPAddr)
			l.Close()
			args := append([]string{"serve", kind, "--addr", addr.String(), dir}, strings.Fields(c.serve)...)
			server := exec.Command(rclone, args...)
			server.Env = []string{"HOME=" + home, "AWS_EC2_METADATA_DISABLED=true"}
			server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
			mustDo(t, server.Start())
			stop := func() { server.Process.Kill(); server.Wait() }
			defer stop()
			testenv.Await(t, "the server", func() bool {
				conn, err := net.Dial("tcp", addr.String())
				return err == nil && conn.Close() == nil
			})
			installProgram(t, fmt.Sprintf("export HOME='%s' PATH='%s':$PATH AWS_EC2_METADATA_DISABLED=true\n"+
				"export RCLONE_RETRIES=1 RCLONE_LOW_LEVEL_RETRIES=1\nexec '%s' '%s' \"$@\"", home, filepath.Dir(rclone),
				adapter, strings.Replace(c.remote, "PORT", fmt.Sprint(addr.Port), 1)))
			s, err := Open(t.Context(), "exec:test", Options{})
			mustDo(t, err)
			put(t, s, Marker, nil)
			put(t, s, "objects/a", []byte("precious"))
			stat, err := s.Stat(t.Context(), "objects/a", Options{})
			mustDo(t, err)
			for info, err := range s.List(t.Context(), "objects/", Options{}) {
				if err != nil || info.Modified.Sub(stat.Modified).Abs() > time.Minute || info.Size != stat.Size {
					t.Errorf("the listing has %+v, %v, and stat has %+v", info, err, stat)
				}
			}
			err = Test(t.Context(), "exec:test", 0, func(check, result string, err error) { t.Log(check, result, err) })
			mustDo(t, err)
			for path, text := range treeOf(t, dir) {
				if text != "/" && path != "bucket/"+Marker && path+text != "bucket/objects/aprecious" {
					t.Errorf("the test has left or changed %s", path)
				}
			}
			stop() // a server that is down has not lost the object
			_, err = s.Stat(t.Context(), "objects/a", Options{})
			wantFailure(t, err, "the program failed")
			for _, err := range s.List(t.Context(), "", Options{}) {
				wantFailure(t, err, "the program failed")
			}
		})
	}
}

// TestRcloneFailedLookUp: an object is missing only if the server has said so.
func TestRcloneFailedLookUp(t *testing.T) {
	const page = `<ListBucketResult><IsTruncated>false</IsTruncated>%s</ListBucketResult>`
	const row = `<Contents><Key>d/a</Key><Size>1</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>`
	for _, c := range []struct {
		key                 string
		head, listing, want int
	}{
		{"d/a", 503, 200, 0}, {"d/a", 403, 200, 0}, {"d/a", 503, 503, 1}, {"d/a", 403, 403, 1},
		{"d/b", 503, 200, 110},
		{"d/b", 404, 503, 110}, // a new key must not cost a listing of its directory
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == "HEAD":
				w.WriteHeader(c.head)
			case r.URL.Query().Get("prefix") == "d/":
				w.WriteHeader(c.listing)
				fmt.Fprintf(w, page, row)
			default:
				fmt.Fprintf(w, page, "")
			}
		}))
		remote := fmt.Sprintf(":s3,provider=Other,access_key_id=a,secret_access_key=a,endpoint=%q:bucket", server.URL)
		cmd := exec.Command("../../packaging/scoutfs-rclone", remote, "stat", c.key)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.TempDir(), "AWS_EC2_METADATA_DISABLED=true",
			"RCLONE_RETRIES=1", "RCLONE_LOW_LEVEL_RETRIES=1", "RCLONE_EXCLUDE=a"}
		out, err := cmd.CombinedOutput()
		server.Close()
		if cmd.ProcessState.ExitCode() != c.want {
			t.Errorf("%+v: %v: %s", c, err, out)
		}
	}
}
