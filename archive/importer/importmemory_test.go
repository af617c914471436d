// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer_test

import (
	"context"
	"flag"
	"fmt"
	"runtime/debug"
	"syscall"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
)

var importedFiles = flag.Int("imported", 0, "the number of files of TestImportMemory")

// inventedSource has objects of 4 KiB, a hundred in each directory, and lists them in no order.
type inventedSource struct{ source.Source }

func (inventedSource) List(_ context.Context, fn func(*source.Object) error) (err error) {
	for i := 0; i < *importedFiles && err == nil; i++ {
		n := int64(i) * 7919 % int64(*importedFiles)
		err = fn(source.Plain(fmt.Sprintf("project%d/run%d/file%d", n/10_000, n/100, n), 4096, time.Unix(1e9, 0)))
	}
	return err
}

// discardingVolume drops what an import makes, so that the memory is that of the import.
type discardingVolume struct {
	env.Volume
	dir         format.Ino
	ledgerBytes *int
}

func (v discardingVolume) Put(list []client.TreeEntry) {
	for i := range list {
		list[i].Ino = v.dir
	}
}

func (v discardingVolume) SetHidden(_ format.Ino, _, value string, _ int) error {
	*v.ledgerBytes += len(value)
	return nil
}

// TestImportMemory measures the peak memory of its process, so it must run alone.
func TestImportMemory(t *testing.T) {
	if *importedFiles == 0 {
		t.Skip("it needs -imported")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // as the command does
	Simulate(t, func(t *testing.T, w *World) {
		w.Mkdir("old")
		p := w.Process()
		ledgerBytes := 0
		p.Env.Volume = discardingVolume{p.Env.Volume, w.Stat("old").Ino, &ledgerBytes}
		p.Env.Spill = spill.Options{Dir: t.TempDir()}
		p.Env.OpenSource = func(context.Context, string, objects.Options) (source.Source,
			error) {
			return inventedSource{}, nil
		}
		var r ImportReport
		var use syscall.Rusage
		err := env.First(FailureOf(RunIn(p, Importing(ImportOptions{}, &r))), syscall.Getrusage(0, &use))
		t.Logf("%d files in %d MiB, with a ledger of %d bytes", r.Files, use.Maxrss>>10, ledgerBytes)
		if err != nil || r.Files != int64(*importedFiles) || use.Maxrss > 256<<10 {
			t.Errorf("want all files in 256 MiB: %v", err)
		}
	})
}
