// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The race detector leaves out the packages that the Makefile lists in NO_GOROUTINES. So neither
// they nor their tests may have anything that it would check.
func TestNoGoroutines(t *testing.T) {
	makefile, err := os.ReadFile(filepath.Join(root, "Makefile"))
	if err != nil {
		t.Fatal(err)
	}
	list := regexp.MustCompile(`(?m)^NO_GOROUTINES =((?:.*\\\n)*.*)`).FindSubmatch(makefile)
	if list == nil {
		t.Fatal("the Makefile has no NO_GOROUTINES")
	}
	checked := regexp.MustCompile(`(?m)^\s*go \w|\.Go\(|Parallel\(|AfterFunc\(|invariants\.Check|"unsafe"`)
	for dir := range strings.FieldsSeq(strings.ReplaceAll(string(list[1]), `\`, "")) {
		files, _ := filepath.Glob(filepath.Join(root, dir, "*.go"))
		if len(files) == 0 {
			t.Errorf("there is no package %s", dir)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if found := checked.Find(text); found != nil {
				t.Errorf("%s has %q: remove %s from NO_GOROUTINES in the Makefile", file, found, dir)
			}
		}
	}
}
