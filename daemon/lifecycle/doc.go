// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package lifecycle decides what the daemon of a mount does next. [Machine] has one state. It takes
// events and returns the actions that follow. It does no I/O, has no clock and starts no
// goroutines.
//
//	STARTING ---. Ready         Upgrade               AtRest                 Saved
//	            +------> SERVING -----> UPGRADING ------------> HANDING OVER ------> REPLACED
//	RESUMING ---'         |  |  ^           |                                           |
//	   ^                  |  |  '-----------' UpgradeFailed                             |
//	   '------------------|--|------------------- the new program ----------------------'
//	            Terminate |  | Unmounted
//	                      v  v              Detached           Finished
//	               LEAVING --> LINGERING ------------> CLOSING --------> EXITED
//	                 Unmounted
//
//	                               Force                            Finished
//	SERVING, LEAVING, LINGERING -------------------------> FORCED -----------> EXITED
//	                            '-- Fence, FoundFenced --> FENCED --'
//
// A start that fails leads to EXITED. If the volume is already open by then, or the mount command
// no longer waits, the way leads through CLOSING, or through FORCED after a Force or a Fence.
//
// STARTING, RESUMING, UPGRADING and HANDING OVER each run a step that owns the mount. A reason to
// stop that arrives meanwhile cancels the step where that is safe, and takes effect when the step
// has returned. Of several such reasons the most urgent one counts. These rules hold for all orders
// of events:
//
//  1. At most one step owns the mount, and the daemon exits only when that step has returned.
//  2. No reason to stop is lost. A signal to terminate even passes to the new program.
//  3. After a forced unmount or a fence the daemon begins no clean unmount, and starts no program.
//  4. Each request for an upgrade gets one answer, unless the daemon exits or is replaced.
//
// The methods of Machine are not safe for concurrent use.
package lifecycle
