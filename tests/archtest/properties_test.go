// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

var (
	propertyRow  = regexp.MustCompile(`(?m)^\| (\d+) \|`)
	propertyTest = regexp.MustCompile(`^TestProperty0?(\d+)_`)
)

// TestPropertiesHaveTests demands a test for each property of doc/design/properties.md.
func TestPropertiesHaveTests(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "doc/design/properties.md"))
	if err != nil {
		t.Fatal(err)
	}
	tested := map[string]bool{}
	for _, f := range files(t) {
		for _, d := range f.ast.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && f.test() {
				if m := propertyTest.FindStringSubmatch(fn.Name.Name); m != nil {
					tested[m[1]] = true
				}
			}
		}
	}
	rows := propertyRow.FindAllStringSubmatch(string(page), -1)
	if len(rows) < len(tested) {
		t.Errorf("doc/design/properties.md lists %d properties, but %d have tests", len(rows), len(tested))
	}
	for _, row := range rows {
		if !tested[row[1]] {
			t.Errorf("property %s has no test: write one whose name begins with TestProperty%02s_", row[1], row[1])
		}
	}
}
