// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// throttleRequests sends each attempt of the SDK through the throttle of the bucket. The SDK's own
// adaptive mode limits only the rate of requests, and neither their number nor their order.
func (b *bucket) throttleRequests(stack *middleware.Stack) error {
	return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc("throttle", b.throttled), "Retry", middleware.After)
}

func (b *bucket) throttled(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (
	out middleware.FinalizeOutput, metadata middleware.Metadata, _ error) {
	request := in.Request.(*smithyhttp.Request)
	direction := Write
	if request.Method == http.MethodGet || request.Method == http.MethodHead {
		direction = Read
	}
	done, err := b.throttle.Do(ctx, direction, b.opts, func(ctx context.Context) error {
		err := request.RewindStream()
		if err != nil {
			return err
		}
		out, metadata, err = next.HandleFinalize(ctx, middleware.FinalizeInput{Request: request.Clone()})
		if asksToWait(err) {
			return busyError{err}
		}
		return err
	})
	if err != nil {
		return out, metadata, err
	}
	if download, ok := out.Result.(*s3.GetObjectOutput); ok {
		download.Body = throttledBody{download.Body, done}
	} else {
		done()
	}
	return out, metadata, nil
}

// asksToWait reports whether an error is a response with 503 or 429 and no more definite code.
func asksToWait(err error) bool {
	response, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok || hasCode(err, "GlacierExpeditedRetrievalNotAvailable") { // a slower tier takes its place
		return false
	}
	if isUnreadable(err) {
		return false
	}
	if api, ok := errors.AsType[smithy.APIError](err); ok && errnos[api.ErrorCode()] != nil {
		return false
	}
	status := response.HTTPStatusCode()
	return status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests
}

// isUnreadable reports whether MinIO has too few good shards of an object. It answers 503 for as
// long as that lasts, and serves all other objects. The answer to HEAD has no body.
func isUnreadable(err error) bool {
	const code = "SlowDownRead"
	response, ok := errors.AsType[*smithyhttp.ResponseError](err)
	return ok && (hasCode(err, code) || response.Response.Header.Get("X-Minio-Error-Code") == code)
}

// busyError makes an error of the SDK match [ErrBusy].
type busyError struct{ error }

func (e busyError) Unwrap() error      { return e.error }
func (busyError) Is(target error) bool { return target == ErrBusy }

// throttledBody counts as a running request until it is closed.
type throttledBody struct {
	io.ReadCloser
	done func()
}

func (b throttledBody) Close() error {
	defer b.done()
	return b.ReadCloser.Close()
}
