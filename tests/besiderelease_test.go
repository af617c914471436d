// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// releaseProgram is the path of scoutfs of the last release.
func releaseProgram(t *testing.T) string {
	old := os.Getenv("SCOUTFS_RELEASE")
	if old == "" {
		t.Skip("make system builds the last release from the git history")
	}
	return old
}

// newKeylessVolume is newVolume for tests that mix this program with the release.
func newKeylessVolume(t *testing.T) *volume {
	v := unformatted(t)
	v.must("mkfs", "-A", "--no-cluster-key", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), v.meta, v.data)
	return v
}

// mountBesideRelease mounts a volume twice, once by the last release. One of the two leads.
func mountBesideRelease(t *testing.T, releaseLeads bool) (ours, theirs *volume) {
	old := releaseProgram(t)
	leader := newKeylessVolume(t)
	member := &volume{
		t: t, meta: leader.meta, data: leader.data, mnt: leader.mnt + "1", port: leader.port, slot: -1, run: runDir,
	}
	noError(t, "mkdir", os.Mkdir(member.mnt, 0o755))
	leader.peers = []*volume{member}
	if ours, theirs = leader, member; releaseLeads {
		ours, theirs = member, leader
	}
	for _, v := range []*volume{leader, member} {
		if v == ours {
			v.mount()
		} else if out, err := command(limit, old, v.mountArgs()...); err != nil {
			t.Fatalf("mount: %v\n%s", err, out)
		}
	}
	return ours, theirs
}

// TestTurnsBesideRelease: our mount takes turns with one that knows none. The other one makes
// progress however busy ours is, and both see all names at the end.
func TestTurnsBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := mountBesideRelease(t, releaseLeads)
			within(t, []*volume{ours, theirs}, 2*time.Minute, func() {
				const files = 10
				noError(t, "mkdir", os.Mkdir(ours.on("d"), 0o755))
				var done atomic.Bool
				var wg sync.WaitGroup
				wg.Go(func() {
					defer done.Store(true)
					for i := range files {
						noError(t, "create", os.WriteFile(theirs.on(fmt.Sprint("d/theirs", i)), nil, 0o644))
					}
				})
				for !done.Load() {
					noError(t, "create", os.WriteFile(ours.on("d/ours"), nil, 0o644))
					noError(t, "rename", os.Rename(ours.on("d/ours"), ours.on("d/last")))
				}
				wg.Wait()
				noError(t, "create", os.WriteFile(ours.on("d/last"), nil, 0o644))
				for _, v := range []*volume{ours, theirs} {
					if list, err := os.ReadDir(v.on("d")); len(list) != files+1 {
						t.Errorf("%s has %v, %v", v.mnt, list, err)
					}
				}
			})
		})
	}
}

// TestFileLocksBesideRelease: file locks exclude programs of our mount from each other, but not
// those of the release's mount, and health says so.
func TestFileLocksBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := mountBesideRelease(t, releaseLeads)
			a, b := newLocker(t, ours), newLocker(t, theirs)
			a.do(flockCall(a.open("f"), tryExclusive), 0)
			a.do(flockCall(a.open("f"), tryExclusive), unix.EAGAIN)
			b.do(flockCall(b.open("f"), tryExclusive), 0)
			awaitText(t, ours.outputOf("health"), `(?m)^warning file_locks_local `)
		})
	}
}

// TestArchiverBesideRelease mixes our commands with the agents, commands and daemons of the last
// release.
func TestArchiverBesideRelease(t *testing.T) {
	old := releaseProgram(t)
	prelude := "O() { " + old + ` archive "$@"; }
		agent() { "$@" archive run . 2>> ../agent.log & agent=$!; trap 'kill $agent' EXIT; soon says '^agent .*process' A status; }
		stop() { kill $agent; wait $agent; trap - EXIT; }
	`
	t.Run("agent", func(t *testing.T) {
		a := newArchiver(newVolume(t).mount())
		a.do(prelude + "agent " + old + sampleTree + `
			A run --now .; A release t; diff -r ../want t
			echo later > t/later; soon all releasable t/later; A release t/later; A stage t/later; cp -a t/later ../want
			O run --now .; O verify .; O release t; O repack .; A repack .; A verify .; A dump .; diff -r ../want t; stop

			truncate -s 1G t/image; echo end >> t/image; A run --now .; A release t/image; mv t/image image
			setting keep_deleted '"0"'; O run --now . || true; O repack . || true; O repack . || true
			A stage image; says end tail -c 4 image; rm image; A run --now .; A dump .`)
		a.replaceVolume()
		a.do(prelude + `O restore --from ../one --from ../two .; A stage t; diff -r ../want t`)
	})
	t.Run("daemon", func(t *testing.T) {
		v := newVolume(t)
		if out, err := command(limit, old, v.mountArgs()...); err != nil {
			t.Fatalf("mount: %v\n%s", err, out)
		}
		newArchiver(v).do(prelude + sampleTree + `
			A run --now .; A release t; agent scoutfs; diff -r ../want t
			A run --now .; A release t; rm $(object copy1 t/big); echo more >> t/big; A verify . || true; A run --now .
			rm -r t/d t/hard; A undelete t/d; diff -r ../want/d t/d; A scrub .; A repack .; A drill .
			A release t/big; rm $(object copy1 t/big) $(object copy2 t/big); refuses 'Input/output' bash -c 'echo more >> t/big'
			soon all damaged t/big; stop`)
	})
}

// upgradedVolume returns a mount that the last release has started, and that runs this program.
func upgradedVolume(t *testing.T) *volume {
	old, v := releaseProgram(t), newKeylessVolume(t)
	if out, err := command(limit, old, v.mountArgs()...); err != nil {
		t.Fatalf("mount: %v\n%s", err, out)
	}
	if out, err := v.upgrade(); err != nil {
		t.Fatalf("upgrade: %v\n%s", err, out)
	}
	return v
}

// TestRulesBesideRelease: such a mount lacks some fast paths, but no rule for the kernel's caches.
func TestRulesBesideRelease(t *testing.T) {
	releaseProgram(t)
	t.Run("changes", func(t *testing.T) { changeBesideListing(t, upgradedVolume(t)) })
	t.Run("zeros", func(t *testing.T) { copyZerosAfterCut(t, upgradedVolume(t)) })
}
