// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount

import (
	"fmt"
	"os"
	"regexp"
	"testing"
)

// TestOptionsDoc: the table of mount options in the manual has the defaults of the code.
func TestOptionsDoc(t *testing.T) {
	page, err := os.ReadFile("../doc/interfaces.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range numberOptions {
		def := fmt.Sprint(n.def)
		if n.def == noSlotNumber {
			def = "none"
		}
		if !regexp.MustCompile("\n\\| `" + n.name + "` \\| [^|]+ \\| " + def + " \\|").Match(page) {
			t.Errorf("doc/interfaces.md lacks the option %s with the default %s", n.name, def)
		}
	}
}
