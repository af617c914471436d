// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package process manages this process: children with a time limit, the protection from the OOM
// killer, the scheduling policy, and memory that keeps its address across an exec.
package process
