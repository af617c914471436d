// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/versity/scoutfs-go"
	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// recalled is an archived file that an agent stages on request.
type recalled struct {
	Name    string
	Data    []byte
	Version uint64
}

// TestRecall reads files in every way while agents stage the data that programs of their mount
// wait for, and release it again at once. Only the delay is visible to the programs.
func TestRecall(t *testing.T) {
	const readers, lasts, enough = 5, 3 * time.Second, 10
	nodes := NewCluster(t, 2)
	_, rng := Seeded(t)
	files, byIno := make([]*recalled, 6), map[uint64]*recalled{}
	for i := range files {
		f := &recalled{Name: fmt.Sprint("f", i), Data: make([]byte, 1+rng.IntN(40*PageSize))}
		for j := range f.Data {
			f.Data[j] = byte(rng.Uint32())
		}
		NoError(t, "write", os.WriteFile(nodes[0].On(f.Name), f.Data, 0o644))
		f.Version = DataVersion(t, nodes[0], f.Name)
		var st unix.Stat_t
		NoError(t, "stat", unix.Stat(nodes[0].On(f.Name), &st))
		files[i], byIno[st.Ino] = f, f
	}
	var reads, stages atomic.Int64
	recallers := []*Helper{StartHelper(t, recallerRole), StartHelper(t, recallerRole)}
	Within(t, nodes, Limit, func() {
		var programs, agents sync.WaitGroup
		stop := make(chan struct{})
		for n, v := range nodes {
			agents.Go(func() { followRecalls(t, recallers[n], recallOrder{v.Mnt, byIno}, &stages, stop) })
			for i := range readers {
				rng := rand.New(rand.NewPCG(rng.Uint64(), 0))
				programs.Go(func() {
					for began := time.Now(); (time.Since(began) < lasts || stages.Load() < enough) &&
						!t.Failed(); reads.Add(1) {
						f := files[rng.IntN(len(files))]
						if err := f.read(v, rng, i%3); err != nil {
							t.Errorf("%s on %s: %v", f.Name, v.Mnt, err)
						}
					}
				})
			}
		}
		programs.Wait()
		close(stop)
		agents.Wait()
	})
	t.Logf("%d reads, %d files staged", reads.Load(), stages.Load())
}

// recallOrder tells the process with the role "recaller" which files it serves, by inode number.
type recallOrder struct {
	Mount string
	Files map[uint64]*recalled
}

// recallRound is the result of one round of that process.
type recallRound struct {
	Staged int
	Err    string
	Last   bool
}

// followRecalls has an agent work until stop is closed, and counts what it stages.
func followRecalls(t *testing.T, agent *Helper, o recallOrder, stages *atomic.Int64, stop chan struct{}) {
	if !NoError(t, "agent", agent.In.Encode(o)) {
		return
	}
	go func() {
		<-stop
		_ = agent.In.Encode(true) // the loop below reports an agent that has ended
	}()
	for {
		var round recallRound
		if !NoError(t, "agent", agent.Out.Decode(&round)) {
			return
		}
		if round.Err != "" {
			t.Errorf("agent on %s: %s", o.Mount, round.Err)
		}
		stages.Add(int64(round.Staged))
		if round.Last {
			return
		}
	}
}

var recallerRole = NewRole("recaller", serveRecaller)

// serveRecaller is an archive's agent on one mount. It neither shares its memory with the readers
// nor waits for them, because a page fault that waits for a recall can hold up its whole process.
func serveRecaller(in *gob.Decoder, out *gob.Encoder) error {
	var o recallOrder
	if err := in.Decode(&o); err != nil {
		return err
	}
	var stop atomic.Bool
	go func() {
		_ = in.Decode(new(bool)) // the end of the input stops it too
		stop.Store(true)
	}()
	for {
		staged, err := o.round()
		round := recallRound{Staged: staged, Last: stop.Load()}
		if err != nil {
			round.Err = err.Error()
		}
		if round == (recallRound{}) {
			continue
		}
		if err := out.Encode(round); err != nil || round.Last {
			return err
		}
	}
}

// round releases all files, and stages those that programs wait for a moment later.
func (o recallOrder) round() (staged int, failed error) {
	root, err := os.Open(o.Mount)
	if err != nil {
		return 0, err
	}
	defer root.Close()
	for _, f := range o.Files {
		if err := client.ReleaseFile(filepath.Join(o.Mount, f.Name), f.Version); err != nil {
			failed = errors.Join(failed, fmt.Errorf("release %s: %w", f.Name, err))
		}
	}
	time.Sleep(5 * time.Millisecond)
	waiting, err := client.NewWaiters(root).Next()
	for _, e := range waiting {
		f := o.Files[e.Ino]
		n, err := client.StageFile(filepath.Join(o.Mount, f.Name), f.Version, 0, f.Data)
		if n != len(f.Data) || err != nil {
			failed = errors.Join(failed, fmt.Errorf("stage %s: %d, %v", f.Name, n, err))
		}
	}
	return len(waiting), errors.Join(failed, err)
}

// read compares a part of the file, in one of three ways.
func (f *recalled) read(v *Volume, rng *rand.Rand, way int) error {
	file, err := os.Open(v.On(f.Name))
	if err != nil {
		return err
	}
	defer file.Close()
	got, from, to := []byte(nil), 0, len(f.Data)
	switch way {
	case 0:
		got, err = io.ReadAll(file)
	case 1:
		from = rng.IntN(len(f.Data))
		to = min(from+1+rng.IntN(3*PageSize), len(f.Data))
		got = make([]byte, to-from)
		_, err = file.ReadAt(got, int64(from))
	default:
		var mem []byte
		if mem, err = unix.Mmap(int(file.Fd()), 0, len(f.Data), unix.PROT_READ, unix.MAP_SHARED); err != nil {
			return err
		}
		got, err = copied(mem)
		_ = unix.Munmap(mem)
	}
	if err == nil && !bytes.Equal(got, f.Data[from:to]) {
		err = fmt.Errorf("%d bytes at %d differ", len(got), from)
	}
	return err
}

// copied makes a system call read a mapping: a thread that waits in a page fault would keep the
// Go runtime from collecting garbage, and so stop the other readers.
func copied(mem []byte) ([]byte, error) {
	fd, err := unix.MemfdCreate("copy", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	n, err := unix.Write(fd, mem)
	if err != nil {
		return nil, err
	}
	got := make([]byte, n)
	_, err = unix.Pread(fd, got, 0)
	return got, err
}

// TestRecallForClosedDescriptor closes a descriptor while a thread reads offline data through
// it, and gives its number to another file. The read continues.
func TestRecallForClosedDescriptor(t *testing.T) {
	v := NewVolume(t).Mount()
	data := bytes.Repeat([]byte("archived"), PageSize/8)
	for _, name := range []string{"f", "other"} {
		NoError(t, "write", os.WriteFile(v.On(name), data, 0o644))
	}
	version := DataVersion(t, v, "f")
	NoError(t, "release", client.ReleaseFile(v.On("f"), version))
	fd, err := unix.Open(v.On("f"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	NoError(t, "open", err)
	got, read := make([]byte, len(data)), make(chan error)
	go func() {
		// A signal ends the wait with EINTR, and the process gets one for each child that ends.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		var all, old unix.Sigset_t
		for i := range all.Val {
			all.Val[i] = ^all.Val[i]
		}
		NoError(t, "block signals", unix.PthreadSigmask(unix.SIG_BLOCK, &all, &old))
		_, err := unix.Pread(fd, got, 0)
		NoError(t, "unblock signals", unix.PthreadSigmask(unix.SIG_SETMASK, &old, nil))
		read <- err
	}()
	testenv.Await(t, "the reader waits", func() bool {
		return v.Must("data-waiting", "-p", v.Mnt, "-I", "0", "-B", "0") != ""
	})
	other, err := unix.Open(v.On("other"), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	NoError(t, "open", err)
	defer unix.Close(other)
	NoError(t, "close and open", unix.Dup3(other, fd, unix.O_CLOEXEC))
	defer unix.Close(fd)
	select {
	case err := <-read:
		t.Fatalf("the read ended: %v", err)
	case <-time.After(300 * time.Millisecond): // the daemon checks the reader several times
	}
	_, err = client.StageFile(v.On("f"), version, 0, data)
	NoError(t, "stage", err)
	if err := <-read; err != nil || !bytes.Equal(got, data) {
		t.Errorf("read: %v", err)
	}
}
