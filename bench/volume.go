// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/mount"
	"scoutfs/offline/mkfs"
	"scoutfs/volume"
)

// The sizes of the devices of a [ScratchVolume].
const (
	ScratchMeta = 24 << 30 // bytes, sparse
	ScratchData = 64 << 30
)

const volumeBatch = 1 << 20 // bytes of one write that lays out a file

// ScratchVolume is a new volume on two sparse files, mounted in this process
// without a kernel.
type ScratchVolume struct {
	Dir   string
	Mount *mount.Mount // nil while it is not mounted
}

// NewScratchVolume makes and mounts a volume in the directory of a job.
func NewScratchVolume(ctx context.Context, j *Job) (v *ScratchVolume, err error) {
	v = new(ScratchVolume)
	if v.Dir, err = os.MkdirTemp(j.Directory, "volume-"); err != nil {
		return nil, err
	}
	for range 3 { // another process may take the free port before the mount binds it
		if err = v.open(ctx, j); !errors.Is(err, syscall.EADDRINUSE) {
			break
		}
	}
	if err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return v, nil
}

func (v *ScratchVolume) open(ctx context.Context, j *Job) error {
	meta, data := filepath.Join(v.Dir, "meta"), filepath.Join(v.Dir, "data")
	if err := MakeVolume(meta, data, nil, ScratchMeta, ScratchData); err != nil {
		return err
	}
	return v.MountLeader(ctx, j, meta, data)
}

// MountLeader sets v.Mount to a mount with the first slot.
func (v *ScratchVolume) MountLeader(ctx context.Context, j *Job, meta, data string) (err error) {
	v.Mount, err = v.MountSlot(ctx, j, meta, data, 0)
	return err
}

// MountSlot returns one more mount, which the caller closes.
func (v *ScratchVolume) MountSlot(ctx context.Context, j *Job, meta, data string, slot int) (*mount.Mount, error) {
	o := mount.DefaultOptions()
	o.MetadevPath, o.QuorumSlot = meta, slot
	return mount.Open(ctx, mount.Options{
		Device: data, MountOptions: o, RegistryDir: filepath.Join(v.Dir, "registry"), CacheBudget: j.Budget,
		ItemBudget: j.Budget, NoRing: j.NoRing, Log: slog.New(slog.DiscardHandler),
	})
}

// MakeVolume makes an empty volume on two files, which are made sparse unless they
// have their sizes in bytes. If addrs is nil, it has one quorum slot, whose address is free now.
func MakeVolume(meta, data string, addrs map[int]netip.AddrPort, metaSize, dataSize int64) error {
	if addrs == nil {
		addr, err := freeAddr()
		if err != nil {
			return err
		}
		addrs = map[int]netip.AddrPort{0: addr}
	}
	if err := errors.Join(Sparse(meta, metaSize), Sparse(data, dataSize)); err != nil {
		return err
	}
	m, err := block.Open(meta, block.OpenOptions{})
	if err != nil {
		return err
	}
	d, err := block.Open(data, block.OpenOptions{})
	if err != nil {
		return errors.Join(err, m.Close())
	}
	_, err = mkfs.Format(m, d, mkfs.Options{Slots: addrs, AllowSmall: true, Force: true, ClusterKey: true})
	return errors.Join(err, m.Close(), d.Close())
}

func freeAddr() (netip.AddrPort, error) {
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		return netip.AddrPort{}, err
	}
	addr := l.Addr().(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port()), l.Close()
}

// close unmounts and removes the volume.
func (v *ScratchVolume) Close() error {
	var err error
	if v.Mount != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		err = v.Mount.Close(ctx)
	}
	return errors.Join(err, os.RemoveAll(v.Dir))
}

// volumeWorker makes calls of one worker, on files in directories of its own.
type volumeWorker struct {
	j     *Job
	v     *volume.Volume
	c     *volume.Caller
	dirs  []format.Ino
	inos  []format.Ino // the worker's files; data operations have only one
	names []string
	n     int
	files int
	ended bool
	rng   *rand.Rand
	buf   []byte
	at    int64
	parts []time.Time // create: when each tenth of the files was complete
}

func openVolume(ctx context.Context, j *Job) (*engine, error) {
	sv, err := NewScratchVolume(ctx, j)
	if err != nil {
		return nil, err
	}
	e := &engine{close: sv.Close}
	for n := range j.NumJobs {
		w := newVolumeWorker(j, sv.Mount.Volume(), n)
		err = errors.Join(err, w.prepare(n))
		e.workers = append(e.workers, w)
	}
	if err != nil {
		return nil, errors.Join(err, sv.Close())
	}
	if j.Op == "create" && j.NumJobs == 1 {
		e.extra = e.workers[0].(*volumeWorker).growth
	}
	return e, nil
}

// growth returns how the rate of creates changes with the number of files.
func (w *volumeWorker) growth(m map[string]float64) error {
	if len(w.parts) == 10 {
		m["last_tenth_to_second"] = float64(w.parts[1].Sub(w.parts[0])) / float64(w.parts[9].Sub(w.parts[8]))
	}
	return nil
}

func newVolumeWorker(j *Job, v *volume.Volume, n int) *volumeWorker {
	return &volumeWorker{
		j: j, v: v, c: &volume.Caller{}, files: j.Files / j.NumJobs, rng: rand.New(rand.NewPCG(j.Seed, uint64(n))),
	}
}

// prepare makes the files that the operation needs.
func (w *volumeWorker) prepare(n int) error {
	switch w.j.Op {
	case "read", "write", "randread", "randwrite":
		return w.prepareData(n)
	}
	for d := 0; d*w.j.DirFiles < w.files; d++ {
		a, err := w.v.Mkdir(w.c, format.RootIno, fmt.Sprintf("dir%d.%d", n, d), 0o755)
		if err != nil {
			return err
		}
		w.dirs = append(w.dirs, a.Ino)
	}
	w.names = make([]string, w.files)
	w.inos = make([]format.Ino, w.files)
	for i := range w.names {
		w.names[i] = fmt.Sprintf("f%07d", i)
	}
	if w.j.Op == "create" {
		return nil
	}
	for i := range w.files {
		if err := w.create(i); err != nil {
			return err
		}
	}
	return w.v.Commit(w.c)
}

func (w *volumeWorker) prepareData(n int) error {
	w.j.Size = max(w.j.Size, int64(w.j.BlockSize))
	w.j.Size -= w.j.Size % int64(w.j.BlockSize)
	a, err := w.v.Create(w.c, format.RootIno, fmt.Sprint("data", n), 0o644)
	if err != nil {
		return err
	}
	w.inos = []format.Ino{a.Ino}
	w.buf = block.AlignedBuf(w.j.BlockSize)
	big := block.AlignedBuf(volumeBatch)
	defer block.FreeBuf(big)
	for at := int64(0); at < w.j.Size; at += volumeBatch {
		if _, _, err := w.v.Write(w.c, a.Ino, at, big[:min(volumeBatch, w.j.Size-at)], 0); err != nil {
			return err
		}
	}
	return w.v.Commit(w.c)
}

// create makes file i, without a reference of a kernel.
func (w *volumeWorker) create(i int) error {
	a, err := w.v.Create(w.c, w.dirs[i/w.j.DirFiles], w.names[i], 0o644)
	if err == nil {
		w.inos[i] = a.Ino
		w.v.Forget(a.Ino, 1)
	}
	return err
}

func (w *volumeWorker) step() (s step, err error) {
	if len(w.buf) > 0 {
		return w.transfer()
	}
	if w.n >= w.files {
		return w.end()
	}
	if w.j.Op == "readdirplus" || w.j.Op == "walk" {
		return w.list()
	}
	s.ops = min(fastOps, w.files-w.n)
	start := time.Now()
	for range s.ops {
		i := w.n
		switch w.j.Op {
		case "create":
			s.dir = Write
			err = w.create(i)
		case "unlink":
			s.dir = Write
			err = w.v.Unlink(w.c, w.dirs[i/w.j.DirFiles], w.names[i])
		case "getattr":
			_, err = w.v.Getattr(w.c, w.inos[i])
		default:
			var a volume.Attr
			a, err = w.v.Lookup(w.c, w.dirs[i/w.j.DirFiles], w.names[i])
			if err == nil && w.j.Op == "lookupgetattr" {
				_, err = w.v.Getattr(w.c, a.Ino)
			}
		}
		if err != nil {
			return s, fmt.Errorf("%s %s: %w", w.j.Op, w.names[i], err)
		}
		w.n++
	}
	if w.j.Op == "create" && w.n*10/w.files > len(w.parts) {
		w.parts = append(w.parts, time.Now())
	}
	s.took = time.Since(start) / time.Duration(s.ops)
	if w.j.Op == "lookup" || w.j.Op == "lookupgetattr" {
		for _, ino := range w.inos[w.n-s.ops : w.n] {
			w.v.Forget(ino, 1)
		}
	}
	return s, nil
}

// end commits the changes, which counts, and starts again if there is time.
func (w *volumeWorker) end() (step, error) {
	changes := w.j.Op == "create" || w.j.Op == "unlink"
	if w.ended || !changes && !w.j.TimeBased {
		return step{}, io.EOF
	}
	if changes {
		w.ended = true
		return step{dir: Write}, w.v.Commit(w.c)
	}
	w.n = 0
	return step{}, nil
}

// list reads one directory with attributes, in pieces as a kernel asks for them.
func (w *volumeWorker) list() (s step, err error) {
	dir := w.dirs[w.n/w.j.DirFiles]
	w.n += w.j.DirFiles
	start := time.Now()
	const piece = 300
	for pos, more := uint64(0), true; more && err == nil; {
		more = false
		n := 0
		err = w.v.ReadDirPlus(w.c, dir, pos, func(e *volume.DirEntry, a *volume.Attr) bool {
			if n == piece {
				more = true
				return false
			}
			pos = e.Pos + 1
			if a != nil {
				n++
				w.inos[s.ops] = e.Ino
				s.ops++
			}
			return true
		})
	}
	s.took = time.Since(start) / time.Duration(max(s.ops, 1))
	for _, ino := range w.inos[:s.ops] {
		w.v.Forget(ino, 1)
	}
	return s, err
}

// transfer reads or writes one block of the data file.
func (w *volumeWorker) transfer() (step, error) {
	bs := int64(w.j.BlockSize)
	off, err := w.j.nextBlock(&w.at, w.rng)
	if err != nil {
		return step{}, err
	}
	s := step{ops: 1, bytes: int(bs)}
	start := time.Now()
	if w.j.Op == "read" || w.j.Op == "randread" {
		_, err = w.v.Read(w.c, w.inos[0], off, w.buf)
	} else {
		s.dir = Write
		_, _, err = w.v.Write(w.c, w.inos[0], off, w.buf, 0)
	}
	s.took = time.Since(start)
	return s, err
}

// Populate makes files on a volume that is not mounted, where jobs of the path engine expect them.
// Each directory gets dirFiles of them.
func Populate(ctx context.Context, meta, data string, files, dirFiles int) error {
	j := DefaultJob()
	j.Op, j.Files, j.DirFiles, j.Directory = "create", files, dirFiles, filepath.Dir(meta)
	v := &ScratchVolume{Dir: j.Directory}
	if err := v.MountLeader(ctx, &j, meta, data); err != nil {
		return err
	}
	w := newVolumeWorker(&j, v.Mount.Volume(), 0)
	err := w.prepare(0)
	for i := 0; i < files && err == nil; i++ {
		err = errors.Join(w.create(i), ctx.Err())
	}
	closing, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return errors.Join(err, v.Mount.Close(closing))
}
