// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"

	"scoutfs/base/secrets"
)

const (
	identityTime = time.Minute     // the limit for one attempt to get credentials
	renewalTime  = 5 * time.Minute // how early credentials are renewed, and how often if they never expire
	renewalPause = 30 * time.Second
	maxChain     = 5       // profiles that are each other's source
	maxAnswer    = 1 << 20 // bytes of an answer with credentials
)

// identity gets temporary credentials in the way that the option identity of an address names. The
// address comes from the volume, so commands, files, roles and the servers to ask all come from the
// configuration of the host.
type identity struct {
	kind, profile string
	region        string
	web           *http.Client

	mu   sync.Mutex
	last aws.Credentials // guarded by mu
}

// identityError has only the text of its cause, whose errno would seem to be about an object.
type identityError struct{ text string }

func (e *identityError) Error() string { return e.text }

// Retrieve returns credentials that expire early, so that a renewal can fail for a while.
func (id *identity) Retrieve(ctx context.Context) (aws.Credentials, error) {
	id.mu.Lock()
	defer id.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, identityTime)
	defer cancel()
	c, err := id.fetch(ctx)
	now := time.Now()
	if id.kind == "instance" {
		// While its metadata service cannot renew the keys of an instance, AWS takes expired ones.
		if err != nil && id.last.HasKeys() {
			c = id.last
			err = nil
		}
		if !c.Expires.After(now) {
			c.Expires = time.Time{}
		}
	}
	switch {
	case err == nil && !c.HasKeys():
		err = errors.New("the answer has no keys")
	case err == nil && c.Expires.IsZero():
		c.Expires = now.Add(2 * renewalTime)
	case err == nil && !c.Expires.After(now):
		err = errors.New("they have expired: check the clock")
	}
	if err == nil {
		id.last = c
	} else if c = id.last; !c.Expires.After(now) {
		return aws.Credentials{}, &identityError{fmt.Sprintf("no credentials for identity=%s: %v", id.kind,
			secrets.HideIn(err))}
	}
	left := c.Expires.Sub(now)
	c.CanExpire, c.Expires = true, now.Add(max(left-renewalTime, min(left/2, renewalPause)))
	noteSecrets(c)
	return c, nil
}

func (id *identity) fetch(ctx context.Context) (c aws.Credentials, _ error) {
	name := cmp.Or(id.profile, os.Getenv("AWS_PROFILE"), "default")
	p, err := readProfile(name)
	if err != nil {
		return c, err
	}
	switch id.kind {
	case "instance":
		return id.ofInstance(ctx, p)
	case "container":
		return id.ofContainer(ctx)
	case "web":
		for _, setting := range []string{"role_arn", "role_session_name", "web_identity_token_file"} {
			p[setting] = os.Getenv("AWS_" + strings.ToUpper(setting))
		}
		delete(p, "duration_seconds") // it belongs to the profile's own role
		if p["role_arn"] == "" || p["web_identity_token_file"] == "" {
			return c, errors.New("set AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE")
		}
		return id.assumeRole(ctx, p, c)
	}
	return id.ofProfile(ctx, name, maxChain)
}

func (id *identity) ofProfile(ctx context.Context, name string, depth int) (c aws.Credentials, _ error) {
	p, err := readProfile(name)
	if err != nil {
		return c, err
	}
	if p["role_arn"] == "" {
		return p.ownCredentials(ctx, name)
	}
	switch source := p["credential_source"]; {
	case p["web_identity_token_file"] != "":
	case p["source_profile"] == name:
		c, err = p.ownCredentials(ctx, name)
	case p["source_profile"] != "" && depth == 0:
		err = fmt.Errorf("the source_profile of the profile %q leads through more than %d profiles", name, maxChain)
	case p["source_profile"] != "":
		c, err = id.ofProfile(ctx, p["source_profile"], depth-1)
	case source == "Environment":
		if c = environmentKeys(); !c.HasKeys() {
			err = errors.New("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
		}
	case source == "Ec2InstanceMetadata":
		c, err = id.ofInstance(ctx, p)
	case source == "EcsContainer":
		c, err = id.ofContainer(ctx)
	default:
		err = fmt.Errorf("the profile %q needs source_profile, credential_source or web_identity_token_file", name)
	}
	if err != nil {
		return c, err
	}
	return id.assumeRole(ctx, p, c)
}

// ownCredentials returns the keys of a profile, or runs its credential_process.
func (p profile) ownCredentials(ctx context.Context, name string) (aws.Credentials, error) {
	c := p.keys()
	if c.HasKeys() {
		return c, nil
	}
	if p["credential_process"] == "" {
		return c, fmt.Errorf("the profile %q of ~/.aws/config has no role_arn, credential_process or keys", name)
	}
	var out, said shortText
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", p["credential_process"])
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &said, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return c, fmt.Errorf("credential_process of the profile %q: %w: %.200q", name, cmp.Or(ctx.Err(), err),
			secrets.Hide(strings.TrimSpace(string(said))))
	}
	c, err := decodeCredentials(out)
	if err != nil {
		return c, fmt.Errorf("credential_process of the profile %q: %w", name, err)
	}
	return c, nil
}

// errNoKeys does not have the error of a decoder, which may quote a secret.
var errNoKeys = errors.New("the answer must have AccessKeyId, SecretAccessKey, and any Expiration as in RFC 3339")

// decodeCredentials reads the output of a credential_process.
func decodeCredentials(b []byte) (aws.Credentials, error) {
	var out struct {
		AccessKeyID, SecretAccessKey, SessionToken, Token string
		Expiration                                        time.Time
	}
	if json.Unmarshal(b, &out) != nil || out.AccessKeyID == "" || out.SecretAccessKey == "" {
		return aws.Credentials{}, errNoKeys
	}
	return aws.Credentials{
		AccessKeyID: out.AccessKeyID, SecretAccessKey: out.SecretAccessKey,
		SessionToken: cmp.Or(out.SessionToken, out.Token), Expires: out.Expiration,
	}, nil
}

// shortText keeps the start of what a program prints.
type shortText []byte

func (t *shortText) Write(b []byte) (int, error) {
	*t = append(*t, b[:min(len(b), maxAnswer-len(*t))]...)
	return len(b), nil
}
