// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package jobs keeps a job from outliving the crash that took its files.
//
// A power cut that takes changes back also ends the programs that made them. The death of a daemon
// does not, and its mount is soon back. So a [Table] notes in a file of the run directory which
// jobs would lose something if the daemon died now. The next daemon reads that file, and refuses
// the changes and syncs of those jobs.
//
// A job is a session, since a script keeps its session for all its commands. It would lose
// something while
//
//   - one of its changes is not durable,
//   - it has a file lock, or
//   - it has a file open with O_RDWR, because stores to a mapping send no request.
//
// See doc/guide/mounts.md#restart-after-a-crash.
package jobs
