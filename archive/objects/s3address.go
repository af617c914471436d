// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// s3Address is what an address says, see [Open].
type s3Address struct {
	bucket, prefix            string
	endpoint, region, profile string
	class                     types.StorageClass
	pathStyle                 string // "", "true" or "false"

	// These are empty, or one of their choices.
	checksum, tier, verify, indexes, versions, lockMode, identity, sse string

	kmsKey string

	lock     string
	lockTime time.Duration // what lock says
}

// option is an option of an address.
type option struct {
	value   *string
	choices []string // the allowed values in lower case; nil for any value
}

func (a *s3Address) options() map[string]option {
	return map[string]option{
		"endpoint": {value: &a.endpoint}, "region": {value: &a.region}, "profile": {value: &a.profile},
		"class": {value: (*string)(&a.class)}, "path-style": {value: &a.pathStyle},
		"checksum":  {&a.checksum, []string{"crc32c", "md5"}}, // has no effect, but addresses of release 0.3 have it
		"tier":      {&a.tier, []string{"bulk", "standard", "expedited"}},
		"verify":    {&a.verify, []string{"read", "upload"}},
		"indexes":   {&a.indexes, []string{"warm", "inside"}},
		"versions":  {&a.versions, []string{"free", "keep", "first"}},
		"lock":      {value: &a.lock},
		"lock-mode": {&a.lockMode, []string{"compliance", "governance"}},
		"identity":  {&a.identity, []string{"profile", "web", "container", "instance"}},
		"sse":       {&a.sse, []string{"aes256", "aws:kms", "aws:kms:dsse"}},
		"kms":       {value: &a.kmsKey},
	}
}

var className = regexp.MustCompile(`^[\w.-]{0,64}$`)

// parseAddress reads s3://BUCKET/PREFIX?OPTION=VALUE&…. No error repeats the address: people put
// secrets into it.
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
	if err := a.parseOptions(u.RawQuery); err != nil {
		return a, err
	}
	if !className.MatchString(string(a.class)) {
		return a, errors.New("the storage class in the address must have up to 64 letters, digits, . - and _")
	}
	if _, err := strconv.ParseBool(cmp.Or(a.pathStyle, "true")); err != nil {
		return a, errors.New("path-style in the address must be true or false")
	}
	if u.Query().Has("kms") && (a.kmsKey == "" || a.sse == "aes256") {
		return a, errors.New("kms in the address needs the ID, alias or ARN of a key, and excludes sse=aes256")
	}
	if err := a.parseLock(); err != nil {
		return a, err
	}
	return a, a.checkEndpoint()
}

func (a *s3Address) parseOptions(text string) error {
	query, err := url.ParseQuery(text)
	if err != nil {
		return errors.New("the options in the address are not valid: write them as NAME=VALUE&NAME=VALUE")
	}
	options := a.options()
	for name, values := range query {
		o, ok := options[name]
		if !ok || len(values) != 1 {
			return fmt.Errorf("the address has an unknown or repeated option %q: there are %s", name,
				strings.Join(slices.Sorted(maps.Keys(options)), ", "))
		}
		if name == "lock" && values[0] == "" { // as from a variable that is not set
			return errors.New("lock in the address needs a time, such as 90d")
		}
		if *o.value = values[0]; o.choices == nil {
			continue
		}
		if *o.value = strings.ToLower(*o.value); !slices.Contains(o.choices, *o.value) {
			return fmt.Errorf("%s in the address must be %s", name, strings.Join(o.choices, " or "))
		}
	}
	return nil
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

// encryption returns how the server should encrypt a new object. The zero values leave that to the
// bucket.
func (a *s3Address) encryption() (_ types.ServerSideEncryption, kmsKey *string) {
	switch {
	case a.kmsKey != "":
		return types.ServerSideEncryption(cmp.Or(a.sse, "aws:kms")), &a.kmsKey
	case a.sse == "aes256":
		return types.ServerSideEncryptionAes256, nil
	}
	return types.ServerSideEncryption(a.sse), nil
}

func (a *s3Address) Traits() Traits {
	dates := ServerDates
	if a.seesThrough() {
		dates = FixedDates
	}
	return Traits{
		TrustsUploads: a.verify == "upload",
		WarmIndexes:   a.indexes == "warm" || a.indexes == "" && isColdClassOfAWS(string(a.class)),
		HasRanges:     true,
		Lock:          a.lockTime,
		Dates:         dates,
	}
}

func (a *s3Address) String() string {
	q := url.Values{}
	for name, o := range a.options() {
		if *o.value != "" {
			q.Set(name, *o.value)
		}
	}
	u := url.URL{
		Scheme: "s3", Host: a.bucket, Path: a.prefix,
		RawQuery: strings.NewReplacer("%3A", ":", "%2F", "/").Replace(q.Encode()),
	}
	return u.String()
}
