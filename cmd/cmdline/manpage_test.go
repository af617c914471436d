// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package cmdline

import "testing"

func TestMarkdown(t *testing.T) {
	for help, want := range map[string]string{
		"Use a_b\nor *.\n\nNext.":        "Use a\\_b or \\*.\n\nNext.\n\n",
		"  seq  a number\n       of two": "**seq**\n: a number of two\n\n",
		"  sync FILE\n  ls *":            "```\nsync FILE\nls *\n```\n\n",
		"  /dev/a  /mnt  scoutfs":        "```\n/dev/a  /mnt  scoutfs\n```\n\n",
	} {
		if got := Markdown(help); got != want {
			t.Errorf("%q became %q, want %q", help, got, want)
		}
	}
}
