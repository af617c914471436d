// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// archivedFile is a file that programs change and an archive agent releases and stages, with its
// expected contents. One task at a time works with it.
type archivedFile struct {
	mu   sync.Mutex
	name string // guarded by mu
	want []byte // guarded by mu

	ino  uint64                   // guarded by mu
	stat format.IocStatMoreResult // after the last step; guarded by mu
	torn bool                     // after a kill, data can be overwritten under the old version; guarded by mu

	changer *Volume            // the mount of the last change; guarded by mu
	seqFrom map[*Volume]uint64 // the last data_seq that each mount gave the file; guarded by mu
}

// lifecycle is a cluster with files and a directory that serves as the archive.
type lifecycle struct {
	t       *testing.T
	nodes   []*Volume
	archive string
	files   []*archivedFile
	down    [3]sync.RWMutex // held for writing while the node's daemon is killed and started again
}

// TestArchiveLifecycle lets tasks on three mounts write, read, map, truncate and rename files and
// move blocks to them, while agents release, stage and punch them. It kills agents and daemons,
// including the leader's, in the middle of calls. Each call is durable when it returns, so only an
// interrupted call may or may not have taken effect. Versions and block counts are compared after
// each step, the index and the totals at the end.
func TestArchiveLifecycle(t *testing.T) {
	l := &lifecycle{t: t, nodes: NewCluster(t, 3, "orphan_scan_delay_ms=100"), archive: t.TempDir()}
	for i := range 9 {
		l.files = append(l.files, &archivedFile{name: fmt.Sprint("f", i), seqFrom: map[*Volume]uint64{}})
		NoError(t, "create", os.WriteFile(l.nodes[0].On(l.files[i].name), nil, 0o644))
	}
	l.nodes[0].Sh("sync .")
	seed := testenv.Seed(t)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	Within(t, l.nodes, 4*time.Minute, func() {
		for n := range 6 {
			wg.Go(func() {
				for rng := rand.New(rand.NewPCG(seed, uint64(n))); !closed(stop) && !t.Failed(); {
					l.step(rng, l.files[rng.IntN(len(l.files))])
				}
			})
		}
		rng := rand.New(rand.NewPCG(seed, 100))
		for range 4 {
			time.Sleep(time.Second)
			victim := rng.IntN(3)
			if rng.IntN(2) == 0 {
				victim = l.leads()
			}
			l.killDaemon(victim)
		}
		time.Sleep(time.Second)
		close(stop)
		wg.Wait()
		for _, f := range l.files {
			f.mu.Lock()
			l.compare(rng, f, f.want)
			l.audit(rng, f, sameVersion)
			f.mu.Unlock()
		}
		l.compareIndexes()
	})
}

// versionRule is what a step does to the data version.
type versionRule int

const (
	sameVersion versionRule = iota
	newVersion
	anyVersion // not an older one
)

// audit checks the counters of a file after a step, and adds its size to a total, as an archive
// does.
func (l *lifecycle) audit(rng *rand.Rand, f *archivedFile, rule versionRule) {
	old := f.stat
	l.anyMount(rng, func(v *Volume) error {
		return onFile(v.On(f.name), func(h *os.File) (err error) {
			if f.ino, f.stat, err = statMore(h.Name()); err != nil {
				return err
			}
			return unix.Fsetxattr(int(h.Fd()), "scoutfs.totl.size.1.2.3", fmt.Append(nil, len(f.want)), 0)
		})
	})
	s := f.stat
	if s.DataVersion < old.DataVersion || rule == sameVersion && s.DataVersion != old.DataVersion ||
		rule == newVersion && s.DataVersion == old.DataVersion {
		l.t.Errorf("%s: data version %d after %d breaks rule %d", f.name, s.DataVersion, old.DataVersion, rule)
	}
	if old.DataSeq != 0 {
		l.auditDataSeq(f, old.DataSeq, rule)
	}
	var all, nonzero uint64
	for b := range slices.Chunk(f.want, 4096) {
		if all++; len(bytes.Trim(b, "\x00")) > 0 {
			nonzero++
		}
	}
	if n := s.OnlineBlocks + s.OfflineBlocks; n < nonzero || n > all {
		l.t.Errorf("%s: %d blocks online and %d offline, want %d to %d together", f.name, s.OnlineBlocks,
			s.OfflineBlocks, nonzero, all)
	}
}

// auditDataSeq checks that data_seq changes with the contents and only with them, and that it grows
// from one change of a mount to its next. It may fall when another mount makes a change, since each
// mount uses the number of its own open transaction.
func (l *lifecycle) auditDataSeq(f *archivedFile, old uint64, rule versionRule) {
	seq := f.stat.DataSeq
	switch {
	case seq == old && rule == newVersion:
		l.t.Errorf("%s: the contents changed, but data_seq stays %d", f.name, seq)
	case seq == old:
	case rule == sameVersion:
		l.t.Errorf("%s: data_seq went from %d to %d without a change of the contents", f.name, old, seq)
	case seq <= f.seqFrom[f.changer]:
		l.t.Errorf("%s: %s gave it data_seq %d after %d", f.name, f.changer.Mnt, seq, f.seqFrom[f.changer])
	default:
		f.seqFrom[f.changer] = seq
	}
}

// compareIndexes checks that the index has each file once, at its data_seq, and that the total is
// the sum of the sizes.
func (l *lifecycle) compareIndexes() {
	var want []string
	sum := 0
	for _, f := range l.files {
		f.mu.Lock()
		want = append(want, fmt.Sprint(f.stat.DataSeq, " ", f.ino))
		sum += len(f.want)
		f.mu.Unlock()
	}
	slices.Sort(want)
	got := l.dataSeqIndex()
	// The temporary file of a move whose daemon was killed is in the index until an orphan scan
	// deletes it.
	for end := time.Now().Add(time.Minute); len(got) > len(want) && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
		got = l.dataSeqIndex()
	}
	if !slices.Equal(got, want) {
		l.t.Errorf("the index has data_seq and inodes %q, want %q", got, want)
	}
	v := l.nodes[0]
	v.DropWeak()
	if got, want := v.Must("read-xattr-totals", "-p", v.Mnt), fmt.Sprintf("1.2.3 = %d, %d\n", sum,
		len(l.files)); got != want {
		l.t.Errorf("totals %q, want %q", got, want)
	}
}

// dataSeqIndex returns the entries of the index as sorted lines.
func (l *lifecycle) dataSeqIndex() (entries []string) {
	for _, v := range l.nodes {
		v.Sh("touch .; sync .") // an open transaction holds the walk back
	}
	v := l.nodes[0]
	for line := range strings.Lines(v.Must("walk-inodes", "--json", "-p", v.Mnt, "--", "data_seq", "0", "-1")) {
		var e struct{ Major, Ino uint64 }
		NoError(l.t, "walk-inodes", json.Unmarshal([]byte(line), &e))
		entries = append(entries, fmt.Sprint(e.Major, " ", e.Ino))
	}
	slices.Sort(entries)
	return entries
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// leads is the number of the leader's node, or of any node.
func (l *lifecycle) leads() int {
	for n, v := range l.nodes {
		if b, _ := os.ReadFile(v.Status("quorum/is_leader")); strings.TrimSpace(string(b)) == "1" {
			return n
		}
	}
	return 0
}

// killDaemon ends a daemon like a crash, at any point of its work, and mounts again.
func (l *lifecycle) killDaemon(n int) {
	l.nodes[n].Kill()
	l.down[n].Lock() // tasks that use the mount get errors soon
	defer l.down[n].Unlock()
	l.nodes[n].Mount()
}

// use calls fn with a mount that runs, at least at first. It reports whether the daemon was
// killed meanwhile.
func (l *lifecycle) use(rng *rand.Rand, fn func(v *Volume) error) (killed bool) {
	n := rng.IntN(len(l.nodes))
	l.down[n].RLock()
	defer l.down[n].RUnlock()
	err := fn(l.nodes[n])
	switch {
	case err == nil:
		return false
	case errors.Is(err, syscall.ENOTCONN), errors.Is(err, syscall.ECONNABORTED), errors.Is(err, syscall.ECANCELED),
		errors.Is(err, syscall.EIO) && l.nodes[n].PID() == 0:
		return true
	}
	l.t.Errorf("%s: %v", l.nodes[n].Mnt, err)
	return false
}

// step does something with a file.
func (l *lifecycle) step(rng *rand.Rand, f *archivedFile) {
	if !f.mu.TryLock() {
		return
	}
	defer f.mu.Unlock()
	before, rule := f.want, sameVersion
	switch rng.IntN(10) {
	case 0, 1:
		rule = newVersion
		l.write(rng, f)
	case 2:
		rule = newVersion
		size := rng.IntN(300_000)
		next := append(f.want[:min(size, len(f.want)):min(size, len(f.want))],
			make([]byte, max(0, size-len(f.want)))...)
		l.change(rng, f, next, func(v *Volume) error {
			return onFile(v.On(f.name), func(h *os.File) error { return h.Truncate(int64(size)) })
		})
	case 3:
		name := fmt.Sprintf("%s.%d", strings.SplitN(f.name, ".", 2)[0], rng.Uint32())
		if l.use(rng, func(v *Volume) error { return renameSync(v, f.name, name) }) {
			l.anyMount(rng, func(v *Volume) error {
				_, err := os.Lstat(v.On(name))
				if errors.Is(err, os.ErrNotExist) {
					name, err = f.name, nil
				}
				return err
			})
		}
		f.name = name
	case 4, 5:
		l.release(rng, f)
	case 6:
		l.stage(rng, f, rng.IntN(3) == 0)
	case 7:
		l.compare(rng, f, f.want)
	case 8:
		rule = newVersion
		l.move(rng, f)
	case 9:
		l.punch(rng, f)
	}
	if rule == newVersion && (f.torn || bytes.Equal(before, f.want)) {
		rule = anyVersion
	}
	l.audit(rng, f, rule)
}

// move appends the blocks of another file, with a partial last one.
func (l *lifecycle) move(rng *rand.Rand, f *archivedFile) {
	data := bytes.Repeat([]byte{byte(1 + rng.IntN(255))}, 1+rng.IntN(30_000))
	pad := make([]byte, -len(f.want)&4095)
	l.change(rng, f, slices.Concat(f.want, pad, data), func(v *Volume) error {
		return WithFile(v.Mnt, unix.O_TMPFILE|unix.O_RDWR, func(from int) error {
			if err := Pwrite(from, data, 0); err != nil {
				return err
			}
			return onFile(v.On(f.name), func(h *os.File) error {
				// preallocated blocks behind the end would refuse the move
				if err := h.Truncate(int64(len(f.want))); err != nil {
					return err
				}
				a := format.IocMoveBlocksArgs{
					FromFd: uint64(from), Len: uint64(len(data)), ToOff: uint64(len(f.want) + len(pad)),
				}
				_, err := Ioctl(int(h.Fd()), format.IocMoveBlocks, &a)
				return err
			})
		})
	})
}

// punch releases some blocks and makes them a hole.
func (l *lifecycle) punch(rng *rand.Rand, f *archivedFile) {
	off, n := rng.IntN(len(f.want)/4096+1)*4096, (1+rng.IntN(16))*4096
	next := slices.Clone(f.want)
	clear(next[off:min(off+n, len(next))])
	l.change(rng, f, next, func(v *Volume) error {
		_, s, err := statMore(v.On(f.name))
		if err != nil {
			return err
		}
		return onFile(v.On(f.name), func(h *os.File) error {
			fd, off, n := int(h.Fd()), uint64(off), uint64(n)
			if _, err := Ioctl(fd, format.IocRelease, &format.IocReleaseArgs{
				Offset: off, Length: n, DataVersion: s.DataVersion,
			}); err != nil {
				return err
			}
			_, err := Ioctl(fd, format.IocPunchOffline, &format.IocPunchOfflineArgs{
				Offset: off, Len: n, DataVersion: s.DataVersion,
			})
			return err
		})
	})
}

// write writes at a random place, with write(2) or through a mapping.
func (l *lifecycle) write(rng *rand.Rand, f *archivedFile) {
	off, data := rng.IntN(200_000), make([]byte, 1+rng.IntN(100_000))
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	next := append([]byte(nil), f.want...)
	mapped := rng.IntN(3) == 0 && off < len(next)
	if mapped {
		data = data[:min(len(data), len(next)-off)]
	}
	next = append(next, make([]byte, max(0, off+len(data)-len(next)))...)
	copy(next[off:], data)
	l.change(rng, f, next, func(v *Volume) error {
		return onFile(v.On(f.name), func(h *os.File) error {
			if mapped {
				return store(v.On(f.name), off, data)
			}
			_, err := h.WriteAt(data, int64(off))
			return err
		})
	})
}

// store writes through a mapping of the whole file, in a process of its own: a thread that waits
// for a page eventually stops a Go program, and the end of the daemon causes a SIGBUS.
func store(path string, off int, data []byte) error {
	c := exec.Command("python3", "-c", `
import mmap, sys
path, off, data = sys.argv[1], int(sys.argv[2]), sys.stdin.buffer.read()
with open(path, "r+b") as f, mmap.mmap(f.fileno(), 0) as m:
    m[off:off+len(data)] = data
    m.flush()`, path, fmt.Sprint(off))
	c.Stdin = bytes.NewReader(data)
	out, err := c.CombinedOutput()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGBUS ||
		strings.Contains(string(out), "Errno") {
		return syscall.ENOTCONN
	}
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// onFile opens a file, calls fn and syncs the file.
func onFile(path string, fn func(h *os.File) error) error {
	h, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer h.Close()
	if err := fn(h); err != nil {
		return err
	}
	return h.Sync()
}

func renameSync(v *Volume, from, to string) error {
	if err := os.Rename(v.On(from), v.On(to)); err != nil {
		return err
	}
	d, err := os.Open(v.Mnt)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// change changes the expected contents of a file and the file itself, while an agent stages the
// data that it needs. After a kill each block has the old or the new contents.
func (l *lifecycle) change(rng *rand.Rand, f *archivedFile, next []byte, fn func(v *Volume) error) {
	l.stage(rng, f, false)
	f.torn = l.use(rng, func(v *Volume) error {
		f.changer = v
		return fn(v)
	})
	if !f.torn {
		f.want = next
		return
	}
	l.stage(rng, f, false) // what was released to be punched
	l.anyMount(rng, func(v *Volume) error {
		got, err := os.ReadFile(v.On(f.name))
		if err == nil {
			l.accept(f, got, next)
		}
		return err
	})
}

func (l *lifecycle) accept(f *archivedFile, got, next []byte) {
	// The kernel sends a write as several requests, which it cuts at the borders of pages.
	isPart := len(f.want) < len(got) && len(got) < len(next) && len(got)%PageSize == 0
	if len(got) != len(f.want) && len(got) != len(next) && !isPart {
		l.t.Errorf("%s has %d bytes after a kill, want %d or %d", f.name, len(got), len(f.want), len(next))
	}
	for off := 0; off < len(got); off += 4096 {
		block := got[off:min(off+4096, len(got))]
		if !sameBlock(block, f.want, off) && !sameBlock(block, next, off) {
			l.t.Errorf("%s: after a kill block %d is neither the old nor the new one", f.name, off/4096)
		}
	}
	f.want = got
}

// sameBlock compares a block with the file's block at off. The file may have another size.
func sameBlock(block, file []byte, off int) bool {
	want := make([]byte, len(block))
	if off < len(file) {
		copy(want, file[off:])
	}
	return bytes.Equal(block, want)
}

// anyMount repeats fn until a mount answers.
func (l *lifecycle) anyMount(rng *rand.Rand, fn func(v *Volume) error) {
	for l.use(rng, fn) {
		time.Sleep(10 * time.Millisecond)
	}
}

// agent runs a command as an archive agent does, and sometimes kills it. It reports whether it
// ended by itself.
func (l *lifecycle) agent(rng *rand.Rand, v *Volume, args ...string) (done bool, err error) {
	ctx, cancel := context.Background(), func() {}
	if rng.IntN(4) == 0 {
		ctx, cancel = context.WithTimeout(ctx, time.Duration(rng.IntN(30))*time.Millisecond)
	}
	defer cancel()
	out, err := exec.CommandContext(ctx, Bin, args...).CombinedOutput()
	switch {
	case ctx.Err() != nil:
		return false, nil
	case err != nil && (v.PID() == 0 || saysKilled(string(out))):
		return false, syscall.ENOTCONN
	case err != nil:
		return false, fmt.Errorf("scoutfs %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return true, nil
}

// saysKilled reports whether a command has failed because the daemon was killed.
func saysKilled(out string) bool {
	return slices.ContainsFunc([]error{syscall.ENOTCONN, syscall.ECONNABORTED, syscall.ECANCELED},
		func(e error) bool { return strings.Contains(out, e.Error()) })
}

// release archives a file, keeps a copy for each release, and releases all or a part of it.
func (l *lifecycle) release(rng *rand.Rand, f *archivedFile) {
	l.compare(rng, f, f.want)
	l.use(rng, func(v *Volume) error {
		_, s, err := statMore(v.On(f.name))
		if err != nil {
			return err
		}
		args := []string{"release", "-V", fmt.Sprint(s.DataVersion), v.On(f.name)}
		if blocks := (len(f.want) + 4095) / 4096; blocks > 2 && rng.IntN(2) == 0 {
			first := rng.IntN(blocks - 1)
			args = append(args, "-o", fmt.Sprint(first*4096), "-l", fmt.Sprint((1+rng.IntN(blocks-first))*4096))
		}
		_, err = l.agent(rng, v, args...)
		return err
	})
}

// stage stages the data of a file: all of it in the end, or now only a part.
func (l *lifecycle) stage(rng *rand.Rand, f *archivedFile, part bool) {
	copied := filepath.Join(l.archive, strings.SplitN(f.name, ".", 2)[0])
	NoError(l.t, "archive", os.WriteFile(copied, f.want, 0o600))
	for again := true; again && !l.t.Failed(); {
		l.use(rng, func(v *Volume) error {
			_, s, err := statMore(v.On(f.name))
			if err != nil {
				return err
			}
			if s.OfflineBlocks == 0 {
				// Without a sync a kill makes the data offline again, and the next call waits
				// without an agent.
				err = onFile(v.On(f.name), func(*os.File) error { return nil })
				again = err != nil
				return err
			}
			args := []string{"stage", "-V", fmt.Sprint(s.DataVersion), copied, v.On(f.name)}
			if part {
				args = append(args, "-l", fmt.Sprint(rng.IntN(len(f.want)/4096+1)*4096))
			}
			_, err = l.agent(rng, v, args...)
			return err
		})
		again = again && !part
	}
}

// compare reads a file, which an agent stages meanwhile.
func (l *lifecycle) compare(rng *rand.Rand, f *archivedFile, want []byte) {
	read := make(chan struct{})
	reader := rand.New(rand.NewPCG(rng.Uint64(), 0))
	name := f.name
	go func() {
		defer close(read)
		l.anyMount(reader, func(v *Volume) error {
			got, err := os.ReadFile(v.On(name))
			if err == nil && !bytes.Equal(got, want) {
				l.t.Errorf("%s: %d bytes on %s differ from the %d that were written", name, len(got), v.Mnt, len(want))
			}
			return err
		})
	}()
	for !closed(read) && !l.t.Failed() { // otherwise the agent has exited, and the reader may wait for ever
		l.stage(rng, f, false)
		select {
		case <-read:
		case <-time.After(50 * time.Millisecond):
		}
	}
}
