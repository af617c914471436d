// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package traits

import "net/url"

// IsColdClass reports whether a storage class is one of the cold classes of AWS.
func IsColdClass(class string) bool { return class == "GLACIER" || class == "DEEP_ARCHIVE" }

// ForNewArchive returns an address as the policy of a new archive gets it. Reading each cold object
// back takes hours and costs money, so a cold class gets verify=upload unless the address has
// chosen. That is no default of the address, because older archives must go on reading back.
func ForNewArchive(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "s3" || !IsColdClass(u.Query().Get("class")) || u.Query().Has("verify") {
		return address
	}
	return address + "&verify=upload"
}
