// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"

	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// plainRequests makes requests like those of the command line of AWS, which all servers take. The
// SDK alone would add the parameter x-id, which Google refuses, and would sign Accept-Encoding,
// which Google and many proxies rewrite. watchedClient sets that header after the signature.
func plainRequests(stack *middleware.Stack) error {
	strip := func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (
		middleware.FinalizeOutput, middleware.Metadata, error) {
		r := in.Request.(*smithyhttp.Request)
		r.Header.Del("Accept-Encoding")
		query := r.URL.Query()
		query.Del("x-id")
		r.URL.RawQuery = query.Encode()
		return next.HandleFinalize(ctx, in)
	}
	return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc("plain", strip), "Signing", middleware.Before)
}

// withCondition sends a request with the value of If-None-Match that makes the server refuse a key
// that it has. It gives that header up for good only if a request without it has succeeded.
func (b *bucket) withCondition(send func(ifNoneMatch *string) error) error {
	if !b.refusesConditions.Load() {
		err := send(new("*"))
		if !hasCode(err, "NotImplemented", "InvalidArgument", "UnsupportedArgument", "UnsupportedHeader") {
			return err
		}
	}
	err := send(nil)
	if err == nil {
		b.refusesConditions.Store(true)
	}
	return err
}
