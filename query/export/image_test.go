// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package export

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"scoutfs/format"
)

func TestOutputSparesTheImageOfADevice(t *testing.T) {
	dir := t.TempDir()
	image, link := filepath.Join(dir, "meta"), filepath.Join(dir, "link")
	contents := make([]byte, int(format.SuperBlkno)<<format.SmallShift)
	contents = append(contents, format.Bytes(&format.BlockHeader{Magic: format.MagicSuper})...)
	if err := os.WriteFile(image, contents, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(image, link); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{image, link} {
		err := ToFile(path, func(io.Writer) error { return nil })
		if err == nil || !strings.Contains(err.Error(), "device of a volume") {
			t.Errorf("%s: %v", path, err)
		}
		if now, _ := os.ReadFile(image); !bytes.Equal(now, contents) {
			t.Fatalf("the output to %s has changed the image", path)
		}
	}
}
