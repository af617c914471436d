// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	"scoutfs/mount/mountstate"

	"scoutfs/base/text"
	"scoutfs/format"
)

// preallocBlocks is how many blocks a write preallocates at most. That is 0 unless the mount was
// asked for it.
func preallocBlocks(o *mountstate.MountOptions) uint64 {
	if !o.DataPreallocGiven && o.DataPreallocContigOnly && o.DataPreallocBlocks == format.DefaultDataPreallocBlocks {
		return 0
	}
	return o.DataPreallocBlocks
}

// DefaultOptions returns the options of a mount that is given none.
func DefaultOptions() mountstate.MountOptions {
	o := mountstate.MountOptions{QuorumSlot: mountstate.NoSlot}
	for i := range optionTable {
		if opt := &optionTable[i]; opt.def != nil {
			_ = opt.kind.parse(opt.field(&o), fmt.Sprint(opt.def)) // a test shows that each default is valid
		}
	}
	return o
}

// OptionsHelp returns a line for each option, with its range and, in parentheses, its default.
func OptionsHelp() string {
	var b strings.Builder
	for i := range optionTable {
		opt := &optionTable[i]
		fmt.Fprintf(&b, "  %-30s  %s", opt.kind.usage(opt.name), opt.help)
		if n, ok := opt.kind.(number); ok {
			fmt.Fprintf(&b, "; %v", n)
		}
		if opt.required {
			b.WriteString("; required")
		}
		if def := opt.shownDefault(); def != "" {
			fmt.Fprintf(&b, " (%s)", def)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// OptionWords returns what a shell can complete. An option that takes a value ends with "=".
func OptionWords() (words []string) {
	for i := range optionTable {
		opt := &optionTable[i]
		for form := range strings.SplitSeq(opt.kind.usage(opt.name), " | ") {
			words = append(words, strings.SplitAfter(form, "=")[0])
		}
	}
	return words
}

func boolNumber(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// OptionError is an error in the mount options, in one line. It matches syscall.EINVAL.
type OptionError struct {
	Option string // the option as the user gave it; may be empty
	Reason string
}

// Error is one line.
func (e *OptionError) Error() string {
	if e.Option == "" {
		return "mount options: " + e.Reason
	}
	return fmt.Sprintf("mount option %q: %s", e.Option, text.SafeLine(e.Reason))
}

// Is makes errors.Is(err, syscall.EINVAL) true.
func (e *OptionError) Is(target error) bool { return target == syscall.EINVAL }

// ParseOptions parses the comma separated ScoutFS options of a mount, without those of the
// generic layer. Errors are *OptionError.
func ParseOptions(s string) (mountstate.MountOptions, error) {
	o := DefaultOptions()
	if err := parseInto(&o, s); err != nil {
		return mountstate.MountOptions{}, err
	}
	for i := range optionTable {
		if opt := &optionTable[i]; opt.required && opt.value(&o) == "" {
			return mountstate.MountOptions{}, &OptionError{Reason: opt.name + " is required"}
		}
	}
	return o, nil
}

// WithOptions returns a copy of o with the options changed that s names. Errors are *OptionError.
func WithOptions(o mountstate.MountOptions, s string) (mountstate.MountOptions, error) {
	err := parseInto(&o, s)
	return o, err
}

// parseInto changes the options that s names.
func parseInto(o *mountstate.MountOptions, s string) error {
	list, err := SplitOptions(s)
	if err != nil {
		return err
	}
	seen := make(map[*option]bool)
	for _, tok := range list {
		tok = strings.ReplaceAll(tok, `"`, "")
		if err := parseOne(o, tok, seen); err != nil {
			return &OptionError{Option: tok, Reason: err.Error()}
		}
	}
	return nil
}

// SplitOptions splits a list of mount options at its commas, except those between double quotes.
// It leaves out empty options and spaces after commas, and keeps quotes.
func SplitOptions(s string) (list []string, err error) {
	start, quoted := 0, false
	add := func(end int) {
		if tok := strings.TrimLeft(s[start:end], " \t"); tok != "" {
			list = append(list, tok)
		}
		start = end + 1
	}
	for i := range len(s) {
		switch {
		case s[i] == '"':
			quoted = !quoted
		case s[i] == ',' && !quoted:
			add(i)
		}
	}
	if quoted {
		return nil, &OptionError{Option: s[start:], Reason: `a quote is not closed`}
	}
	add(len(s))
	return list, nil
}

// CheckRemount returns an error unless each option in s equals that of one of the sets: options
// cannot change until the file system is unmounted. mount(8) repeats those of /etc/fstab in each
// remount. Errors are *OptionError.
func CheckRemount(s string, sets ...mountstate.MountOptions) error {
	list, err := SplitOptions(s)
	if err != nil {
		return err
	}
	for _, tok := range list {
		same := false
		for _, have := range sets {
			want, err := WithOptions(have, tok)
			if err != nil {
				return err
			}
			if sameFile(want.MetadevPath, have.MetadevPath) {
				want.MetadevPath = have.MetadevPath
			}
			want.DataPreallocGiven = have.DataPreallocGiven
			same = same || want == have
		}
		if !same {
			return &OptionError{Option: tok, Reason: "cannot be changed by a remount"}
		}
	}
	return nil
}

// parseOne parses one option, and adds it to those that were seen.
func parseOne(o *mountstate.MountOptions, tok string, seen map[*option]bool) error {
	name, value, hasValue := strings.Cut(tok, "=")
	opt := findOption(name)
	if name == "server_addr" { // the first releases of the original had this option
		return errors.New("the volume stores the addresses of its servers: give quorum_slot_nr instead, " +
			"with the number that scoutfs quorum-status shows for this address")
	}
	if opt == nil || opt.isFlag() && hasValue {
		return errors.New("unknown option" + hint(name))
	}
	if opt.isFlag() {
		value = name
	}
	if opt.once && seen[opt] && value != "" {
		return errors.New("may be given only once")
	}
	seen[opt] = true
	o.DataPreallocGiven = o.DataPreallocGiven || opt.preallocates
	return opt.kind.parse(opt.field(o), value)
}

// fileNumber parses a write to a status file. Programs write these files as they write the kernel's
// sysfs, where a leading zero means octal.
func fileNumber(text string) (v uint64, ok bool) {
	digits := strings.ToLower(strings.TrimPrefix(strings.TrimSpace(text), "+"))
	v, err := strconv.ParseUint(digits, 0, 64)
	// forms of Go only
	return v, err == nil && !strings.Contains(digits, "_") && !strings.HasPrefix(digits, "0b") &&
		!strings.HasPrefix(digits, "0o")
}

func milliseconds(v uint64) time.Duration { return time.Duration(v) * time.Millisecond }
