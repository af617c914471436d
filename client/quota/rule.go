// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/format"
)

// This file reads and writes quota rules as text. See doc/reference/interfaces.md#quota-rules.

// The letters of a rule's text, indexed by their numbers.
const (
	ruleSources = "LPUG"
	ruleSelect  = "-S"
	ruleOps     = "ID"
	ruleCount   = "-C"
)

// letter returns the letter for v; ? if there is none.
func letter(set string, v uint8) byte {
	if int(v) < len(set) {
		return set[v]
	}
	return '?'
}

// RuleText formats a rule.
func RuleText(r *format.QuotaRule) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%3d ", r.Prio)
	for i, v := range r.NameVal {
		fmt.Fprintf(&b, "%d,%c,%c ", v, letter(ruleSources, r.NameSource[i]), letter(ruleSelect, r.NameFlags[i]))
	}
	fmt.Fprintf(&b, "%c %d %c", letter(ruleOps, r.Op), r.Limit, letter(ruleCount, r.RuleFlags))
	return b.String()
}

// ParseRule decodes the text that [RuleText] returns.
func ParseRule(s string) (r format.QuotaRule, err error) {
	s = strings.TrimSpace(s)
	bad := func(what, text string) error {
		return fmt.Errorf("%s '%s' of the rule '%s': %w", what, text, s, syscall.EINVAL)
	}
	badNumber := func(what string, err error) error {
		return fmt.Errorf("rule '%s': %s %w", s, what, err)
	}
	f := strings.Fields(s)
	if len(f) != 7 {
		return r, fmt.Errorf("rule '%s' has %d fields, not the 7 of PRIO V1,S,F V2,S,F V3,S,F OP LIMIT RF: %w", s,
			len(f), syscall.EINVAL)
	}
	prio, err := text.ParseNumber(f[0])
	if err != nil {
		return r, badNumber("priority", err)
	}
	if prio > math.MaxUint8 {
		return r, bad("priority", f[0])
	}
	r.Prio = uint8(prio)
	for i, field := range f[1:4] {
		p := strings.Split(field, ",")
		if len(p) != 3 {
			return r, bad("part", field)
		}
		if r.NameVal[i], err = text.ParseNumber(p[0]); err != nil {
			return r, badNumber("value", err)
		}
		if !number(&r.NameSource[i], ruleSources, p[1]) {
			return r, bad("source (L, P, U or G)", p[1])
		}
		if !number(&r.NameFlags[i], ruleSelect, p[2]) {
			return r, bad("flag (S or -)", p[2])
		}
	}
	if !number(&r.Op, ruleOps, f[4]) {
		return r, bad("operation (I or D)", f[4])
	}
	if r.Limit, err = text.ParseSize(f[5]); err != nil {
		// Every faulty rule is EINVAL, also where a size is ERANGE.
		errno, _ := errors.AsType[syscall.Errno](err)
		why := strings.TrimSuffix(err.Error(), ": "+errno.Error())
		return r, badNumber("limit", fmt.Errorf("%s: %w", why, syscall.EINVAL))
	}
	if !number(&r.RuleFlags, ruleCount, f[6]) {
		return r, bad("flag (C or -)", f[6])
	}
	if !r.Valid() {
		return r, fmt.Errorf("rule '%s': S needs the source P, U or G, and one value for each of them: %w", s,
			syscall.EINVAL)
	}
	return r, nil
}

// number sets v to the number of a letter in set.
func number(v *uint8, set, letter string) bool {
	i := strings.Index(set, letter)
	if len(letter) != 1 || i < 0 {
		return false
	}
	*v = uint8(i)
	return true
}

// maxLine bounds the work for one rule, and the length of an error that quotes it.
const maxLine = 4096

// ReadRules decodes a file of rules.
func ReadRules(in io.Reader) (rules []format.QuotaRule, err error) {
	b, err := text.ReadAll(in, text.MaxList)
	if err != nil {
		return nil, fmt.Errorf("read rules: %w", err)
	}
	b, _ = text.Decode(b) // see below for CR
	content := string(b)
	if strings.Contains(content, "\x00") {
		return nil, fmt.Errorf("the rules have zero bytes, as UTF-16 without a byte order mark has: save them "+
			"as UTF-8: %w", syscall.EINVAL)
	}
	// A comment must not swallow the rules of a file whose lines end with CR.
	nr := 0
	for line := range strings.SplitSeq(strings.ReplaceAll(content, "\r", "\n"), "\n") {
		nr++
		if line, _, _ = strings.Cut(line, "#"); strings.TrimSpace(line) == "" {
			continue
		}
		if len(line) > maxLine {
			return nil, fmt.Errorf("line %d has more than %d bytes: write one rule on each line: %w", nr, maxLine,
				syscall.EINVAL)
		}
		r, err := ParseRule(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", nr, err)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// SortRules puts the rules that apply first at the top.
func SortRules(rules []format.QuotaRule) {
	slices.SortFunc(rules, func(a, b format.QuotaRule) int { return b.Compare(&a) })
}

// RulePart is a part of the name in a [RuleFields].
type RulePart struct {
	Value  uint64 `json:"value"`
	Source string `json:"source"`
	Select bool   `json:"select"`
}

// RuleFields is a rule with the letters of its text. Scripts read its JSON.
type RuleFields struct {
	Prio  uint8       `json:"prio"`
	Name  [3]RulePart `json:"name"`
	Op    string      `json:"op"`
	Limit uint64      `json:"limit"`
	Count bool        `json:"count"`
}

// FieldsOf converts a rule.
func FieldsOf(r *format.QuotaRule) RuleFields {
	f := RuleFields{Prio: r.Prio, Op: string(letter(ruleOps, r.Op)), Limit: r.Limit}
	f.Count = r.RuleFlags&format.QuotaCount != 0
	for i, v := range r.NameVal {
		f.Name[i] = RulePart{v, string(letter(ruleSources, r.NameSource[i])), r.NameFlags[i]&format.QuotaSelect != 0}
	}
	return f
}
