// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package dosattr

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"
)

// Samba 4.17 has encoded these structures, by their versions. XX stands for the byte with OFFLINE.
var structures = []string{
	1: "30783231000001000100000021XX0000000000000000000000000000000000000000000000665544332211dc01",
	3: "3078323100000300030000001100000021XX00000000000000000000000000000000000000000000665544332211dc01",
	4: "00000400040000001100000021XX00000000000000000000665544332211dc01",
	5: "00000500050000001100000021XX0000665544332211dc01",
}

func TestWithOffline(t *testing.T) {
	pairs := map[string]string{"0x20\x00": "0x1020\x00", "0x2021": "0x3021", "0x0\x00": OnlyOffline}
	for _, s := range structures {
		online, _ := hex.DecodeString(strings.Replace(s, "XX", "00", 1))
		offline, _ := hex.DecodeString(strings.Replace(s, "XX", "10", 1))
		pairs[string(online)] = string(offline)
	}
	version6 := "\x00\x00\x06\x00\x06\x00" + strings.Repeat("\xff", 20)
	for _, unknown := range []string{"20", "0xg", "0x100001000", version6} {
		pairs[unknown] = unknown
	}
	for online, offline := range pairs {
		for _, value := range []string{online, offline} {
			if got := WithOffline([]byte(value), true); string(got) != offline {
				t.Errorf("%q becomes %q for an offline file", value, got)
			}
			if got := Stored(Name, []byte(value)); string(got) != online {
				t.Errorf("%q is stored as %q", value, got)
			}
			if got := Stored("user.other", []byte(value)); string(got) != value {
				t.Errorf("%q of another xattr is stored as %q", value, got)
			}
		}
	}
}

// Any user can store any value.
func TestShortValuesStayAsTheyAre(t *testing.T) {
	value, _ := hex.DecodeString(strings.Replace(structures[5], "XX", "10", 1))
	for n := range len(value) + 1 {
		before := bytes.Clone(value)
		hasAttributes := n >= 16
		isChanged := !bytes.Equal(Stored(Name, value[:n]), before[:n])
		if isChanged != hasAttributes || !bytes.Equal(value, before) {
			t.Errorf("%d bytes: the result differs: %v; the argument is now %x", n, isChanged, value)
		}
	}
}
