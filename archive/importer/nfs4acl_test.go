// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer_test

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	. "scoutfs/tests/rig/archiverig"
)

// nfs4ACL encodes entries in the notation of nfs4_setfacl.
func nfs4ACL(text string) []byte {
	entries := strings.Fields(text)
	b := binary.BigEndian.AppendUint32(nil, uint32(len(entries)))
	for _, e := range entries {
		f := strings.Split(e, ":")
		var mask uint32
		for _, letter := range f[3] {
			mask |= map[rune]uint32{'r': 0x1, 'w': 0x2, 'x': 0x20}[letter]
		}
		flags := map[string]uint32{"i": 0x8}[f[1]]
		for _, n := range []uint32{uint32(strings.Index("AD", f[0])), flags, mask, uint32(len(f[2]))} {
			b = binary.BigEndian.AppendUint32(b, n)
		}
		b = append(append(b, f[2]...), make([]byte, -len(f[2])&3)...)
	}
	return b
}

func TestImportKeepsOutWhomAnACLOfNFSKeptOut(t *testing.T) {
	cases := []struct {
		acl        []byte
		mode, want uint32
	}{
		{nfs4ACL("A::OWNER@:rw A::GROUP@:r A::EVERYONE@:r"), 0o644, 0o644},
		{nfs4ACL("A::OWNER@:rw D::GROUP@:r A::EVERYONE@:r"), 0o604, 0o604},
		{nfs4ACL("A::kim@example.org:rwx"), 0o777, 0o700},
		{nfs4ACL("A::GROUP@:rx A:i:EVERYONE@:rwx"), 0o777, 0o750},
		{nfs4ACL("D::guest@example.org:r A::EVERYONE@:rx"), 0o755, 0o711},
		{nfs4ACL("A::EVERYONE@:r D::guest@example.org:r"), 0o644, 0o644},
		{nfs4ACL(""), 0o644, 0o644},
		{nfs4ACL("A::EVERYONE@:r")[:22], 0o644, 0o600},
	}
	Simulate(t, func(t *testing.T, w *World) {
		list := ""
		for i, c := range cases {
			w.FillNAS(10, fmt.Sprint(i))
			list += fmt.Sprintf(`{"path": "%d", "size": 10, "mode": "%04o", "xattrs_base64": {"system.nfs4_acl": %q}}`,
				i, c.mode, base64.StdEncoding.EncodeToString(c.acl)) + "\n"
		}
		w.Run(Importing(ListOf(list), nil))
		for i, c := range cases {
			if got := w.Stat(fmt.Sprint("old/", i)).Mode & 0o777; got != c.want {
				t.Errorf("file %d has the mode %o, want %o", i, got, c.want)
			}
		}
	})
}
