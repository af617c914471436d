// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"crypto/rand"
	"encoding/gob"
	"fmt"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	client "github.com/versity/scoutfs-go"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// goClient makes the calls of the original's Go client, unchanged, on one mount.
type goClient struct {
	*testing.T
	v    *Volume
	root *os.File
}

// TestGoClient makes each call that the client exports at least once.
func TestGoClient(t *testing.T) {
	v := NewVolume(t).Mount()
	root, err := os.Open(v.Mnt)
	NoError(t, "open", err)
	defer root.Close()
	for _, x := range []struct {
		name string
		run  func(c *goClient)
	}{
		{"stat and set attributes", (*goClient).attributes},
		{"inode queries", (*goClient).queries},
		{"paths, parents, handles", (*goClient).paths},
		{"release and stage", (*goClient).archive},
		{"waiters", (*goClient).waiters},
		{"move and punch", (*goClient).move},
		{"xattrs", (*goClient).xattrs},
		{"totals and index", (*goClient).totals},
		{"project and retention", (*goClient).flags},
		{"quota", (*goClient).quota},
		{"ids, space, quorum", (*goClient).volume},
	} {
		t.Run(x.name, func(t *testing.T) {
			v.T = t
			x.run(&goClient{t, v, root})
		})
	}
	v.T = t
}

// want fails the test unless the call succeeded and returned the expected value.
func want[T any](t *testing.T, what string, want T) func(got T, err error) {
	return func(got T, err error) {
		t.Helper()
		if d := cmp.Diff(want, got); err != nil || d != "" {
			t.Errorf("%s: %v\n%s", what, err, d)
		}
	}
}

func (c *goClient) refused(what string, err error, want syscall.Errno) {
	c.Helper()
	if err != want {
		c.Errorf("%s: %v, want %v", what, err, want)
	}
}

// create makes a file with random data and opens it until the test ends.
func (c *goClient) create(name string, size int) (*os.File, []byte) {
	c.Helper()
	data := make([]byte, size)
	_, _ = rand.Read(data)
	f, err := os.OpenFile(c.v.On(name), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if !NoError(c.T, "create", err) {
		c.FailNow()
	}
	c.Cleanup(func() { f.Close() })
	_, err = f.Write(data)
	NoError(c.T, "write", err)
	return f, data
}

func (c *goClient) ino(f *os.File) uint64 {
	c.Helper()
	fi, err := f.Stat()
	NoError(c.T, "stat", err)
	return fi.Sys().(*syscall.Stat_t).Ino
}

func (c *goClient) stat(f *os.File) client.Stat {
	c.Helper()
	s, err := client.FStatMore(f)
	NoError(c.T, "FStatMore", err)
	return s
}

func (c *goClient) attributes() {
	f, _ := c.create("stat", 5000)
	s := c.stat(f)
	if s.Data_version == 0 || s.Online_blocks != 2 || s.Offline_blocks != 0 || s.Meta_seq == 0 || s.Data_seq == 0 ||
		s.Crtime_sec == 0 {
		c.Errorf("%+v", s)
	}
	want(c.T, "StatMore", s)(client.StatMore(f.Name()))
	changed, born := time.Unix(100, 200), time.Unix(300, 400)
	c.refused("attributes of a file with data", client.FSetAttrMore(f, 5, 1, 0, changed, born), syscall.EINVAL)
	for i, set := range []func(f *os.File) error{
		func(f *os.File) error { return client.SetAttrMore(f.Name(), 5, 3<<20, 1, changed, born) },
		func(f *os.File) error { return client.FSetAttrMore(f, 5, 3<<20, 1, changed, born) },
	} {
		f, _ := c.create(fmt.Sprint("restored", i), 0)
		NoError(c.T, "SetAttrMore", set(f))
		s := c.stat(f)
		if s.Data_version != 5 || s.Offline_blocks != 768 || s.Crtime_sec != 300 || s.Crtime_nsec != 400 {
			c.Errorf("restored: %+v", s)
		}
		fi, err := f.Stat()
		NoError(c.T, "stat", err)
		if st := fi.Sys().(*syscall.Stat_t); st.Size != 3<<20 || st.Ctim != (syscall.Timespec{Sec: 100, Nsec: 200}) {
			c.Errorf("restored: %+v", st)
		}
	}
}

func (c *goClient) queries() {
	dir := c.v.On("queries")
	NoError(c.T, "mkdir", os.Mkdir(dir, 0o755))
	inos := map[uint64]bool{}
	for i := range 10 {
		f, _ := c.create(fmt.Sprint("queries/", i), 1)
		inos[c.ino(f)] = true
	}
	c.v.Sh("sync .")
	first, last := client.InodesEntry{}, client.InodesEntry{Major: math.MaxUint64, Ino: math.MaxUint64}
	for name, by := range map[string]client.Option{
		"ByMSeq": client.ByMSeq(first, last), "ByDSeq": client.ByDSeq(first, last),
	} {
		q := client.NewQuery(c.root, by, client.WithBatchSize(3))
		found, at := 0, client.InodesEntry{}
		for {
			es, err := q.Next()
			if !NoError(c.T, name, err) || len(es) == 0 {
				break
			}
			for _, e := range es {
				if e.Major < at.Major || e.Major == at.Major && e.Ino <= at.Ino {
					c.Errorf("%s: %v follows %v", name, e, at)
				}
				if at = e; inos[e.Ino] {
					found++
				}
			}
		}
		if found != len(inos) {
			c.Errorf("%s found %d of %d files", name, found, len(inos))
		}
		q.SetLast(first)
		want(c.T, "behind the end", []client.InodesEntry(nil))(q.Next())
		if next := at.Increment(); next.Ino != at.Ino+1 || next.String() != fmt.Sprintf("{seq: %d, ino: %d}",
			at.Major, at.Ino+1) {
			c.Errorf("Increment of %v: %v", at, next)
		}
	}
}

func (c *goClient) paths() {
	f, _ := c.create("first", 4)
	c.v.Sh("mkdir -p sub; ln first sub/second")
	dir, err := os.Open(c.v.On("sub"))
	NoError(c.T, "open", err)
	defer dir.Close()
	ino, sub := c.ino(f), c.ino(dir)
	want(c.T, "InoToPath", "first")(client.InoToPath(c.root, ino))
	want(c.T, "InoToPaths", []string{"first", "sub/second"})(client.InoToPaths(c.root, ino))
	_, err = client.InoToPath(c.root, 1<<40)
	c.refused("path of no inode", err, syscall.ENOENT)
	for _, buf := range [][]byte{nil, make([]byte, 256)} {
		parents, err := client.GetParents(c.root, ino, buf)
		for i := range parents {
			parents[i].Pos = 0
		}
		want(c.T, "GetParents", []client.Parent{{Ino: 1, Type: 8, Ent: "first"}, {Ino: sub, Type: 8, Ent: "second"}})(
			parents, err)
	}
	g, err := client.OpenByID(c.root, ino, os.O_RDONLY, "first")
	if NoError(c.T, "OpenByID", err) {
		if c.ino(g) != ino || g.Name() != "first" {
			c.Errorf("opened %s, inode %d", g.Name(), c.ino(g))
		}
		g.Close()
	}
	fd, err := client.OpenByHandle(c.root, ino, os.O_RDWR)
	if NoError(c.T, "OpenByHandle", err) {
		syscall.Close(int(fd))
	}
	_, err = client.OpenByHandle(c.root, 1<<40, os.O_RDONLY)
	c.refused("handle of no inode", err, syscall.ESTALE)
}

func (c *goClient) archive() {
	f, data := c.create("archived", 3*4096+10)
	version := c.stat(f).Data_version
	online := func(n uint64) {
		c.Helper()
		if s := c.stat(f); s.Online_blocks != n || s.Offline_blocks != 4-n || s.Data_version != version {
			c.Errorf("%+v, want %d blocks online", s, n)
		}
	}
	stage := func(n int, err error) {
		c.Helper()
		if n != len(data) || err != nil {
			c.Errorf("staged %d bytes, %v", n, err)
		}
		got, err := os.ReadFile(f.Name())
		if err != nil || !bytes.Equal(got, data) {
			c.Errorf("the data differs, %v", err)
		}
		online(4)
	}
	c.refused("release of another version", client.ReleaseFile(f.Name(), version+1), syscall.ESTALE)
	c.refused("unaligned release", client.FReleaseBlocks(f, 1, 4096, version), syscall.EINVAL)
	NoError(c.T, "ReleaseBlocks", client.ReleaseBlocks(f.Name(), 0, 4096, version))
	online(3)
	NoError(c.T, "FReleaseBlocks", client.FReleaseBlocks(f, 8192, 4096, version))
	online(2)
	NoError(c.T, "ReleaseFile", client.ReleaseFile(f.Name(), version))
	online(0)
	_, err := client.StageFile(f.Name(), version+1, 0, data)
	c.refused("stage of another version", err, syscall.ESTALE)
	stage(client.StageFile(f.Name(), version, 0, data))
	NoError(c.T, "FReleaseFile", client.FReleaseFile(f, version))
	online(0)
	stage(client.FStageFile(f, version, 0, data))
}

func (c *goClient) waiters() {
	f, _ := c.create("waited", 4*4096)
	version, ino := c.stat(f).Data_version, c.ino(f)
	NoError(c.T, "release", client.FReleaseFile(f, version))
	errs := make(chan string, 2)
	for b := range 2 {
		go func() {
			out, _ := Command(Limit, "dd", "if="+f.Name(), "bs=4k", fmt.Sprint("skip=", 2*b), "count=1", "status=none")
			errs <- out
		}()
	}
	all := []client.DataWaitingEntry{
		{Ino: ino, Op: client.DATAWAITOPREAD}, {Ino: ino, Iblock: 2, Op: client.DATAWAITOPREAD},
	}
	w := client.NewWaiters(c.root)
	testenv.Await(c.T, "two readers wait", func() bool {
		w.Reset()
		got, err := w.Next()
		return err == nil && cmp.Equal(got, all)
	})
	want(c.T, "behind the last", []client.DataWaitingEntry(nil))(w.Next())
	w = client.NewWaiters(c.root, client.WithWaitersCount(1))
	want(c.T, "the first", all[:1])(w.Next())
	want(c.T, "the second", all[1:])(w.Next())
	c.refused("an error that is none", client.SendDataWaitErr(c.root, ino, version, 0, client.DATAWAITOPREAD, 4096, 5),
		syscall.EINVAL)
	NoError(c.T, "SendDataWaitErr", client.SendDataWaitErr(c.root, ino, version, 0, client.DATAWAITOPREAD, 4*4096,
		-int64(syscall.EIO)))
	for range 2 {
		if out := <-errs; !strings.Contains(out, "Input/output error") {
			c.Errorf("a reader ended with %q", out)
		}
	}
}

func (c *goClient) move() {
	whole, _ := c.create("whole", 0)
	part1, data1 := c.create("part1", 2*4096)
	part2, data2 := c.create("part2", 4096+7)
	NoError(c.T, "MoveData", client.MoveData(part1, whole))
	NoError(c.T, "MoveData", client.MoveData(part2, whole))
	data := slices.Concat(data1, data2)
	same := func() {
		c.Helper()
		got, err := os.ReadFile(whole.Name())
		if err != nil || !bytes.Equal(got, data) {
			c.Errorf("%d bytes of %d, %v", len(got), len(data), err)
		}
	}
	same()
	if fi, err := part1.Stat(); err != nil || fi.Size() != 0 {
		c.Errorf("the part keeps its size: %v, %v", fi, err)
	}
	c.refused("move from itself", client.MoveData(whole, whole), syscall.EINVAL)

	version := c.stat(whole).Data_version
	NoError(c.T, "release", client.FReleaseFile(whole, version))
	from, _ := c.create("from", 0)
	fill := func(b []byte) {
		c.Helper()
		_, err := from.WriteAt(b, 0)
		NoError(c.T, "write", err)
	}
	fill(data[:8192])
	c.refused("move to another version", client.StageMoveAt(from, whole, 4096, 4096, 4096, version+1), syscall.ESTALE)
	NoError(c.T, "StageMoveAt", client.StageMoveAt(from, whole, 4096, 4096, 4096, version))
	NoError(c.T, "truncate", from.Truncate(0))
	fill(data[:4096])
	NoError(c.T, "StageMove", client.StageMove(from, whole, 0, version))
	fill(data[8192:])
	NoError(c.T, "StageMove", client.StageMove(from, whole, 8192, version))
	if s := c.stat(whole); s.Data_version != version || s.Offline_blocks != 0 {
		c.Errorf("after staging by moves: %+v", s)
	}
	same()

	NoError(c.T, "release", client.FReleaseBlocks(whole, 4096, 4096, version))
	c.refused("punch of data", client.PunchHole(whole, 4096, 0, version), syscall.EINVAL)
	NoError(c.T, "PunchHole", client.PunchHole(whole, 4096, 4096, version))
	clear(data[4096:8192])
	same()
}

func (c *goClient) volume() {
	id, err := client.GetIDs(c.root)
	NoError(c.T, "GetIDs", err)
	if fsid := fmt.Sprintf("%016x", id.FSID); fsid != Field(c.T, c.v.Must("statfs", "-s", "fsid", "-p", c.v.Mnt)) ||
		id.CommittedSeq == 0 {
		c.Errorf("%+v", id)
	}
	df, err := client.GetDF(c.root)
	NoError(c.T, "GetDF", err)
	if ours := c.v.Df(); df.TotalMetaBlocks != ours[0].Total || df.TotalDataBlocks != ours[1].Total ||
		df.FreeDataBlocks != ours[1].Free || df.FreeMetaBlocks < ours[0].Free {
		c.Errorf("%+v, our df: %+v", df, ours)
	}

	// The status is in a place that only sysfs-bind makes.
	h := exec.Command(Bin, "sysfs-bind", os.Args[0])
	h.Env = append(os.Environ(), quorumInfoRole.Env(), "PATH_IN_MOUNT="+c.v.Mnt)
	var out, errs bytes.Buffer
	h.Stdout, h.Stderr = &out, &errs
	if err := h.Run(); err != nil {
		c.Fatalf("sysfs-bind: %v\n%s", err, errs.String())
	}
	var q client.QuorumInfo
	NoError(c.T, "decode", gob.NewDecoder(&out).Decode(&q))
	if q.Slot != 0 || q.Term == 0 || !q.IsLeader() {
		c.Errorf("%+v", q)
	}
	if _, err := os.Stat("/sys/fs/scoutfs/" + id.ShortID); err == nil {
		c.Error("other programs see what sysfs-bind mounts")
	}
}

var quorumInfoRole = NewRole("quorum info", serveQuorumInfo)

// serveQuorumInfo is the role of a process that looks for the status tree in /sys/fs/scoutfs.
func serveQuorumInfo(_ *gob.Decoder, out *gob.Encoder) error {
	q, err := client.GetQuorumInfo(os.Getenv("PATH_IN_MOUNT"))
	if err != nil {
		return err
	}
	return out.Encode(q)
}
