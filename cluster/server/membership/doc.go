// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package membership decides what each mount is to the server: whether it belongs to the volume,
// whether a new server still waits for it, whether it has to be fenced, and when it may leave.
// [Table] has one state for each mount. It takes events and returns the actions that follow. It
// does no I/O, has no clock and starts no goroutines. See doc/reference/protocol.md#recovery,
// #reclaim and #farewell.
//
//	        Join          Farewell             Depart             Reclaimed
//	ABSENT ------> JOINED --------> DEPARTING --------> RELEASED -----------> ABSENT
//	                |  ^              |  ^                 ^
//	   Lost, Probe, |  | Responded,   |  |                 |
//	           Hung v  | FenceAnswered v |        Depart   |
//	               UNRESPONSIVE --------------------------'
//
//	           Greeted            LocksReported
//	RETURNING ---------> REPORTING -------------> JOINED, DEPARTING or UNRESPONSIVE
//
//	                                  FenceAnswered, Dead, Lost           Reclaimed
//	any of them but ABSENT, RELEASED ---------------------------> FENCED -----------> ABSENT
//
// StartRecovery makes each known mount RETURNING. The recovery lasts while a mount is RETURNING,
// REPORTING, RELEASED or FENCED. A mount that has to be fenced before it has reported its locks
// stays RETURNING or REPORTING, since a response is not enough then.
//
// Two transitions are rare. A mount that says farewell again, because the response was lost, goes
// from ABSENT to RELEASED. An earlier leader without an item is UNRESPONSIVE until it has stopped
// or is FENCED.
//
// The methods of Table are not safe for concurrent use.
package membership
