// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/url"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

var errCutOff = errors.New("the listing is cut off, and the server does not say where it continues: " +
	"check that the server and its proxies support ListObjectsV2")

// pageCheck has the places at which a listing has continued. Without it, the SDK's paginators take
// a listing that is cut off for whole, or ask for the same page forever.
type pageCheck map[[2]string]bool

// next fails unless a page is the last one, or its one or two markers name a new place.
func (seen pageCheck) next(isTruncated *bool, marker, second *string) error {
	place := [2]string{aws.ToString(marker), aws.ToString(second)}
	hasPlace := place != [2]string{}
	isStuck := aws.ToBool(isTruncated) && (!hasPlace || seen[place])
	if isStuck || isTruncated == nil && hasPlace {
		return errCutOff
	}
	seen[place] = true
	return nil
}

// onePage is the option of a request for a page of a listing.
func (b *bucket) onePage(o *s3.Options) {
	b.withoutData(o)
	o.HTTPClient = pageClient{o.HTTPClient}
}

// pageClient refuses an answer that does not end with a tag such as </ListBucketResult>. The SDK
// would take an empty answer, or a proxy's own page, for an empty bucket.
type pageClient struct{ s3.HTTPClient }

const maxPage = 256 << 20 // bytes; a page of 1000 long keys has about 2 MiB

func (c pageClient) Do(r *http.Request) (*http.Response, error) {
	response, err := c.HTTPClient.Do(r)
	if err != nil || response.StatusCode >= http.StatusMultipleChoices {
		return response, err
	}
	b, err := io.ReadAll(io.LimitReader(response.Body, maxPage))
	response.Body.Close()
	if lastTag := b[bytes.LastIndexByte(b, '<')+1:]; err == nil && !bytes.Contains(lastTag, []byte("List")) {
		err = errCutOff
	}
	if err != nil {
		return nil, &url.Error{Op: r.Method, Err: err}
	}
	response.Body = io.NopCloser(bytes.NewReader(b))
	return response, nil
}
