// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package stats

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWarn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b bytes.Buffer
		l := NewRateLog(slog.New(slog.NewTextHandler(&b, nil)))
		lines := func() string {
			var out []string
			for line := range strings.SplitSeq(strings.TrimSpace(b.String()), "\n") {
				_, text, _ := strings.Cut(line, "level=")
				out = append(out, text)
			}
			b.Reset()
			return strings.Join(out, "; ")
		}
		for i := range 5 {
			l.Warn("a", "bad peer", "n", i)
		}
		l.Error("b", "worse peer")
		if got := lines(); got != `WARN msg="bad peer" n=0; ERROR msg="worse peer"` {
			t.Error(got)
		}
		time.Sleep(time.Minute)
		for i := range 2 {
			l.Warn("a", "bad peer", "n", i)
		}
		if got := lines(); got != `WARN msg="bad peer" n=0 left_out=4` {
			t.Error(got)
		}
		// The number of kinds is limited. Old ones expire.
		for i := range 10 * maxKinds {
			l.Warn(fmt.Sprint("kind ", i), "x")
		}
		if n := strings.Count(lines(), "msg=x"); n != maxKinds-1 || len(l.kinds) != maxKinds {
			t.Errorf("%d lines, %d kinds", n, len(l.kinds))
		}
		time.Sleep(time.Minute)
		l.Warn("new", "y")
		if got := lines(); got != "WARN msg=y" || len(l.kinds) != 1 {
			t.Errorf("%s, %d kinds", got, len(l.kinds))
		}
	})
}
