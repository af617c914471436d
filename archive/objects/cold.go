// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"net/url"
	"strings"
	"time"
)

// isColdClassOfAWS reports whether a storage class is one of the cold classes of AWS.
func isColdClassOfAWS(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// ForNewArchive returns an address as the policy of a new archive gets it. Reading each cold object
// back takes hours and costs money, so a cold class gets verify=upload unless the address has
// chosen. That is no default of the address, because older archives must go on reading back.
func ForNewArchive(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "s3" || !isColdClassOfAWS(u.Query().Get("class")) || u.Query().Has("verify") {
		return address
	}
	return address + "&verify=upload"
}

// FetchTime returns how long the store at an address may need for one cold object. The times for a
// bucket are those of DEEP_ARCHIVE.
func FetchTime(address string) time.Duration {
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Scheme != "s3":
		return time.Hour
	case strings.EqualFold(u.Query().Get("tier"), "bulk"):
		return 48 * time.Hour
	}
	return 12 * time.Hour
}

// Arrival is the error for a cold object, from a store that can tell when the object has arrived.
type Arrival struct {
	Err error
	// Await returns when the object can be read. It fails if the store is not fetching the object.
	Await func(context.Context) error
}

// Error returns the text of the cause.
func (a *Arrival) Error() string { return a.Err.Error() }

// Unwrap returns the cause.
func (a *Arrival) Unwrap() error { return a.Err }
