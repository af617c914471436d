// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtape

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
)

// The image of a cartridge is a file with its name. Each record follows its length in four bytes,
// big endian, and a length of 0 is a filemark.

// Save writes the images of all cartridges into a directory.
func (l *Library) Save(t testing.TB, dir string) {
	t.Helper()
	for _, c := range l.Cartridges {
		var image []byte
		for _, r := range c.Records {
			image = binary.BigEndian.AppendUint32(image, uint32(r.Length))
			image = append(image, r.Data...)
			image = append(image, make([]byte, r.Length-len(r.Data))...)
		}
		if err := os.WriteFile(filepath.Join(dir, c.Name), image, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// Load returns a library with one drive, and with a cartridge for each image in a directory.
func Load(t testing.TB, dir string, capacity int) *Library {
	t.Helper()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	l := New(Times{}, 1, len(files), capacity)
	for i, c := range l.Cartridges {
		c.Name = files[i].Name()
		image, err := os.ReadFile(filepath.Join(dir, c.Name))
		if err != nil {
			t.Fatal(err)
		}
		for len(image) > 0 {
			n := int(binary.BigEndian.Uint32(image))
			c.Records = append(c.Records, Record{Length: n, Data: image[4 : 4+n]})
			image = image[4+n:]
		}
	}
	return l
}
