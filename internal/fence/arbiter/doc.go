// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package arbiter makes the decisions of one mount about fencing. [Machine] takes events and facts,
// and returns what the mount has to do. It does no I/O, has no clock and starts no goroutines.
// Times are those of one clock that also counts while the host sleeps.
//
//	lease.go     until when this mount may write, and when it asks a server again
//	announce.go  which deaths this mount tells the other hosts
//	relay.go     which requests a leader passes on, and which ones a follower shows
//	lead.go      whether a leader stays, a member yields, or a vote is not needed
//
// The server decides in package membership which mounts have to be fenced, and package proof
// decides whether a mount is dead. No decision of this package lets the server reclaim a mount, so
// a wrong one cannot damage the volume. See doc/design/architecture.md#a-fence.
package arbiter
