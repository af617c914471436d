// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// statMore returns the attributes of a path that only the archive interface has, and its inode
// number.
func statMore(path string) (ino uint64, s format.IocStatMoreResult, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, s, err
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return 0, s, err
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), uintptr(format.IocStatMore),
		uintptr(unsafe.Pointer(&s))); errno != 0 {
		return 0, s, errno
	}
	return st.Ino, s, nil
}

// change is a line of scoutfs watch.
type change struct {
	Seq, Ino uint64
	Changed  string
}

// seen has the last sequence numbers that scoutfs watch has printed for each inode.
type seen struct {
	mu         sync.Mutex
	meta, data map[uint64]uint64 // guarded by mu
	last       uint64            // guarded by mu
}

// follow runs scoutfs watch until the test ends.
func (s *seen) follow(v *Volume) {
	s.meta, s.data = map[uint64]uint64{}, map[uint64]uint64{}
	c := exec.Command(Bin, "watch", "-p", v.Mnt, "--interval", "100ms")
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		v.T.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			s.add(v.T, lines.Bytes())
		}
	}()
	v.T.Cleanup(func() {
		_ = c.Process.Signal(syscall.SIGTERM)
		<-done
		if err := c.Wait(); err != nil {
			v.T.Errorf("watch: %v", err)
		}
	})
}

func (s *seen) add(t *testing.T, line []byte) {
	var ch change
	if err := json.Unmarshal(line, &ch); err != nil {
		t.Errorf("watch printed %s: %v", line, err)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if ch.Seq < s.last {
		t.Errorf("watch printed %d after %d", ch.Seq, s.last)
	}
	s.last, s.meta[ch.Ino] = ch.Seq, ch.Seq
	if ch.Changed == "data" {
		s.data[ch.Ino] = ch.Seq
	}
}

// has reports whether a change of an inode, or a later one, was printed.
func (s *seen) has(ino uint64, m format.IocStatMoreResult) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.meta[ino] >= m.MetaSeq && s.data[ino] >= m.DataSeq
}

// TestWatchMissesNothing changes files on three mounts, one of which leads and is replaced, while
// scoutfs watch reads the indexes on another one. For each state that a program has seen of a
// file, the output has that state or a later one.
func TestWatchMissesNothing(t *testing.T) {
	nodes := NewCluster(t, 3)
	l := Leader(t, nodes)
	var s seen
	s.follow(Others(nodes, l)[0])
	stop := make(chan struct{})
	var wg sync.WaitGroup
	var mu sync.Mutex
	seed := testenv.Seed(t)
	files := map[string]bool{}
	inUse := map[*Volume]*sync.Mutex{nodes[0]: {}, nodes[1]: {}, nodes[2]: {}} // a busy mount cannot be unmounted
	Within(t, nodes, 3*time.Minute, func() {
		for n, v := range nodes {
			wg.Go(func() {
				rng := rand.New(rand.NewPCG(seed, uint64(n)))
				for {
					select {
					case <-stop:
						return
					default:
					}
					name := fmt.Sprint("f", rng.IntN(40))
					inUse[v].Lock()
					err := changeSome(v, rng, name)
					inUse[v].Unlock()
					if NoError(t, name, err) {
						mu.Lock()
						files[name] = true
						mu.Unlock()
					}
				}
			})
		}
		time.Sleep(2 * time.Second)
		inUse[l].Lock()
		l.Umount()
		l.Mount()
		inUse[l].Unlock()
		time.Sleep(2 * time.Second)
		close(stop)
		wg.Wait()
	})
	for name := range files {
		ino, m, err := statMore(nodes[0].On(name))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		deadline := time.Now().Add(time.Minute) // the next commit of an idle mount comes after 10 s
		for !s.has(ino, m) {
			if time.Now().After(deadline) {
				t.Errorf("%s: inode %d changed in %d, its data in %d, and watch did not say so", name, ino,
					m.MetaSeq, m.DataSeq)
				break
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	if len(files) < 20 {
		t.Errorf("only %d files were changed", len(files))
	}
}

// changeSome changes a file in one of many ways.
func changeSome(v *Volume, rng *rand.Rand, name string) error {
	f, err := os.OpenFile(v.On(name), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	switch rng.IntN(4) {
	case 0:
		_, err = f.WriteAt([]byte("data"), rng.Int64N(10000))
	case 1:
		err = f.Truncate(rng.Int64N(10000))
	case 2:
		err = f.Chmod(os.FileMode(0o600 + rng.IntN(64)))
	default:
		err = unix.Fsetxattr(int(f.Fd()), "user.x", []byte{byte(rng.Uint32())}, 0)
	}
	return err
}
