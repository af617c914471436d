// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"strings"
	"testing"
)

func TestLimits(t *testing.T) {
	text := New([]string{"/a", "s3://b"}) + "[limits]\n"
	p, err := Parse([]byte(text + `copy2 = { write = "2M" }`))
	if err != nil || p.Limits["copy2"].Write.Bytes != 2<<20 || p.Limits["copy2"].Read.Bytes != 0 {
		t.Errorf("%+v, %v", p, err)
	}
	p, err = Parse([]byte(text + `copy1 = { streams = 3, read = "1M" }`))
	if err != nil || p.Streams("copy1") != 3 || p.Streams("copy2") != 0 || p.Limits["copy1"].Read.Bytes != 1<<20 {
		t.Errorf("%+v, %v", p, err)
	}
	for line, want := range map[string]string{
		`copy3 = { streams = 2 }`:   `no destination "copy3"`,
		`copy1 = { streams = 0 }`:   "from 1 to 512",
		`copy1 = { streams = 513 }`: "from 1 to 512",
		`copy1 = { streams = "4" }`: "a whole number",
		`copy3 = { write = "2M" }`:  `no destination "copy3"`,
		`copy1 = { rate = "2M" }`:   "no setting limits.copy1.rate",
		`copy1 = { read = "50" }`:   "at least",
		`copy1 = "2M"`:              "the value must be",
	} {
		if _, err := Parse([]byte(text + line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func TestStorage(t *testing.T) {
	text := New([]string{"/a", "s3://b"}) + "[storage]\n"
	p, err := Parse([]byte(text + `copy2 = { compress = true }`))
	if err != nil || !p.Storage["copy2"].Compress || p.Storage["copy2"].Encrypt {
		t.Errorf("%+v, %v", p, err)
	}
	for line, want := range map[string]string{
		`copy3 = { compress = true }`: `no destination "copy3"`,
		`copy1 = { key = "x" }`:       "no setting storage.copy1.key",
		`copy1 = { encrypt = "yes" }`: "true or false",
		`copy1 = "zstd"`:              "a table such as { compress",
	} {
		if _, err := Parse([]byte(text + line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", line, err)
		}
	}
}
