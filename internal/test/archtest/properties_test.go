// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// properties is how many rows doc/design/properties.md has.
const properties = 65

var (
	propertyRow  = regexp.MustCompile(`(?m)^\| (\d+) \| [^|]+ \| ([^|]+) \|$`)
	propertyTest = regexp.MustCompile("([a-z/]+) `(TestProperty(\\d\\d)_\\w+)`")
)

// TestPropertyTable: doc/design/properties.md has a row for each property, with the tests that
// there are.
func TestPropertyTable(t *testing.T) {
	table, err := os.ReadFile(filepath.Join(root, "doc/design/properties.md"))
	if err != nil {
		t.Fatal(err)
	}
	exists := map[string]bool{} // by package and name; false when found in the table
	for _, f := range files(t) {
		for _, d := range f.ast.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && f.test() && strings.HasPrefix(fn.Name.Name, "TestProperty") &&
				fn.Name.Name != t.Name() {
				exists[f.dir+" "+fn.Name.Name] = true
			}
		}
	}
	rows := propertyRow.FindAllStringSubmatch(string(table), -1)
	if len(rows) != properties {
		t.Errorf("doc/design/properties.md has %d rows, want %d", len(rows), properties)
	}
	for i, row := range rows {
		tests := propertyTest.FindAllStringSubmatch(row[2], -1)
		if row[1] != strconv.Itoa(i+1) || len(tests) == 0 && !strings.HasPrefix(row[2], "none yet: ") {
			t.Errorf("doc/design/properties.md: row %d is about property %s, with %d tests", i+1, row[1], len(tests))
		}
		for _, test := range tests {
			name := test[1] + " " + test[2]
			if nr, _ := strconv.Atoi(test[3]); !exists[name] || nr != i+1 {
				t.Errorf("doc/design/properties.md: row %d has test %s, which does not exist or is another property's",
					i+1, name)
			}
			exists[name] = false
		}
	}
	for name, missing := range exists {
		if missing {
			t.Errorf("test %s is not in doc/design/properties.md", name)
		}
	}
}
