// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package guides

// noDaemon is a script for await. It also fails if a process exits while the names are read.
const noDaemon = "lacks scoutfs cat /proc/[0-9]*/comm"
