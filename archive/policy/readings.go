// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"scoutfs/base/text"
)

// unclearValue is a value with two readings, such as 6m for a retention, or 100Mb.
type unclearValue struct {
	line    int
	problem string // the setting, the value, both readings and how to write them
}

// UnclearValues are the values of a file that have two readings.
type UnclearValues []unclearValue

var (
	longTimeKey = regexp.MustCompile(
		`(^|\.)(keep|keep_deleted|\w+_every|release_after|verify_before_release)$|^rule\.(min|max)_age$`)
	anyRateKey = regexp.MustCompile(`\.(read|write|\w+_rate)$`)
)

// findUnclear returns the values with two readings in a text that the decoder has accepted.
func findUnclear(content []byte) (list UnclearValues) {
	walk(content, func(e element) error {
		key := strings.ToLower(strings.Join(e.key, "."))
		note := func(_ any, err error) {
			if errors.Is(err, text.ErrTwoReadings) {
				list = append(list, unclearValue{lineAt(content, e.keyOffset), key + ": " + err.Error()})
			}
		}
		switch {
		case strings.HasPrefix(key, "destinations."):
			key = "the lock of " + hideAddress(key)
			note(text.ParseLongDuration(lockOption(e.value)))
		case longTimeKey.MatchString(key):
			note(text.ParseLongDuration(e.value))
		case anyRateKey.MatchString(key):
			for _, entry := range entriesOf(e.value) {
				note(text.ParseRate(entry[strings.IndexByte(entry, ',')+1:]))
			}
		}
		return nil
	})
	return list
}

// RefuseNew returns an error for the first value that is not among those in force.
func (values UnclearValues) RefuseNew(inForce UnclearValues) error {
	inForce = slices.Clone(inForce)
	for _, v := range values {
		i := slices.IndexFunc(inForce, func(old unclearValue) bool { return old.problem == v.problem })
		if i < 0 {
			return invalid{fmt.Errorf("line %d: %s", v.line, v.problem)}
		}
		inForce = slices.Delete(inForce, i, i+1)
	}
	return nil
}

// Lines returns a line for each value.
func (values UnclearValues) Lines() (lines []string) {
	for _, v := range values {
		lines = append(lines, v.problem)
	}
	return lines
}

// RefuseUnclear fails with EINVAL if p has a value with two readings that the policy in force does
// not have in the same setting. inForce is nil if there is none.
func (p *Policy) RefuseUnclear(inForce *Policy) error {
	if inForce == nil {
		return p.unclear.RefuseNew(nil)
	}
	return p.unclear.RefuseNew(inForce.unclear)
}

// Unclear returns a line for each value with two readings.
func (p *Policy) Unclear() []string { return p.unclear.Lines() }
