// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"time"

	"scoutfs/archive/activity"
	"scoutfs/archive/copier"
	"scoutfs/archive/source"
	"scoutfs/archive/state"
)

// obstacles returns what keeps the agents from making copies. All users may read it, so it has no
// text of an error: that can name an address, or the file of another user.
func (a *Archive) obstacles() (o copier.Obstacles, _ error) {
	workers, _, err := a.Queue.Workers()
	if err != nil {
		return o, err
	}
	o = copier.Obstacles{Of: make(map[string]string), HasNoWorker: len(workers) == 0}
	for _, w := range workers {
		for name := range w.Failing {
			o.Of[name] = "that destination is failing"
			if source.Is(name) {
				o.Of[name] = "the source of the import is failing"
			}
		}
	}
	pauses, err := a.Dir.ReadPauses()
	for _, name := range a.Dir.Policy().Names() {
		end, isPaused := pauses.EndFor(name)
		if !isPaused {
			continue
		}
		o.Of[name] = "the administrator has paused it"
		if !end.IsZero() {
			o.Of[name] = "it is paused until " + end.Local().Format(time.DateTime)
		}
		for _, from := range a.Destinations.Sources() {
			o.Of[from] = "a pause stops the copies from an import"
		}
	}
	return o, err
}

// blocked returns a row of [Archive.Top] for each failing destination for which copies are queued.
func (a *Archive) blocked(workers []state.WorkerNote) (rows []Transfer, _ error) {
	isFailing := make(map[string]bool)
	for _, w := range workers {
		for name := range w.Failing {
			isFailing[name] = true
		}
	}
	if len(isFailing) == 0 {
		return nil, nil
	}
	jobs, err := a.Queue.Queued(state.CopyJob)
	for _, j := range jobs {
		if isFailing[j.Destination] { // a failure postpones the job, so it need not be due
			delete(isFailing, j.Destination)
			rows = append(rows, Transfer{
				Kind: activity.Copy, Destination: j.Destination, WaitsFor: activity.ForDestination,
			})
		}
	}
	return rows, err
}
