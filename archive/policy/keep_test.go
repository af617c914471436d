// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeep(t *testing.T) {
	for copies, want := range map[string]string{
		`{ to = "a", keep = "2h" }, { to = "b", keep = "0" }, { to = "c" }`: "0s [b] 2; 2h0m0s [b a] 1; ",
		`{ to = "a", keep = "0" }, { to = "b", keep = "forever" }`:          "lost if b fails",
		`{ to = "a", keep = "1d" }, { to = "b", keep = "2d" }`:              "none would be left",
		`{ to = "a", keep = "1h", age = "1h" }, { to = "b" }`:               "before it is made",
		`{ to = "a", keep = "-1h" }, { to = "b" }`:                          "line 6",
		`{ to = "a", keep = "" }, { to = "b" }`:                             "line 6",
		`{ to = "a", keep = 90 }, { to = "b" }`:                             "line 6",
		`{ to = "a", keep = true }, { to = "b" }`:                           "line 6",
		`{ to = "x", keep = "0" }, { to = "b" }`:                            "no destination",
	} {
		p, err := Parse([]byte("[destinations]\na = '/a'\nb = '/b'\nc = '/c'\n[[rule]]\ncopies = [" + copies + "]"))
		got := fmt.Sprint(err)
		if err == nil {
			for _, s := range p.Rules[0].Stages() {
				got += fmt.Sprintf("%v %v %d; ", s.Age, s.Expired, len(s.Rule.Copies))
			}
			got += fmt.Sprint(p.Review("/mnt"))
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s gives %s, want %s", copies, got, want)
		}
	}
}
