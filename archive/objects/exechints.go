// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"strconv"
	"strings"
	"time"
)

// askForHints completes the declaration of a program for tape. Hints are no part of `info`, since
// agents refuse a line there that they do not know. They only save time, so a
// program may lack the verb, and unknown ones are passed over.
func (p *program) askForHints(ctx context.Context) {
	if !p.traits.VerifiesLater {
		return
	}
	text, err := p.call(ctx, 0, "hints")
	if err != nil {
		return
	}
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		n, _ := strconv.ParseUint(value, 10, 24)
		switch name {
		case "await":
			p.awaits = value == "yes"
		case "wait":
			p.traits.Wait = min(time.Duration(n)*time.Second, 12*time.Hour) // health calls a copy late after a day
		case "writers":
			p.traits.Writers = int(min(n, 16))
		}
	}
}

func (p *program) coldError(key string) error {
	err := errorOf(p, "get", key, ErrCold)
	if !p.awaits {
		return err
	}
	return &Arrival{Err: err, Await: func(ctx context.Context) error {
		_, err := p.call(ctx, 0, "await", p.root+key)
		return err
	}}
}
