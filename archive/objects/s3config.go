// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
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
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"scoutfs/internal/userinput"
)

// s3Address is what an address says, see parseAddress.
type s3Address struct {
	bucket, prefix            string
	endpoint, region, profile string
	class                     types.StorageClass
	pathStyle                 string // "", "true" or "false"
}

// parseAddress reads s3://BUCKET/PREFIX?OPTION=VALUE&… with the options endpoint, region, profile,
// class and path-style. No error repeats the address: people put secrets into it.
func parseAddress(address string) (a s3Address, err error) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.User != nil || u.Port() != "" || u.Fragment != "" {
		return a, errors.New("the address must be s3://BUCKET/PREFIX?endpoint=URL&region=REGION without user or " +
			"password: credentials come from the environment or ~/.aws/credentials")
	}
	a.bucket, a.prefix = u.Host, strings.Trim(u.Path, "/")
	if a.prefix != "" && (checkKey(a.prefix) != nil || len(a.prefix) > 1024-maxKey-1) {
		return a, errors.New("the prefix in the address is not valid")
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return a, errors.New("the options in the address are not valid: write them as NAME=VALUE&NAME=VALUE")
	}
	options := map[string]*string{
		"endpoint": &a.endpoint, "region": &a.region, "profile": &a.profile, "class": (*string)(&a.class),
		"path-style": &a.pathStyle,
	}
	for name, values := range query {
		option := options[name]
		if option == nil || len(values) != 1 {
			return a, fmt.Errorf("the address has an unknown or repeated option %q: there are endpoint, region, "+
				"profile, class and path-style", name)
		}
		*option = values[0]
	}
	if a.class != "" && !slices.Contains(a.class.Values(), a.class) {
		return a, fmt.Errorf("the address has an unknown storage class: there are %v", a.class.Values())
	}
	if _, err := strconv.ParseBool(cmp.Or(a.pathStyle, "true")); err != nil {
		return a, errors.New("path-style in the address must be true or false")
	}
	return a, a.checkEndpoint()
}

func (a *s3Address) checkEndpoint() error {
	if a.endpoint == "" {
		return nil
	}
	u, err := url.Parse(a.endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return errors.New("the endpoint must be http://HOST:PORT or https://HOST:PORT without user or password")
	}
	return nil
}

func (a *s3Address) String() string {
	q := url.Values{}
	for name, value := range map[string]string{
		"endpoint": a.endpoint, "region": a.region, "profile": a.profile, "class": string(a.class),
		"path-style": a.pathStyle,
	} {
		if value != "" {
			q.Set(name, value)
		}
	}
	u := url.URL{
		Scheme: "s3", Host: a.bucket, Path: a.prefix,
		RawQuery: strings.NewReplacer("%3A", ":", "%2F", "/").Replace(q.Encode()),
	}
	return u.String()
}

// profile is the settings of one profile in the files of AWS.
type profile map[string]string

// readProfile reads ~/.aws/config and ~/.aws/credentials, or the files that the environment names.
// Files that are not there are empty.
func readProfile(name string) (profile, error) {
	home := os.Getenv("HOME")
	if u, err := user.Current(); home == "" && err == nil {
		home = u.HomeDir // services have no HOME
	}
	p := profile{}
	for _, f := range []struct{ path, section string }{
		{cmp.Or(os.Getenv("AWS_CONFIG_FILE"), filepath.Join(home, ".aws/config")), "profile " + name},
		{cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), filepath.Join(home, ".aws/credentials")), name},
	} {
		if err := p.read(f.path, f.section, name); err != nil && !errors.Is(err, os.ErrNotExist) {
			return nil, err
		}
	}
	return p, nil
}

// read adds the settings of the sections with these names.
func (p profile) read(path string, sections ...string) error {
	b, err := userinput.ReadFile(path, userinput.MaxConfig)
	if err != nil {
		return err
	}
	in := false
	for line := range strings.Lines(string(userinput.Text(b))) {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "["); ok {
			name, _, _ = strings.Cut(name, "]")
			in = slices.Contains(sections, strings.Join(strings.Fields(name), " "))
		} else if key, value, ok := strings.Cut(line, "="); ok && in && !strings.HasPrefix(line, "#") &&
			!strings.HasPrefix(line, ";") {
			p[strings.ToLower(strings.TrimSpace(key))] = strings.TrimSpace(value)
		}
	}
	return nil
}

// keys are the credentials of one profile, or those of the environment. They are read again every
// few minutes, so that they can be changed under a running archiver. No server is asked for
// credentials.
type keys struct {
	profile string // "": the environment first
	mu      sync.Mutex
	last    aws.Credentials // +checklocks:mu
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
	return c, err
}

func (k *keys) read() (c aws.Credentials, err error) {
	if k.profile == "" {
		c = aws.Credentials{
			AccessKeyID: os.Getenv("AWS_ACCESS_KEY_ID"), SecretAccessKey: os.Getenv("AWS_SECRET_ACCESS_KEY"),
			SessionToken: os.Getenv("AWS_SESSION_TOKEN"), Source: "environment",
		}
		if c.HasKeys() {
			return c, nil
		}
	}
	name := cmp.Or(k.profile, os.Getenv("AWS_PROFILE"), "default")
	p, err := readProfile(name)
	if err != nil {
		return c, err
	}
	c = aws.Credentials{
		AccessKeyID: p["aws_access_key_id"], SecretAccessKey: p["aws_secret_access_key"],
		SessionToken: p["aws_session_token"], Source: "profile " + name,
	}
	if !c.HasKeys() {
		return c, fmt.Errorf("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "+
			"or put aws_access_key_id and aws_secret_access_key into the profile %q of ~/.aws/credentials", name)
	}
	return c, nil
}

// connect makes the client from the address, the environment and the files of AWS, in this order.
func (b *bucket) connect() error {
	a := b.s3Address
	k := &keys{profile: a.profile}
	if _, err := k.Retrieve(context.Background()); err != nil {
		return err
	}
	p, err := readProfile(cmp.Or(a.profile, os.Getenv("AWS_PROFILE"), "default"))
	if err != nil {
		return err
	}
	a.endpoint = cmp.Or(a.endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), p["endpoint_url"])
	if err := a.checkEndpoint(); err != nil {
		return err
	}
	web, err := newHTTP(cmp.Or(os.Getenv("AWS_CA_BUNDLE"), p["ca_bundle"]))
	if err != nil {
		return err
	}
	o := s3.Options{
		Region: cmp.Or(a.region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"),
			p["region"], "us-east-1"),
		Credentials:                aws.NewCredentialsCache(k),
		HTTPClient:                 watchedClient{web, silence},
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired, // Put has its own
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired,
		Retryer:                    standardRetryer, // each request has an option that replaces it
		DisableLogOutputChecksumValidationSkipped: true,
	}
	if a.endpoint != "" {
		o.BaseEndpoint = &a.endpoint
	}
	o.UsePathStyle, _ = strconv.ParseBool(cmp.Or(a.pathStyle, strconv.FormatBool(a.endpoint != "")))
	b.client = s3.New(o)
	return nil
}
