// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"scoutfs/tests/rig/testenv"
)

// docRow is the option's row in the manual.
func docRow(opt *option) []string {
	quoted := func(words ...string) string { return "`" + strings.Join(words, "`, `") + "`" }
	values, def := "", opt.shownDefault()
	switch k := opt.kind.(type) {
	case number:
		values = k.String()
	case freeText:
		values = quoted(k.placeholder)
	case choice:
		values = quoted(k...)
	}
	if _, isNumber := opt.kind.(number); !isNumber && def != "" {
		def = quoted(def)
	}
	if opt.required {
		def = "required"
	}
	file := map[optionFile]string{fileIfGiven: "read-only", slotFile: "read-only", liveFile: "yes"}[opt.file]
	return []string{quoted(opt.words()...), values, cmp.Or(def, "none"), file, opt.help}
}

func TestOptionsDoc(t *testing.T) {
	var rows [][]string
	for i := range optionTable {
		rows = append(rows, docRow(&optionTable[i]))
	}
	testenv.Table(t, "../doc/reference/interfaces.md", "Mount options", rows)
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
