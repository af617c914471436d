// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
)

// TestS3Settings: each setting comes from the address, the environment or the files of AWS, in this
// order.
func TestS3Settings(t *testing.T) {
	f := newFakeS3(t)
	home := t.TempDir()
	for name, text := range map[string]string{
		"config": "[default]\nregion = file-1\nendpoint_url = " + f.url +
			"\n[profile other]\nregion=file-2\nendpoint_url = " + f.url + "\n",
		"credentials": "# comment\n[default]\naws_access_key_id = FILEKEY\naws_secret_access_key = filesecret\n\n" +
			"[other]\naws_access_key_id=OTHERKEY\naws_secret_access_key=othersecret\naws_session_token=othertoken\n",
	} {
		if err := os.MkdirAll(filepath.Join(home, ".aws"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(home, ".aws", name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ options, env, key, region string }{
		{"", "HOME=" + home, "FILEKEY", "file-1"},
		{"profile=other", "HOME=" + home, "OTHERKEY", "file-2"},
		{"profile=other&region=address-1", "HOME=" + home, "OTHERKEY", "address-1"},
		{"", "HOME=" + home + " AWS_PROFILE=other AWS_REGION=env-1", "OTHERKEY", "env-1"},
		{"", "HOME=" + home + " AWS_ACCESS_KEY_ID=ENVKEY AWS_SECRET_ACCESS_KEY=envsecret", "ENVKEY", "file-1"},
		{"profile=other", "HOME=" + home + " AWS_ACCESS_KEY_ID=ENVKEY AWS_SECRET_ACCESS_KEY=envsecret",
			"OTHERKEY", "file-2"},
		{"", "HOME=/none AWS_SHARED_CREDENTIALS_FILE=" + home + "/.aws/credentials AWS_ENDPOINT_URL_S3=" + f.url,
			"FILEKEY", "us-east-1"},
		{"", "HOME=/none AWS_ENDPOINT_URL_S3=" + f.url, "", ""},
		{"profile=none&endpoint=" + f.url, "HOME=" + home, "", ""},
	} {
		t.Run(c.options+" "+c.env, func(t *testing.T) {
			t.Setenv("AWS_ACCESS_KEY_ID", "")
			t.Setenv("AWS_SECRET_ACCESS_KEY", "")
			for _, e := range strings.Fields(c.env) {
				name, value, _ := strings.Cut(e, "=")
				t.Setenv(name, value)
			}
			_, err := Open(t.Context(), "s3://bucket?path-style=true&"+c.options, Options{})
			signer := f.signer()
			if c.key == "" {
				if err == nil || !strings.Contains(err.Error(), "no credentials") || signer != "" {
					t.Errorf("got the error %v, and a request with %q", err, signer)
				}
			} else if err != nil || !strings.Contains(signer, "="+c.key+"/") ||
				!strings.Contains(signer, "/"+c.region+"/s3/") {
				t.Errorf("%q, %v", signer, err)
			}
		})
	}
}

// TestProfileForms has files that release 0.3 accepts. If one lost its endpoint, the requests would
// go to AWS.
func TestProfileForms(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config")
	t.Setenv("AWS_CONFIG_FILE", file)
	for _, text := range []string{
		"[profile a]\ns3 =\n  endpoint_url = here\n",
		"[a]\nendpoint_url = here\n",
		"\ufeff[profile a]\r\nendpoint_url = here\r\n",
		"[profile a]\nretry_mode = legacy\nendpoint_url = here\n",
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if p, err := readProfile("a"); err != nil || p["endpoint_url"] != "here" {
			t.Errorf("%q: %v, %v", text, p, err)
		}
	}
}

// TestS3ChangedKeys: credentials may change under a running program; a file that is being written
// does no harm.
func TestS3ChangedKeys(t *testing.T) {
	file := filepath.Join(t.TempDir(), "credentials")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	k := &keys{profile: "a"}
	for _, c := range []struct{ text, key string }{
		{"[a]\naws_access_key_id=ONE\naws_secret_access_key=1", "ONE"},
		{"[a]\naws_access_key_id=TWO", "ONE"},
		{"[a]\naws_access_key_id=TWO\naws_secret_access_key=2", "TWO"},
	} {
		if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := k.Retrieve(t.Context())
		if err != nil || got.AccessKeyID != c.key || !got.CanExpire || time.Until(got.Expires) > time.Hour {
			t.Errorf("%q: %s, %v", c.text, got.AccessKeyID, err)
		}
	}
}

// TestS3TLS: a server with a certificate of a site's own.
func TestS3TLS(t *testing.T) {
	f := newFakeS3(t)
	server := httptest.NewTLSServer(f)
	defer server.Close()
	f.url = server.URL
	file := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CA_BUNDLE", file)
	s := f.open(t, "")
	put(t, s, Marker, nil)
	put(t, s, "a", content(1, largeSize))
	if len(get(t, s, "a", 0, -1)) != largeSize {
		t.Error("other content came back")
	}
}

// TestAddresses: bad addresses are refused in words, and without what may be a secret.
func TestAddresses(t *testing.T) {
	for _, address := range []string{
		"s3://", "s3:///prefix", "s3://user:hidden@bucket/", "s3://bucket?secret=hidden",
		"s3://bucket?endpoint=http://user:hidden@host", "s3://bucket?endpoint=hidden",
		"s3://bucket/a//b", "s3://bucket/../b", "s3://bucket?class=hidden", "s3://bucket?region=a&region=hidden",
		"s3://bucket?path-style=hidden",
		"s3://bucket:hidden/", "s3://bucket#hidden", "s3://bucket?%hidden", "s3://buck et:hidden@",
		"gs://hidden", "S3://hidden", "/no/such/directory", "/dev/null",
	} {
		s, err := Open(t.Context(), address, Options{})
		if err == nil || s != nil || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: %v, %v", address, s, err)
		}
	}
	a, err := parseAddress("s3://bucket/a/b/?endpoint=https://host:1&region=r&class=GLACIER_IR")
	if err != nil || a.String() != "s3://bucket/a/b?class=GLACIER_IR&endpoint=https://host:1&region=r" {
		t.Errorf("%v, %v", &a, err)
	}
}

// TestProfileEndpoints sends no request: it only looks at the servers that a profile chooses.
func TestProfileEndpoints(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config")
	t.Setenv("AWS_CONFIG_FILE", file)
	mustDo(t, os.WriteFile(file, []byte(`
[services site]
s3 =
  endpoint_url = http://127.0.0.1:1
sts =
  endpoint_url = http://127.0.0.1:2
sqs =
  endpoint_url = http://127.0.0.1:3
[profile site]
services = site
endpoint_url = http://127.0.0.1:4
use_fips_endpoint = true
[profile typo]
services = sight
[profile variants]
use_fips_endpoint = true
use_dualstack_endpoint = True
ec2_metadata_service_endpoint_mode = IPv6
`), 0o600))
	for name, want := range map[string][2]string{
		"site":     {"http://127.0.0.1:1", "http://127.0.0.1:2"},
		"variants": {"", "https://sts-fips.us-east-1.api.aws"},
	} {
		t.Setenv("AWS_PROFILE", name)
		var b bucket
		mustDo(t, b.connect(t.Context()))
		p, err := readProfile(name)
		mustDo(t, err)
		sts, err := (&identity{region: "us-east-1"}).stsEndpoint(t.Context(), p)
		o := b.client.Options()
		if got := [2]string{aws.ToString(o.BaseEndpoint), sts}; got != want || err != nil {
			t.Errorf("%s: %q, %v", name, got, err)
		}
		for variant, isOn := range map[string]bool{
			"FIPS":       o.EndpointOptions.UseFIPSEndpoint == aws.FIPSEndpointStateEnabled,
			"dual stack": o.EndpointOptions.UseDualStackEndpoint == aws.DualStackEndpointStateEnabled,
			"IPv6":       p.metadataMode() == imds.EndpointModeStateIPv6,
		} {
			if isOn != (name == "variants") {
				t.Errorf("%s: %s is %v", name, variant, isOn)
			}
		}
	}
	t.Setenv("AWS_PROFILE", "typo")
	wantFailure(t, new(bucket).connect(t.Context()), "[services sight]")
}
