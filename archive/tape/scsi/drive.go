// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package scsi

import (
	"errors"
	"fmt"
)

// Drive is a tape drive with records of variable length. It repeats no command that depends on
// the position of the tape.
type Drive struct{ Device }

// What a drive finds instead of a record.
var (
	ErrFilemark  = errors.New("the tape file ends")
	ErrEndOfData = errors.New("the data on the cartridge ends")
	// ErrNoEndMark is an ErrEndOfData. The tape is new, or the drive lost power while it wrote.
	ErrNoEndMark = fmt.Errorf("%w without an end mark", ErrEndOfData)
	ErrLength    = errors.New("a record has an unexpected length")
)

// Ready sends TEST UNIT READY. It fails once after each reset and change of the cartridge.
func (d Drive) Ready() error {
	return run(d, Command{CDB: short(opTestUnitReady, 0, 0), Timeout: queryTime})
}

// isEjected reports whether a drive holds a cartridge that is not threaded.
func isEjected(err error) bool { return HasKey(err, NotReady) && codeOf(err) == 0x0402 }

// probe is like Ready, but passes over resets and changes of the cartridge.
func (d Drive) probe() error {
	return insist(d, Command{CDB: short(opTestUnitReady, 0, 0), Timeout: queryTime})
}

// HasCartridge reports whether the drive holds a cartridge, even one that it cannot use. The caller
// repeats it while the error satisfies [IsBusy].
func (d Drive) HasCartridge() (bool, error) {
	switch err := d.probe(); {
	case err == nil || isEjected(err) || IsIncompatible(err) || IsMediumError(err):
		return true, nil
	case IsEmpty(err):
		return false, nil
	default:
		return false, err
	}
}

// Load makes the cartridge in the drive ready, and reserves the drive for this host. The caller
// repeats it while the error satisfies [IsBusy].
func (d Drive) Load() error {
	err := d.probe()
	if isEjected(err) {
		if err = insist(d, Command{CDB: short(opLoadUnload, 0, 1), Timeout: LoadTime}); err == nil {
			err = d.probe()
		}
	}
	if err != nil {
		return err
	}
	return optional(run(d, Command{CDB: short(opReserve, 0, 0), Timeout: queryTime}))
}

func optional(err error) error {
	if HasKey(err, IllegalRequest) {
		return nil
	}
	return err
}

// Unload rewinds and ejects the cartridge, if there is one.
func (d Drive) Unload() error {
	err := insist(d, Command{CDB: short(opLoadUnload, 0, 0), Timeout: motionTime})
	if IsEmpty(err) || isEjected(err) {
		return nil
	}
	return err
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

// Skip moves past n filemarks. With a negative n it moves back, and stops before the last of them.
func (d Drive) Skip(n int) error {
	return readResult(d.Do(Command{CDB: short(opSpace, 1, n), Timeout: searchTime}))
}

// SkipToEnd moves to the end of the data.
func (d Drive) SkipToEnd() error {
	return optional(readResult(d.Do(Command{CDB: short(opSpace, 3, 0), Timeout: searchTime})))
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

// File returns the number of filemarks before the position, or 0 if the drive does not know it. It
// is the long form of READ POSITION.
func (d Drive) File() (int, error) {
	const longForm, unknown = 6, 0x08
	b := make([]byte, 32)
	err := run(d, Command{CDB: []byte{opReadPosition, longForm, 9: 0}, In: b, Timeout: queryTime})
	file := be.Uint64(b[16:])
	if err != nil || b[0]&unknown != 0 || file >= MaxSkip {
		return 0, optional(err)
	}
	return int(file), nil
}

// IsPartitioned reports whether the cartridge has more than one partition, as LTFS leaves it.
func (d Drive) IsPartitioned() (bool, error) {
	const partitionPage = 0x11
	page, err := modePage(d, partitionPage, 4, run)
	return page != nil && page[3] > 0, optional(err)
}

// Format erases the cartridge, and leaves one partition. The tape must be at its beginning.
func (d Drive) Format() error {
	return run(d, Command{CDB: short(opFormatMedium, 0, 0), Timeout: LoadTime})
}
