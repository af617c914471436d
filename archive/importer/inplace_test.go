// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package importer_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	. "scoutfs/archive"
	"scoutfs/format"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
	"scoutfs/volume"
)

const stubSize, wholeSize = 8192, 3 << 20

// leaveStub makes a file as other archive software leaves it. Its object has a header of 512 bytes.
func leaveStub(w *World) []byte {
	data := Contents("f", wholeSize)
	w.Write("old/f", data)
	w.Do("old/f", func(v *volume.Volume, c *volume.Caller, ino format.Ino) error {
		a, err := v.GetVersion(c, ino)
		return errors.Join(err, v.Release(c, ino, stubSize, wholeSize-stubSize, a.DataVersion))
	})
	w.Site.Store(OldNAS).SetBytes("bundle", append(make([]byte, 512), data...))
	return data
}

func listAt(offset int) ImportOptions {
	return ListOf(fmt.Sprintf("path,size,key,offset\nf,%d,bundle,%d\n", wholeSize, offset))
}

func expectStubKept(w *World, data []byte) {
	w.T.Helper()
	for _, c := range []Command{RunNow, Stage("old"), Release("old")} {
		if FailureOf(w.Attempt(c)) == nil {
			w.T.Error("a command succeeds although the source contradicts the file")
		}
	}
	w.Attempt(Task("scrub"))
	if w.Stat("old/f").Online != stubSize || !bytes.Equal(w.ReadAt("old/f", 0, stubSize), data[:stubSize]) {
		w.T.Error("the file has changed")
	}
	if w.ExpectFault(`"/mnt/old/f"`); w.Sources()[0].CanSwitchOff {
		w.T.Error("the source counts as free")
	}
}

func expectRightListWorks(w *World, data []byte) {
	w.T.Helper()
	expectImport(w.Node, listAt(512), ImportReport{Files: 1, Marked: 1})
	w.Run(RunNow, Stage("old"))
	w.ExpectData("old/f", data)
}

func TestImportComparesOnlinePart(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := leaveStub(w)
		if log := expectImport(w.Node, listAt(0), ImportReport{Failed: 1}); !strings.Contains(log, "online part") {
			t.Errorf("the log: %s", log)
		}
		expectStubKept(w, data)
		expectRightListWorks(w, data)
	})
}

func TestFirstReadComparesOnlinePart(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := leaveStub(w)
		w.Site.Store(OldNAS).Set(simtest.Condition{Cold: time.Hour})
		expectImport(w.Node, listAt(0), ImportReport{Files: 1, Marked: 1})
		w.Site.Store(OldNAS).Set(simtest.Condition{})
		expectStubKept(w, data)
		expectRightListWorks(w, data)
	})
}

func TestFileOfOtherSoftwareIsNotCalledLost(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		leaveStub(w)
		p := w.Process()
		_, _ = RunIn(p, RunNow)
		w.ExpectFault("'scoutfs archive import --list'")
		for _, text := range []string{p.Log(), strings.Join(w.Faults(), "\n"), fmt.Sprint(w.Ls("old/f").Next)} {
			if !strings.Contains(text, "archive import") || strings.Contains(text, "lost") ||
				strings.Contains(text, "remove") {
				t.Errorf("the advice is: %s", text)
			}
		}
	})
}
