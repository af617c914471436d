// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package scsi has the commands of tape drives (SSC) and changers (SMC). All of them pass through
// [Device], behind which stands SG_IO, a virtual library, or in tests a simulator.
package scsi

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Device is a drive or a changer. It runs one command at a time.
type Device interface {
	// Do sends a command exactly once. The status CHECK CONDITION is an error of the type [Sense].
	// After any other error it is unknown whether the command has run.
	Do(Command) error
	Close() error
}

// Command is a command with its data, which moves in at most one direction.
type Command struct {
	CDB     []byte
	In, Out []byte
	Timeout time.Duration
}

// Bytes returns how much data the command reads from the tape, or writes to it.
func (c Command) Bytes() int {
	if c.CDB[0] != opRead && c.CDB[0] != opWrite {
		return 0
	}
	return len(c.In) + len(c.Out)
}

// Linux resets a device when a command times out, so the limits leave room for a drive's retries.
const (
	queryTime  = 5 * time.Minute
	motionTime = time.Hour
	// LoadTime covers the two hours for which a new LTO-9 cartridge is calibrated at its first
	// load.
	LoadTime = 3 * time.Hour
	// A drive reads the whole tape to find a file if the directory of the cartridge is lost.
	searchTime = 20 * time.Hour
)

// Operation codes.
const (
	opTestUnitReady     = 0x00
	opRewind            = 0x01
	opFormatMedium      = 0x04
	opRead              = 0x08
	opWrite             = 0x0a
	opWriteFilemarks    = 0x10
	opSpace             = 0x11
	opInquiry           = 0x12
	opReserve           = 0x16
	opRelease           = 0x17
	opModeSense         = 0x1a
	opLoadUnload        = 0x1b
	opReadPosition      = 0x34
	opLogSense          = 0x4d
	opMoveMedium        = 0xa5
	opReadElementStatus = 0xb8
)

// Sense keys.
const (
	NoSense        = 0x0
	RecoveredError = 0x1
	NotReady       = 0x2
	MediumError    = 0x3
	HardwareError  = 0x4
	IllegalRequest = 0x5
	UnitAttention  = 0x6
	DataProtect    = 0x7
	BlankCheck     = 0x8
	VolumeOverflow = 0xd
)

var keyNames = map[byte]string{
	NotReady: "not ready", MediumError: "medium error", HardwareError: "hardware error",
	IllegalRequest: "illegal request", UnitAttention: "reset or change of medium", DataProtect: "protected cartridge",
	BlankCheck: "no data", VolumeOverflow: "end of tape",
}

// Sense is why a device has not simply completed a command.
type Sense struct {
	Key                byte
	Code               uint16 // ASC and ASCQ
	Filemark, EOM, ILI bool
	IsDeferred         bool // it is about an earlier command, and this command has not run
}

// Error has the numbers by which a manual lists the condition.
func (s Sense) Error() string {
	return fmt.Sprintf("%s (sense %X/%02X/%02X)", cmp.Or(keyNames[s.Key], "check condition"), s.Key, s.Code>>8,
		s.Code&0xff)
}

// hasRun reports whether the sense is only a remark on a command that has completed.
func (s Sense) hasRun() bool { return s.Key <= RecoveredError && !s.IsDeferred }

// HasKey reports whether an error is a [Sense] with one of the keys.
func HasKey(err error, keys ...byte) bool {
	s, ok := errors.AsType[Sense](err)
	return ok && slices.Contains(keys, s.Key)
}

// IsBusy reports whether a device says "not now". That is each NOT READY, unless it is about a
// cartridge that is missing or of another generation.
func IsBusy(err error) bool { return HasKey(err, NotReady) && !IsEmpty(err) && !IsIncompatible(err) }

// IsEmpty reports whether a drive says that it has no cartridge.
func IsEmpty(err error) bool { return HasKey(err, NotReady) && codeOf(err)>>8 == 0x3a }

// IsLoading reports whether a device says that it is becoming ready.
func IsLoading(err error) bool { return HasKey(err, NotReady) && codeOf(err) == 0x0401 }

// IsIncompatible reports whether a drive cannot read, write or format this kind of cartridge.
// Drives differ in the key with which they say so.
func IsIncompatible(err error) bool {
	const first, cleaning, last = 0x3000, 0x3003, 0x3006
	code := codeOf(err)
	return code >= first && code <= last && code != cleaning
}

// IsProtected reports whether a cartridge is protected against writing.
func IsProtected(err error) bool { return HasKey(err, DataProtect) && codeOf(err)>>8 == 0x27 }

// IsMediumError reports whether a drive has failed to read or write a cartridge that suits it.
func IsMediumError(err error) bool { return HasKey(err, MediumError) && codeOf(err)>>8 != 0x30 }

func codeOf(err error) uint16 {
	s, _ := errors.AsType[Sense](err)
	return s.Code
}

// ErrReserved is the status RESERVATION CONFLICT.
var ErrReserved = errors.New("another host has reserved the device: stop its tape software")

// Result returns the error for a status byte, with sense data in the fixed or descriptor format.
func Result(status byte, b []byte) error {
	const good, checkCondition, conflict, streamDescriptor = 0, 2, 0x18, 4
	var s Sense
	var flags byte
	switch {
	case status == good:
		return nil
	case status == conflict:
		return ErrReserved
	case status == checkCondition && len(b) >= 14 && b[0]&0x7e == 0x70:
		s = Sense{Key: b[2] & 0xf, Code: be.Uint16(b[12:])}
		flags = b[2]
	case status == checkCondition && len(b) >= 8 && b[0]&0x7e == 0x72:
		s = Sense{Key: b[1] & 0xf, Code: be.Uint16(b[2:])}
		for d := b[8:]; len(d) >= 4; d = d[min(2+int(d[1]), len(d)):] {
			if d[0] == streamDescriptor {
				flags = d[3]
			}
		}
	default:
		return fmt.Errorf("SCSI status %#x with the sense data [%x]", status, b)
	}
	s.Filemark = flags&0x80 != 0
	s.EOM = flags&0x40 != 0
	s.ILI = flags&0x20 != 0
	s.IsDeferred = b[0]&1 != 0
	return s
}

var be = binary.BigEndian

// short returns a command of six bytes with a count of three.
func short(op, flags byte, n int) []byte {
	return []byte{op, flags, byte(n >> 16), byte(n >> 8), byte(n), 0}
}

// run is Do for a command that may succeed with a remark, such as a request for cleaning.
func run(d Device, c Command) error {
	err := d.Do(c)
	if s, ok := err.(Sense); ok && s.hasRun() {
		return nil
	}
	return err
}

// insist repeats a command that was refused with a unit attention. That hides resets, so it is only
// for commands after which the position of the tape does not matter.
func insist(d Device, c Command) (err error) {
	for range 10 {
		if err = run(d, c); !HasKey(err, UnitAttention) {
			break
		}
	}
	return err
}

// modePage sends MODE SENSE. It returns nil if the answer lacks the first size bytes of the page.
func modePage(d Device, code byte, size int, send func(Device, Command) error) ([]byte, error) {
	const noBlockDescriptors = 0x08
	b := make([]byte, 136)
	cdb := []byte{opModeSense, noBlockDescriptors, code, 0, byte(len(b)), 0}
	err := send(d, Command{CDB: cdb, In: b, Timeout: queryTime})
	page := b[min(4+int(b[3]), len(b)):]
	if err != nil || len(page) < size || page[0]&0x3f != code {
		return nil, err
	}
	return page, nil
}

// Serial asks a device for its serial number with INQUIRY.
func Serial(d Device) (string, error) {
	b := make([]byte, 252)
	err := run(d, Command{CDB: []byte{opInquiry, 1, 0x80, 0, byte(len(b)), 0}, In: b, Timeout: queryTime})
	return trim(b[4:min(4+int(b[3]), len(b))]), err
}

func trim(b []byte) string { return strings.Trim(string(b), " \x00") }
