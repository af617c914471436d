// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/format"
	"scoutfs/internal/ioctl"
	"scoutfs/internal/userinput"
)

// ruleHelp describes the text of a rule.
const ruleHelp = `A rule compares a total of the volume (see read-xattr-totals) with a limit:

  PRIO V1,S,F V2,S,F V3,S,F OP LIMIT RF

  PRIO   0 to 255: of the rules that match, the one with the greatest applies
  V,S,F  three parts, which together name the total and select the users of the rule
         V  a number
         S  L the part of the name is V itself, P it is the project, U the user,
            G the group
         F  S the rule is only for the project, user or group V; - it is for all
  OP     I creating files, D writing data
  LIMIT  the operation fails (Disk quota exceeded) while the total is not smaller;
         it may have a unit, a power of 1024, as in 1T
  RF     C compare how many attributes the total has, not their sum; - the sum

Programs maintain the totals by setting scoutfs.totl attributes on files. A change of
these takes effect after 15 seconds at the latest. The rules also apply to root.`

func newQuotaAddCommand() *cobra.Command {
	return changeQuotaCommand("quota-add", "add a quota rule", format.IocAddQuotaRule, `Add a quota rule.

`+ruleHelp, `  # A user cannot create files while total 7.UID.0 is a million or more:
  scoutfs quota-add -p /mnt/archive -r '1 7,L,- 0,U,- 0,L,- I 1000000 -'

  # User 1000 can write while total 7.1000.0 has under 500 attributes:
  scoutfs quota-add -p /mnt/archive -r '9 7,L,- 1000,U,S 0,L,- D 500 C'`)
}

func newQuotaDelCommand() *cobra.Command {
	return changeQuotaCommand("quota-del", "delete a quota rule", format.IocDelQuotaRule, `Delete the quota rule that equals RULE in all fields, as quota-list prints it.

`+ruleHelp, "  scoutfs quota-del -p /mnt/archive -r '1 7,L,- 0,U,- 0,L,- I 1000000 -'")
}

func changeQuotaCommand(name, short string, nr format.IoctlNr, long, example string) *cobra.Command {
	c := quotaCommand(name+" -p PATH -r RULE", short, long, func(c *cobra.Command, t *target, _ *bufio.Writer) error {
		text, _ := c.Flags().GetString("rule")
		r, err := parseRule(text)
		if err != nil {
			return err
		}
		return t.changeRule(nr, &r)
	})
	c.Example = example
	c.Flags().StringP("rule", "r", "", "the `RULE`")
	return c
}

func newQuotaListCommand() *cobra.Command {
	c := quotaCommand("quota-list -p PATH [-U]", "print quota rules", `Print all quota rules, those that apply first at the top.

`+ruleHelp, func(c *cobra.Command, t *target, out *bufio.Writer) error {
		rules, err := t.rules()
		if err != nil {
			return err
		}
		if unsorted, _ := c.Flags().GetBool("unsorted"); !unsorted {
			sortRules(rules)
		}
		for i := range rules {
			if err := printRule(out, &rules[i], wantsJSON(c)); err != nil {
				return err
			}
		}
		return nil
	})
	c.Example = "  scoutfs quota-list -p /mnt/archive > rules"
	c.Flags().BoolP("unsorted", "U", false, "print the rules in the order in which they are stored")
	addJSONOption(c, "a JSON object for each rule")
	return c
}

func newQuotaWipeCommand() *cobra.Command {
	c := quotaCommand("quota-wipe -p PATH", "delete all quota rules", "Delete all quota rules. To restore them later, save them first.", func(_ *cobra.Command, t *target, out *bufio.Writer) error {
		rules, err := t.rules()
		if err != nil {
			return err
		}
		return t.changeRules(format.IocDelQuotaRule, "delete", rules, out)
	})
	c.Example = "  scoutfs quota-list -p /mnt/archive > rules &&\n    scoutfs quota-wipe -p /mnt/archive"
	return c
}

func newQuotaRestoreCommand() *cobra.Command {
	c := quotaCommand("quota-restore -p PATH", "add quota rules from standard input", `Add the quota rules on standard input, one on each line as quota-list prints them. A #
starts a comment. The text may have CRLF and a byte order mark, also that of UTF-16. If a
line is not a rule, none is added. It stops at the first rule that the volume refuses.

`+ruleHelp, func(c *cobra.Command, t *target, out *bufio.Writer) error {
		rules, err := readRules(c.InOrStdin())
		if err != nil {
			return err
		}
		sortRules(rules)
		return t.changeRules(format.IocAddQuotaRule, "add", rules, out)
	})
	c.Example = "  scoutfs quota-restore -p /mnt/archive < rules"
	return c
}

// readRules decodes a file of rules.
func readRules(in io.Reader) (rules []format.QuotaRule, err error) {
	b, err := io.ReadAll(in)
	if err != nil {
		return nil, fmt.Errorf("read rules: %w", err)
	}
	text := string(userinput.Text(b))
	if strings.Contains(text, "\x00") {
		return nil, fmt.Errorf("the rules have zero bytes, as UTF-16 without a byte order mark has: save them as UTF-8: %w", syscall.EINVAL)
	}
	// A comment must not swallow the rules of a file whose lines end with CR.
	for i, line := range strings.Split(strings.ReplaceAll(text, "\r", "\n"), "\n") {
		if line, _, _ = strings.Cut(line, "#"); strings.TrimSpace(line) == "" {
			continue
		}
		r, err := parseRule(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// quotaCommand makes a command with the option for the mount and, if it takes one, the option for
// the rule. Both are required.
func quotaCommand(use, short, long string, fn func(c *cobra.Command, t *target, out *bufio.Writer) error) *cobra.Command {
	c := &cobra.Command{
		Use: use, Short: short, Long: long, Args: cobra.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error {
			for _, name := range []string{"path", "rule"} {
				if f := c.Flags().Lookup(name); f != nil && !f.Changed {
					return usagef("option --%s is missing", name)
				}
			}
			return onMount(c, func(t *target, out *bufio.Writer) error { return fn(c, t, out) })
		},
	}
	c.Flags().StringP("path", "p", "", "any `PATH` in the mounted file system")
	return c
}

// rules returns all quota rules as they are stored.
func (t *target) rules() ([]format.QuotaRule, error) {
	const batch = 1024
	buf := make([]byte, batch*format.Size[format.QuotaRule]())
	var pin runtime.Pinner
	defer pin.Unpin()
	var all []format.QuotaRule
	args := format.IocGetQuotaRulesArgs{RulesPtr: ioctl.Address(&pin, buf), RulesNr: batch}
	for {
		arg := format.Bytes(&args)
		n, err := t.ioctl(format.IocGetQuotaRules, arg)
		if err != nil {
			return nil, quotaFailed(format.IocGetQuotaRules, err)
		}
		if n == 0 {
			return all, nil
		}
		all = append(all, loadAll[format.QuotaRule](buf, n)...)
	}
}

func (t *target) changeRule(nr format.IoctlNr, r *format.QuotaRule) error {
	if _, err := t.ioctl(nr, format.Bytes(r)); err != nil {
		return quotaFailed(nr, err)
	}
	return nil
}

// quotaFailed explains the error of an ioctl about quota rules.
func quotaFailed(nr format.IoctlNr, err error) error {
	why := strings.ToLower(format.Ioctls[uint8(nr)-1].Name) + " ioctl failed"
	switch {
	case errors.Is(err, syscall.EOPNOTSUPP):
		why = "quota rules need format version 2, see change-format-version"
	case errors.Is(err, syscall.EEXIST):
		why = "the volume has this rule already"
	case errors.Is(err, syscall.ENOENT):
		why = "the volume has no rule that is the same in everything"
	}
	return fmt.Errorf("%s: %w", why, err)
}

// changeRules adds or deletes rules until one fails. It prints that rule.
func (t *target) changeRules(nr format.IoctlNr, action string, rules []format.QuotaRule, out io.Writer) error {
	for i := range rules {
		if err := t.changeRule(nr, &rules[i]); err != nil {
			fmt.Fprintf(out, "%s rule: %s\n", action, ruleText(&rules[i]))
			return err
		}
	}
	return nil
}

func sortRules(rules []format.QuotaRule) {
	slices.SortFunc(rules, func(a, b format.QuotaRule) int { return b.Compare(&a) })
}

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

// ruleText formats a rule. See doc/interfaces.md#quota-rules.
func ruleText(r *format.QuotaRule) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%3d ", r.Prio)
	for i, v := range r.NameVal {
		fmt.Fprintf(&b, "%d,%c,%c ", v, letter(ruleSources, r.NameSource[i]), letter(ruleSelect, r.NameFlags[i]))
	}
	fmt.Fprintf(&b, "%c %d %c", letter(ruleOps, r.Op), r.Limit, letter(ruleCount, r.RuleFlags))
	return b.String()
}

func printRule(out io.Writer, r *format.QuotaRule, json bool) error {
	if !json {
		_, err := fmt.Fprintln(out, ruleText(r))
		return err
	}
	type part struct {
		Value  uint64 `json:"value"`
		Source string `json:"source"`
		Select bool   `json:"select"`
	}
	rule := struct {
		Prio  uint8   `json:"prio"`
		Name  [3]part `json:"name"`
		Op    string  `json:"op"`
		Limit uint64  `json:"limit"`
		Count bool    `json:"count"`
	}{Prio: r.Prio, Op: string(letter(ruleOps, r.Op)), Limit: r.Limit, Count: r.RuleFlags&format.QuotaCount != 0}
	for i, v := range r.NameVal {
		rule.Name[i] = part{v, string(letter(ruleSources, r.NameSource[i])), r.NameFlags[i]&format.QuotaSelect != 0}
	}
	return printJSON(out, rule)
}

// parseRule decodes the text that ruleText returns.
func parseRule(s string) (r format.QuotaRule, err error) {
	bad := func(what, text string) error {
		return fmt.Errorf("%s '%s' of the rule '%s': %w", what, text, strings.TrimSpace(s), syscall.EINVAL)
	}
	badNumber := func(err error) error { return fmt.Errorf("rule '%s': %w", strings.TrimSpace(s), err) }
	f := strings.Fields(s)
	if len(f) != 7 {
		return r, fmt.Errorf("rule '%s' has %d fields, not the 7 of PRIO V1,S,F V2,S,F V3,S,F OP LIMIT RF: %w", strings.TrimSpace(s), len(f), syscall.EINVAL)
	}
	prio, err := parseU64("priority", f[0])
	if err != nil {
		return r, badNumber(err)
	}
	if prio > math.MaxUint8 {
		return r, bad("priority", f[0])
	}
	r.Prio = uint8(prio)
	for i, text := range f[1:4] {
		p := strings.Split(text, ",")
		if len(p) != 3 {
			return r, bad("part", text)
		}
		if r.NameVal[i], err = parseU64("value", p[0]); err != nil {
			return r, badNumber(err)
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
	if r.Limit, err = userinput.Size(f[5]); err != nil {
		// Every faulty rule is EINVAL, also where a size is ERANGE.
		return r, badNumber(fmt.Errorf("limit %s: %w", withoutErrno(err), syscall.EINVAL))
	}
	if !number(&r.RuleFlags, ruleCount, f[6]) {
		return r, bad("flag (C or -)", f[6])
	}
	if !r.Valid() {
		return r, fmt.Errorf("rule '%s': S needs the source P, U or G, and one value for each of them: %w", strings.TrimSpace(s), syscall.EINVAL)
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
