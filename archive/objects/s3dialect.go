// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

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
