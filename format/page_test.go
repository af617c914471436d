// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format_test

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var (
	pageStruct = regexp.MustCompile("^`([A-Z]\\w+)`, (\\d+) bytes")
	pageField  = regexp.MustCompile(`^\| (\d+) \| (\d+) \| (\w+) \|`)
)

// TestPage compares the tables of doc/reference/format.md with the structures on disk. Each has a
// line with its name and size, and a table of all fields but padding.
func TestPage(t *testing.T) {
	page, err := os.ReadFile("../doc/reference/format.md")
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	name := ""
	for line := range strings.Lines(string(page)) {
		if m := pageStruct.FindStringSubmatch(line); m != nil {
			name = m[1]
			got[name] = m[2] + " bytes\n"
		} else if m := pageField.FindStringSubmatch(line); m != nil && name != "" {
			got[name] += fmt.Sprintln(m[1], m[2], m[3])
		} else if got[name] != "" && strings.Count(got[name], "\n") > 1 {
			name = "" // the table has ended
		}
	}
	for _, f := range allFixed {
		if f.name == "QuorumMsg" {
			break // this and all that follow are messages
		}
		want := strconv.Itoa(f.size) + " bytes\n"
		for fd := range f.typ.Fields() {
			if fd.Name != "_" {
				want += fmt.Sprintln(fd.Offset, fd.Type.Size(), snake(fd.Name))
			}
		}
		if diff := cmp.Diff(want, got[f.name]); diff != "" {
			t.Errorf("%s in doc/reference/format.md (-structure +page):\n%s", f.name, diff)
		}
	}
}

// snake turns FSRoot into fs_root, as scoutfs print --json does.
func snake(name string) string {
	name = regexp.MustCompile(`([a-z0-9])([A-Z])`).ReplaceAllString(name, "${1}_$2")
	name = regexp.MustCompile(`([A-Z])([A-Z][a-z])`).ReplaceAllString(name, "${1}_$2")
	return strings.ToLower(name)
}
