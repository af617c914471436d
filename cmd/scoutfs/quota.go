// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/spf13/cobra"

	"scoutfs/client/quota"
	"scoutfs/format"
)

// ruleHelp describes the text of a rule.
const ruleHelp = `A rule compares a total of the volume (see read-xattr-totals) with a limit:

  PRIO V1,S,F V2,S,F V3,S,F OP LIMIT RF

  PRIO   0 to 255: of the rules that match, the one with the greatest priority applies
  V,S,F  three parts, which together name the total and select the users of the rule
         V  a number
         S  L the part of the name is V itself, P it is the project, U the user,
            G the group
         F  S the rule is only for the project, user or group V; - it is for all
  OP     I creating files, D writing data
  LIMIT  the operation fails (Disk quota exceeded) while the total is not smaller;
         it may have a unit, a power of 1024, as in 1T
  RF     C compare how many attributes the total has, not their sum; - the sum

Applications maintain the totals by setting scoutfs.totl attributes on files. A change of
these attributes takes effect after 20 seconds at the latest. The rules also apply to
root. The rules for each of the archive's totals (7701 and 7702, for projects, users or
groups) compete only with each other, so these limits all hold. quota-add and quota-restore
warn of a rule that hides another one, and of a rule whose totals no file has so far.`

func newQuotaAddCommand() *cobra.Command {
	return changeQuotaCommand("quota-add", "add a quota rule", (*target).ensureRule,
		`Add a quota rule. If the volume has it already, the command succeeds and changes nothing.

`+ruleHelp, `  # A user cannot create files while total 7.UID.0 is a million or more:
  scoutfs quota-add -p /mnt/archive -r '1 7,L,- 0,U,- 0,L,- I 1000000 -'

  # User 1000 can write while total 7.1000.0 has under 500 attributes:
  scoutfs quota-add -p /mnt/archive -r '9 7,L,- 1000,U,S 0,L,- D 500 C'`)
}

func newQuotaDelCommand() *cobra.Command {
	return changeQuotaCommand("quota-del", "delete a quota rule", (*target).deleteRule,
		`Delete the quota rule that equals RULE in all fields, as quota-list prints it.

`+ruleHelp, "  scoutfs quota-del -p /mnt/archive -r '1 7,L,- 0,U,- 0,L,- I 1000000 -'")
}

// ruleChange adds or deletes a rule.
type ruleChange func(*target, format.QuotaRule) error

func changeQuotaCommand(name, short string, change ruleChange, long, example string) *cobra.Command {
	c := quotaCommand(name+" -p PATH -r RULE", short, long, func(c *cobra.Command, t *target, _ *bufio.Writer) error {
		text, _ := c.Flags().GetString("rule")
		r, err := quota.ParseRule(text)
		if err != nil {
			return err
		}
		if err = change(t, r); err == nil && name == "quota-add" {
			t.warnOfRules(c, r)
		}
		return err
	})
	c.Example = example
	c.Flags().StringP("rule", "r", "", "the `RULE`")
	return c
}

func newQuotaListCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "quota-list [-p PATH] [-U]", Short: "print quota rules", Args: cobra.ExactArgs(0),
		Long: "Print all quota rules, in the order in which they apply.\n\n" + ruleHelp,
	}
	addPathOption(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		path, err := targetPath(c)
		if err != nil {
			return usagef("%v", err)
		}
		return onFile(c, path, syscall.O_RDONLY, func(t *target, out *bufio.Writer) error {
			return listRules(c, t, out)
		})
	}
	c.Example = "  scoutfs quota-list -p /mnt/archive > rules"
	c.Flags().BoolP("unsorted", "U", false, "print the rules in the order in which they are stored")
	addJSONOption(c, "a JSON object for each rule")
	return c
}

func listRules(c *cobra.Command, t *target, out *bufio.Writer) error {
	rules, err := t.rules()
	if err != nil {
		return err
	}
	if unsorted, _ := c.Flags().GetBool("unsorted"); !unsorted {
		quota.SortRules(rules)
	}
	for i := range rules {
		if err := printRule(out, &rules[i], wantsJSON(c)); err != nil {
			return err
		}
	}
	return nil
}

func newQuotaWipeCommand() *cobra.Command {
	c := quotaCommand("quota-wipe -p PATH", "delete all quota rules",
		"Delete all quota rules. To restore them later, save them first.", wipeRules)
	c.Example = "  scoutfs quota-list -p /mnt/archive > rules &&\n    scoutfs quota-wipe -p /mnt/archive"
	return c
}

func wipeRules(_ *cobra.Command, t *target, out *bufio.Writer) error {
	rules, err := t.rules()
	if err != nil {
		return err
	}
	return t.changeRules((*target).deleteRule, "delete", rules, out)
}

func newQuotaRestoreCommand() *cobra.Command {
	c := quotaCommand("quota-restore -p PATH", "add quota rules from standard input",
		`Add the quota rules on standard input, one on each line as quota-list prints them. A #
starts a comment. The text may have CRLF line endings and a byte order mark, including
that of UTF-16. If a line is not a rule, no rule is added. The command stops at the first
rule that the volume refuses.

`+ruleHelp, restoreRules)
	c.Example = "  scoutfs quota-restore -p /mnt/archive < rules"
	return c
}

func restoreRules(c *cobra.Command, t *target, out *bufio.Writer) error {
	rules, err := quota.ReadRules(c.InOrStdin())
	if err != nil {
		return err
	}
	quota.SortRules(rules)
	if err = t.changeRules((*target).addRule, "add", rules, out); err == nil {
		t.warnOfRules(c, rules...)
	}
	return err
}

func (t *target) warnOfRules(c *cobra.Command, rules ...format.QuotaRule) {
	if all, err := t.rules(); err == nil {
		quota.WarnHidden(c.ErrOrStderr(), rules, all)
	}
	_ = syscall.Fsync(t.Fd) // totals show only what is committed; a failure costs a wrong warning
	quota.WarnUnkept(c.ErrOrStderr(), rules, t.XattrTotals())
}

// quotaCommand makes a command with the option for the mount and, if it takes one, the option for
// the rule. Both are required.
func quotaCommand(use, short, long string, fn func(*cobra.Command, *target, *bufio.Writer) error) *cobra.Command {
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
	c.Flags().StringP("path", "p", "", pathOptionHelp)
	return c
}

// rules returns all quota rules as they are stored.
func (t *target) rules() ([]format.QuotaRule, error) {
	rules, err := t.QuotaRules()
	return rules, t.quotaFailed("get_quota_rules", err)
}

func (t *target) addRule(r format.QuotaRule) error {
	return t.quotaFailed("add_quota_rule", t.AddQuotaRule(r))
}

// ensureRule is addRule that a script can repeat.
func (t *target) ensureRule(r format.QuotaRule) error {
	if err := t.addRule(r); !errors.Is(err, syscall.EEXIST) {
		return err
	}
	return nil
}

func (t *target) deleteRule(r format.QuotaRule) error {
	return t.quotaFailed("del_quota_rule", t.DelQuotaRule(r))
}

// quotaFailed explains the error of an ioctl about quota rules. It returns nil for nil.
func (t *target) quotaFailed(ioctl string, err error) error {
	switch {
	case errors.Is(err, syscall.EOPNOTSUPP):
		return fmt.Errorf("quota rules need format version 2, see change-format-version: %w", err)
	case errors.Is(err, syscall.EEXIST):
		return fmt.Errorf("the volume has this rule already: %w", err)
	case errors.Is(err, syscall.ENOENT):
		return fmt.Errorf("the volume has no rule that is the same in everything: %w", err)
	}
	return t.failed(ioctl, err)
}

// changeRules adds or deletes rules until one fails. It prints that rule.
func (t *target) changeRules(change ruleChange, action string, rules []format.QuotaRule, out io.Writer) error {
	for i := range rules {
		if err := change(t, rules[i]); err != nil {
			fmt.Fprintf(out, "%s rule: %s\n", action, quota.RuleText(&rules[i]))
			return err
		}
	}
	return nil
}

func printRule(out io.Writer, r *format.QuotaRule, json bool) error {
	if json {
		return printJSON(out, quota.FieldsOf(r))
	}
	_, err := fmt.Fprintln(out, quota.RuleText(r))
	return err
}
