// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"scoutfs/base/secrets"
	"scoutfs/base/text"
)

// profile is the settings of one profile in the files of AWS. Those of its section of services have
// names such as s3.endpoint_url.
type profile map[string]string

// hasServices is set in a profile whose section of services was found.
const hasServices = "[services]"

// readProfile reads ~/.aws/config and ~/.aws/credentials, or the files that the environment names.
// Files that are not there are empty.
func readProfile(name string) (profile, error) {
	home := os.Getenv("HOME")
	if u, err := user.Current(); home == "" && err == nil {
		home = u.HomeDir // services have no HOME
	}
	config := cmp.Or(os.Getenv("AWS_CONFIG_FILE"), filepath.Join(home, ".aws/config"))
	credentials := cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(home, ".aws/credentials"))
	p := profile{}
	set := func(key, value string) { p[key] = value }
	if err := readSections(config, set, "profile "+name, name); err != nil {
		return nil, err
	}
	if err := readSections(credentials, set, name); err != nil || p["services"] == "" {
		return p, err
	}
	service := ""
	return p, readSections(config, func(key, value string) {
		p[hasServices] = "true"
		if value == "" {
			service = key
		} else {
			p[service+"."+key] = value
		}
	}, "services "+p["services"])
}

// readSections passes on the settings of the sections with these names, whatever their indentation.
func readSections(path string, set func(key, value string), sections ...string) error {
	b, err := text.ReadFile(path, text.MaxConfig)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	b, err = text.Decode(b)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	in := false
	for line := range strings.Lines(string(b)) {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "["); ok {
			name, _, _ = strings.Cut(name, "]")
			in = slices.Contains(sections, strings.Join(strings.Fields(name), " "))
		} else if key, value, ok := strings.Cut(line, "="); ok && in && !strings.HasPrefix(line, "#") &&
			!strings.HasPrefix(line, ";") {
			set(strings.ToLower(strings.TrimSpace(key)), strings.TrimSpace(value))
		}
	}
	return nil
}

// setting returns a setting of the profile, unless the environment overrides it.
func (p profile) setting(name string) string {
	return cmp.Or(os.Getenv("AWS_"+strings.ToUpper(name)), p[name])
}

func (p profile) isOn(name string) bool { return strings.EqualFold(p.setting(name), "true") }

// endpoint returns the server that this host names for a service, or "" for AWS.
func (p profile) endpoint(service string) (string, error) {
	endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_"+strings.ToUpper(service)), os.Getenv("AWS_ENDPOINT_URL"),
		p[service+".endpoint_url"], p["endpoint_url"])
	if endpoint == "" && p["services"] != "" && p[hasServices] == "" {
		return "", fmt.Errorf("the profile names the section [services %s]: add it to ~/.aws/config", p["services"])
	}
	return endpoint, nil
}

// keys are the credentials of one profile, or those of the environment. They are read again every
// few minutes, so that they can be changed under a running archiver. No server is asked for
// credentials.
type keys struct {
	profile string // "": the environment first
	mu      sync.Mutex
	last    aws.Credentials // guarded by mu
}

func (k *keys) Retrieve(context.Context) (aws.Credentials, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	c, err := k.read()
	if err != nil && k.last.HasKeys() {
		c, err = k.last, nil // the file is being written
	}
	c.CanExpire, c.Expires = true, time.Now().Add(5*time.Minute)
	k.last = c
	noteSecrets(c)
	return c, err
}

func (k *keys) read() (c aws.Credentials, err error) {
	if k.profile == "" {
		if c = environmentKeys(); c.HasKeys() {
			return c, nil
		}
	}
	name := cmp.Or(k.profile, os.Getenv("AWS_PROFILE"), "default")
	p, err := readProfile(name)
	if err != nil {
		return c, err
	}
	if c = p.keys(); !c.HasKeys() && p["role_arn"]+p["credential_process"] != "" {
		return c, fmt.Errorf("no credentials: the profile %q has a role or a credential_process, "+
			"so add identity=profile to the address", name)
	}
	if !c.HasKeys() {
		return c, fmt.Errorf("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "+
			"or put aws_access_key_id and aws_secret_access_key into the profile %q of ~/.aws/credentials", name)
	}
	return c, nil
}

// noteSecrets keeps credentials out of all messages.
func noteSecrets(c aws.Credentials) {
	secrets.Add(c.Expires, c.AccessKeyID, c.SecretAccessKey, c.SessionToken)
}

func environmentKeys() aws.Credentials {
	return aws.Credentials{
		AccessKeyID: os.Getenv("AWS_ACCESS_KEY_ID"), SecretAccessKey: os.Getenv("AWS_SECRET_ACCESS_KEY"),
		SessionToken: os.Getenv("AWS_SESSION_TOKEN"),
	}
}

func (p profile) keys() aws.Credentials {
	return aws.Credentials{
		AccessKeyID: p["aws_access_key_id"], SecretAccessKey: p["aws_secret_access_key"],
		SessionToken: p["aws_session_token"],
	}
}

// connect makes the client from the address, the environment and the files of AWS, in this order.
func (b *bucket) connect(ctx context.Context) error {
	a := b.s3Address
	p, err := readProfile(cmp.Or(a.profile, os.Getenv("AWS_PROFILE"), "default"))
	if err != nil {
		return err
	}
	if a.endpoint == "" {
		if a.endpoint, err = p.endpoint("s3"); err != nil {
			return err
		}
	}
	if err := a.checkEndpoint(); err != nil {
		return err
	}
	if a.endpoint == "" && !isClassOfAWS(a.class) {
		return fmt.Errorf("the address has a storage class that AWS lacks: give an endpoint, or choose one of %v",
			a.class.Values())
	}
	web, err := newHTTP(p.setting("ca_bundle"))
	if err != nil {
		return err
	}
	region := cmp.Or(a.region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), p["region"], "us-east-1")
	var source aws.CredentialsProvider = &keys{profile: a.profile}
	if a.identity != "" {
		source = &identity{kind: a.identity, profile: a.profile, region: region, web: web}
	}
	credentials := aws.NewCredentialsCache(source)
	if _, err := credentials.Retrieve(ctx); err != nil {
		return cause(ctx, cmp.Or(errors.Unwrap(err), err))
	}
	o := s3.Options{
		Region:                     region,
		Credentials:                credentials,
		HTTPClient:                 watchedClient{web, silence},
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired, // Put has its own
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
		Retryer:                    standardRetryer, // each request has an option that replaces it
	}
	o.APIOptions = append(o.APIOptions, plainRequests)
	if a.endpoint != "" {
		o.BaseEndpoint = &a.endpoint
	}
	// These two choose among the servers of AWS, and the SDK refuses them beside an endpoint.
	if a.endpoint == "" && p.isOn("use_fips_endpoint") {
		o.EndpointOptions.UseFIPSEndpoint = aws.FIPSEndpointStateEnabled
	}
	if a.endpoint == "" && p.isOn("use_dualstack_endpoint") {
		o.EndpointOptions.UseDualStackEndpoint = aws.DualStackEndpointStateEnabled
	}
	o.UsePathStyle, _ = strconv.ParseBool(cmp.Or(a.pathStyle, strconv.FormatBool(a.endpoint != "")))
	b.client = s3.New(o)
	b.bucketState = new(bucketState)
	return nil
}
