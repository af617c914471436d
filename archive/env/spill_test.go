// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package env

import (
	"strings"
	"testing"

	"scoutfs/base/spill"
)

// wholeHost is a volume that contains every directory.
type wholeHost struct{ Volume }

func (wholeHost) Contains(string) bool { return true }

func TestTemporaryFilesAvoidTheVolume(t *testing.T) {
	store := func(dir string) error {
		o := New(wholeHost{}, nil).Spill
		o.Dir = dir
		o.Memory = 1
		s := spill.New(o)
		defer s.Close()
		s.NewMap().Put("key", "value")
		return s.Err()
	}
	if err := store(""); err == nil || !strings.Contains(err.Error(), "in the volume") {
		t.Errorf("in the default directory: %v", err)
	}
	if err := store(t.TempDir()); err != nil {
		t.Errorf("in a directory that the user has named: %v", err)
	}
}
