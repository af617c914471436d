// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package cmdline makes cobra and pflag read a command line as GNU programs do: with abbreviated
// options, negative arguments, sizes with units, and the messages of getopt.
package cmdline

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/pflag"
)

// Exact is an annotation of an option that has no abbreviations, since they belong to an older one.
const Exact = "exact"

// Later is an annotation of an option that has only the abbreviations that no older one has.
const Later = "later"

// Abbreviations accepts an unambiguous prefix of a long option, as GNU programs do.
func Abbreviations(f *pflag.FlagSet) func(*pflag.FlagSet, string) pflag.NormalizedName {
	var older, later []string
	f.VisitAll(func(flag *pflag.Flag) {
		if _, isLater := flag.Annotations[Later]; isLater {
			later = append(later, flag.Name)
		} else if _, exact := flag.Annotations[Exact]; !exact {
			older = append(older, flag.Name)
		}
	})
	return func(_ *pflag.FlagSet, given string) pflag.NormalizedName {
		matches := withPrefix(older, given)
		if len(matches) == 0 {
			matches = withPrefix(later, given)
		}
		if len(matches) != 1 || slices.Contains(later, given) {
			return pflag.NormalizedName(given)
		}
		return pflag.NormalizedName(matches[0])
	}
}

func withPrefix(names []string, prefix string) (matches []string) {
	for _, name := range names {
		if strings.HasPrefix(name, prefix) {
			matches = append(matches, name)
		}
	}
	return matches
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
