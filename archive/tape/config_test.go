// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"os"
	"strings"
	"testing"
)

func TestConfigIsReadLikeThePolicy(t *testing.T) {
	dir := t.TempDir()
	for line, want := range map[string]string{
		`verify_every = "6 months"`: "",
		`verify_every = "6m"`:       "line 3: verify_every: '6m' can mean minutes or months",
		`spool_size = "1,5G"`:       "line 3: '1,5G' has a comma",
		`spool_size = 1G`:           "line 3: ",
		`min_blank = "2"`:           "line 3: the value must be a whole number",
		`drive = "D2"`:              "line 3: there is no setting drive",
	} {
		content := "\ufeffdrives = ['D1']\r\nspool = '" + dir + "'\r\n" + line + "\r\n"
		if err := os.WriteFile(dir+"/tape.toml", []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := ReadConfig(dir + "/tape.toml")
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}
