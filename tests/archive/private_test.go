// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"testing"

	. "scoutfs/tests/harness"
)

// The kernel judges what the tests of the importer and of undelete derive from modes.
func TestNewPlacesKeepFilesPrivate(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Agent()
	a.Do(`
		umask 022; chmod 755 .
		as() { setpriv --reuid $1 --regid $1 --clear-groups "${@:2}"; }
		mkdir -p home/kim/letters restored; echo secret > home/kim/letters/doctor
		chown -R 1000:1000 home/kim; chmod 700 home/kim; setfacl -m u:1001:rx home/kim/letters
		A run --now .; A undelete --at now --to restored home/kim/letters
		refuses 'Permission denied' as 1001 cat restored/letters/doctor
		says secret as 1000 cat restored/letters/doctor

		mkdir -p ../closed/nas/d open; chmod 700 ../closed; echo secret > ../closed/nas/d/f
		for dir in new open; do
			A import ../closed/nas $dir; refuses 'Permission denied' as 1001 cat $dir/d/f
		done
		chmod 755 new; touch ../closed/nas/later; A import ../closed/nas new
		says secret as 1001 cat new/d/f`)
}
