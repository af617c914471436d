// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import (
	"fmt"
	"math"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"scoutfs/base/text"
)

// Number decodes a count or an id. See doc/reference/interfaces.md#numbers-in-arguments.
func Number(what, s string) (uint64, error) {
	v, err := text.ParseNumber(s)
	if err != nil {
		return 0, fmt.Errorf("%s %w", what, err)
	}
	return v, nil
}

// Signed decodes a position in an index, a time or an error number. A minus wraps the number,
// so that -1 is the greatest position.
func Signed(what, s string) (uint64, error) {
	digits, negative := strings.CutPrefix(strings.TrimSpace(s), "-")
	if v, err := text.ParseNumber(digits); negative && err == nil {
		return -v, nil
	}
	return Number(what, s)
}

// Size decodes a number of bytes, with or without a unit.
func Size(what, s string) (uint64, error) {
	v, err := text.ParseSize(s)
	if err != nil {
		return 0, fmt.Errorf("%s %w", what, err)
	}
	return v, nil
}

// UseOurParsers makes the integer options of pflag refuse 010, which they would read as eight, and
// lets its options for times take all our forms.
func UseOurParsers(f *pflag.Flag) {
	switch f.Value.Type() {
	case "int", "int32", "int64", "uint", "uint16", "uint32", "uint64":
		f.Value = notOctal{f.Value}
	case "duration":
		f.Value = duration{f.Value}
	case "float64":
		if strings.Contains(f.Usage, "`SECONDS`") {
			f.Value = seconds{f.Value}
		}
	}
}

type duration struct{ pflag.Value }

// Set implements [pflag.Value].
func (v duration) Set(s string) error {
	if d, err := text.ParseDuration(s); err == nil {
		s = d.String()
	}
	return v.Value.Set(s)
}

type seconds struct{ pflag.Value }

// Set implements [pflag.Value].
func (v seconds) Set(s string) error {
	if d, err := text.ParseSeconds(s); err == nil {
		s = fmt.Sprint(d.Seconds())
	}
	return v.Value.Set(s)
}

type notOctal struct{ pflag.Value }

// Set implements [pflag.Value].
func (v notOctal) Set(s string) error {
	if err := text.CheckOctal(s); err != nil {
		return err
	}
	return v.Value.Set(s)
}

// Mebibytes is an integer option in MiB that also takes a size with a unit.
type Mebibytes struct{ pflag.Value }

// Set implements [pflag.Value].
func (v Mebibytes) Set(s string) error {
	if v.Value.Set(s) == nil {
		return nil
	}
	n, err := text.ParseSize(s)
	if err != nil || n < 1<<20 || n>>20 > math.MaxUint32 || !strings.ContainsAny(s, "kmgtKMGT") {
		return fmt.Errorf("write a number of MiB, or a size from 1M on, such as 16G: %w", syscall.EINVAL)
	}
	return v.Value.Set(fmt.Sprint(n >> 20))
}

// ByteCount is an integer option in bytes that also takes a unit.
type ByteCount struct{ pflag.Value }

// Set implements [pflag.Value].
func (v ByteCount) Set(s string) error {
	if n, err := text.ParseSize(s); err == nil {
		s = fmt.Sprint(n)
	}
	return v.Value.Set(s)
}

// CompleteList offers words, also after a comma.
func CompleteList(words []string) cobra.CompletionFunc {
	return func(_ *cobra.Command, _ []string, typed string) (list []string, _ cobra.ShellCompDirective) {
		directive := cobra.ShellCompDirectiveNoFileComp
		before := typed[:strings.LastIndex(typed, ",")+1]
		for _, word := range words {
			if !strings.HasPrefix(before+word, typed) {
				continue
			}
			list = append(list, before+word)
			if strings.HasSuffix(word, "=") {
				directive |= cobra.ShellCompDirectiveNoSpace
			}
		}
		return list, directive
	}
}
