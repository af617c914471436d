// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package owners

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLearnRunsGetentOnce(t *testing.T) {
	dir := t.TempDir()
	script := "#!/bin/sh\necho \"$*\" >>\"$0.log\"\necho remote:x:7:7::/:/bin/sh\nexit 2\n"
	if err := os.WriteFile(filepath.Join(dir, "getent"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	o := &List{database: "passwd", byID: func(id string) (string, error) {
		if id == "5" {
			return "local", nil
		}
		return "", os.ErrNotExist
	}}
	o.Learn([]uint32{5, 6, 7})
	if got := [...]string{o.Name(5), o.Name(6), o.Name(7)}; got != [...]string{"local", "", "remote"} {
		t.Errorf("the names are %q", got)
	}
	if calls, err := os.ReadFile(filepath.Join(dir, "getent.log")); err != nil || string(calls) != "-- passwd 6 7\n" {
		t.Errorf("getent ran with %q: %v", calls, err)
	}
}
