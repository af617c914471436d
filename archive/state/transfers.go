// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package state

import (
	"bytes"
	"encoding/json"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/activity"
	"scoutfs/archive/env"
)

const (
	// transfersNote is a note of a worker's directory. An idle worker has none, and writes nothing.
	transfersNote = "transfers"
	maxNoteBytes  = 60000
	maxShown      = 100 // transfers of one worker
)

// Transfers is what a worker does at present.
type Transfers struct {
	Rows     []activity.Transfer        `json:"rows,omitempty"`
	More     int                        `json:"more,omitempty"` // the number of rows that are left out
	Requests map[string]activity.Amount `json:"requests,omitempty"`
}

// encodeTransfers leaves out the last rows of a note that would be too long.
func encodeTransfers(rows []activity.Transfer, requests map[string]activity.Amount) ([]byte, error) {
	if len(rows) == 0 && len(requests) == 0 {
		return nil, nil
	}
	for n := min(len(rows), maxShown); ; n /= 2 {
		for i := range n {
			rows[i].RawPath = activity.Raw(rows[i].Path)
		}
		note, err := json.Marshal(Transfers{rows[:n], len(rows) - n, requests})
		if len(note) <= maxNoteBytes || n == 0 {
			return note, err
		}
	}
}

// ShowTransfers renews the note of this worker's transfers if they have changed. One goroutine may
// call it.
func (w *Worker) ShowTransfers() error {
	note, err := encodeTransfers(w.env.Board.Snapshot())
	if err != nil || bytes.Equal(note, w.shown) {
		return err
	}
	home, err := w.Home()
	if err != nil {
		return err
	}
	if note == nil {
		err = env.Ignore(w.env.Volume.RemoveXattr(home, NotePrefix+transfersNote), unix.ENODATA)
	} else {
		err = w.env.Volume.SetXattr(home, NotePrefix+transfersNote, note)
	}
	if err == nil {
		w.shown = note
	}
	return env.IgnoreGone(err)
}

// TransfersOf returns the transfers of some workers, and what each has done for a request, keyed by
// its name.
func (q *Queue) TransfersOf(workers []WorkerNote, request string) (all Transfers, done map[string]activity.Amount,
	_ error) {
	done = make(map[string]activity.Amount)
	for _, w := range workers {
		var note Transfers
		if err := env.IgnoreGone(ReadNote(q.env.Volume, w.home, transfersNote, &note)); err != nil {
			return all, nil, env.Wrap(err, "read %s", q.dir.Path(WorkersDir, w.Name))
		}
		for _, row := range note.Rows {
			if row.RawPath != nil {
				row.Path = string(row.RawPath)
			}
			all.Rows = append(all.Rows, row)
		}
		all.More += note.More
		if amount, ok := note.Requests[request]; ok {
			done[w.Name] = amount
		}
	}
	slices.SortFunc(all.Rows, activity.Compare)
	return all, done, nil
}
