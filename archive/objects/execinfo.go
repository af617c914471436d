// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"scoutfs/base/secrets"
)

// declaration is what a program says about itself in its answer to `info`.
type declaration struct {
	streams int           // transfers of objects at a time
	timeout time.Duration // the silence after which a call is killed
	delay   time.Duration // the silence that is normal for a transfer, such as the time to load a tape
	ordered bool          // objects have positions
	awaits  bool          // the program has the verb await
	traits  Traits
}

func (d declaration) Traits() Traits {
	t := d.traits
	t.IsSlow = d.ordered || d.delay > 0
	t.IsSerial = d.ordered && d.streams == 1
	if d.ordered {
		t.Drives = d.streams
	}
	return t
}

var defaultDeclaration = declaration{streams: 8, timeout: 5 * time.Minute}

// parseDeclaration refuses unknown settings: a misspelled limit must not go unnoticed.
func parseDeclaration(text string) (declaration, error) {
	d := defaultDeclaration
	first, rest, _ := strings.Cut(text, "\n")
	if first != "protocol 1" {
		return d, badAnswer(first, "protocol 1")
	}
	for line := range strings.Lines(rest) {
		line = strings.TrimSpace(line)
		name, value, _ := strings.Cut(line, " ")
		n, err := strconv.ParseUint(value, 10, 24)
		switch isNumber := err == nil; {
		case line == "":
		case name == "streams" && isNumber && n > 0:
			d.streams = int(n)
		case name == "timeout" && isNumber && n > 0:
			d.timeout = time.Duration(n) * time.Second
		case name == "delay" && isNumber:
			d.delay = time.Duration(n) * time.Second
		case name == "ordered" && (value == "yes" || value == "no"):
			d.ordered = value == "yes"
		case name == "indexes" && (value == "warm" || value == "inside"):
			d.traits.WarmIndexes = value == "warm"
		case name == "verify" && (value == "upload" || value == "read" || value == "later"):
			d.traits.TrustsUploads = value != "read"
			d.traits.VerifiesLater = value == "later"
		case name == "object-mib" && isNumber && n <= 100<<10:
			d.traits.ObjectSize = int64(n) << 20
		default:
			return d, badAnswer(line, "a known setting with its value")
		}
	}
	if d.delay >= d.timeout {
		return d, errors.New("the program declares a delay that is not less than its timeout: raise the timeout")
	}
	return d, nil
}

func badAnswer(got, want string) error {
	return fmt.Errorf("the program printed %.100q instead of %s: check it with 'scoutfs archive test-destination'",
		secrets.Hide(got), want)
}

// slowReport is the time between two reports of progress after the declared delay. That satisfies
// a patient caller, whereas one that can turn to another destination gives up sooner.
const slowReport = 30 * time.Second

// keepWaiting tells the caller's watchdog that a silence is within the program's limits, until stop
// is called.
func keepWaiting(ctx context.Context, delay time.Duration) (stop func()) {
	stopped, start := make(chan struct{}), time.Now()
	go func() {
		for {
			pause := slowReport
			if time.Since(start) < delay {
				pause = time.Second
			}
			select {
			case <-stopped:
				return
			case <-time.After(pause):
				ReportProgress(ctx)
			}
		}
	}()
	return func() { close(stopped) }
}

// placed is a line of `stat` or `list`.
type placed struct {
	Info
	position string // sorts in the order in which the medium is read best
}

var digits = regexp.MustCompile(`[0-9]+`)

func parsePlaced(line string) (o placed, _ error) {
	f := strings.SplitN(line, " ", 5)
	if len(f) == 5 && f[3] != "" && (f[2] == "ready" || f[2] == "cold") {
		size, sizeErr := strconv.ParseUint(f[0], 10, 63)
		seconds, timeErr := strconv.ParseFloat(f[1], 64)
		if sizeErr == nil && timeErr == nil && seconds >= 0 && seconds < 1e11 {
			whole, part := math.Modf(seconds)
			o.Info = Info{f[4], int64(size), time.Unix(int64(whole), int64(part*1e9)), f[2] == "cold"}
			o.position = digits.ReplaceAllStringFunc(f[3], func(s string) string { return fmt.Sprintf("%020s", s) })
			return o, nil
		}
	}
	return o, badAnswer(line, "SIZE TIME ready|cold POSITION KEY")
}
