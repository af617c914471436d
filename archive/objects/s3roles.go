// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"cmp"
	"context"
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
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"scoutfs/base/secrets"
	"scoutfs/base/text"
)

// issuerClient carries the requests of the SDK's providers. Alone they would read an answer of any
// length, and quote it in their errors.
type issuerClient struct{ web *http.Client }

func (c issuerClient) Do(r *http.Request) (*http.Response, error) {
	response, err := c.web.Do(r)
	if err != nil {
		return nil, err
	}
	b, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	response.Body.Close()
	response.Body = io.NopCloser(bytes.NewReader(b))
	var refusal struct {
		Error struct{ Code, Message string }
	}
	switch {
	case err != nil:
		return nil, err
	case string(bytes.TrimSpace(b)) == "null": // the provider for containers would panic
		return nil, issuerError{errNoKeys, false}
	case response.StatusCode == http.StatusOK:
		return response, nil
	}
	err = fmt.Errorf("%s answers HTTP %d", r.URL.Host, response.StatusCode)
	if xml.Unmarshal(b, &refusal) == nil && refusal.Error.Code != "" {
		err = fmt.Errorf("%s answers %.300q", r.URL.Host, secrets.Hide(refusal.Error.Code+": "+refusal.Error.Message))
	}
	_, isThrottled := retry.DefaultThrottleErrorCodes[refusal.Error.Code]
	isBusy := response.StatusCode >= http.StatusInternalServerError || response.StatusCode == http.StatusTooManyRequests
	return nil, issuerError{err, isBusy || isThrottled || refusal.Error.Code == "IDPCommunicationError"}
}

// issuerError is an answer without credentials.
type issuerError struct {
	error
	isTemporary bool
}

// RetryableError is for the SDK, which would take each error of a client for a broken connection.
func (e issuerError) RetryableError() bool { return e.isTemporary }

// issuerRetryer makes the SDK's three attempts, with short pauses because recalls wait for them.
func issuerRetryer() aws.Retryer {
	return retry.AddWithMaxBackoffDelay(retry.NewStandard(), time.Second)
}

// localClient reaches the services of this machine past any proxy.
func (id *identity) localClient() issuerClient {
	direct := id.web.Transport.(*http.Transport).Clone()
	direct.Proxy = nil
	direct.DisableKeepAlives = true
	return issuerClient{&http.Client{Transport: direct, CheckRedirect: id.web.CheckRedirect}}
}

// ask shortens the error of a provider, and drops that of its decoder.
func ask(ctx context.Context, provider aws.CredentialsProvider) (aws.Credentials, error) {
	c, err := provider.Retrieve(ctx)
	if failure, ok := errors.AsType[*smithyhttp.RequestSendError](err); ok {
		return c, failure.Err
	}
	_, isGarbled := errors.AsType[*smithy.DeserializationError](err)
	if _, isBadTime := errors.AsType[*time.ParseError](err); isGarbled || isBadTime {
		return c, errNoKeys
	}
	return c, err
}

var regionName = regexp.MustCompile(`^[a-z]+(-[a-z]+)+-\d+$`)

// stsEndpoint never returns the endpoint of the address, which must not get the token of the host.
func (id *identity) stsEndpoint(ctx context.Context, p profile) (string, error) {
	if endpoint, err := p.endpoint("sts"); endpoint != "" || err != nil {
		return endpoint, err
	}
	if !regionName.MatchString(id.region) {
		return "", errors.New("the region is not one of AWS: correct it, or set AWS_ENDPOINT_URL_STS")
	}
	endpoint, err := sts.NewDefaultEndpointResolverV2().ResolveEndpoint(ctx, sts.EndpointParameters{
		Region:  &id.region,
		UseFIPS: new(p.isOn("use_fips_endpoint")), UseDualStack: new(p.isOn("use_dualstack_endpoint")),
	})
	return endpoint.URI.String(), err
}

// assumeRole asks STS for the role of a profile, with its web identity or otherwise as source.
func (id *identity) assumeRole(ctx context.Context, p profile, source aws.Credentials) (c aws.Credentials, _ error) {
	noteSecrets(source)
	endpoint, err := id.stsEndpoint(ctx, p)
	if err != nil {
		return c, err
	}
	seconds, err := strconv.ParseUint(cmp.Or(p["duration_seconds"], "0"), 10, 31)
	if err != nil {
		return c, fmt.Errorf("assume the role %s: duration_seconds must be a number", p["role_arn"])
	}
	duration := time.Duration(seconds) * time.Second
	session := cmp.Or(p["role_session_name"], "scoutfs-archive")
	client := sts.New(sts.Options{
		Region: id.region, BaseEndpoint: &endpoint, HTTPClient: issuerClient{id.web}, Retryer: issuerRetryer(),
		Credentials: credentials.StaticCredentialsProvider{Value: source},
	})
	var provider aws.CredentialsProvider
	if file := p["web_identity_token_file"]; file != "" {
		provider = stscreds.NewWebIdentityRoleProvider(client, p["role_arn"], tokenFile(file),
			func(o *stscreds.WebIdentityRoleOptions) {
				o.RoleSessionName = session
				o.Duration = duration
			})
	} else {
		provider = stscreds.NewAssumeRoleProvider(client, p["role_arn"], func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName = session
			o.Duration = cmp.Or(duration, time.Hour) // the default of STS; that of the SDK is 15 minutes
			if external := p["external_id"]; external != "" {
				o.ExternalID = &external
			}
		})
	}
	if c, err = ask(ctx, provider); err != nil {
		return c, fmt.Errorf("assume the role %s: %w", p["role_arn"], err)
	}
	return c, nil
}

// tokenFile is the name of a file with a token, which may be followed by a newline.
type tokenFile string

func (f tokenFile) GetIdentityToken() ([]byte, error) {
	b, err := text.ReadFile(string(f), text.MaxConfig)
	b = bytes.TrimSpace(b)
	secrets.Add(time.Now(), string(b))
	return b, err
}

// ofInstance asks the metadata service of EC2, in version 2 of its protocol.
func (id *identity) ofInstance(ctx context.Context, p profile) (c aws.Credentials, _ error) {
	if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		return c, errors.New("AWS_EC2_METADATA_DISABLED forbids this host to ask the metadata service")
	}
	client := imds.New(imds.Options{
		Endpoint: p.setting("ec2_metadata_service_endpoint"), EndpointMode: p.metadataMode(),
		HTTPClient: id.localClient(), Retryer: issuerRetryer(),
		EnableFallback: aws.FalseTernary, DisableDefaultTimeout: true,
	})
	return ask(ctx, ec2rolecreds.New(func(o *ec2rolecreds.Options) { o.Client = client }))
}

func (p profile) metadataMode() imds.EndpointModeState {
	if strings.EqualFold(p.setting("ec2_metadata_service_endpoint_mode"), "IPv6") {
		return imds.EndpointModeStateIPv6
	}
	return imds.EndpointModeStateIPv4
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
	token := []byte(os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN"))
	if file := os.Getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"); file != "" {
		if token, err = tokenFile(file).GetIdentityToken(); err != nil {
			return c, err
		}
	}
	return ask(ctx, endpointcreds.New(address, func(o *endpointcreds.Options) {
		o.HTTPClient = id.localClient()
		o.Retryer = issuerRetryer()
		o.AuthorizationToken = string(token)
	}))
}
