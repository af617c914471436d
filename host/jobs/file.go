// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package jobs

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"scoutfs/host/hostdir"
	"scoutfs/host/procfs"
)

// The file has a header, the number of the last durable transaction, and records. Each of them is
// changed by one write within one page, which a kill cannot tear. The next release reads it too.
const (
	committedAt = 24
	recordsAt   = 32
	recordSize  = 16

	// leastSize has room for 4,094 jobs, whose records then need no space in the run directory.
	leastSize = 64 << 10

	// held is the sequence number of a job that loses something whatever has been committed.
	held = ^uint64(0)
)

// header says for which processes the numbers in a file stand.
type header [committedAt]byte

func headerOf(fsid uint64) header {
	boot, _ := procfs.BootID() // the usual run directory is empty after a boot
	sum := sha256.Sum256(fmt.Append(nil, "jobs 1 ", fsid, boot, procfs.Current.Namespace("pid")))
	return header(sum[:committedAt])
}

// record says that a job has lost something unless the transaction Seq is durable.
type record struct {
	Job Job
	Seq uint64
}

// readLost returns the jobs of a file that have lost something.
func readLost(path string, h header) ([]Job, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil || len(b) < recordsAt || !bytes.HasPrefix(b, h[:]) {
		return nil, err
	}
	committed := binary.LittleEndian.Uint64(b[committedAt:])
	records := make([]record, (len(b)-recordsAt)/recordSize)
	if _, err := binary.Decode(b[recordsAt:], binary.LittleEndian, records); err != nil {
		return nil, err
	}
	var lost []Job
	for _, r := range records {
		if r.Seq > committed {
			lost = append(lost, r.Job)
		}
	}
	return lost, nil
}

// create replaces a file by one with some records, and opens it.
func create(path string, h header, records []record) (*os.File, error) {
	b, err := binary.Append(append(h[:], make([]byte, recordsAt-committedAt)...), binary.LittleEndian, records)
	if err != nil {
		return nil, err
	}
	b = append(b, make([]byte, max(leastSize-len(b), 0))...)
	if err := hostdir.WriteDurable(path, b, 0o600); err != nil {
		return nil, err
	}
	return hostdir.OpenFile(path, os.O_WRONLY, 0o600)
}

func (t *Table) storeLocked(e *entry) {
	seq := e.seq
	if e.holds > 0 {
		seq = held
	}
	if seq == e.stored {
		return
	}
	e.stored = seq
	b := binary.LittleEndian.AppendUint32(t.buffer[:0], uint32(e.job.Session))
	b = binary.LittleEndian.AppendUint32(b, uint32(e.job.Group))
	t.writeLocked(binary.LittleEndian.AppendUint64(b, seq), recordsAt+int64(e.slot)*recordSize)
}

func (t *Table) writeLocked(b []byte, at int64) {
	if t.file != nil {
		_, err := t.file.WriteAt(b, at)
		t.report(err)
	}
}

// report logs the first error of the file.
func (t *Table) report(err error) {
	if err != nil && !t.hasFailed {
		t.hasFailed = true
		t.log.Error("cannot note which jobs a crash would harm, so they could go on without an error: "+
			"make room in the run directory, and run scoutfs upgrade", "err", err)
	}
}
