// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package secrets

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"time"
)

func TestHide(t *testing.T) {
	t.Setenv("SOME_SECRET_ACCESS_KEY", "Q1/+q")
	t.Setenv("SOME_TOKEN_FILE", "/a/path")
	t.Setenv("https_proxy", "kim:Q2%40q@proxy.test:3128")
	Add(time.Now().Add(-2*afterlife), "expired")
	Add(time.Time{}, "Q3abcd", "abcdQ4", `Q5"q`, "", "e")
	for text, want := range map[string]string{
		"xQ1/+qx, Q1%2F%2Bq":       "x[...]x, [...]",
		"Q2@q, Basic a2ltOlEyQHE=": "[...], Basic [...]",
		`Q3abcdQ4 "Q5\"q"`:         `[...] "[...]"`,
		"expired /a/path kim":      "expired /a/path kim",
	} {
		if got := Hide(text); got != want {
			t.Errorf("%s becomes %s, want %s", text, got, want)
		}
	}
	if err := HideIn(fmt.Errorf("Q3abcd: %w", io.EOF)); err.Error() != "[...]: EOF" || !errors.Is(err, io.EOF) {
		t.Errorf("the error is %v", err)
	}
	if HideIn(io.EOF) != io.EOF {
		t.Error("an error without a secret has changed")
	}
}
