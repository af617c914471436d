// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// TestClusterBesideRelease: a cluster with a key lacks nothing while one mount runs the last
// release.
func TestClusterBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := MountBeside(t, ReleaseProgram(t), NewVolume(t), releaseLeads)
			ours.KeyIs("status", "on")
			ours.Sh("echo ours > f")
			theirs.Sh("echo theirs >> f")
			ours.Sh(`test "$(xargs < f)" = "ours theirs"`)

			a := NewLocker(t, ours)
			b := NewLocker(t, theirs)
			a.Do(FlockCall(a.Open("f"), TryExclusive), 0)
			b.Do(FlockCall(b.Open("f"), TryExclusive), unix.EAGAIN)
			for _, pair := range [][2]*Locker{{a, b}, {b, a}} {
				fd := pair[0].OpenDelegated("often")
				pair[0].Do(FlockCall(fd, TryExclusive), 0)
				pair[1].Do(FlockCall(pair[1].Open("often"), TryExclusive), unix.EAGAIN)
				pair[0].Do(FlockCall(fd, unix.LOCK_UN), 0)
			}

			theirs.Sh(ComeAndGo)
			ours.Sh("fstrim .; " + KeptIsIntact)
			theirs.Sh("fstrim .; " + KeptIsIntact)
			ours.Must("check", "--online", ours.Mnt)
			theirs.Must("check", "--online", theirs.Mnt)
		})
	}
}

// TestUpgradeBesideRelease takes a mount over from the last release and gives it back, while a
// program has a file open and locked.
func TestUpgradeBesideRelease(t *testing.T) {
	old := ReleaseProgram(t)
	v := NewVolume(t)
	v.MountWith(old)
	holder := NewLocker(t, v)
	holder.Do(FlockCall(holder.Open("f"), TryExclusive), 0)
	for i, program := range []string{Bin, old, Bin} {
		v.Sh("echo line >> f")
		holder.Do(FlockCall(holder.OpenDelegated(fmt.Sprint(i)), TryExclusive), 0)
		if out, err := v.Upgrade("--program", program); err != nil {
			t.Fatalf("upgrade to %s: %v\n%s", program, err, out)
		}
		holder.Do(FlockCall(holder.Open("f"), TryExclusive), unix.EAGAIN)
		holder.Do(FlockCall(holder.Open(fmt.Sprint(i)), TryExclusive), unix.EAGAIN)
	}
	v.Sh("test $(wc -l < f) = 3")
}

// TestUpgradeClusterOfRelease upgrades three mounts of the last release one after the other.
// Programs notice nothing but a pause, also while the cluster runs both releases.
func TestUpgradeClusterOfRelease(t *testing.T) {
	nodes := FormatCluster(t, 3, "127.0.0")
	old := ReleaseProgram(t)
	MountAllWith(old, nodes)
	expectProgram := func(program string) {
		for _, v := range nodes {
			v.Sh(fmt.Sprintf("test /proc/%d/exe -ef %s", v.PID(), program))
		}
	}
	expectProgram(old)
	upgradeUnderLoad(t, nodes, len(nodes))
	expectProgram(Bin)
}

// TestTurnsBesideRelease: our mount takes turns with one that knows none. The other one makes
// progress however busy ours is, and both see all names at the end.
func TestTurnsBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := MountBeside02(t, releaseLeads)
			Within(t, []*Volume{ours, theirs}, 2*time.Minute, func() {
				const files = 10
				NoError(t, "mkdir", os.Mkdir(ours.On("d"), 0o755))
				var done atomic.Bool
				var wg sync.WaitGroup
				wg.Go(func() {
					defer done.Store(true)
					for i := range files {
						NoError(t, "create", os.WriteFile(theirs.On(fmt.Sprint("d/theirs", i)), nil, 0o644))
					}
				})
				for !done.Load() {
					NoError(t, "create", os.WriteFile(ours.On("d/ours"), nil, 0o644))
					NoError(t, "rename", os.Rename(ours.On("d/ours"), ours.On("d/last")))
				}
				wg.Wait()
				NoError(t, "create", os.WriteFile(ours.On("d/last"), nil, 0o644))
				for _, v := range []*Volume{ours, theirs} {
					if list, err := os.ReadDir(v.On("d")); len(list) != files+1 {
						t.Errorf("%s has %v, %v", v.Mnt, list, err)
					}
				}
			})
		})
	}
}

// TestFileLocksBesideRelease: file locks exclude programs of our mount from each other, but not
// those of a mount of 0.2, and health says so. Under a leader of 0.2, our mount grants none.
func TestFileLocksBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := MountBeside02(t, releaseLeads)
			a, b := NewLocker(t, ours), NewLocker(t, theirs)
			if releaseLeads {
				a.Do(FlockCall(a.Open("f"), TryExclusive), unix.ENOLCK)
				return
			}
			a.Do(FlockCall(a.Open("f"), TryExclusive), 0)
			a.Do(FlockCall(a.Open("f"), TryExclusive), unix.EAGAIN)
			b.Do(FlockCall(b.Open("f"), TryExclusive), 0)
			AwaitText(t, ours.OutputOf("health"), `(?m)^warning file_locks_local `)
		})
	}
}

// TestArchiverBesideRelease mixes our commands with the agents, commands and daemons of the last
// release.
func TestArchiverBesideRelease(t *testing.T) {
	old := ReleaseProgram(t)
	prelude := "O() { " + old + ` archive "$@"; }
		agent() { "$@" archive run . 2>> ../agent.log & agent=$!; trap 'kill $agent' EXIT; soon says '^agent .*process' A status; }
		stop() { kill $agent; wait $agent; trap - EXIT; }
	`
	t.Run("agent", func(t *testing.T) {
		a := NewArchiver(NewVolume(t).Mount())
		a.Do(prelude + "agent " + old + SampleTree + `
			A run --now .; A release t; diff -r ../want t
			echo later > t/later; soon all releasable t/later; A release t/later; A stage t/later; cp -a t/later ../want
			O run --now .; O verify .; O release t; O repack .; A repack .; A verify .; A dump .; diff -r ../want t; stop

			truncate -s 1G t/image; echo end >> t/image; A run --now .; A release t/image; mv t/image image
			setting keep_deleted '"0"'; for task in 'run --now' repack repack; do O $task . || test $? = 1; done
			A stage image; says end tail -c 4 image; rm image; A run --now .; A dump .`)
		a.ReplaceVolume()
		a.Do(prelude + `O restore --from ../one --from ../two .; A stage t; diff -r ../want t`)
	})
	t.Run("daemon", func(t *testing.T) {
		v := NewVolume(t)
		v.MountWith(old)
		NewArchiver(v).Do(prelude + SampleTree + `
			A run --now .; A release t; agent scoutfs; diff -r ../want t
			A run --now .; A release t; rm $(object copy1 t/big); echo more >> t/big; A verify . || test $? = 1; A run --now .
			rm -r t/d t/hard; A undelete t/d; diff -r ../want/d t/d; A scrub .; A repack .; A drill .
			A release t/big; rm $(object copy1 t/big) $(object copy2 t/big); refuses 'Input/output' bash -c 'echo more >> t/big'
			soon all damaged t/big; stop`)
	})
}

// TestOlderReleaseIsRefused: the archiver and an upgrade say what to do about an older program.
func TestOlderReleaseIsRefused(t *testing.T) {
	old, v := Release02(t), NewKeylessVolume(t)
	v.MountWith(old)
	for _, command := range []string{"upgrade " + v.Mnt, "archive status " + v.Mnt} {
		v.Refuses(Bin+" "+command, "older than release 0.7: upgrade it to 0.7 first")
	}
	v.Umount()
	v.Mount().Sh("mkdir ../one; " + old + " archive init --to ../one .")
	Archiver{Volume: v}.Do(old + ` archive run . 2> ../agent.log & trap "kill $!; wait" EXIT
		soon says '^agent .*process' A status
		refuses 'older than release 0.7: stop it' A run --now .`)
}
