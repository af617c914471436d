// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// maxAttempts is high enough for a server that fails a good part of all requests. The refusals that
// the throttle waits out do not count.
const maxAttempts = 10

// Tests in real time change these.
var (
	maxBackoff = 20 * time.Second // the longest pause between two attempts
	retryTime  = 10 * time.Second // how long after its first failure a request without data is repeated
)

// retryer decides about the attempts of one request. The library says which errors may pass.
type retryer struct {
	aws.Retryer
	first, longest time.Duration // delays; each is twice the one before
	silences       int           // attempts that may still end with errSilent
	within         time.Duration // the time limit after the first failure; 0 for requests that a slow link makes long
	failed         time.Time
}

var standardRetryer = retry.NewStandard(func(o *retry.StandardOptions) {
	o.MaxAttempts, o.RateLimiter = maxAttempts, ratelimit.None
})

// quickRetryer gives up on a server that fails within three seconds: the caller may have another
// copy to turn to, and has its own backoff.
func quickRetryer(within time.Duration) *retryer {
	return &retryer{
		Retryer: standardRetryer, first: 25 * time.Millisecond, longest: time.Second / 2, silences: 2, within: within,
	}
}

// patientRetryer waits for a server for 90 seconds at least, so that an outage does not cost the
// parts that the server already has.
func patientRetryer(silences int) *retryer {
	return &retryer{Retryer: standardRetryer, first: 2 * time.Second, longest: maxBackoff, silences: silences}
}

// Each request has one of these options, which make a new retryer each time that they are applied.
func (b *bucket) withoutData(o *s3.Options) { b.attempts(o, quickRetryer(retryTime)) }
func (b *bucket) wholeObject(o *s3.Options) { b.attempts(o, quickRetryer(0)) }
func (b *bucket) onePart(o *s3.Options)     { b.attempts(o, patientRetryer(3)) }

// assembly does not repeat a request that the server worked on for assemblyTime.
func (b *bucket) assembly(o *s3.Options) {
	b.attempts(o, patientRetryer(1))
	o.HTTPClient = watchedClient{o.HTTPClient.(watchedClient).client, assemblyTime}
}

func (b *bucket) attempts(o *s3.Options, r *retryer) {
	o.Retryer = r
	o.APIOptions = append(o.APIOptions, b.throttleRequests)
}

func (r *retryer) IsErrorRetryable(err error) bool {
	if _, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err); isUntrusted {
		return false
	}
	if _, isStarved := errors.AsType[Starved](err); isStarved {
		return false
	}
	return r.persists(err) && (errors.Is(err, ErrBusy) || r.Retryer.IsErrorRetryable(err))
}

// persists counts a failure, and reports whether there is time for another attempt.
func (r *retryer) persists(err error) bool {
	if r.failed.IsZero() {
		r.failed = time.Now()
	}
	if errors.Is(err, errSilent) {
		r.silences--
	}
	return r.silences > 0 && (r.within == 0 || time.Since(r.failed) < r.within)
}

// RetryDelay takes up to a quarter off at random, so that requests that failed together spread out.
func (r *retryer) RetryDelay(attempt int, _ error) (time.Duration, error) {
	delay := min(r.first<<(attempt-1), r.longest, maxBackoff)
	return delay - rand.N(delay/4), nil
}
