// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package maintenance

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"scoutfs/archive/env"
	"scoutfs/archive/state"
)

// result is the note of the last run of a task.
type result struct {
	env.Report
	// IsSettled says that no failure calls for another run. Health shows a file that was marked as
	// damaged until it is repaired, and should not go on warning for half a year after that.
	IsSettled bool `json:"is_settled,omitempty"`

	settled atomic.Int64 // the number of settled failures
}

// settleFailure says that one of the failures in r does not call for another run.
func (m *Tasks) settleFailure(r *env.Report) {
	if note, ok := m.running.Load(r); ok {
		note.(*result).settled.Add(1)
	}
}

// Trouble says why a task needs the administrator, or returns "".
func Trouble(e *env.Env, dir *state.Dir, task string) (string, error) {
	var last result
	_, due, err := LastRun(dir, task)
	if err := env.First(err, dir.Note(task, &last)); err != nil {
		return "", err
	}
	switch late := e.Since(due); {
	case due.IsZero() && strings.HasSuffix(last.Error, errAllCold.Error()): // the administrator does not want to pay
	case last.Error != "" && !last.IsSettled:
		return last.Error, nil
	case !due.IsZero() && late > max(interval(dir.Policy(), task), 24*time.Hour): // a killed task leaves no report
		return fmt.Sprintf("it was due %v ago, and has not finished", late.Round(time.Second)), nil
	}
	return "", nil
}
