// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package arbiter makes the decisions of one mount about fencing. [Machine] takes events and facts,
// and returns what the mount has to do. It does no I/O, has no clock and starts no goroutines.
// Times are those of one clock that also counts while the host sleeps.
//
//	lease.go     until when this mount may write, and when it asks a server again
//	majority.go  whether this member may have other hosts fenced
//	announce.go  which deaths this mount tells the other hosts
//	relay.go     which requests a leader passes on, and which ones a follower shows
//	lead.go      whether a leader stays, a member yields, or a vote is not needed
//
// A member has one [Standing], and shows requests to agents and disks only while it is BACKED:
//
//	         a majority, after an outage             45 s
//	CUT OFF -----------------------------> SETTLING ------> BACKED
//	 |  ^                                     |              |  ^
//	 |  '------------- no majority -----------'--------------'  |
//	 '---------------- a majority, after a short lapse ---------'
//
// The server decides in package membership which mounts have to be fenced, and package proof
// decides whether a mount is dead. No decision of this package lets the server reclaim a mount, so
// a wrong one cannot damage the volume. See doc/design/architecture.md#a-fence.
package arbiter
