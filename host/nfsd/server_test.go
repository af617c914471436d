// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package nfsd

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestHost(t *testing.T) {
	const counts = "rc 0 0 0\nfh 0 0 0 0 0\nio 0 0\n"
	type files = map[string]string
	for name, c := range map[string]struct {
		files               files
		mayServe, delegates bool
	}{
		"no module":       {files{fileSystems + "/ext4": "", LeasesSwitch: "1\n"}, false, true},
		"only a client":   {files{fileSystems + "/nfsfs/servers": "", LeasesSwitch: "0\n"}, false, false},
		"no threads":      {files{serverEntry: "", statistics: counts + "th 0 0 0.000\n"}, false, false},
		"threads":         {files{serverEntry: "", statistics: counts + "th 10 0 0.000\n"}, true, false},
		"no statistics":   {files{serverEntry: ""}, true, false},
		"a limited /proc": {nil, true, false},
	} {
		root := t.TempDir()
		for path, text := range c.files {
			err := os.MkdirAll(filepath.Dir(root+path), 0o755)
			if err := errors.Join(err, os.WriteFile(root+path, []byte(text), 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		if h := Host(root); h.MayServe() != c.mayServe || h.Delegates() != c.delegates {
			t.Errorf("%s: may serve %v, delegates %v", name, h.MayServe(), h.Delegates())
		}
	}
}
