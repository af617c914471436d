// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package scsi

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"
)

// VirtualTarget is the name that a virtual library must have in tgtd.
const VirtualTarget = "iqn.2026-01.test:library"

// Virtual returns the counterpart of [Open] for the virtual library of tgtd at an address. It needs
// no driver of the kernel. It is only for trials and tests, and has no more of iSCSI than tgtd
// needs.
func Virtual(portal string) func(serial string) (Device, error) {
	return func(serial string) (Device, error) {
		for lun := byte(1); lun <= 16; lun++ {
			d, err := login(portal, lun)
			if err != nil {
				return nil, fmt.Errorf("%w: check that tgtd runs, and has the target %s", err, VirtualTarget)
			}
			if has, err := Serial(d); err == nil && has == serial {
				return d, nil
			}
			d.Close()
		}
		return nil, fmt.Errorf("the virtual library has no device %s: set its scsi_sn", serial)
	}
}

// initiator is a session of iSCSI (RFC 7143) with one logical unit.
type initiator struct {
	net.Conn
	lun                   byte
	task, command, status uint32 // sequence numbers
}

func login(portal string, lun byte) (Device, error) {
	c, err := net.Dial("tcp", portal)
	if err != nil {
		return nil, err
	}
	s := &initiator{Conn: c, lun: lun}
	keys := "InitiatorName=iqn.2026-01.test:host TargetName=" + VirtualTarget + " SessionType=Normal " +
		"HeaderDigest=None DataDigest=None ImmediateData=No InitialR2T=Yes MaxRecvDataSegmentLength=262144 "
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	request := []byte{0x43, 0x87, 8: 0x40, 47: 0}
	be.PutUint16(request[12:], uint16(c.LocalAddr().(*net.TCPAddr).Port)) // a session replaces one with the same ID
	s.send(request, []byte(strings.ReplaceAll(keys, " ", "\x00")))
	h, _, err := s.receive()
	if err != nil || h[36] != 0 {
		c.Close()
		return nil, fmt.Errorf("iSCSI login: status %x, %v", h[36:38], err)
	}
	s.command = be.Uint32(h[28:])
	return s, nil
}

// send leaves a failure to the next receive.
func (s *initiator) send(h, data []byte) {
	be.PutUint32(h[4:], uint32(len(data)))
	_, _ = s.Write(slices.Concat(h, data, make([]byte, -len(data)&3)))
}

func (s *initiator) receive() (h, data []byte, err error) {
	h = make([]byte, 48)
	if _, err := io.ReadFull(s, h); err != nil {
		return h, nil, err
	}
	n := be.Uint32(h[4:]) & 0xffffff
	data = make([]byte, (n+3)&^3)
	_, err = io.ReadFull(s, data)
	return h, data[:n], err
}

func (s *initiator) Do(c Command) error {
	const response, dataIn, readyToTransfer, reads, writes, hasStatus = 0x21, 0x25, 0x31, 0x40, 0x20, 1
	h := []byte{0x01, 0x81, 9: s.lun, 47: 0}
	if len(c.In) > 0 {
		h[1] |= reads
	} else if len(c.Out) > 0 {
		h[1] |= writes
	}
	_ = s.SetDeadline(time.Now().Add(c.Timeout))
	s.task++
	for i, n := range []uint32{s.task, uint32(len(c.In) + len(c.Out)), s.command, s.status} {
		be.PutUint32(h[16+4*i:], n)
	}
	s.command++
	copy(h[32:], c.CDB)
	s.send(h, nil)
	for {
		h, data, err := s.receive()
		op := h[0] & 0x3f
		switch {
		case err != nil:
			return err
		case op == readyToTransfer:
			s.sendData(h, c.Out)
		case op == dataIn:
			copy(c.In[min(be.Uint32(h[40:]), uint32(len(c.In))):], data)
		case op != response:
			return fmt.Errorf("iSCSI: unexpected operation %#x", op)
		}
		if op == response || op == dataIn && h[1]&hasStatus != 0 {
			s.status = be.Uint32(h[24:]) + 1
			return Result(h[3], data[min(2, len(data)):])
		}
	}
}

func (s *initiator) sendData(request, all []byte) {
	const segment, final = 8192, 0x80
	start := be.Uint32(request[40:])
	end := min(start+be.Uint32(request[44:]), uint32(len(all)))
	for off := start; off < end; off += segment {
		h := []byte{0x05, 47: 0}
		if off+segment >= end {
			h[1] = final
		}
		copy(h[8:24], request[8:])
		be.PutUint32(h[36:], (off-start)/segment)
		be.PutUint32(h[40:], off)
		s.send(h, all[off:min(off+segment, end)])
	}
}
