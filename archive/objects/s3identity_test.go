// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// issuer is a mock of STS and of the metadata services, beside the bucket of a fakeS3.
type issuer struct {
	dir    string
	asked  atomic.Int32
	isDown atomic.Bool
}

// newIssuer points the endpoints of all services at the mock.
func newIssuer(t *testing.T, f *fakeS3) *issuer {
	m := &issuer{dir: t.TempDir()}
	config := strings.ReplaceAll(`
[profile process]
credential_process = touch DIR/ran; echo '{"Version": 1, "AccessKeyId": "PROCESS", "SecretAccessKey": "s"}'
[profile failing]
credential_process = echo hidden; echo the vault is sealed >&2; exit 3
[profile garbled]
credential_process = echo '{"SecretAccessKey": "s", "AccessKeyId": "a", "Expiration": "hidden"}'
[profile role]
role_arn = one
source_profile = process
[profile chain]
role_arn = two
source_profile = role
[profile settings]
role_arn = one
source_profile = process
external_id = outside
role_session_name = night
duration_seconds = 1800
[profile machine]
role_arn = three
credential_source = Ec2InstanceMetadata
[profile web]
role_arn = four
web_identity_token_file = DIR/token
[profile ping]
role_arn = one
source_profile = pong
[profile pong]
role_arn = one
source_profile = ping
`, "DIR", m.dir)
	for name, text := range map[string]string{"config": config, "token": "TOKEN\n"} {
		if err := os.WriteFile(filepath.Join(m.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, value := range map[string]string{
		"CONFIG_FILE": m.dir + "/config", "ACCESS_KEY_ID": "", "ENDPOINT_URL_STS": f.url + "/sts",
		"EC2_METADATA_SERVICE_ENDPOINT": f.url, "CONTAINER_CREDENTIALS_FULL_URI": f.url + "/container",
		"CONTAINER_AUTHORIZATION_TOKEN_FILE": m.dir + "/token", "WEB_IDENTITY_TOKEN_FILE": m.dir + "/token",
		"ROLE_ARN": "five",
	} {
		t.Setenv("AWS_"+name, value)
	}
	f.before = m.serve
	return m
}

func (m *issuer) serve(w http.ResponseWriter, r *http.Request) bool {
	if strings.HasPrefix(r.URL.Path, "/bucket") {
		return false
	}
	m.asked.Add(1)
	expires := time.Now().Add(time.Hour).Format(time.RFC3339)
	const keys = `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "s", "Token": "t", "Expiration": %q}`
	switch path, hasToken := r.URL.Path, r.Header.Get("X-Aws-Ec2-Metadata-Token") == "session"; {
	case m.isDown.Load():
		w.WriteHeader(500)
	case path == "/sts":
		_, signer, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		signer, _, _ = strings.Cut(signer, "/")
		fmt.Fprintf(w, "<R><%sResult><Credentials><AccessKeyId>%s-%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>"+
			"<SessionToken>t</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></R>",
			r.FormValue("Action"), signer+r.FormValue("WebIdentityToken"), r.FormValue("RoleArn"), expires)
	case path == "/container" && r.Header.Get("Authorization") == "TOKEN":
		fmt.Fprintf(w, keys, "CONTAINER", expires)
	case path == "/latest/api/token" && r.Method == "PUT":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
		fmt.Fprint(w, "session")
	case path == "/latest/meta-data/iam/security-credentials/" && hasToken:
		fmt.Fprint(w, "archiver\n")
	case path == "/latest/meta-data/iam/security-credentials/archiver" && hasToken:
		fmt.Fprintf(w, keys, "INSTANCE", expires)
	default:
		w.WriteHeader(401)
	}
	return true
}

// withIssuer runs a test whose connections are all pipes to the mock, whatever their address.
func withIssuer(t *testing.T, test func(*testing.T, *fakeS3, *issuer)) {
	inFakeTime(t, func(t *testing.T, f *fakeS3, _ Store) { test(t, f, newIssuer(t, f)) })
}

func TestS3Identities(t *testing.T) {
	withIssuer(t, func(t *testing.T, f *fakeS3, _ *issuer) {
		for options, key := range map[string]string{
			"instance": "INSTANCE", "container": "CONTAINER", "web": "TOKEN-five",
			"profile&profile=process": "PROCESS", "profile&profile=chain": "PROCESS-one-two",
			"profile&profile=machine": "INSTANCE-three", "profile&profile=web": "TOKEN-four",
		} {
			f.open(t, "&identity="+options)
			if signer := f.signer(); !strings.Contains(signer, "="+key+"/") ||
				strings.Contains(signer, "x-amz-security-token") == (key == "PROCESS") {
				t.Errorf("%s: %s", options, signer)
			}
		}
	})
}

func TestS3RoleSettings(t *testing.T) {
	withIssuer(t, func(t *testing.T, f *fakeS3, m *issuer) {
		var got atomic.Value
		f.before = func(w http.ResponseWriter, r *http.Request) bool {
			if strings.HasPrefix(r.URL.Path, "/sts") {
				got.Store(fmt.Sprintf("%s,%s,%s",
					r.FormValue("RoleSessionName"), r.FormValue("DurationSeconds"), r.FormValue("ExternalId")))
			}
			return m.serve(w, r)
		}
		for name, want := range map[string]string{
			"settings": "night,1800,outside", "role": "scoutfs-archive,3600,", "web": "scoutfs-archive,,",
		} {
			f.open(t, "&identity=profile&profile="+name)
			if got.Load() != want {
				t.Errorf("%s: STS got %q, want %q", name, got.Load(), want)
			}
		}
	})
}

// TestS3IdentityBadAnswers: only a busy source is asked again, and its error is one line without
// secrets.
func TestS3IdentityBadAnswers(t *testing.T) {
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{200, "", "no credentials"},
		{200, "null", "RFC 3339"},
		{200, "<R></R>", "no credentials"},
		{200, `{"AccessKeyId": "a", "SecretAccessKey": "s", "Expiration": "hidden"}`, "no credentials"},
		{500, "hidden\n", "answers HTTP 500"},
		{403, "<R><Error><Code>Denied</Code><Message>no</Message></Error></R>", `answers "Denied: no"`},
	} {
		withIssuer(t, func(t *testing.T, f *fakeS3, m *issuer) {
			var asked atomic.Int32
			f.before = func(w http.ResponseWriter, r *http.Request) bool {
				if r.Method == "PUT" || strings.HasSuffix(r.URL.Path, "/security-credentials/") {
					return m.serve(w, r)
				}
				asked.Add(1)
				w.WriteHeader(c.status)
				fmt.Fprint(w, c.body)
				return true
			}
			for _, kind := range []string{"instance", "container", "web", "profile&profile=role"} {
				_, err := Open(t.Context(), "s3://bucket?endpoint="+f.url+"&identity="+kind, Options{})
				said := fmt.Sprint(err)
				attempts := int32(1)
				if c.status == 500 {
					attempts = 3
				}
				if n := asked.Swap(0); n != attempts || !strings.Contains(said, c.want) ||
					strings.Contains(said, "hidden") || strings.Contains(said, "\n") {
					t.Errorf("%s answers %q: %d requests, %v", kind, c.body, n, err)
				}
			}
		})
	}
}

// TestS3NoIdentityUnasked: without the option, no program runs and no service is asked.
func TestS3NoIdentityUnasked(t *testing.T) {
	withIssuer(t, func(t *testing.T, f *fakeS3, m *issuer) {
		t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
		_, err := Open(t.Context(), "s3://bucket?identity=instance&endpoint="+f.url, Options{})
		if err == nil || !strings.Contains(err.Error(), "AWS_EC2_METADATA_DISABLED") {
			t.Error(err)
		}
		t.Setenv("AWS_EC2_METADATA_DISABLED", "")
		for options, want := range map[string]string{
			"": "no credentials", "&profile=process": "identity=profile", "&profile=machine": "identity=profile",
			"&profile=web": "identity=profile", "&identity=/bin/true": "must be",
			"&identity=profile": "has no role_arn", "&identity=profile&profile=failing": "the vault is sealed",
			"&identity=profile&profile=garbled": "RFC 3339", "&identity=profile&profile=ping": "more than 5 profiles",
		} {
			_, err := Open(t.Context(), "s3://bucket?endpoint="+f.url+options, Options{})
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
				t.Errorf("%s: %v", options, err)
			}
		}
		if _, err := os.Stat(m.dir + "/ran"); err == nil || m.asked.Load() > 0 {
			t.Errorf("the program has run (%v), or the services had %d requests", err, m.asked.Load())
		}
	})
}

// TestS3IdentityRenewal: credentials are renewed before they expire, and outlast a short outage.
func TestS3IdentityRenewal(t *testing.T) {
	withIssuer(t, func(t *testing.T, f *fakeS3, m *issuer) {
		s := f.open(t, "&identity=container")
		for i, c := range []struct {
			minutes       time.Duration
			isDown, fails bool
			asked         int32
		}{{54, false, false, 1}, {2, false, false, 2}, {56, true, false, 5}, {5, true, true, 8}, {1, false, false, 9}} {
			time.Sleep(c.minutes * time.Minute)
			m.isDown.Store(c.isDown)
			_, err := s.Stat(t.Context(), Marker, Options{})
			if (err != nil) != c.fails || m.asked.Load() != c.asked {
				t.Errorf("step %d: %d requests, %v", i, m.asked.Load(), err)
			}
		}
	})
}

// TestSTSEndpoint: the region of an address cannot choose the server that gets the host's token.
func TestSTSEndpoint(t *testing.T) {
	for region, want := range map[string]string{
		"eu-west-1": "https://sts.eu-west-1.amazonaws.com", "example.invalid/": "", "s3": "",
		"cn-north-1": "https://sts.cn-north-1.amazonaws.com.cn",
	} {
		got, err := (&identity{region: region}).stsEndpoint(t.Context(), nil)
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%s: %q, %v", region, got, err)
		}
	}
}

func TestS3InstanceKeysOutlastAnOutage(t *testing.T) {
	withIssuer(t, func(t *testing.T, f *fakeS3, m *issuer) {
		s := f.open(t, "&identity=instance")
		m.isDown.Store(true)
		time.Sleep(3 * time.Hour)
		_, err := s.Stat(t.Context(), Marker, Options{})
		mustDo(t, err)
		m.isDown.Store(false)
		f.before = func(w http.ResponseWriter, r *http.Request) bool {
			if !strings.HasSuffix(r.URL.Path, "/archiver") {
				return m.serve(w, r)
			}
			fmt.Fprint(w, `{"Code": "Success", "AccessKeyId": "EXPIRED", "SecretAccessKey": "s",
				"Expiration": "1999-01-01T00:00:00Z"}`)
			return true
		}
		time.Sleep(2 * renewalTime)
		_, err = s.Stat(t.Context(), Marker, Options{})
		if signer := f.signer(); err != nil || !strings.Contains(signer, "=EXPIRED/") {
			t.Errorf("%s: %v", signer, err)
		}
	})
}
