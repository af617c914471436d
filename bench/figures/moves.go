// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"scoutfs/bench"

	"golang.org/x/sys/unix"
)

// mostMoves is how often Linux may move an application to another CPU for each file. Without the
// daemon's scheduling policy, an idle host moves it about twice.
const mostMoves = 0.5

// moves counts how often a program that creates files continues on another CPU. The best round
// counts, because the daemon gives up its policy for a moment whenever other work fills the host.
func (f *figures) moves(ctx context.Context) (err error) {
	var undo cleanups
	defer func() { err = errors.Join(err, undo.run()) }()
	d, err := f.mountOnLoops(ctx, &undo, "")
	if err != nil {
		return err
	}
	if !d.awaitIdlePolicy(ctx) {
		f.Progress("  skipped: the daemon does not keep applications in place here, see its file scheduling.json")
		f.part.Partial = true
		return nil
	}
	names := fileNames(0, f.size(5000, 1000))
	var rounds []float64
	for round := range f.Rounds {
		dir, err := makeHome(d.dir, fmt.Sprint("moves", round))
		if err != nil {
			return err
		}
		moves, err := countMoves(dir, names)
		if err != nil {
			return err
		}
		rounds = append(rounds, float64(moves)/float64(len(names)))
		d.awaitIdlePolicy(ctx)
	}
	best := slices.Min(rounds)
	const what = "create a file, write 4 KiB and close it"
	f.most("programs, moves to another CPU: "+what, bench.Number(best), "", best, mostMoves, "").
		plain(what, "moves to another CPU for each file", rounds...)
	return nil
}

// awaitIdlePolicy reports whether the daemon takes the policy SCHED_IDLE within 3 s.
func (d *daemon) awaitIdlePolicy(ctx context.Context) bool {
	for start := time.Now(); ctx.Err() == nil && time.Since(start) < 3*time.Second; {
		if attr, err := unix.SchedGetAttr(d.pid, 0); err == nil && attr.Policy == unix.SCHED_IDLE {
			return true
		}
		time.Sleep(50 * time.Millisecond)
	}
	return false
}

// countMoves creates files, and returns how often Linux has moved the thread meanwhile.
func countMoves(dir string, names []string) (uint64, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const thisThread, anyCPU, noGroup = 0, -1, -1
	event := unix.PerfEventAttr{
		Type: unix.PERF_TYPE_SOFTWARE, Config: unix.PERF_COUNT_SW_CPU_MIGRATIONS, Size: unix.PERF_ATTR_SIZE_VER0,
	}
	counter, err := unix.PerfEventOpen(&event, thisThread, anyCPU, noGroup, unix.PERF_FLAG_FD_CLOEXEC)
	if err != nil {
		return 0, fmt.Errorf("count the moves between CPUs with perf_event_open: %w", err)
	}
	defer unix.Close(counter)
	if err := callAsUser(func() error { return callEach(dir, names, createAt(noise(4096))) }); err != nil {
		return 0, err
	}
	var count [8]byte
	_, err = unix.Read(counter, count[:])
	return binary.NativeEndian.Uint64(count[:]), err
}
