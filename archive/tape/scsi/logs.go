// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package scsi

import "cmp"

// Logs is what a drive has recorded of itself and of its cartridge.
type Logs struct {
	NeedsCleaning bool
	Alerts        Alerts // the flags that were raised since the last reading
	// The errors of reads and writes are counted since the cartridge was loaded.
	Corrected, Uncorrected int64
	Room                   int64 // the bytes that are left without compression, or -1
}

// Logs reads the log pages that the drive has.
func (d Drive) Logs() (Logs, error) {
	const writeErrors, readErrors, device, tapeAlert, capacity = 0x02, 0x03, 0x0c, 0x2e, 0x31
	const corrected, uncorrected, cleaningRequired, remainingMiB = 3, 6, 0x100, 1
	l := Logs{Room: -1}
	// Reading clears the flags of TapeAlert, so that page comes when no other one can fail any
	// more.
	for _, page := range []byte{writeErrors, readErrors, device, capacity, tapeAlert} {
		err := d.logPage(page, func(code uint16, value int64) {
			switch {
			case page <= readErrors && code == corrected:
				l.Corrected += value
			case page <= readErrors && code == uncorrected:
				l.Uncorrected += value
			case page == device && code == cleaningRequired:
				l.NeedsCleaning = value != 0
			case page == capacity && code == remainingMiB:
				l.Room = value << 20
			case page == tapeAlert && value&1 != 0:
				l.Alerts |= 1 << code
			}
		})
		if optional(err) != nil && (page != capacity || !HasKey(err, NotReady, MediumError)) {
			return l, err
		}
	}
	l.NeedsCleaning = l.NeedsCleaning || l.Alerts&cleaningAlerts != 0
	l.Alerts &^= cleaningAlerts | routineAlerts
	return l, nil
}

// logPage sends LOG SENSE, and calls fn for each parameter.
func (d Drive) logPage(page byte, fn func(code uint16, value int64)) error {
	const currentValues = 0x40
	b := make([]byte, 1024)
	cdb := []byte{opLogSense, 0, currentValues | page, 7: byte(len(b) >> 8), 9: 0}
	if err := run(d, Command{CDB: cdb, In: b, Timeout: queryTime}); err != nil || b[0]&0x3f != page {
		return err
	}
	for p := b[4:min(4+int(be.Uint16(b[2:])), len(b))]; len(p) >= 4; {
		end, value := min(4+int(p[3]), len(p)), int64(0)
		for _, digit := range p[4:end] {
			value = value<<8 | int64(digit)
		}
		fn(be.Uint16(p), value)
		p = p[end:]
	}
	return nil
}

// Alerts has bit n set for flag n of a drive's TapeAlert.
type Alerts uint64

const (
	cleaningAlerts Alerts = 1<<20 | 1<<21
	// routineAlerts repeat a sense code that the server handles, such as that for write protection.
	routineAlerts Alerts = 1<<9 | 1<<10 | 1<<11 | 1<<12 | 1<<17
	// TransferAlerts are about failed or slow transfers, which a dirty head explains.
	TransferAlerts Alerts = 1<<1 | 1<<2 | 1<<3 | 1<<4 | 1<<5 | 1<<6
	// CartridgeAlerts are about the cartridge, whatever drive it is in.
	CartridgeAlerts Alerts = 1<<4 | 1<<7 | 1<<8 | 1<<13 | 1<<14 | 1<<15 | 1<<18 | 1<<19 | 1<<51 | 1<<54 | 1<<59
)

var alertNames = map[int]string{
	1: "many read errors", 2: "many write errors", 3: "uncorrected error", 4: "damaged medium", 5: "failed read",
	6: "failed write", 7: "worn out", 8: "not made for data", 13: "mechanical failure", 14: "snapped tape",
	15: "failed memory chip", 16: "ejected by hand", 18: "damaged directory", 19: "nearly worn out",
	22: "cleaning cartridge used up", 23: "wrong cleaning cartridge", 25: "failed port", 26: "failed fan",
	27: "failed power supply", 30: "hardware needs a reset", 31: "failed self-test", 32: "failing interface",
	34: "failed firmware update", 35: "humidity", 36: "temperature", 37: "voltage", 38: "failure predicted",
	39: "diagnostics needed", 51: "directory not written", 54: "no start of data", 55: "failed load",
	56: "failed unload", 58: "failed firmware", 59: "WORM check failed",
}

// Alert is a flag of TapeAlert.
type Alert struct {
	Flag    int    `json:"flag"`
	Meaning string `json:"meaning"`
}

// List returns the flags that are set.
func (a Alerts) List() (list []Alert) {
	for flag := 1; flag < 64; flag++ {
		if a&(1<<flag) != 0 {
			list = append(list, Alert{flag, cmp.Or(alertNames[flag], "see the manual of the drive")})
		}
	}
	return list
}
