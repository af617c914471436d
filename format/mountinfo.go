// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"bytes"
	"encoding/binary"
	"time"
)

// infoGroups is the first byte of the groups of OPEN_INO_MAP that ask one mount for its
// [MountInfo]. They contain no inode. See doc/reference/protocol.md#open_ino_map.
const infoGroups = 0xfe

// InfoGroup is the group that asks the mount rid. The server of the original passes it to all
// mounts and combines their maps, which gives the same response: the other mounts answer with
// zeros.
func InfoGroup(rid Rid) uint64 { return infoGroups<<56 | uint64(rid)>>8 }

// IsInfoGroup reports whether a group is the [InfoGroup] of some mount.
func IsInfoGroup(group uint64) bool { return group>>56 == infoGroups }

// The first word of a response to an [InfoGroup].
const (
	infoMagic   = 0x6f666e49746d6673 // sfmtInfo
	absentMagic = 0x746e657362416673 // sfAbsent
)

// MountInfo is what a mount reports about itself.
type MountInfo struct {
	Clock      time.Time     // the time on the mount's host when it answered
	Age        time.Duration // how long the daemon has run, in whole seconds
	Slot       int           // -1: not a member
	FenceAgent bool          // a fence daemon runs on its host
	Version    string        // the program's version; the first 45 bytes are sent
	Host       string        // the first 56 bytes are sent
	FileLocks  uint8         // 0 to 3, where its file locks hold: see doc/reference/protocol.md#open_ino_map

	AgentRefused bool          // the fence daemon of its host does not trust its agent
	Stalled      time.Duration // see [Health]; whole seconds are sent, at most 16383
	DataStalled  bool          // Stalled is of the data device, not of the metadata device

	AgentPowerless bool   // the fence agent of its host cannot fence any host that is dead
	Unheard        uint16 // a bit for each slot from which this member receives no datagrams
}

// versionMax leaves room for a zero byte and Unheard after the version.
const versionMax = 45

// SetInfo encodes i in a response.
func (m *NetOpenInoMap) SetInfo(i MountInfo) {
	m.Bits = [len(m.Bits)]uint64{
		infoMagic, uint64(i.Clock.UnixNano()), uint64(uint32(i.Age/time.Second)) | uint64(uint8(i.Slot))<<32,
	}
	if i.FenceAgent {
		m.Bits[2] |= 1 << 40
	}
	m.Bits[2] |= uint64(i.FileLocks&3) << 48
	if i.AgentRefused {
		m.Bits[2] |= 1 << 41
	}
	if i.DataStalled {
		m.Bits[2] |= 1 << 42
	}
	m.Bits[2] |= uint64(min(i.Stalled/time.Second, 1<<14-1)) << 50
	if i.AgentPowerless {
		m.Bits[2] |= 1 << 47
	}
	putText(m.Bits[3:9], i.Version[:min(len(i.Version), versionMax)])
	m.Bits[8] |= uint64(i.Unheard) << 48
	putText(m.Bits[9:], i.Host)
}

// Info decodes a response; ok is false if the mount does not support the request, or is absent.
func (m *NetOpenInoMap) Info() (i MountInfo, ok bool) {
	if !IsInfoGroup(m.Args.Group) || m.Bits[0] != infoMagic {
		return i, false
	}
	w := m.Bits[2]
	return MountInfo{
		Clock: time.Unix(0, int64(m.Bits[1])), Age: time.Duration(uint32(w)) * time.Second, Slot: int(int8(w >> 32)),
		FenceAgent: w>>40&1 != 0, Version: printableText(m.Bits[3:9]), Host: printableText(m.Bits[9:]),
		FileLocks: uint8(w >> 48 & 3), AgentRefused: w>>41&1 != 0, DataStalled: w>>42&1 != 0,
		Stalled: time.Duration(w>>50) * time.Second, AgentPowerless: w>>47&1 != 0,
		Unheard: uint16(m.Bits[8] >> 48),
	}, true
}

// SetAbsent makes the response of a server that has no connection to the mount that was asked.
func (m *NetOpenInoMap) SetAbsent() { m.Bits = [len(m.Bits)]uint64{absentMagic} }

// IsAbsent reports whether a response is that of [NetOpenInoMap.SetAbsent].
func (m *NetOpenInoMap) IsAbsent() bool { return IsInfoGroup(m.Args.Group) && m.Bits[0] == absentMagic }

func putText(words []uint64, s string) {
	b := make([]byte, 8*len(words))
	copy(b, s)
	for i := range words {
		words[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
}

// printableText replaces all but printable ASCII: the text goes to terminals and into labels.
func printableText(words []uint64) string {
	var b []byte
	for _, w := range words {
		b = binary.LittleEndian.AppendUint64(b, w)
	}
	b, _, _ = bytes.Cut(b, []byte{0})
	for i, c := range b {
		if c < ' ' || c > '~' {
			b[i] = '?'
		}
	}
	return string(b)
}
