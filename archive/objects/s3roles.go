// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"scoutfs/internal/base/text"
)

// issued is credentials as programs, metadata services and STS write them.
type issued struct {
	AccessKeyID                          string `xml:"AccessKeyId"`
	SecretAccessKey, SessionToken, Token string
	Expiration                           time.Time
}

func (i issued) credentials() aws.Credentials {
	return aws.Credentials{
		AccessKeyID: i.AccessKeyID, SecretAccessKey: i.SecretAccessKey, SessionToken: cmp.Or(i.SessionToken, i.Token),
		Expires: i.Expiration,
	}
}

// errNoKeys does not have the error of a decoder, which may quote a secret.
var errNoKeys = errors.New("the answer must have AccessKeyId, SecretAccessKey, and any Expiration as in RFC 3339")

func decodeCredentials(b []byte) (aws.Credentials, error) {
	var i issued
	if json.Unmarshal(b, &i) != nil || i.AccessKeyID == "" || i.SecretAccessKey == "" {
		return aws.Credentials{}, errNoKeys
	}
	return i.credentials(), nil
}

// send returns the body of the answer to a request.
func send(web *http.Client, r *http.Request) ([]byte, error) {
	response, err := web.Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	if err != nil || response.StatusCode == http.StatusOK {
		return b, err
	}
	var refusal struct {
		Error struct{ Code, Message string }
	}
	if xml.Unmarshal(b, &refusal) == nil && refusal.Error.Code != "" {
		return nil, fmt.Errorf("%s answers %.300q", r.URL.Host, refusal.Error.Code+": "+refusal.Error.Message)
	}
	return nil, fmt.Errorf("%s answers HTTP %d", r.URL.Host, response.StatusCode)
}

var regionName = regexp.MustCompile(`^[a-z]+(-[a-z]+)+-\d+$`)

// stsEndpoint never returns the endpoint of the address, which must not get the token of the host.
func (id *identity) stsEndpoint(p profile) (string, error) {
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"), p["endpoint_url"])
	switch {
	case endpoint != "":
		return endpoint, nil
	case !regionName.MatchString(id.region):
		return "", errors.New("the region is not one of AWS: correct it, or set AWS_ENDPOINT_URL_STS")
	case strings.HasPrefix(id.region, "cn-"):
		return "https://sts." + id.region + ".amazonaws.com.cn", nil
	}
	return "https://sts." + id.region + ".amazonaws.com", nil
}

// assumeRole asks STS for the role of a profile, with its web identity or otherwise as source.
func (id *identity) assumeRole(ctx context.Context, p profile, source aws.Credentials) (c aws.Credentials, _ error) {
	endpoint, err := id.stsEndpoint(p)
	if err != nil {
		return c, err
	}
	form := url.Values{
		"Action": {"AssumeRole"}, "Version": {"2011-06-15"}, "RoleArn": {p["role_arn"]},
		"RoleSessionName": {cmp.Or(p["role_session_name"], "scoutfs-archive")},
	}
	for name, setting := range map[string]string{"ExternalId": "external_id", "DurationSeconds": "duration_seconds"} {
		if p[setting] != "" {
			form.Set(name, p[setting])
		}
	}
	if file := p["web_identity_token_file"]; file != "" {
		token, err := readToken(file)
		if err != nil {
			return c, err
		}
		form.Set("Action", "AssumeRoleWithWebIdentity")
		form.Set("WebIdentityToken", token)
	}
	body := form.Encode()
	r, err := http.NewRequestWithContext(ctx, "POST", endpoint, strings.NewReader(body))
	if err != nil {
		return c, err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if sum := sha256.Sum256([]byte(body)); source.HasKeys() {
		err := v4.NewSigner().SignHTTP(ctx, source, r, hex.EncodeToString(sum[:]), "sts", id.region, time.Now())
		if err != nil {
			return c, err
		}
	}
	b, err := send(id.web, r)
	if err != nil {
		return c, fmt.Errorf("assume the role %s: %w", p["role_arn"], err)
	}
	var answer struct {
		Role *issued `xml:"AssumeRoleResult>Credentials"`
		Web  *issued `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
	}
	if xml.Unmarshal(b, &answer) != nil || answer.Role == nil && answer.Web == nil {
		return c, errNoKeys
	}
	return cmp.Or(answer.Role, answer.Web).credentials(), nil
}

func readToken(file string) (string, error) {
	b, err := text.ReadFile(file, text.MaxConfig)
	return strings.TrimSpace(string(b)), err
}

// askLocal sends a request with one header to a service of this machine, past any proxy.
func (id *identity) askLocal(ctx context.Context, method, address, header, value string) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, address, nil)
	if err != nil {
		return nil, err
	}
	if value != "" {
		r.Header.Set(header, value)
	}
	web, direct := *id.web, id.web.Transport.(*http.Transport).Clone()
	direct.Proxy, direct.DisableKeepAlives, web.Transport = nil, true, direct
	return send(&web, r)
}

// ofInstance asks the metadata service of EC2, in version 2 of its protocol.
func (id *identity) ofInstance(ctx context.Context, p profile) (c aws.Credentials, _ error) {
	if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		return c, errors.New("AWS_EC2_METADATA_DISABLED forbids this host to ask the metadata service")
	}
	base := strings.TrimSuffix(cmp.Or(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"),
		p["ec2_metadata_service_endpoint"], "http://169.254.169.254"), "/")
	token, err := id.askLocal(ctx, "PUT", base+"/latest/api/token", "X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
	if err != nil {
		return c, err
	}
	const roles, header = "/latest/meta-data/iam/security-credentials/", "X-Aws-Ec2-Metadata-Token"
	b, err := id.askLocal(ctx, "GET", base+roles, header, string(token))
	if err != nil {
		return c, fmt.Errorf("find the role of the instance: %w", err)
	}
	role, _, _ := strings.Cut(strings.TrimSpace(string(b)), "\n")
	if b, err = id.askLocal(ctx, "GET", base+roles+role, header, string(token)); err != nil {
		return c, err
	}
	return decodeCredentials(b)
}

// containerHosts are the addresses at which ECS and EKS serve credentials.
var containerHosts = []string{"169.254.170.2", "169.254.170.23", "fd00:ec2::23"}

// ofContainer asks the service that the runtime of a container names in the environment.
func (id *identity) ofContainer(ctx context.Context) (c aws.Credentials, _ error) {
	address := os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")
	if path := os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"); path != "" {
		address = "http://" + containerHosts[0] + path
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return c, errors.New("set AWS_CONTAINER_CREDENTIALS_RELATIVE_URI or AWS_CONTAINER_CREDENTIALS_FULL_URI")
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	if u.Scheme != "https" && !ip.IsLoopback() && u.Hostname() != "localhost" &&
		!slices.Contains(containerHosts, u.Hostname()) {
		return c, errors.New("AWS_CONTAINER_CREDENTIALS_FULL_URI must use https for another machine")
	}
	token := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN")
	if file := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" {
		if token, err = readToken(file); err != nil {
			return c, err
		}
	}
	b, err := id.askLocal(ctx, "GET", address, "Authorization", token)
	if err != nil {
		return c, err
	}
	return decodeCredentials(b)
}
