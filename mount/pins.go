// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"scoutfs/format"
	"scoutfs/internal/pin"
)

// Pins returns what keeps the pins of this mount's applications.
func (m *Mount) Pins() *pin.Client { return m.pins }

// pinLink implements [pin.Link].
type pinLink struct{ m *Mount }

// Send implements [pin.Link].
func (l pinLink) Send(request []byte, reply func([]byte, error)) {
	l.m.client.Load().Send(format.CmdPin, request, reply)
}

// Withdraw implements [pin.Link]. The first server may answer before the mount has stored its
// connection, and then nothing was sent.
func (l pinLink) Withdraw() {
	if c := l.m.client.Load(); c != nil {
		c.Withdraw(format.CmdPin)
	}
}
