// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

// fakeDirectory installs a getent that knows the group lab under the number of the last call of
// set. It knows no group after set("").
func fakeDirectory(t *testing.T) (set func(number string)) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	// A link, unlike a new file, cannot fail with ETXTBSY beside the forks of other tests.
	script, err := filepath.Abs("testdata/getent")
	if err == nil {
		err = os.Symlink(script, dir+"/getent")
	}
	if err != nil {
		t.Fatal(err)
	}
	return func(number string) { t.Setenv("LAB_GID", number) }
}

func TestRulesOutlastAnOutageOfTheDirectory(t *testing.T) {
	testenv.Slow(t)
	setGroup := fakeDirectory(t)
	Simulate(t, func(t *testing.T, w *World) {
		setGroup("7001")
		w.EditPolicy("\n[[rule]]", "\n[[rule]]\ngroup = 'lab'\nno_archive = true\n[[rule]]")
		w.As(1000, 7001).Write("old", Contents("old", 100))
		w.As(1000, 7002).Write("new", Contents("new", 100))
		expectRule := func(h *Node, name string) {
			t.Helper()
			for _, file := range []string{"old", "new"} {
				if got := h.Ls(file).State; (got == Pending.String()) == (file == name) {
					t.Errorf("%s is %v while the rule is for %s", file, got, name)
				}
			}
		}
		w.Run(Task("dump"))
		expectRule(w.Node, "old")

		setGroup("")
		expectRule(w.Another("second"), "old")
		good := w.Read(policyPath)
		w.Write(policyPath, []byte("faulty"))
		expectRule(w.Node, "old")
		w.Write(policyPath, good)

		setGroup("7002")
		w.Run(Task("dump"))
		setGroup("")
		expectRule(w.Node, "new")

		agent := w.StartAgent()
		awaitLog(w.Node, agent, "keep their last numbers")
		time.Sleep(2 * time.Minute)
		expectRule(w.Node, "new")
	})
}
