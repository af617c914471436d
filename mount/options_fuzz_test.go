// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// Options that are accepted are within their ranges, and mean the same to a daemon that gets them
// split and joined, and to a remount.
func FuzzOptions(f *testing.F) {
	f.Add(`metadev_path="/dev/a,b", quorum_slot_nr=0,noacl,,locks=local,metrics_addr=[::1]:9469`)
	f.Add(`metadev_path=m,lock_idle_count=0x40,data_prealloc_contig_only=0,durable=syncfs,nopagecache`)
	f.Add(`metadev_path=m,quorum_slot_nr=010,metadevpath="`)
	f.Add("metadev_path=m,quorum_slot_nr=010\n")
	f.Fuzz(func(t *testing.T, s string) {
		o, err := ParseOptions(s)
		if err != nil {
			if !errors.Is(err, syscall.EINVAL) || strings.Contains(err.Error(), "\n") {
				t.Fatalf("error %q", err)
			}
			return
		}
		list, err := SplitOptions(s)
		if err != nil {
			t.Fatal(err)
		}
		if again, err := ParseOptions(strings.Join(list, ",")); err != nil || again != o {
			t.Fatalf("%q means %+v, %v, not %+v", list, again, err, o)
		}
		defaults := DefaultOptions()
		for opt := range slices.Values(optionTable) {
			value := opt.value(&o)
			if value == opt.value(&defaults) {
				continue
			}
			word := opt.name + `="` + value + `"`
			if opt.isFlag() {
				word = value
			}
			if again, err := WithOptions(o, word); err != nil || again != o {
				t.Fatalf("%s changes %+v to %+v, %v", word, o, again, err)
			}
		}
	})
}
