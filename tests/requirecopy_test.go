// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import "testing"

func TestReleaseRequiresCopy(t *testing.T) {
	newArchiver(newVolume(t).mount()).do(`
		cp $(command -v scoutfs) ../program
		release() { ../program release -V $(scoutfs stat -s data_version $1) "$@"; }
		by_user() {
			setpriv --reuid 1000 --regid 1000 --clear-groups ../program release -V $(scoutfs stat -s data_version $1) $1
		}
		rule 'name = "excluded"\nno_archive = true'
		for f in copied changed users excluded orphan; do echo $f > $f; done; chown 1000 users
		refuses 'no copy.*--force' release copied
		refuses 'no copy' release copied -l 4k
		refuses 'no copy' by_user users
		refuses 'no copy' release $policy
		all pending copied users; A run --now .
		echo more >> changed; refuses 'no copy' release changed; says more cat changed
		refuses 'no copy' release excluded
		release copied; by_user users; all released copied users; A stage .; says users cat users
		touch empty; release empty
		release changed --force; all damaged changed

		sed -i 's/copy\([12]\)/other\1/g' $policy; refuses 'no copy' release orphan
		setting require_copy false; release orphan
		sed -i /^require_copy/d $policy; refuses 'no copy' release excluded`)
}
