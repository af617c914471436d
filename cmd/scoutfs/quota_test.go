// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"

	"scoutfs/format"
)

// fakeRules serves quota rules from a list, three at a time.
func fakeRules(t *testing.T, rules *[]format.QuotaRule) string {
	return fake(t, func(nr format.IoctlNr, arg []byte) (int, error) {
		if nr == format.IocReadXattrTotals {
			a, _ := format.Load[format.IocReadXattrTotalsArgs](arg)
			if a.PosName != [3]uint64{} {
				return 0, nil
			}
			kept := [][3]uint64{{0, 0, 0}, {7, 1000, 0}, {13, 15, 4}}
			for i, name := range kept {
				t := format.Bytes(&format.IocXattrTotal{Name: name, Count: 1})
				copy(memory(a.TotalsPtr+uint64(len(t)*i), len(t)), t)
			}
			return len(kept), nil
		}
		if nr == format.IocGetQuotaRules {
			a, _ := format.Load[format.IocGetQuotaRulesArgs](arg)
			list := (*rules)[a.Iterator[0]:]
			list = list[:min(len(list), 3)]
			for i := range list {
				copy(memory(a.RulesPtr+uint64(48*i), 48), format.Bytes(&list[i]))
			}
			a.Iterator[0] += uint64(len(list))
			copy(arg, format.Bytes(&a))
			return len(list), nil
		}
		r, _ := format.Load[format.QuotaRule](arg)
		i := slices.Index(*rules, r)
		switch {
		case nr == format.IocAddQuotaRule && i < 0:
			*rules = append(*rules, r)
		case nr == format.IocAddQuotaRule:
			return 0, syscall.EEXIST
		case nr != format.IocDelQuotaRule:
			t.Errorf("ioctl %08x", uint32(nr))
		case i < 0:
			return 0, syscall.ENOENT
		default:
			*rules = slices.Delete(slices.Clone(*rules), i, i+1)
		}
		return 0, nil
	})
}

// stdin makes text the standard input.
func stdin(t *testing.T, text string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "stdin")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	real := os.Stdin
	os.Stdin = f
	t.Cleanup(func() {
		os.Stdin = real
		f.Close()
	})
}

// TestQuotaAddWarns: a rule whose totals do not exist is added, with a warning.
func TestQuotaAddWarns(t *testing.T) {
	var rules []format.QuotaRule
	dir := fakeRules(t, &rules)
	scoutfs("quota-add", "-p", dir, "-r", "1 7,L,- 1001,U,S 0,L,- D 1 -").check(t, 0, "", "")
	scoutfs("quota-add", "-p", dir, "-r", "1 7,L,- 1001,U,S 0,L,- D 1 -").check(t, 0, "", "") // scripts repeat it
	scoutfs("quota-add", "-p", dir, "-r", "1 7,L,- 0,U,- 1,L,- D 1 -").check(t, 0, "",
		"warning: the rule '1 7,L,- 1001,U,S 0,L,- D 1 -' hides the rule '1 7,L,- 0,U,- 1,L,- D 1 -', since only one "+
			"applies where both match: delete one with `scoutfs quota-del`\n"+
			"warning: nothing keeps the total 7.UID.1 so far, so the rule '1 7,L,- 0,U,- 1,L,- D 1 -' has no effect: "+
			"set scoutfs.totl xattrs on files, or limit a directory with `scoutfs project set`\n")
	stdin(t, "1 7701,L,- 2,L,- 0,U,- D 1 -\n")
	scoutfs("quota-restore", "-p", dir).check(t, 0, "",
		"warning: nothing keeps the total 7701.2.UID so far, so the rule '1 7701,L,- 2,L,- 0,U,- D 1 -' has no "+
			"effect: set `by` in the section [quota] of the archive's policy, and run an agent\n")
	if len(rules) != 3 {
		t.Errorf("rules: %+v", rules)
	}
}

// withoutHidden drops the warnings of rules that hide each other.
func withoutHidden(r result) result {
	r.errOut = regexp.MustCompile(`warning: the rule .* hides .*\n`).ReplaceAllString(r.errOut, "")
	return r
}

// TestQuotaCommands adds rules, lists, saves, wipes and restores them.
func TestQuotaCommands(t *testing.T) {
	var rules []format.QuotaRule
	dir := fakeRules(t, &rules)
	for _, r := range []string{
		"7 13,L,- 15,L,- 0,P,S I 33 -", " 1  0x7,L,-  0,U,-  0,L,-  D 1000000 C", "200 0,L,- 0,L,- 0,L,- I 0 -",
		"7 13,L,- 15,L,- 1,P,S I 33 -",
	} {
		withoutHidden(scoutfs("quota-add", "-p", dir, "-r", r)).check(t, 0, "", "")
	}
	const sorted = "200 0,L,- 0,L,- 0,L,- I 0 -\n  7 13,L,- 15,L,- 1,P,S I 33 -\n  7 13,L,- 15,L,- 0,P,S I 33 -\n" +
		"  1 7,L,- 0,U,- 0,L,- D 1000000 C\n"
	scoutfs("quota-list", "-p", dir).check(t, 0, sorted, "")
	scoutfs("quota-list", "-U", "-p", dir).check(t, 0,
		"  7 13,L,- 15,L,- 0,P,S I 33 -\n  1 7,L,- 0,U,- 0,L,- D 1000000 C\n200 0,L,- 0,L,- 0,L,- I 0 -\n"+
			"  7 13,L,- 15,L,- 1,P,S I 33 -\n", "")
	scoutfs("quota-del", "-p", dir, "--rule", "200 0,L,- 0,L,- 0,L,- I 0 -").check(t, 0, "", "")
	scoutfs("quota-del", "-p", dir, "--rule", "200 0,L,- 0,L,- 0,L,- I 0 -").check(t, 1, "",
		"the volume has no rule that is the same in everything: no such file or directory\nscoutfs: "+
			"quota-del failed: No such file or directory (2)\n")
	scoutfs("quota-list", "--json", "-p", dir).check(t, 0,
		`{"prio":7,"name":[{"value":13,"source":"L","select":false},{"value":15,"source":"L","select":false},`+
			`{"value":1,"source":"P","select":true}],"op":"I","limit":33,"count":false}`+"\n"+
			`{"prio":7,"name":[{"value":13,"source":"L","select":false},{"value":15,"source":"L","select":false},`+
			`{"value":0,"source":"P","select":true}],"op":"I","limit":33,"count":false}`+"\n"+
			`{"prio":1,"name":[{"value":7,"source":"L","select":false},{"value":0,"source":"U","select":false},`+
			`{"value":0,"source":"L","select":false}],"op":"D","limit":1000000,"count":true}`+"\n", "")
	scoutfs("quota-wipe", "-p", dir).check(t, 0, "", "")
	if len(rules) != 0 {
		t.Errorf("left: %+v", rules)
	}
	stdin(t, sorted+"\n")
	withoutHidden(scoutfs("quota-restore", "-p", dir)).check(t, 0, "", "")
	scoutfs("quota-list", "-p", dir).check(t, 0, sorted, "")
	stdin(t, "  1 7,L,- 0,U,- 0,L,- D 1000000 C")
	scoutfs("quota-restore", "-p", dir).check(t, 1, "add rule:   1 7,L,- 0,U,- 0,L,- D 1000000 C\n",
		"the volume has this rule already: file exists\nscoutfs: quota-restore failed: File exists (17)\n")
}

func TestQuotaOfVersion1(t *testing.T) {
	dir := fake(t, func(format.IoctlNr, []byte) (int, error) { return 0, syscall.EOPNOTSUPP })
	for _, args := range [][]string{{"quota-list"}, {"quota-wipe"}, {"quota-add", "-r", "1 1,L,- 1,L,- 1,L,- I 1 -"}} {
		scoutfs(append(args, "-p", dir)...).check(t,
			1, "", "quota rules need format version 2, see change-format-version: operation not supported\n"+
				"scoutfs: "+args[0]+" failed: Operation not supported (95)\n")
	}
}

func TestBadQuotaRules(t *testing.T) {
	dir := fake(t, func(format.IoctlNr, []byte) (int, error) {
		t.Error("a bad rule was sent")
		return 0, nil
	})
	for text, why := range map[string]string{
		"": "rule '' has 0 fields, not the 7 of PRIO V1,S,F V2,S,F V3,S,F OP LIMIT RF: " +
			"invalid argument",
		"256 1,L,- 1,L,- 1,L,- I 1 -": "priority '256' of the rule '256 1,L,- 1,L,- 1,L,- I 1 -': invalid argument",
		"1 1,L,- 1,L 1,L,- I 1 -":     "part '1,L' of the rule '1 1,L,- 1,L 1,L,- I 1 -': invalid argument",
		"1 x,L,- 1,L,- 1,L,- I 1 -": "rule '1 x,L,- 1,L,- 1,L,- I 1 -': value 'x' is not a number such as 12 or " +
			"0xc: invalid argument",
		"1 1,LP,- 1,L,- 1,L,- I 1 -": "source (L, P, U or G) 'LP' of the rule '1 1,LP,- 1,L,- 1,L,- I 1 -': " +
			"invalid argument",
		"1 1,L,X 1,L,- 1,L,- I 1 -": "flag (S or -) 'X' of the rule '1 1,L,X 1,L,- 1,L,- I 1 -': invalid argument",
		"1 1,L,S 1,L,- 1,L,- I 1 -": "rule '1 1,L,S 1,L,- 1,L,- I 1 -': S needs the source P, U or G, " +
			"and one value for each of them: invalid argument",
		"1 1,U,S 2,U,S 1,L,- I 1 -": "rule '1 1,U,S 2,U,S 1,L,- I 1 -': S needs the source P, U or G, " +
			"and one value for each of them: invalid argument",
		"1 1,L,- 1,L,- 1,L,- X 1 -": "operation (I or D) 'X' of the rule '1 1,L,- 1,L,- 1,L,- X 1 -': " +
			"invalid argument",
		"1 1,L,- 1,L,- 1,L,- I -1 -": "rule '1 1,L,- 1,L,- 1,L,- I -1 -': limit '-1' is not a size such as 4096, " +
			"16G or 1.5TiB: invalid argument",
		"1 1,L,- 1,L,- 1,L,- I 010 -": "rule '1 1,L,- 1,L,- 1,L,- I 010 -': limit '010' has a leading zero: " +
			"write 10, or 8 if it is octal: invalid argument",
		"1 1,L,- 1,L,- 1,L,- I 1 ": "rule '1 1,L,- 1,L,- 1,L,- I 1' has 6 fields, " +
			"not the 7 of PRIO V1,S,F V2,S,F V3,S,F OP LIMIT RF: invalid argument",
		"1 1,L,- 1,L,- 1,L,- I 1 S": "flag (C or -) 'S' of the rule '1 1,L,- 1,L,- 1,L,- I 1 S': invalid argument",
		"1 1,L,- 1,L,- 1,L,- I 1 - more": "rule '1 1,L,- 1,L,- 1,L,- I 1 - more' has 8 fields, " +
			"not the 7 of PRIO V1,S,F V2,S,F V3,S,F OP LIMIT RF: invalid argument",
	} {
		scoutfs("quota-add", "-p", dir, "-r", text).check(t, 1,
			"", why+"\nscoutfs: quota-add failed: Invalid argument (22)\n")
	}
	scoutfs("quota-add", "-p", dir).check(t, 64, "",
		"quota-add: option --rule is missing\nTry `scoutfs quota-add --help' for more information.\n")
	scoutfs("quota-wipe").check(t, 64, "",
		"quota-wipe: option --path is missing\nTry `scoutfs quota-wipe --help' for more information.\n")
}
