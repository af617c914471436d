// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"syscall"

	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"scoutfs/base/secrets"
)

// errnos are the codes of S3 that callers handle.
var errnos = map[string]error{
	"NoSuchKey":             syscall.ENOENT,
	"NotFound":              syscall.ENOENT, // the response to HEAD has no better code
	"NoSuchVersion":         syscall.ENOENT,
	"NotImplemented":        syscall.EOPNOTSUPP,
	"PreconditionFailed":    syscall.EEXIST,
	"InvalidObjectState":    ErrCold,
	"AccessDenied":          syscall.EACCES,
	"Forbidden":             syscall.EACCES,
	"InvalidAccessKeyId":    syscall.EACCES,
	"SignatureDoesNotMatch": syscall.EACCES,
	"ExpiredToken":          syscall.EACCES,
	"QuotaExceeded":         syscall.EDQUOT,
	"XMinioStorageFull":     syscall.ENOSPC,
	"EntityTooLarge":        syscall.EFBIG,
}

// cause turns an error of the S3 library into a short one that wraps an errno where one fits. It
// has no secret, although a server can repeat all that it was sent.
func cause(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if ctx.Err() != nil {
		return ended(ctx)
	}
	if tries, ok := errors.AsType[*retry.MaxAttemptsError](err); ok {
		return fmt.Errorf("%w (after %d attempts)", cause(ctx, tries.Err), tries.Attempt)
	}
	var api smithy.APIError
	var response *smithyhttp.ResponseError
	var web *url.Error
	var noKeys *identityError
	var stranger x509.UnknownAuthorityError
	switch errors.As(err, &response); {
	case errors.As(err, &noKeys):
		return noKeys
	case errors.As(err, &api):
		return codeError(api, response)
	case errors.Is(err, errSilent), errors.Is(err, os.ErrDeadlineExceeded):
		return errSilent
	case errors.As(err, &stranger):
		return fmt.Errorf("%w: add the authority to this host, or name its file in AWS_CA_BUNDLE", stranger)
	case errors.As(err, &web):
		return secrets.HideIn(web.Err)
	}
	return secrets.HideIn(err)
}

func codeError(api smithy.APIError, response *smithyhttp.ResponseError) error {
	errno, text := errnos[api.ErrorCode()], api.ErrorCode()
	if api.ErrorMessage() != "" && api.ErrorMessage() != text {
		text += ": " + api.ErrorMessage()
	}
	if response != nil {
		text += fmt.Sprintf(" (HTTP %d)", response.HTTPStatusCode())
		if region := response.Response.Header.Get("X-Amz-Bucket-Region"); region != "" &&
			response.HTTPStatusCode() == http.StatusMovedPermanently {
			text += ": the bucket is in the region " + region
		}
		if errno == nil && response.HTTPStatusCode() == http.StatusInsufficientStorage {
			errno = syscall.ENOSPC
		}
		if errno == nil && asksToWait(response) {
			errno = ErrBusy
		}
	}
	text = secrets.Hide(text)
	switch errno {
	case nil:
		return errors.New(text)
	case syscall.ENOENT, syscall.EEXIST, ErrCold:
		return errno
	}
	return fmt.Errorf("%w: %s", errno, text)
}
