// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"cmp"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

// docRow is the option's row in the manual, without the last column, which explains it.
func docRow(opt *option) string {
	quoted := func(words ...string) string { return "`" + strings.Join(words, "`, `") + "`" }
	values, def := "", opt.shownDefault()
	switch k := opt.kind.(type) {
	case number:
		values = k.String() + " "
	case freeText:
		values = quoted(k.placeholder) + " "
	case choice:
		values = quoted(k...) + " "
	}
	if _, isNumber := opt.kind.(number); !isNumber && def != "" {
		def = quoted(def)
	}
	if opt.required {
		def = "required"
	}
	file := map[optionFile]string{fileIfGiven: "read-only ", slotFile: "read-only ", liveFile: "yes "}[opt.file]
	return fmt.Sprintf("| %s | %s| %s | %s|", quoted(opt.words()...), values, cmp.Or(def, "none"), file)
}

// The table of mount options in the manual has the rows of the code, and no others.
func TestOptionsDoc(t *testing.T) {
	page, err := os.ReadFile("../doc/reference/interfaces.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Mount options\n")
	_, table, _ := strings.Cut(section, "---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := strings.Split(table, "\n")
	if len(rows) != len(optionTable) {
		t.Errorf("doc/reference/interfaces.md has %d mount options, and the code has %d", len(rows), len(optionTable))
	}
	for i := range optionTable {
		if want := docRow(&optionTable[i]); i >= len(rows) || !strings.HasPrefix(rows[i], want) {
			t.Fatalf("row %d of the mount options in doc/reference/interfaces.md must begin with\n%s", i+1, want)
		}
	}
}

// Each field has one row, and each row fits its kind.
func TestOptionTable(t *testing.T) {
	o := DefaultOptions()
	rows := map[any]int{&o.DataPreallocGiven: 1} // it is no option
	for i := range optionTable {
		opt := &optionTable[i]
		rows[opt.field(&o)]++
		if got := opt.value(&o); opt.def != nil && got != fmt.Sprint(opt.def) {
			t.Errorf("%s is %s by default, want %v", opt.name, got, opt.def)
		}
		if _, isNumber := opt.kind.(number); opt.file == liveFile && !isNumber {
			t.Errorf("%s is no number, so its file cannot be written", opt.name)
		}
	}
	for f, value := range reflect.ValueOf(&o).Elem().Fields() {
		if n := rows[value.Addr().Interface()]; n != 1 {
			t.Errorf("field %s has %d rows", f.Name, n)
		}
	}
}
