// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"scoutfs/mount/mountstate"

	"scoutfs/base/text"
	"scoutfs/volume"
)

// option is a row of [optionTable].
type option struct {
	name     string
	help     string
	kind     optionKind
	def      any    // the default, as it would be typed; nil if there is none
	implied  string // shown as the default where the mount decides what an empty field means
	required bool
	once     bool // it may not be given twice
	file     optionFile

	preallocates bool // any value of the option switches preallocation on

	// field returns a pointer to the option's field.
	field func(*mountstate.MountOptions) any
	// apply passes the value to the volume, at the start and after each change. It is nil for an
	// option that its user reads from [Options] or from [liveOptions].
	apply func(*volume.Tunables, *mountstate.MountOptions)
	// changed is called after a write to the file, if work that already waits has to notice it.
	changed func(*volume.Volume)
}

// optionFile says which file an option has in mount_options/ of the status tree.
type optionFile uint8

const (
	noFile      optionFile = iota
	fileIfGiven            // read-only, and absent while the option has its default
	slotFile               // read-only; has the present slot, and is the only one with a newline
	liveFile               // a write changes the option; only for a number
)

// optionKind is the form of an option: [number], [flag], [text] or [choice].
type optionKind interface {
	// parse stores a value in a field. Its errors are reasons of an [OptionError].
	parse(field any, value string) error
	// format returns the value of a field.
	format(field any) string
	// usage shows how an option with that name is typed.
	usage(name string) string
}

// findOption returns the option that a word names, or nil. A flag is named by each of its two
// words, which are also its values.
func findOption(word string) *option {
	for i := range optionTable {
		if slices.Contains(optionTable[i].words(), word) {
			return &optionTable[i]
		}
	}
	return nil
}

func (opt *option) isFlag() bool {
	_, ok := opt.kind.(flag)
	return ok
}

// words returns the names by which the option is given.
func (opt *option) words() []string {
	if opt.isFlag() {
		return []string{opt.name, "no" + opt.name}
	}
	return []string{opt.name}
}

func (opt *option) value(o *mountstate.MountOptions) string { return opt.kind.format(opt.field(o)) }

// shownDefault is the default for the help and the manual, "" if there is none.
func (opt *option) shownDefault() string {
	if opt.def == nil {
		return opt.implied
	}
	return fmt.Sprint(opt.def)
}

// number has a range, both ends included. Its field is a uint64, an int or a bool.
type number struct{ min, max uint64 }

func (n number) parse(field any, value string) error {
	if value == "" {
		return errors.New("needs a number")
	}
	if isOn, ok := text.ParseSwitch(value); ok && n.max == 1 {
		value = "0"
		if isOn {
			value = "1"
		}
	}
	if err := text.CheckOctal(value); err != nil {
		return err
	}
	v, err := text.ParseNumber(value)
	switch {
	case err != nil || value != strings.TrimSpace(value):
		return fmt.Errorf("%q is not a number", value)
	case n.max == maxKeepalive && v < n.min:
		return fmt.Errorf("must be greater than %d", n.min-1)
	case !n.contains(v):
		return fmt.Errorf("must be between %d and %d", n.min, n.max)
	}
	n.store(field, v)
	return nil
}

func (n number) contains(v uint64) bool { return n.min <= v && v <= n.max }

func (number) store(field any, v uint64) {
	switch f := field.(type) {
	case *bool:
		*f = v == 1
	case *int:
		*f = int(v)
	default:
		*field.(*uint64) = v
	}
}

func (number) format(field any) string {
	switch f := field.(type) {
	case *bool:
		return strconv.FormatUint(boolNumber(*f), 10)
	case *int:
		return strconv.Itoa(*f)
	}
	return strconv.FormatUint(*field.(*uint64), 10)
}

func (number) usage(name string) string { return name + "=N" }

// String shows the range, without an upper end that is of no practical interest.
func (n number) String() string {
	if n.max >= maxKeepalive {
		return fmt.Sprintf("from %d", n.min)
	}
	return fmt.Sprintf("%d to %d", n.min, n.max)
}

// flag is given as NAME or noNAME, without a value. One of the two words sets its bool, and the
// other clears it.
type flag struct{ sets, clears string }

func (f flag) parse(field any, word string) error {
	*field.(*bool) = word == f.sets
	return nil
}

func (f flag) format(field any) string {
	if *field.(*bool) {
		return f.sets
	}
	return f.clears
}

func (flag) usage(name string) string { return name + " | no" + name }

// freeText is any string that check accepts.
type freeText struct {
	placeholder string
	check       func(string) error
}

func (t freeText) parse(field any, value string) error {
	if err := t.check(value); err != nil {
		return err
	}
	*field.(*string) = value
	return nil
}

func (freeText) format(field any) string { return *field.(*string) }

func (t freeText) usage(name string) string { return name + "=" + t.placeholder }

// choice is one of some words.
type choice []string

func (c choice) parse(field any, value string) error {
	if last := len(c) - 1; !slices.Contains(c, value) {
		return fmt.Errorf("must be %s or %s", strings.Join(c[:last], ", "), c[last])
	}
	*field.(*string) = value
	return nil
}

func (choice) format(field any) string { return *field.(*string) }

func (c choice) usage(name string) string { return name + "=" + strings.Join(c, "|") }
