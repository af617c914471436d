// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"fmt"
	"os"
	"path/filepath"

	. "scoutfs/tests/harness"
)

// The accidents in this file are slips of a site, against which the defaults must protect it.

// editPolicy runs a script that changes the policy, and returns a function that takes that back.
func (s *modelSite) editPolicy(script string) (undo func()) {
	a := Archiver{Volume: s.live[0]}
	a.Do("cp $policy " + s.dir + "/policy; " + script)
	return func() { a.Do("cp " + s.dir + "/policy $policy") }
}

// expectData reads a file of the first user while no agent runs, so the file must be online.
func (s *modelSite) expectData(name string) {
	Archiver{Volume: s.live[0]}.Do(`says '^0$' scoutfs stat -s offline_blocks ` + name)
	data, err := os.ReadFile(filepath.Join(s.anyMount(), name))
	if err != nil || string(data) != s.users[0].names[name].data {
		s.t.Fatalf("%s has lost its data: %v", name, err)
	}
}

// rotSoleCopy damages the only copy of a file long after its verification, and then tries each way
// to release that file.
func (s *modelSite) rotSoleCopy() {
	to := s.rng.IntN(2)
	undo := s.editPolicy(fmt.Sprintf(`rule 'name = "*.sole"\ncopies = [{ to = "copy%d" }]'`, to+1))
	name, rot := s.archiveAlone(".sole")
	defer s.startAgents()
	releasing(Archiver{Volume: s.live[0]}, "the copy grows old", "backdate "+name+"; all releasable "+name)
	rot(to)
	releasing(Archiver{Volume: s.live[0]}, "no way frees the last good data", `is_kept `+name+`
		refuses 'checksum is wrong' A release `+name+`; is_kept `+name)
	s.expectData(name)
	undo()
}

// useBarePolicy takes the settings that protect data out of the policy, and lets its rule match no
// file. Online data then rots.
func (s *modelSite) useBarePolicy() {
	undo := s.editPolicy(`sed -i '/^check_reads/d; /^copy_within/d; s/^copies = /name = "nothing"\n&/' $policy`)
	s.rotAndWrite()
	s.require(s.judge())
	undo()
}

// undeleteIntoOpenDirectory brings a file of a private home back into a directory that all users
// can enter.
func (s *modelSite) undeleteIntoOpenDirectory() {
	a := Archiver{Volume: s.live[0]}
	a.Do(`mkdir -m 700 private; mkdir -m 755 desk private/letters; echo secret > private/letters/one
		chmod 644 private/letters/one; chown -R 1000 private`)
	s.backUp()
	a.Do(`A undelete --at now --to desk private/letters
		read_as() { setpriv --reuid $1 --regid $1 --clear-groups cat desk/letters/one; }
		says secret read_as 1000; refuses 'Permission denied' read_as 1001
		rm -r private desk`)
}
