// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"os"
	"runtime"
)

// spareProcs is how many threads can sleep in the kernel without delaying the ones that run.
const spareProcs = 16

// raiseProcs raises GOMAXPROCS, unless the environment sets it. A thread that waits for a request
// or for a device keeps its processor of the Go runtime until the runtime's monitor takes it away.
// Without spare ones, a thread that wakes has to sleep again until then.
func raiseProcs() {
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + spareProcs)
	}
}
