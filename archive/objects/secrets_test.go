// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"
)

func wantHidden(t *testing.T, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "[...]") || strings.Contains(err.Error(), "Qq") {
		t.Errorf("the error is %v", err)
	}
}

// useKeyFile gives the default profile keys that the environment does not have.
func useKeyFile(t *testing.T, more string) {
	path := t.TempDir() + "/credentials"
	const keys = "[default]\naws_access_key_id = Qqid\naws_secret_access_key = Qq/secret\naws_session_token = Qqtoken\n"
	mustDo(t, os.WriteFile(path, []byte(keys+more), 0o600))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", path)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
}

func echoRequest(w http.ResponseWriter, r *http.Request) bool {
	w.WriteHeader(http.StatusForbidden)
	fmt.Fprintf(w, "<Error><Code>AccessDenied</Code><Message>Qq/secret %v</Message></Error>", r.Header)
	return true
}

func TestServerRepeatsSecrets(t *testing.T) {
	inFakeTime(t, func(t *testing.T, f *fakeS3, _ Store) {
		useKeyFile(t, "[role]\nrole_arn = one\nsource_profile = default\n")
		s := f.open(t, "")
		f.before = echoRequest
		_, err := s.Open(t.Context(), Marker, 0, -1, Options{})
		wantHidden(t, err)
		if !errors.Is(err, syscall.EACCES) {
			t.Errorf("%v has lost its number", err)
		}

		t.Setenv("AWS_ENDPOINT_URL_STS", f.url)
		f.before = func(w http.ResponseWriter, r *http.Request) bool {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, "<R><Error><Code>No</Code><Message>%s</Message></Error></R>",
				strings.Repeat(r.Header.Get("X-Amz-Security-Token")+" ", 100))
			return true
		}
		_, err = Open(t.Context(), "s3://bucket/a?identity=profile&profile=role&endpoint="+f.url, Options{})
		wantHidden(t, err)
	})
}

// The message has only the end of a long line, which must not begin inside of a secret.
func TestProgramRepeatsSecrets(t *testing.T) {
	secret := strings.Repeat("Qq", 300)
	t.Setenv("VAULT_TOKEN", secret)
	for _, script := range []string{"echo refused " + secret + " >&2; exit 1", "echo " + secret} {
		installProgram(t, script)
		_, err := Open(t.Context(), "exec:test", Options{})
		wantHidden(t, err)
	}
}

func TestS3UnknownAuthority(t *testing.T) {
	f := newFakeS3(t)
	server := httptest.NewTLSServer(f)
	defer server.Close()
	_, err := Open(t.Context(), "s3://bucket/a?endpoint="+server.URL, Options{})
	if err == nil || !strings.HasSuffix(err.Error(), "AWS_CA_BUNDLE") { // a repetition would add its count
		t.Errorf("the error is %v", err)
	}
}
