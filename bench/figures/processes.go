// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package figures

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/base/syncs"
	"scoutfs/bench"
	"scoutfs/host/mountpoint"
	"scoutfs/host/procfs"
)

// runForJSON runs a command that prints a report in fio's format, and adds up its jobs.
func runForJSON(ctx context.Context, argv []string) (s sample, err error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return s, fmt.Errorf("%s: %w: %s", strings.Join(argv, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	type dir struct {
		Total float64 `json:"total_ios"`
		IOPS  float64 `json:"iops"`
		Lat   struct {
			Mean       float64            `json:"mean"`
			Percentile map[string]float64 `json:"percentile"`
		} `json:"lat_ns"`
	}
	var rep struct {
		Jobs []struct {
			User   float64 `json:"usr_cpu"`
			System float64 `json:"sys_cpu"`
			Allocs float64 `json:"allocs_per_op"`
			Extra  struct {
				Growth float64 `json:"last_tenth_to_second"`
			} `json:"extra"`
			Read  dir `json:"read"`
			Write dir `json:"write"`
		} `json:"jobs"`
	}
	if at := bytes.IndexByte(out, '{'); at > 0 {
		out = out[at:] // fio may print messages before
	}
	if err := json.Unmarshal(out, &rep); err != nil || len(rep.Jobs) == 0 {
		return s, fmt.Errorf("%s: no report: %w", strings.Join(argv, " "), err)
	}
	j := &rep.Jobs[0]
	ops := j.Read.Total + j.Write.Total
	took := ops / (j.Read.IOPS + j.Write.IOPS) // the reported runtime has whole milliseconds only
	if ops == 0 {
		return s, fmt.Errorf("%s: nothing was done", strings.Join(argv, " "))
	}
	return sample{
		rate: j.Read.IOPS + j.Write.IOPS, cpu: (j.User + j.System) / 100 * took * 1e6 / ops, allocs: j.Allocs,
		growth: j.Extra.Growth, p50: max(j.Read.Lat.Percentile["50.000000"], j.Write.Lat.Percentile["50.000000"]) / 1e3,
		lat: (j.Read.Lat.Mean*j.Read.Total + j.Write.Lat.Mean*j.Write.Total) / ops / 1e3,
	}, nil
}

// runCommand runs a program whose output matters only if it fails.
func runCommand(ctx context.Context, argv ...string) error {
	if out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(argv, " "), err, bytes.TrimSpace(out))
	}
	return nil
}

// attachLoop makes a loop device of a file, with direct I/O.
func attachLoop(file string) (dev string, detach func() error, err error) {
	out, err := exec.Command("losetup", "--find", "--show", "--direct-io=on", file).CombinedOutput()
	if err != nil {
		return "", nil, fmt.Errorf("losetup: %w: %s", err, out)
	}
	dev = strings.TrimSpace(string(out))
	return dev, func() error { return exec.Command("losetup", "--detach", dev).Run() }, nil
}

// servedMount is a file system that this program serves in a process of its own.
type servedMount struct {
	dir string
	cmd *exec.Cmd
}

func (f *figures) mountNull() (*servedMount, error) {
	return f.serve(filepath.Join(f.dir, "null"), "null")
}

// serve starts a command of this program that mounts a file system on dir.
func (f *figures) serve(dir, command string, args ...string) (*servedMount, error) {
	n := &servedMount{dir: dir}
	if err := os.MkdirAll(n.dir, 0o755); err != nil {
		return nil, err
	}
	n.cmd = exec.Command(f.Self, append([]string{command, dir}, args...)...)
	n.cmd.Stderr = os.Stderr
	out, err := n.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := n.cmd.Start(); err != nil {
		return nil, err
	}
	if _, err := out.Read(make([]byte, 64)); err != nil {
		return nil, errors.Join(fmt.Errorf("the file system %s did not start: %w", command, err), n.cmd.Wait())
	}
	return n, nil
}

func (n *servedMount) close() error {
	return errors.Join(mountpoint.Unmount(n.dir, false, true), n.cmd.Wait())
}

// daemon is a volume and one of its mounts.
type daemon struct {
	f          *figures
	meta, data string
	dir        string
	client     bool // has no quorum slot
	slot       int
	options    string   // more mount options
	flags      []string // more flags of the mount command
	enter      []string // a command that runs the mount command on its host
	run        string   // run directory, "" for the default
	pid        int
}

// newVolume makes a volume without mounting it, with one quorum slot.
func (f *figures) newVolume() (*daemon, error) { return f.newCluster(nil, sparseData) }

// newCluster makes a volume with the quorum slots of addrs, or with one slot if addrs is nil.
func (f *figures) newCluster(addrs map[int]netip.AddrPort, data dataMaker) (*daemon, error) {
	dir, err := os.MkdirTemp(f.dir, "volume-")
	if err != nil {
		return nil, err
	}
	d := &daemon{
		f: f, meta: filepath.Join(dir, "meta"), data: filepath.Join(dir, "data"), dir: filepath.Join(dir, "mnt"),
	}
	size, err := data(d.data)
	if err != nil {
		return nil, err
	}
	return d, errors.Join(os.Mkdir(d.dir, 0o755), bench.MakeVolume(d.meta, d.data, addrs, bench.ScratchMeta, size))
}

// peer is another mount of the volume, without a quorum slot.
func (d *daemon) peer(name string) (*daemon, error) {
	p := *d
	p.dir, p.client = filepath.Join(filepath.Dir(d.meta), name), true
	return &p, os.Mkdir(p.dir, 0o755)
}

// mount starts the daemon, with caches of the given size in MiB, 0 for the
// default.
func (d *daemon) mount(ctx context.Context, cache int) error {
	options := "metadev_path=" + d.meta
	if !d.client {
		options += fmt.Sprint(",quorum_slot_nr=", d.slot)
	}
	argv := slices.Concat(d.enter, []string{
		d.f.Scoutfs, "mount", fmt.Sprint("--cache-size=", cache), "-o", options + d.options,
	},
		d.flags, []string{d.data, d.dir})
	out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("mount: %w: %s", err, out)
	}
	d.pid, err = pidOf(d.dir)
	return err
}

// pidOf finds the daemon by the argument that is its mount point.
func pidOf(dir string) (int, error) {
	all, err := procfs.All()
	if err != nil {
		return 0, err
	}
	for _, p := range all {
		if args, _ := p.Args(); len(args) > 2 && args[len(args)-1] == dir && slices.Contains(args[1:], "mount") {
			return int(p), nil
		}
	}
	return 0, fmt.Errorf("no process serves %s", dir)
}

// pin keeps all threads of the daemon on some CPUs, as taskset names them.
func (d *daemon) pin(cpus string) error {
	if out, err := exec.Command("taskset", "-a", "-c", "-p", cpus, strconv.Itoa(d.pid)).CombinedOutput(); err != nil {
		return fmt.Errorf("taskset: %w: %s", err, out)
	}
	return nil
}

// cpuTime is the CPU time that the daemon has used.
func (d *daemon) cpuTime() (time.Duration, error) {
	var t unix.Timespec
	clock := int32(^d.pid<<3 | 2) // clock_getcpuclockid(3) computes the same id
	if err := unix.ClockGettime(clock, &t); err != nil {
		return 0, fmt.Errorf("CPU time of process %d: %w", d.pid, err)
	}
	return time.Duration(t.Nano()), nil
}

// cpuShare is the share of one CPU that the daemon uses in the coming period.
func (d *daemon) cpuShare(ctx context.Context, period time.Duration) (float64, error) {
	before, err := d.cpuTime()
	if err != nil {
		return 0, err
	}
	if !syncs.Sleep(ctx, period) {
		return 0, ctx.Err()
	}
	after, err := d.cpuTime()
	return float64(after-before) / float64(period), err
}

// waitQuiet waits until the daemon's background work is done, 10 s at most.
func (d *daemon) waitQuiet(ctx context.Context) error {
	for range 200 {
		if share, err := d.cpuShare(ctx, 50*time.Millisecond); err != nil || share < 0.03 {
			return err
		}
	}
	return nil
}

func (d *daemon) umount() error {
	args := []string{"umount", d.dir}
	if d.run != "" {
		args = append(args, "--run-dir="+d.run)
	}
	out, err := exec.Command(d.f.Scoutfs, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("umount: %w: %s", err, out)
	}
	return nil
}

// remove deletes the volume, which is not mounted.
func (d *daemon) remove() error { return os.RemoveAll(filepath.Dir(d.meta)) }

// resident is the resident size of a process in MiB.
func resident(pid int) (float64, error) {
	s, err := memoryOf(pid)
	return float64(s.Resident) / (1 << 20), err
}

// peakResident is the greatest resident size that a process has had, in MiB.
func peakResident(pid int) (float64, error) {
	s, err := memoryOf(pid)
	return float64(s.PeakResident) / (1 << 20), err
}

func memoryOf(pid int) (procfs.Status, error) {
	s, err := procfs.Process(pid).Status()
	if err == nil && s.PeakResident == 0 {
		err = fmt.Errorf("process %d has no memory: it has exited", pid)
	}
	return s, err
}

// waitIdle waits until a daemon that was just started uses no CPU time.
func waitIdle(ctx context.Context) {
	syncs.Sleep(ctx, 3*time.Second)
}
