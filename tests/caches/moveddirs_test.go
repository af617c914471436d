// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// pathWeights are the kinds of calls in TestCallsByPath, which keep nothing open.
var pathWeights = map[string]int{
	"mkdir": 10, "rmdir": 4, "open": 8, "rename": 30, "link": 3, "symlink": 2, "readlink": 1, "unlink": 6,
	"stat": 6, "chmod": 3, "list": 3,
}

// TestCallsByPath makes random calls by path on three mounts in turn, and compares the answers with
// those of ext4. It moves many directories. Unlike TestDifferential, it reads the tree only at the
// end of a script, since that would show each kernel where the directories are.
func TestCallsByPath(t *testing.T) {
	const length = 500
	seed, _ := Seeded(t)
	nodes := NewCluster(t, 3, "nodev,noatime")
	d := newDuel(t, nodes)
	scripts, wrong := testenv.Size[uint64](40, 2), 0
	for i := range scripts {
		Within(t, nodes, 2*time.Minute, func() {
			if diff, err := d.playPaths(seed+i, length); diff != "" || err != nil {
				wrong++
				t.Errorf("repeat with SEED=%d: %s %v, after %d calls that end with:%s", seed+i, diff, err,
					len(d.now), texts(d.now[max(0, len(d.now)-10):]))
			}
		})
	}
	t.Logf("calls: %v, of which fail on ext4: %v", d.all, d.failed)
	t.Logf("campaign: calls by path against ext4: %d scripts of %d calls, %d differ", scripts, length, wrong)
}

func (d *duel) playPaths(seed uint64, calls int) (diff string, err error) {
	p := newPicker(seed, len(d.ours.hands))
	for i, k := range kinds {
		p.weights[i] = pathWeights[k.name]
	}
	done := 0
	return d.play(func() (c call, ok bool) {
		if n := len(d.now); n > 0 && d.now[n-1].Kind == "open" && d.worked {
			return call{Kind: "close", By: d.now[n-1].By, Slot: d.now[n-1].Slot}, true
		}
		done++
		if by := done - calls - 1; by >= 0 {
			return call{Kind: "tree", By: by}, by < p.processes
		}
		p.look(filepath.Join(d.local.dirs[0], d.dir()))
		for c.Path == "" {
			c = p.choose()
		}
		if c.Kind == "rename" && p.IntN(2) == 0 {
			c.Path = p.dir(&c)
		}
		return c, true
	})
}

func openDirectory(t *testing.T, path string) int {
	t.Helper()
	fd, err := unix.Open(path, unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	NoError(t, "open "+path, err)
	t.Cleanup(func() { unix.Close(fd) })
	return fd
}

// TestRenameOfMovedDirectories exchanges two directories that another mount has moved. They are in
// use, and the call walks no path. The mounts below them stay, and so does the mount below a third
// directory whose name a fourth has taken.
func TestRenameOfMovedDirectories(t *testing.T) {
	nodes := NewCluster(t, 2)
	here, there := nodes[0], nodes[1]
	here.Sh("mkdir -p old/{a,b,next}/sub app/sub p q")
	for _, dir := range []string{"old/a", "old/b", "old/next", "app"} {
		fd := openDirectory(t, here.On(dir))
		here.Sh(fmt.Sprintf("mount -t tmpfs none %[1]s/sub; touch %[1]s/sub/%s", dir, filepath.Base(dir)))
		defer func() { _ = unix.Unmount(fmt.Sprintf("/proc/self/fd/%d/sub", fd), unix.MNT_DETACH) }()
	}
	p, q := openDirectory(t, here.On("p")), openDirectory(t, here.On("q"))
	there.Sh("mv old/a p; mv old/b q; mv app last; mv old/next app")
	NoError(t, "exchange", unix.Renameat2(p, "a", q, "b", unix.RENAME_EXCHANGE))
	here.Sh("ls p/a/sub/b q/b/sub/a app/sub/next last/sub/app")
}

// TestMovedDirectoriesBesideRenames: several threads use paths through two moved directories, while
// others keep the kernel's locks of renames and of the old parents busy.
func TestMovedDirectoriesBesideRenames(t *testing.T) {
	nodes := NewCluster(t, 2)
	here, there := nodes[0], nodes[1]
	here.Sh("mkdir -p 0/outer/0/inner 0/outer/1 1; touch 0/outer/0/inner/file 0/busy{0,1,2}")
	openDirectory(t, here.On("0/outer/0/inner"))
	Within(t, nodes, 3*time.Minute, func() {
		var busy sync.WaitGroup
		var stop atomic.Bool
		defer busy.Wait()
		defer stop.Store(true)
		for nr := range 3 {
			busy.Go(func() {
				for i := 0; !stop.Load() && !t.Failed(); i++ {
					from, to := fmt.Sprint(i%2, "/busy", nr), fmt.Sprint(1-i%2, "/busy", nr)
					NoError(t, "rename", unix.Rename(here.On(from), here.On(to)))
					NoError(t, "create", os.WriteFile(here.On(from), nil, 0o644))
				}
			})
		}
		for i := 0; i < testenv.Size(100, 10) && !t.Failed(); i++ {
			outer := fmt.Sprint(1-i%2, "/outer")
			inner := fmt.Sprint(outer, "/", 1-i%2, "/inner")
			NoError(t, "move", unix.Rename(there.On(fmt.Sprint(i%2, "/outer")), there.On(outer)))
			NoError(t, "move", unix.Rename(there.On(fmt.Sprint(outer, "/", i%2, "/inner")), there.On(inner)))
			var users sync.WaitGroup
			users.Go(func() { NoError(t, "open", os.WriteFile(here.On(inner+"/file"), nil, 0o644)) })
			users.Go(func() { NoError(t, "chmod", os.Chmod(here.On(inner), 0o755)) })
			users.Go(func() { NoError(t, "mkdir", os.Mkdir(here.On(fmt.Sprint(inner, "/", i)), 0o755)) })
			users.Go(func() {
				if err := unix.Rmdir(here.On(inner)); err != unix.ENOTEMPTY {
					t.Errorf("rmdir of a directory with entries: %v", err)
				}
			})
			for late := range testenv.Size(8, 0) { // these may begin while the daemon renames outer
				users.Go(func() {
					time.Sleep(time.Duration(late) * 300 * time.Microsecond)
					NoError(t, "late chmod", os.Chmod(here.On(inner), 0o755))
				})
			}
			users.Wait()
		}
	})
}

// TestJobDirectories: workers pass directories from state to state, and make each call on any
// mount. They also create files in a directory just before they move it, and some hold it open, so
// that the kernel cannot forget it.
func TestJobDirectories(t *testing.T) {
	const workers = 16
	seed, _ := Seeded(t)
	nodes := NewCluster(t, 3)
	states := []string{"new", "run", "check", "done"}
	nodes[0].Sh("mkdir " + strings.Join(states, " "))
	var calls atomic.Int64
	work := func(worker int) {
		rng := rand.New(rand.NewPCG(seed, uint64(worker)))
		anyMount := func() *Volume {
			calls.Add(1)
			return nodes[rng.IntN(len(nodes))]
		}
		for nr := 0; calls.Load() < testenv.Size[int64](20_000, 400) && !t.Failed(); nr++ {
			job := func(state int) string { return fmt.Sprintf("%s/%d.%d", states[state], worker, nr) }
			NoError(t, "mkdir", os.Mkdir(anyMount().On(job(0)), 0o755))
			held, err := os.Open(nodes[worker%len(nodes)].On(job(0)))
			NoError(t, "open", err)
			if worker%2 == 0 {
				held.Close()
			}
			for state := 1; state < len(states); state++ {
				v := anyMount()
				NoError(t, "rename", unix.Rename(v.On(job(state-1)), v.On(job(state))))
				if rng.IntN(2) == 0 {
					NoError(t, "create", os.WriteFile(anyMount().On(job(state)+"/"+states[state]), nil, 0o644))
				}
			}
			held.Close()
		}
	}
	Within(t, nodes, testenv.Size(30*time.Minute, 3*time.Minute), func() {
		var all sync.WaitGroup
		for worker := range workers {
			all.Go(func() { work(worker) })
		}
		all.Wait()
	})
	expired := 0
	for _, v := range nodes {
		expired += v.Counter("kernel_moved_directory_expired")
	}
	if expired != 0 {
		t.Errorf("%d calls have waited for moved directories until the limit", expired)
	}
	nodes[0].Sh(`[ "$(find new run check -mindepth 1)" = "" ]; [ "$(find . -name '.scoutfs-moved-*')" = "" ]`)
	t.Logf("campaign: job directories: %d calls, %d waits until the limit", calls.Load(), expired)
}
