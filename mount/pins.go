// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"syscall"
	"time"

	"scoutfs/cluster/messages"
	"scoutfs/format"
)

// Checks returns what keeps the pins of this mount, and the result of the volume's last check.
func (m *Mount) Checks() *messages.Checks { return m.checks }

func (m *Mount) newChecks() *messages.Checks {
	return &messages.Checks{
		Pins: messages.NewPinClient(pinLink{m}), Settings: m.checkSettings,
		Store: messages.CheckFile{Registry: m.o.RegistryDir, Fsid: m.super.Hdr.Fsid},
		OnError: func(err error) {
			m.log.Warn("the result of the last check will not survive a restart: check the registry directory",
				"err", err)
		},
	}
}

func (m *Mount) checkSettings() messages.CheckSettings {
	o := m.live.snapshot()
	return messages.CheckSettings{
		Leads: m.runner.running() != nil, Interval: time.Duration(o.CheckIntervalSecs) * time.Second,
		Rate: o.CheckRateMB << 20, Memory: o.CheckMemoryMB << 20,
	}
}

// checkVitals returns the newest result of all mounts, or that of this one if no server answers.
func (t *statusTree) checkVitals() *messages.CheckStatus {
	t.exchange.Get(sampleAge, sampleWait, func() struct{} {
		t.m.checks.Exchange(t.m.ctx)
		return struct{}{}
	})
	return new(t.m.checks.Status())
}

// pinLink implements [messages.PinLink].
type pinLink struct{ m *Mount }

// Send implements [messages.PinLink].
func (l pinLink) Send(request []byte, reply func([]byte, error)) {
	if c := l.m.client.Load(); c != nil {
		c.Send(format.CmdPin, request, reply)
	} else { // the status tree is there first
		reply(nil, syscall.ENOTCONN)
	}
}

// Withdraw implements [messages.PinLink]. The first server may answer before the mount has stored
// its connection, and then nothing was sent.
func (l pinLink) Withdraw() {
	if c := l.m.client.Load(); c != nil {
		c.Withdraw(format.CmdPin)
	}
}
