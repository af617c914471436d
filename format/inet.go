// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package format

import (
	"encoding/binary"
	"net/netip"
)

// InetOf encodes an address and port, without a zone. An address that is not valid becomes an
// unused slot, the zero Inet.
func InetOf(a netip.AddrPort) Inet {
	switch ip := a.Addr().Unmap(); {
	case ip.Is4():
		b := ip.As4()
		return Inet{Family: InetV4, Port: a.Port(), Addr: binary.BigEndian.Uint32(b[:])}
	case ip.Is6():
		b := ip.As16()
		return Inet{Family: InetV6, Port: a.Port(), Addr: binary.LittleEndian.Uint32(b[:]), Rest: [12]byte(b[4:])}
	}
	return Inet{}
}

// AddrPort decodes i; the result is not valid if i is neither IPv4 nor IPv6.
func (i *Inet) AddrPort() netip.AddrPort {
	var b [16]byte
	switch i.Family {
	case InetV4:
		binary.BigEndian.PutUint32(b[:], i.Addr)
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(b[:])), i.Port)
	case InetV6:
		binary.LittleEndian.PutUint32(b[:], i.Addr)
		copy(b[4:], i.Rest[:])
		return netip.AddrPortFrom(netip.AddrFrom16(b), i.Port)
	}
	return netip.AddrPort{}
}

// String is ADDR:PORT for IPv4, [ADDR]:PORT for IPv6, or "unused".
func (i Inet) String() string {
	if a := i.AddrPort(); a.IsValid() {
		return a.String()
	}
	return "unused"
}

// TimespecOf encodes a time.Time or a type with the same methods.
func TimespecOf[T interface {
	Unix() int64
	Nanosecond() int
}](t T) Timespec {
	return Timespec{Sec: uint64(t.Unix()), Nsec: uint32(t.Nanosecond())}
}
