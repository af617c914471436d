// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package scsi

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Drive is a tape drive with records of variable length. Only Load and Unload repeat a command.
type Drive struct{ Device }

// What a drive finds instead of a record.
var (
	ErrFilemark  = errors.New("the tape file ends")
	ErrEndOfData = errors.New("the data on the cartridge ends")
	// ErrNoEndMark is an ErrEndOfData. The tape is new, or the drive lost power while it wrote.
	ErrNoEndMark = fmt.Errorf("%w without an end mark", ErrEndOfData)
	ErrLength    = errors.New("a record has an unexpected length")
	ErrEmpty     = errors.New("the drive has no cartridge")
)

// Ready sends TEST UNIT READY. It fails once after each reset and change of the cartridge.
func (d Drive) Ready() error {
	return run(d, Command{CDB: short(opTestUnitReady, 0, 0), Timeout: queryTime})
}

// Load waits until the cartridge in the drive is ready, and reserves the drive for this host.
func (d Drive) Load(ctx context.Context) error {
	const needsLoad = 0x0402
	for start := time.Now(); ctx.Err() == nil; time.Sleep(time.Second) {
		err := insist(d, Command{CDB: short(opTestUnitReady, 0, 0), Timeout: queryTime})
		switch s, _ := err.(Sense); {
		case err == nil:
			return optional(run(d, Command{CDB: short(opReserve, 0, 0), Timeout: queryTime}))
		case s.Key != NotReady || time.Since(start) > loadTime:
			return err
		case isEmpty(s):
			return ErrEmpty
		case s.Code == needsLoad:
			if err := insist(d, Command{CDB: short(opLoadUnload, 0, 1), Timeout: loadTime}); err != nil {
				return err
			}
		case !isBusy(s):
			return err
		}
	}
	return ctx.Err()
}

func isBusy(s Sense) bool {
	const becomingReady, formatting, working, cleaning, starting = 0x0401, 0x0404, 0x0407, 0x3003, 0x3e00
	return s.Key == NotReady &&
		slices.Contains([]uint16{becomingReady, formatting, working, cleaning, starting}, s.Code)
}

func isEmpty(s Sense) bool { return s.Key == NotReady && s.Code>>8 == 0x3a }

func optional(err error) error {
	if HasKey(err, IllegalRequest) {
		return nil
	}
	return err
}

// Unload rewinds and ejects the cartridge, if there is one.
func (d Drive) Unload() error {
	for start := time.Now(); ; time.Sleep(time.Second) {
		err := insist(d, Command{CDB: short(opLoadUnload, 0, 0), Timeout: motionTime})
		if s, _ := err.(Sense); isEmpty(s) {
			return nil
		} else if !isBusy(s) || time.Since(start) > loadTime {
			return err
		}
	}
}

// Close releases the reservation, and closes the device.
func (d Drive) Close() error {
	return errors.Join(optional(run(d, Command{CDB: short(opRelease, 0, 0), Timeout: queryTime})), d.Device.Close())
}

// Rewind goes to the beginning of the tape.
func (d Drive) Rewind() error {
	return run(d, Command{CDB: short(opRewind, 0, 0), Timeout: motionTime})
}

// MaxSkip is the largest count of SPACE. A larger one would be negative.
const MaxSkip = 1<<23 - 1

// Skip moves forward past n filemarks.
func (d Drive) Skip(n int) error {
	return readResult(d.Do(Command{CDB: short(opSpace, 1, n), Timeout: searchTime}))
}

// Read reads a record, which must have the length of b.
func (d Drive) Read(b []byte) error {
	return readResult(d.Do(Command{CDB: short(opRead, 0, len(b)), In: b, Timeout: motionTime}))
}

func readResult(err error) error {
	const endOfData, voidTape, endNotFound = 0x0005, 0x1401, 0x1403
	switch s, ok := err.(Sense); {
	case !ok || s.IsDeferred:
		return err
	case s.Key == BlankCheck && (s.Code == voidTape || s.Code == endNotFound):
		return ErrNoEndMark
	case s.Key == BlankCheck && (s.Code == endOfData || s.Code == 0), s.Key == NoSense && s.Code == endOfData:
		return ErrEndOfData
	case !s.hasRun():
		return err
	case s.Filemark:
		return ErrFilemark
	case s.ILI:
		return ErrLength
	}
	return nil
}

// Write puts a record into the drive's buffer. It erases all that follows on the tape. With
// isNearEnd the record was written, but little room is left.
func (d Drive) Write(b []byte) (isNearEnd bool, _ error) {
	return writeResult(d.Do(Command{CDB: short(opWrite, 0, len(b)), Out: b, Timeout: motionTime}))
}

// WriteFilemark is like Write. It sets the bit IMMED, so the tape keeps streaming.
func (d Drive) WriteFilemark() (isNearEnd bool, _ error) {
	return writeResult(d.Do(Command{CDB: short(opWriteFilemarks, 1, 1), Timeout: motionTime}))
}

// Flush returns when the buffer is on the tape. It is WRITE FILEMARKS with a count of 0.
func (d Drive) Flush() error {
	_, err := writeResult(d.Do(Command{CDB: short(opWriteFilemarks, 0, 0), Timeout: motionTime}))
	return err
}

func writeResult(err error) (isNearEnd bool, _ error) {
	if s, ok := err.(Sense); ok && s.hasRun() {
		return s.EOM, nil
	}
	return false, err
}

// Position returns the number of records and filemarks before the next one, or -1 if the drive does
// not know it. It is the short form of READ POSITION.
func (d Drive) Position() (int64, error) {
	const unknown, overflow = 0x04, 0x02
	b := make([]byte, 20)
	err := run(d, Command{CDB: []byte{opReadPosition, 9: 0}, In: b, Timeout: queryTime})
	if err != nil || b[0]&(unknown|overflow) != 0 {
		return -1, err
	}
	return int64(be.Uint32(b[4:])), nil
}

// NeedsCleaning sends LOG SENSE. Unlike the flag of TapeAlert, this parameter is not cleared by
// reading it.
func (d Drive) NeedsCleaning() (bool, error) {
	const currentValues, devicePage, cleaningRequired = 0x40, 0x0c, 0x100
	b := make([]byte, 512)
	cdb := []byte{opLogSense, 0, currentValues | devicePage, 7: byte(len(b) >> 8), 9: 0}
	if err := run(d, Command{CDB: cdb, In: b, Timeout: queryTime}); err != nil {
		return false, optional(err)
	}
	for p := b[4:min(4+int(be.Uint16(b[2:])), len(b))]; len(p) >= 4; {
		end := min(4+int(p[3]), len(p))
		if be.Uint16(p) == cleaningRequired {
			return len(bytes.Trim(p[4:end], "\x00")) > 0, nil
		}
		p = p[end:]
	}
	return false, nil
}
