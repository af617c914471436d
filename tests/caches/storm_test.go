// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package caches

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// stormKinds are calls that work independently for a while.
var stormKinds = []kind{
	{name: "storm", run: func(_ *hand, c *call) (answer, error) { return storm(c), nil }},
}

// meant are the expected errors of calls on names while other processes change the same names.
var meant = []error{
	unix.ENOENT, unix.EEXIST, unix.ENOTEMPTY, unix.EINVAL, unix.ENOTDIR, unix.EISDIR, unix.ESTALE, unix.ELOOP,
}

// storm changes a few names in a few directories for c.Len milliseconds, as fast as it can. It
// returns the number of calls, and errors that no local file system has.
func storm(c *call) (a answer) {
	rng := rand.New(rand.NewPCG(uint64(c.Off), 6))
	for end := time.Now().Add(time.Duration(c.Len) * time.Millisecond); time.Now().Before(end); a.N++ {
		what, err := gust(rng)
		if err != nil && !slices.Contains(meant, err) && len(a.Nodes) < 10 {
			a.Nodes = append(a.Nodes, node{Path: what, Text: err.Error()})
		}
	}
	return a
}

// gust is one random call on names.
func gust(rng *rand.Rand) (what string, err error) {
	dirs := []string{"", "d0", "d1", "d2"}
	name := func(names ...string) string {
		return path.Join(dirs[rng.IntN(4)], dirs[rng.IntN(4)], dirs[rng.IntN(4)], names[rng.IntN(len(names))])
	}
	d, e, f, g := name("d0", "d1", "d2"), name("d0", "d1", "d2"), name("f0", "f1", "f2", "f3"),
		name("f0", "f1", "f2", "f3")
	switch n := rng.IntN(20); {
	case n < 4:
		return "rename " + d + " " + e, unix.Rename(d, e)
	case n < 7:
		return "rename " + f + " " + g, unix.Rename(f, g)
	case n < 10:
		return "link " + f + " " + g, unix.Link(f, g)
	case n < 12:
		return "unlink " + f, unix.Unlink(f)
	case n < 14:
		return "mkdir " + d, unix.Mkdir(d, 0o755)
	case n < 15:
		return "rmdir " + d, unix.Rmdir(d)
	case n < 16:
		return "symlink " + f, unix.Symlink(g, f)
	case n < 18:
		return "create " + f, followed(WithFile(f, unix.O_CREAT|unix.O_WRONLY, func(int) error { return nil }))
	case n < 19:
		return "list " + d, WithFile(d, unix.O_RDONLY|unix.O_DIRECTORY, func(fd int) error {
			_, err := unix.ReadDirent(fd, make([]byte, 4096))
			return err
		})
	default:
		var st unix.Stat_t
		return "stat " + f, followed(unix.Stat(f, &st))
	}
}

// followed is the error of a call that follows links, some of which lead to themselves.
func followed(err error) error {
	if err == unix.ELOOP {
		return nil
	}
	return err
}

// crew is a set of processes on several mounts that make the same calls at the same time.
type crew struct {
	nodes []*Volume
	hands []*Helper
}

func newCrew(t *testing.T, nodes []*Volume, each int) *crew {
	c := &crew{nodes: nodes}
	for range each * len(nodes) {
		c.hands = append(c.hands, StartHelper(t, handRole))
	}
	return c
}

// mount is the mount of a process.
func (w *crew) mount(by int) *Volume { return w.nodes[by%len(w.nodes)] }

// all makes every process make a call at the same time, and returns the answers. An error fails
// the test.
func (w *crew) all(t *testing.T, c func(by int) call) []answer {
	t.Helper()
	answers := make([]answer, len(w.hands))
	for by, h := range w.hands {
		if err := h.In.Encode(c(by)); err != nil {
			t.Errorf("%v: %v %s", c(by), err, h.Errs.String())
		}
	}
	for by, h := range w.hands {
		if err := h.Out.Decode(&answers[by]); err != nil || answers[by].Errno != 0 {
			t.Errorf("%v: %v %v %s", c(by), err, errText(answers[by].Errno), h.Errs.String())
		}
	}
	return answers
}

// enter makes a directory and makes it the working directory of all processes. If it returns false,
// they must not work, because they may still be in a directory of the host.
func (w *crew) enter(t *testing.T, name string) bool {
	t.Helper()
	NoError(t, "mkdir", unix.Mkdir(w.nodes[0].On(name), 0o755))
	w.all(t, func(by int) call { return call{Kind: "enter", By: by, Path: w.mount(by).On(name)} })
	return !t.Failed()
}

// clear removes the directory through one of the mounts.
func (w *crew) clear(t *testing.T, name string, by int) {
	t.Helper()
	w.all(t, func(by int) call { return call{Kind: "leave", By: by} })
	w.all(t, func(i int) call {
		if i == by {
			return call{Kind: "clear", By: i, Path: w.mount(i).On(name)}
		}
		return call{Kind: "leave", By: i}
	})
}

const (
	stormTime  = 3 * time.Second
	stormLimit = 20 * time.Second // limit of every call
)

// TestStorm renames, links and removes the same few names from all mounts at once, while log
// trees are merged. No process gets stuck, and afterwards all mounts show the same sound tree.
func TestStorm(t *testing.T) {
	seed, _ := Seeded(t)
	w := newCrew(t, NewCluster(t, 3, "noatime"), 2) // each mount has its own atimes in memory
	keepMerging(t, w.nodes)
	calls := int64(0)
	for round := range Rounds(t) {
		Within(t, w.nodes, stormTime+stormLimit, func() {
			name := fmt.Sprint("storm", round)
			if !w.enter(t, name) {
				return
			}
			for _, a := range w.all(t, func(by int) call {
				return call{Kind: "storm", By: by, Off: int(seed) + round*100 + by, Len: int(stormTime.Milliseconds())}
			}) {
				calls += a.N
				for _, n := range a.Nodes {
					t.Errorf("%s: %s", n.Path, n.Text)
				}
			}
			compareTrees(t, w.all(t, func(by int) call { return call{Kind: "tree", By: by} }))
			w.clear(t, name, round%len(w.hands))
		})
		if t.Failed() {
			t.Fatalf("in round %d", round)
		}
	}
	t.Logf("campaign: storms of renames, links and removals: seed %d, 6 processes on 3 mounts, "+
		"%d rounds of %v, %d calls", seed, Rounds(t), stormTime, calls)
}

// compareTrees checks that all processes see the same tree, with correct link counts.
func compareTrees(t *testing.T, trees []answer) {
	t.Helper()
	first := trees[0].Nodes
	for by, a := range trees[1:] {
		if slices.Equal(first, a.Nodes) {
			continue
		}
		for i := range min(len(first), len(a.Nodes)) {
			if first[i] != a.Nodes[i] {
				t.Errorf("process 0 sees %+v, process %d %+v", first[i], by+1, a.Nodes[i])
				return
			}
		}
		t.Errorf("process 0 sees %d names, process %d %d", len(first), by+1, len(a.Nodes))
	}
	links, dirs := map[uint64]uint64{}, map[string]uint64{}
	for _, n := range first { // a directory comes before what is in it
		links[n.Ino]++
		if n.Mode&unix.S_IFMT == unix.S_IFDIR {
			links[n.Ino]++
			links[dirs[path.Dir(path.Clean(n.Path))]]++
			dirs[path.Clean(n.Path)] = n.Ino
		}
	}
	for _, n := range first {
		if links[n.Ino] != n.Nlink {
			t.Errorf("%s has %d links, should have %d", n.Path, n.Nlink, links[n.Ino])
		}
	}
}
