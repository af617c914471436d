// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtape

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"time"

	"scoutfs/archive/tape/scsi"
)

// Drive is a simulated drive.
type Drive struct {
	Tape       *Cartridge
	IsDirty    bool // it asks for cleaning, and fails to read and write beyond the label
	Generation int
	Alerts     []int // the flags of TapeAlert, until they are read
	Corrected  int   // the read errors since the load

	library   *Library
	ejected   *Cartridge // the cartridge that the robot has yet to take
	at        int
	buffered  int // how many of the last records are only in the buffer
	attention uint16
	readyAt   time.Time
	pause     uint16
	pauseEnd  time.Time
}

// Pause makes the drive answer NOT READY with a code for some time.
func (d *Drive) Pause(code uint16, length time.Duration) {
	d.pause = code
	d.pauseEnd = time.Now().Add(length)
}

// Insert loads a cartridge.
func (d *Drive) Insert(c *Cartridge) {
	d.Rewind()
	d.Tape = c
	d.Corrected = 0
	d.attention = 0x2800
	d.readyAt = time.Now().Add(d.library.Times.Load)
	d.library.Loads++
}

// Rewind flushes and rewinds without any report, as if another program had done it.
func (d *Drive) Rewind() {
	d.at = 0
	d.buffered = 0
}

// Reset loses a share of the buffer, and rewinds. A power cut during a write leaves no end mark.
func (d *Drive) Reset(share float64, isPowerCut bool) {
	if d.buffered > 0 {
		d.Tape.Records = d.Tape.Records[:len(d.Tape.Records)-int(math.Round(share*float64(d.buffered)))]
		d.Tape.lacksEnd = isPowerCut
	}
	d.Rewind()
	d.attention = 0x2900
}

func (d *Drive) do(c scsi.Command) (time.Duration, error) {
	op, n := c.CDB[0], int(be.Uint32(c.CDB[1:])&0xffffff)
	switch code := d.attention; {
	case code != 0:
		d.attention = 0
		return 0, sense(6, code)
	case op == 0x16 || op == 0x17: // RESERVE and RELEASE
		return 0, nil
	case op == 0x4d: // LOG SENSE
		return 0, d.logSense(c.CDB[2]&0x3f, c.In)
	case time.Now().Before(d.pauseEnd):
		return 0, sense(2, d.pause)
	case d.Tape == nil && d.ejected != nil && op == 0x1b && n == 1: // LOAD
		d.Insert(d.ejected)
		return 0, nil
	case d.Tape == nil && d.ejected != nil:
		return 0, sense(2, 0x0402)
	case d.Tape == nil:
		return 0, sense(2, 0x3a00)
	case time.Now().Before(d.readyAt):
		return 0, sense(2, 0x0401)
	case d.Tape.Generation > d.Generation && op != 0x1b:
		return 0, sense(3, 0x3000)
	case d.IsDirty && d.at > 2 && op == 0x08:
		return 0, sense(3, 0x1100)
	case d.IsDirty && d.at > 2 && op == 0x0a:
		return 0, sense(3, 0x0c00)
	}
	return d.onTape(c, n)
}

func (d *Drive) onTape(c scsi.Command, n int) (took time.Duration, _ error) {
	l := d.library
	if l.Times.Rate > 0 {
		took = time.Duration(float64(len(c.In)+len(c.Out)) / l.Times.Rate * 1e9)
	}
	if op := c.CDB[0]; (op == 0x01 || op == 0x1b) && d.at > 3 { // beyond the label
		took = l.Times.Rewind
		if op == 0x01 {
			l.Backwards++
		}
	}
	switch be.Uint16(c.CDB) {
	case 0x0000: // TEST UNIT READY
	case 0x0100: // REWIND
		d.Rewind()
	case 0x1b00: // UNLOAD
		if slices.Contains(l.elements[scsi.DriveBay], d.Tape) {
			d.ejected = d.Tape
		}
		d.Rewind()
		d.Tape = nil
		took += l.Times.Unload
	case 0x3400: // READ POSITION
		be.PutUint32(c.In[4:], uint32(d.at))
	case 0x3406: // READ POSITION, long form
		be.PutUint64(c.In[16:], uint64(d.file()))
	case 0x1a08: // MODE SENSE
		copy(c.In, []byte{11, 0, 0x10, 0, 0x11, 6, 3, byte(one(d.Tape.IsPartitioned))})
	case 0x0400: // FORMAT MEDIUM
		return l.Times.Rewind, d.format()
	case 0x1103: // SPACE to the end of the data
		l.Seeks++
		if err := d.skip(math.MaxInt); d.Tape.lacksEnd {
			return l.Times.Seek, err
		}
		return l.Times.Seek, nil
	case 0x0800: // READ
		l.Reads++
		return took, d.read(c.In[:n])
	case 0x1101: // SPACE over filemarks
		from := d.at
		err := d.skip(int(int32(n<<8) >> 8))
		if d.at != from && d.at != from+1 {
			took = l.Times.Seek
			l.Seeks++
		}
		return took, err
	case 0x0a00: // WRITE
		return took, d.write(c.Out[:n])
	case 0x1001: // WRITE FILEMARKS with IMMED
		return 0, d.write(nil)
	case 0x1000: // WRITE FILEMARKS without a count
		return l.Times.Flush, d.flush()
	default:
		return 0, sense(5, 0x2000)
	}
	return took, nil
}

func (d *Drive) next() (Record, error) {
	d.buffered = 0
	if d.at < len(d.Tape.Records) {
		d.at++
		return d.Tape.Records[d.at-1], nil
	} else if d.Tape.lacksEnd || d.at == 0 {
		return Record{}, sense(8, 0x1403)
	}
	return Record{}, sense(8, 0x0005)
}

func (d *Drive) skip(n int) error {
	for n < 0 {
		if d.at == 0 {
			return sense(0x40, 0x0004)
		}
		d.buffered = 0
		d.at--
		n += one(d.Tape.Records[d.at].Length == 0)
	}
	for n > 0 {
		if r, err := d.next(); err != nil {
			return err
		} else if r.Length == 0 {
			n--
		}
	}
	return nil
}

func (d *Drive) read(b []byte) error {
	r, err := d.next()
	switch {
	case err != nil:
		return err
	case r.IsBad:
		d.IsDirty = d.IsDirty || d.Tape.Soils
		return sense(3, 0x1100)
	case r.Length == 0:
		return sense(0x80, 0x0001)
	case r.Length != len(b):
		return sense(0x20, 0)
	}
	clear(b[copy(b, r.Data):])
	return nil
}

var zeros = make([]byte, 4096)

func (d *Drive) write(b []byte) error {
	t := d.Tape
	switch {
	case t.IsProtected:
		return sense(7, 0x2700)
	case d.at >= t.Capacity+16:
		return sense(0x4d, 0x0002)
	case d.at == 0 && t.MayErase:
		t.MayErase = false
	case d.at == 0 && len(t.Records) > 0 && t.File(0) == nil && bytes.Equal(t.Records[0].Data, b):
		// A label that was left unfinished is written again.
	case d.at < len(t.Records):
		d.library.Erased = append(d.library.Erased, fmt.Sprintf("%s from record %d on", t.Name, d.at))
	}
	data := b
	for bytes.HasSuffix(data, zeros) {
		data = data[:len(data)-len(zeros)]
	}
	t.Records = append(t.Records[:d.at], Record{Length: len(b), Data: bytes.Clone(data)})
	t.lacksEnd = false
	d.at++
	d.buffered++
	if d.at >= t.Capacity {
		return sense(0x40, 0x0002)
	}
	return nil
}

// flush meets a bad spot only after the writes have succeeded, and so reports a deferred error.
func (d *Drive) flush() error {
	t, safe := d.Tape, d.at-d.buffered
	d.buffered = 0
	if t.BadFrom > 0 && d.at > t.BadFrom {
		d.at = max(t.BadFrom, safe)
		t.Records = t.Records[:d.at]
		return scsi.Result(2, []byte{0x71, 0, 3, 7: 10, 12: 0x0c, 17: 0})
	}
	return nil
}

func one(holds bool) int {
	if holds {
		return 1
	}
	return 0
}

func (d *Drive) file() (n int) {
	for _, r := range d.Tape.Records[:d.at] {
		n += one(r.Length == 0)
	}
	return n
}

func (d *Drive) format() error {
	t := d.Tape
	switch {
	case d.at != 0:
		return sense(5, 0x3b0c)
	case t.IsProtected:
		return sense(7, 0x2700)
	case !t.MayErase:
		d.library.Erased = append(d.library.Erased, t.Name+" by a format")
	}
	t.Records = nil
	t.IsPartitioned = false
	return nil
}

func (d *Drive) logSense(page byte, in []byte) error {
	b := []byte{page, 0, 0, 0}
	add := func(code, size, value int) {
		b = append(be.AppendUint16(b, uint16(code)), 0x60, byte(size))
		b = append(b, be.AppendUint64(nil, uint64(value))[8-size:]...)
	}
	switch {
	case page == 0x03:
		add(3, 4, d.Corrected)
		add(5, 8, d.at)
	case page == 0x0c:
		add(3, 8, d.at)
		add(0x100, 8, one(d.IsDirty))
	case page == 0x2e:
		for flag := 1; flag <= 64; flag++ {
			add(flag, 1, one(slices.Contains(d.Alerts, flag)))
		}
		d.Alerts = nil
	case page == 0x31 && d.Tape == nil:
		return sense(2, 0x3a00)
	case page == 0x31: // four records are one MiB
		add(1, 4, max(d.Tape.Capacity-len(d.Tape.Records), 0)/4)
		add(3, 4, d.Tape.Capacity/4)
	default:
		return sense(5, 0x2400)
	}
	be.PutUint16(b[2:], uint16(len(b)-4))
	copy(in, b)
	return nil
}
