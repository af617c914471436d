// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

// PauseWork takes no more merges and compactions from the server until ResumeWork, and reports
// whether the mount has none.
func (e *Engine) PauseWork() (idle bool) { return e.work.Pause() }

// ResumeWork undoes PauseWork.
func (e *Engine) ResumeWork() { e.work.Resume() }

// doPiece runs one piece of background work, unless that is paused.
func (e *Engine) doPiece(piece func() bool) bool {
	e.work.Enter(e.working.Done())
	defer e.work.Leave()
	return e.working.Err() == nil && piece()
}
