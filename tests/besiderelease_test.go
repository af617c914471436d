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
func releaseProgram(t *testing.T) string { return builtRelease(t, "SCOUTFS_RELEASE") }

// release02 is the path of scoutfs of release 0.2. Like the original, it lacks the cluster key,
// file locks across mounts, pins and trims. So it stands in for the kernel module.
func release02(t *testing.T) string { return builtRelease(t, "SCOUTFS_RELEASE_0_2") }

func builtRelease(t *testing.T, variable string) string {
	old := os.Getenv(variable)
	if old == "" {
		t.Skip("make system builds the releases from the git history")
	}
	return old
}

// newKeylessVolume is newVolume for tests that mix this program with release 0.2.
func newKeylessVolume(t *testing.T) *volume {
	v := unformatted(t)
	v.must("mkfs", "-A", "--no-cluster-key", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), v.meta, v.data)
	return v
}

// mountBeside02 is mountBeside with release 0.2.
func mountBeside02(t *testing.T, releaseLeads bool) (ours, theirs *volume) {
	return mountBeside(t, release02(t), newKeylessVolume(t), releaseLeads)
}

// mountBeside mounts a volume twice, once by the program old. One of the two leads.
func mountBeside(t *testing.T, old string, leader *volume, releaseLeads bool) (ours, theirs *volume) {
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
		} else {
			v.mountWith(old)
		}
	}
	return ours, theirs
}

// TestClusterBesideRelease: a cluster with a key lacks nothing while one mount runs the last
// release.
func TestClusterBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := mountBeside(t, releaseProgram(t), newVolume(t), releaseLeads)
			ours.keyIs("status", "on")
			ours.sh("echo ours > f")
			theirs.sh("echo theirs >> f")
			ours.sh(`test "$(xargs < f)" = "ours theirs"`)

			a := newLocker(t, ours)
			b := newLocker(t, theirs)
			a.do(flockCall(a.open("f"), tryExclusive), 0)
			b.do(flockCall(b.open("f"), tryExclusive), unix.EAGAIN)
			for _, pair := range [][2]*locker{{a, b}, {b, a}} {
				fd := pair[0].openDelegated("often")
				pair[0].do(flockCall(fd, tryExclusive), 0)
				pair[1].do(flockCall(pair[1].open("often"), tryExclusive), unix.EAGAIN)
				pair[0].do(flockCall(fd, unix.LOCK_UN), 0)
			}

			theirs.sh(comeAndGo)
			ours.sh("fstrim .; " + keptIsIntact)
			theirs.sh("fstrim .; " + keptIsIntact)
			ours.must("check", "--online", ours.mnt)
			theirs.must("check", "--online", theirs.mnt)
		})
	}
}

// TestUpgradeBesideRelease takes a mount over from the last release and gives it back, while a
// program has a file open and locked.
func TestUpgradeBesideRelease(t *testing.T) {
	old := releaseProgram(t)
	v := newVolume(t)
	v.mountWith(old)
	holder := newLocker(t, v)
	holder.do(flockCall(holder.open("f"), tryExclusive), 0)
	for i, program := range []string{bin, old, bin} {
		v.sh("echo line >> f")
		holder.do(flockCall(holder.openDelegated(fmt.Sprint(i)), tryExclusive), 0)
		if out, err := v.upgrade("--program", program); err != nil {
			t.Fatalf("upgrade to %s: %v\n%s", program, err, out)
		}
		holder.do(flockCall(holder.open("f"), tryExclusive), unix.EAGAIN)
		holder.do(flockCall(holder.open(fmt.Sprint(i)), tryExclusive), unix.EAGAIN)
	}
	v.sh("test $(wc -l < f) = 3")
}

// TestUpgradeClusterOfRelease upgrades three mounts of the last release one after the other.
// Programs notice nothing but a pause, also while the cluster runs both releases.
func TestUpgradeClusterOfRelease(t *testing.T) {
	nodes := formatCluster(t, 3, "127.0.0")
	old := releaseProgram(t)
	mountAllWith(old, nodes)
	expectProgram := func(program string) {
		for _, v := range nodes {
			v.sh(fmt.Sprintf("test /proc/%d/exe -ef %s", v.pid(), program))
		}
	}
	expectProgram(old)
	upgradeUnderLoad(t, nodes, len(nodes))
	expectProgram(bin)
}

// TestTurnsBesideRelease: our mount takes turns with one that knows none. The other one makes
// progress however busy ours is, and both see all names at the end.
func TestTurnsBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := mountBeside02(t, releaseLeads)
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
// those of a mount of 0.2, and health says so. Under a leader of 0.2, our mount grants none.
func TestFileLocksBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := mountBeside02(t, releaseLeads)
			a, b := newLocker(t, ours), newLocker(t, theirs)
			if releaseLeads {
				a.do(flockCall(a.open("f"), tryExclusive), unix.ENOLCK)
				return
			}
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
			setting keep_deleted '"0"'; for task in 'run --now' repack repack; do O $task . || test $? = 1; done
			A stage image; says end tail -c 4 image; rm image; A run --now .; A dump .`)
		a.replaceVolume()
		a.do(prelude + `O restore --from ../one --from ../two .; A stage t; diff -r ../want t`)
	})
	t.Run("daemon", func(t *testing.T) {
		v := newVolume(t)
		v.mountWith(old)
		newArchiver(v).do(prelude + sampleTree + `
			A run --now .; A release t; agent scoutfs; diff -r ../want t
			A run --now .; A release t; rm $(object copy1 t/big); echo more >> t/big; A verify . || test $? = 1; A run --now .
			rm -r t/d t/hard; A undelete t/d; diff -r ../want/d t/d; A scrub .; A repack .; A drill .
			A release t/big; rm $(object copy1 t/big) $(object copy2 t/big); refuses 'Input/output' bash -c 'echo more >> t/big'
			soon all damaged t/big; stop`)
	})
}

// TestOlderReleaseIsRefused: the archiver and an upgrade say what to do about an older program.
func TestOlderReleaseIsRefused(t *testing.T) {
	old, v := release02(t), newKeylessVolume(t)
	v.mountWith(old)
	for _, command := range []string{"upgrade " + v.mnt, "archive status " + v.mnt} {
		v.refuses(bin+" "+command, "older than release 0.7: upgrade it to 0.7 first")
	}
	v.umount()
	v.mount().sh("mkdir ../one; " + old + " archive init --to ../one .")
	archiver{v}.do(old + ` archive run . 2> ../agent.log & trap "kill $!; wait" EXIT
		soon says '^agent .*process' A status
		refuses 'older than release 0.7: stop it' A run --now .`)
}

// remount replaces the daemon of a mount by this program.
func (v *volume) remount() {
	v.umount()
	v.mount()
}
