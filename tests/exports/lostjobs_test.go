// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"os"
	"testing"

	. "scoutfs/tests/harness"
)

// TestStockSambaLosesNothing has no option for the mount or the share, and Samba outlives the
// daemon.
func TestStockSambaLosesNothing(t *testing.T) {
	a := newSambaHost(t)
	conf := "[global]\nsmb ports = 445\n[archive]\npath = /mnt/archive/share\nread only = no\n"
	NoError(t, "write", os.WriteFile("/etc/samba/smb.conf", []byte(conf), 0o644))
	a.Do("seq 9999 >../data; sync .")
	startSamba(a)
	for _, a.Options = range []string{"", "locks=local"} {
		a.Kill()
		a.Mount()
		for _, c := range []struct{ change, check string }{
			{"mkdir d", "test -d share/d"},
			{"put ../data d/f", "cmp share/d/f ../data"},
			{"utimes d/f -1 -1 2001:02:03-04:05:06 -1", "[[ $(stat -c %y share/d/f) = 2001-02-0* ]]"},
			{"rename d/f g", "cmp share/g ../data"},
			{"rmdir d; rm g", "test ! -e share/g"},
		} {
			a.Do(smbShorthands + "smb archive '" + c.change + "'")
			a.Kill()
			a.Mount().Sh(c.check)
		}
	}
	a.Prints("no job has lost anything", Bin+" lost-jobs")
}
