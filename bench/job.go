// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bench

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"scoutfs/base/text"
	"scoutfs/host/procfs"
)

// Job is a measurement. Make jobs with [ParseArgs]; the zero value is not valid. Names and
// meanings are fio's where fio has the option.
type Job struct {
	Name      string
	Engine    string // device, btree, commit, volume, path or archive
	Filename  string // device, path: what to read and write; made if it is missing
	Directory string // path, archive: where; btree, commit, volume: place for scratch files
	RW        string // device: read, write, randread, randwrite, randrw, rw
	Op        string // other engines: one of their operations, see [Operations]
	BlockSize int    // bytes of one operation
	Depth     int    // concurrent operations
	Batch     int    // operations that one caller submits together; 0: chosen by the engine
	NumJobs   int    // workers, or groups of callers, at once
	Size      int64  // bytes to transfer and range of offsets; 0: all of Filename
	Runtime   time.Duration
	TimeBased bool // run for all of Runtime, repeatedly if necessary
	MixRead   int  // percent of reads of rw and randrw
	FixedBufs bool // buffers are registered with the ring
	NoRing    bool // pread and pwrite
	Files     int  // nrfiles: of path, volume and commit; items of btree
	DirFiles  int  // files of one directory
	Budget    int64
	Seed      uint64
	Each      bool  // results of each of NumJobs instead of their sum
	Buffered  bool  // path: through the kernel's page cache
	Fsync     int   // device, path: writes between two calls of fsync; 0: none
	Verify    bool  // device, path: written blocks say where they belong, and reads check that
	Rate      int64 // bytes a second of each worker; 0: no limit
	RateIOPS  int   // operations a second of each worker; 0: no limit
	Stonewall bool  // the job waits for those before it, see [Groups]

	group    int  // number of its group in a job file
	ownFiles bool // data files are named after the job, as fio does
}

// DefaultJob returns a job without any option.
func DefaultJob() Job {
	return Job{
		Engine: "device", BlockSize: 4096, Depth: 1, NumJobs: 1, MixRead: 50, FixedBufs: true,
		Files: 10000, DirFiles: 10000, Seed: 1, Each: true,
	}
}

// Output is how results are printed.
type Output struct {
	Format  string // normal, json, or json+, which adds histograms
	GoBench bool   // lines of Go benchmarks instead
	Page    string // file for an HTML page, see [Page]; "" for none
}

// set takes an option about output; ok is false if it is none.
func (o *Output) set(key, val string) (ok bool) {
	switch key {
	case "output_format":
		o.Format = val
	case "gobench":
		o.GoBench = val != "0"
	case "html":
		o.Page = val
	default:
		return false
	}
	return true
}

func (o *Output) check() error {
	if o.Format != "normal" && o.Format != "json" && o.Format != "json+" {
		return fmt.Errorf("bench: output format %q: normal, json and json+ are known", o.Format)
	}
	return nil
}

// ParseOutput parses options about output, of the form --option=value.
func ParseOutput(args []string) (out Output, err error) {
	out.Format = "normal"
	for _, arg := range args {
		key, val, has := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		if !has {
			val = "1"
		}
		if !out.set(strings.ReplaceAll(key, "-", "_"), val) {
			return out, fmt.Errorf("bench: %q: behind a job file only options about output can stand", arg)
		}
	}
	return out, out.check()
}

// ParseArgs parses fio's command line: --option=value, --option value or --flag. --name begins a
// job; options of a job called global, or before the first name, apply to all following jobs.
func ParseArgs(args []string) (jobs []Job, out Output, err error) {
	out.Format = "normal"
	global := DefaultJob()
	cur := &global
	for i := 0; i < len(args); i++ {
		key, val, has := strings.Cut(strings.TrimPrefix(args[i], "--"), "=")
		if !strings.HasPrefix(args[i], "--") || key == "" {
			return nil, out, fmt.Errorf("bench: %q is not an option of the form --name=value", args[i])
		}
		key = strings.ReplaceAll(key, "-", "_")
		if !has && !flagOptions[key] && i+1 < len(args) && !strings.HasPrefix(args[i+1], "--") {
			i++
			val, has = args[i], true
		}
		if !has {
			val = "1"
		}
		if out.set(key, val) {
			continue
		}
		if key == "name" {
			if val == "global" {
				cur = &global
				continue
			}
			jobs = append(jobs, global)
			cur = &jobs[len(jobs)-1]
			cur.Name = val
			continue
		}
		if err := cur.set(key, val); err != nil {
			return nil, out, err
		}
	}
	if len(jobs) == 0 {
		global.Name = global.Engine
		jobs = []Job{global}
	}
	for i := range jobs {
		if err := jobs[i].check(); err != nil {
			return nil, out, err
		}
	}
	return jobs, out, out.check()
}

// flagOptions are the options without a value.
var flagOptions = map[string]bool{
	"time_based": true, "group_reporting": true, "gobench": true, "noring": true, "thread": true, "norandommap": true,
	"stonewall": true,
}

func (j *Job) set(key, val string) (err error) {
	switch key {
	case "ioengine":
		j.setEngine(val)
	case "filename":
		j.Filename = val
	case "directory":
		j.Directory = val
	case "rw", "readwrite":
		j.RW = strings.Replace(val, "readwrite", "rw", 1)
	case "op":
		j.Op = val
	case "bs", "blocksize":
		err = setSize(&j.BlockSize, val)
	case "iodepth":
		err = setNumber(&j.Depth, val, 1)
	case "iodepth_batch", "iodepth_batch_submit":
		err = setNumber(&j.Batch, val, 1)
	case "numjobs":
		err = setNumber(&j.NumJobs, val, 1)
	case "size":
		j.Size, err = parseSize(val)
	case "runtime":
		j.Runtime, err = text.ParseSeconds(val)
	case "rwmixread":
		err = setNumber(&j.MixRead, val, 0)
	case "nrfiles":
		err = setNumber(&j.Files, val, 1)
	case "dirfiles":
		err = setNumber(&j.DirFiles, val, 1)
	case "budget":
		j.Budget, err = parseSize(val)
	case "randseed":
		j.Seed, err = strconv.ParseUint(val, 10, 64)
	case "time_based", "group_reporting", "fixedbufs", "noring", "stonewall":
		err = j.setFlag(key, val)
	case "fsync", "fdatasync":
		err = setNumber(&j.Fsync, val, 0)
	case "verify":
		j.Verify = val != "0" && val != "null"
	case "rate":
		j.Rate, err = text.ParseRate(val)
	case "rate_iops":
		err = setNumber(&j.RateIOPS, val, 0)
	case "direct":
		j.Buffered = val == "0"
	case "registerfiles":
		if val != "1" {
			err = errors.New("package block always registers files")
		}
	case "thread", "norandommap", "invalidate", "randrepeat": // the engines always behave so
	default:
		return fmt.Errorf("bench: unknown option --%s", key)
	}
	if err != nil {
		return fmt.Errorf("bench: --%s=%s: %w", key, val, err)
	}
	return nil
}

func (j *Job) setFlag(key, val string) error {
	on, err := strconv.ParseBool(val)
	switch key {
	case "time_based":
		j.TimeBased = on
	case "group_reporting":
		j.Each = !on
	case "fixedbufs":
		j.FixedBufs = on
	case "noring":
		j.NoRing = on
	case "stonewall":
		j.Stonewall = on
	}
	return err
}

// setEngine takes an engine of our own or one of fio's: those that submit many operations are the
// ring on a file or device, those with one system call for each operation are system calls on a
// file.
func (j *Job) setEngine(name string) {
	switch name {
	case "io_uring", "libaio":
		j.Engine = "device"
	case "sync", "psync", "vsync", "pvsync", "pvsync2":
		j.Engine = "path"
	default:
		j.Engine = name
	}
}

func (j *Job) check() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("bench: job %s: %s", j.Name, fmt.Sprintf(format, args...))
	}
	ops, known := Operations[j.Engine]
	switch {
	case !known:
		return bad("engine %q: there are device, btree, commit, volume, path and archive", j.Engine)
	case j.TimeBased && j.Runtime == 0:
		return bad("time_based needs runtime")
	case j.Engine == "device" && j.Filename == "":
		return bad("filename is missing")
	case j.Engine != "path" && j.Engine != "device" && (j.Fsync > 0 || j.Verify):
		return bad("engine %s has neither fsync nor verify, only device and path have", j.Engine)
	case j.Verify && j.BlockSize%8 != 0:
		return bad("verify needs a block size that is a multiple of 8")
	case j.Engine != "device" && j.Directory == "" && (j.Engine != "path" || j.Filename == ""):
		return bad("directory is missing")
	case j.Engine == "archive" && j.Op != "walk" && j.Size == 0:
		return bad("size of a file is missing")
	case j.BlockSize <= 0 || j.Engine == "device" && j.BlockSize%4096 != 0:
		return bad("block size %d is not a multiple of 4096", j.BlockSize)
	case j.Engine == "device" && j.Buffered:
		return bad("package block always uses O_DIRECT: set direct=1, or ioengine=psync")
	case j.NumJobs > maxJobs || j.Depth > maxDepth:
		return bad("numjobs has the limit %d, and iodepth %d", maxJobs, maxDepth)
	case int64(j.NumJobs)*int64(j.Depth)*int64(j.BlockSize) > min(maxBuffers, procfs.Room()):
		return bad("its buffers need more than %d MiB: lower numjobs, iodepth or bs",
			min(maxBuffers, procfs.Room())>>20)
	case j.MixRead > 100:
		return bad("rwmixread is a percentage")
	}
	name := &j.Op
	if j.Engine == "device" {
		name = &j.RW
	} else if j.Engine == "path" && j.Op == "" {
		j.Op = j.RW
	}
	*name = cmp.Or(*name, ops[0])
	if slices.Contains(ops, *name) {
		return nil
	}
	return bad("operation %q: engine %s has %s", *name, j.Engine, strings.Join(ops, ", "))
}

// Operations are the names of each engine's operations: values of --rw for device, of --op for
// the other engines. The first is the default.
var Operations = map[string][]string{
	"device": {"read", "write", "randread", "randwrite", "randrw", "rw"},
	"btree":  {"insert", "put", "lookup", "next", "walk"},
	"commit": {"commit"},
	"volume": {"create", "lookup", "getattr", "lookupgetattr", "readdirplus", "read", "write", "randread",
		"randwrite", "unlink", "walk"},
	"path": {"create",
		"stat", "lookup", "readdir", "read", "write", "randread", "randwrite", "randrw", "rw", "unlink"},

	"archive": {"write", "release", "stage", "unlink", "walk"},
}

func setNumber(to *int, val string, least int) error {
	n, err := strconv.Atoi(val)
	if err == nil && n < least {
		err = fmt.Errorf("less than %d", least)
	}
	*to = n
	return err
}

func setSize(to *int, val string) error {
	n, err := parseSize(val)
	if err == nil && n > math.MaxInt32 {
		err = strconv.ErrRange
	}
	*to = int(n)
	return err
}

func parseSize(s string) (int64, error) {
	n, err := text.ParseSize(s)
	if err != nil || n > math.MaxInt64 {
		return 0, errors.New("not a size")
	}
	return int64(n), nil
}

// random reports whether a job on data draws its offsets.
func (j *Job) random() bool { return strings.HasPrefix(j.operation(), "rand") }

// readsOnly reports whether a job on data never writes.
func (j *Job) readsOnly() bool { return strings.HasSuffix(j.operation(), "read") }

// nextDirection returns whether the next transfer reads or writes.
func (j *Job) nextDirection(rng *rand.Rand) Direction {
	if j.readsOnly() || strings.HasSuffix(j.operation(), "rw") && rng.IntN(100) < j.MixRead {
		return Read
	}
	return Write
}

// dataFile is the file of worker n.
func (j *Job) dataFile(n int) string {
	switch {
	case j.Filename != "":
		return j.Filename
	case j.ownFiles:
		return fmt.Sprintf("%s/%s.%d.0", j.Directory, j.Name, n)
	}
	return fmt.Sprintf("%s/data%d", j.Directory, n)
}

// nextBlock returns where the next block of a data file is read or written. at is the position of
// a sequential pass; random operations draw from rng instead. io.EOF ends a job that makes one
// pass only.
func (j *Job) nextBlock(at *int64, rng *rand.Rand) (off int64, err error) {
	bs := int64(j.BlockSize)
	off = *at
	if *at += bs; *at > j.Size {
		if !j.TimeBased {
			return 0, io.EOF
		}
		off, *at = 0, bs
	}
	if j.random() {
		off = rng.Int64N(j.Size/bs) * bs
	}
	return off, nil
}
