// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package fenceagent recognizes fence agents that were written for the kernel module.
//
// Such an agent looks for the rid in /sys/fs/scoutfs/*/rid, here and through ssh, and reports
// success if no file has it. No mount of this implementation is there, so the agent reports success
// for a mount that can still write. Its exit code looks like that of an agent that has cut a living
// host off from the devices, so only the agent itself can show the difference: [Inspect] reads its
// files, and [Watch] sees the programs that it runs.
//
// See doc/guide/fencing.md#agents-of-the-kernel-module.
package fenced
