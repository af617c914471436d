// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package cmdline makes cobra and pflag read a command line as GNU programs do: with abbreviated
// options, negative arguments, sizes with units, and the messages of getopt.
package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"syscall"

	"github.com/spf13/pflag"
)

// Exact is an annotation of an option that has no abbreviations, since they belong to an older one.
const Exact = "exact"

// Abbreviations accepts an unambiguous prefix of a long option, as GNU programs do.
func Abbreviations(f *pflag.FlagSet) func(*pflag.FlagSet, string) pflag.NormalizedName {
	var names []string
	f.VisitAll(func(flag *pflag.Flag) {
		if _, exact := flag.Annotations[Exact]; !exact {
			names = append(names, flag.Name)
		}
	})
	return func(_ *pflag.FlagSet, given string) pflag.NormalizedName {
		match := ""
		for _, name := range names {
			switch {
			case name == given:
				return pflag.NormalizedName(given)
			case !strings.HasPrefix(name, given):
			case match == "":
				match = name
			default:
				return pflag.NormalizedName(given) // ambiguous
			}
		}
		return pflag.NormalizedName(cmp.Or(match, given))
	}
}

// FlagMessage words an error of pflag like getopt.
func FlagMessage(err error) string {
	var missing *pflag.NotExistError
	var value *pflag.ValueRequiredError
	var invalid *pflag.InvalidValueError
	switch {
	case errors.As(err, &invalid) && errors.Is(err, syscall.EINVAL):
		why := strings.TrimSuffix(invalid.Unwrap().Error(), ": "+syscall.EINVAL.Error())
		return fmt.Sprintf("option '--%s' cannot be '%s': %s", invalid.GetFlag().Name, invalid.GetValue(), why)
	case errors.As(err, &invalid):
		return fmt.Sprintf("option '--%s' cannot be '%s': write %s", invalid.GetFlag().Name, invalid.GetValue(),
			valueForm(invalid.GetFlag()))
	case errors.As(err, &missing) && missing.GetSpecifiedShortnames() != "":
		return fmt.Sprintf("invalid option -- '%s'", missing.GetSpecifiedName())
	case errors.As(err, &missing):
		return fmt.Sprintf("unrecognized option '--%s'", missing.GetSpecifiedName())
	case errors.As(err, &value) && value.GetSpecifiedShortnames() != "":
		return fmt.Sprintf("option requires an argument -- '%s'", value.GetSpecifiedName())
	case errors.As(err, &value):
		return fmt.Sprintf("option '--%s' requires an argument", value.GetSpecifiedName())
	}
	return err.Error()
}

// valueForm describes the values of an option that pflag parses.
func valueForm(f *pflag.Flag) string {
	switch typ := f.Value.Type(); {
	case typ == "bool":
		return "true or false, or no value"
	case typ == "duration":
		return "a time such as 500ms, 90s or 10m"
	case strings.HasPrefix(typ, "float"):
		return "a number such as 2 or 0.5"
	case strings.HasPrefix(typ, "uint"):
		return "a whole number from 0 on, such as 12"
	}
	return "a whole number such as 12"
}
