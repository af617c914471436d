// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package check_test

import (
	"errors"
	"strconv"
	"syscall"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/format"
	"scoutfs/offline/check"
	"scoutfs/volume"
)

// benchFiles make some 200 MB of metadata, or 300 MB with xattrs and extents.
const benchFiles = 200_000

// BenchmarkRun checks the metadata of many small files. MB/s is by wall time, which
// all processors and the device share; MB/cpu-s by the CPU time of all threads.
func BenchmarkRun(b *testing.B) {
	b.Run("empty", func(b *testing.B) { benchmarkRun(b, false) })
	b.Run("archived", func(b *testing.B) { benchmarkRun(b, true) })
}

func benchmarkRun(b *testing.B, archived bool) {
	r := newReal(b, 2)
	m := r.open()
	must(b, makeFiles(m.Volume(), archived))
	r.close(m)
	r.devices(func(meta, data block.Device) {
		var read int64
		start := cpuTime(b)
		for b.Loop() {
			report, err := check.Run(b.Context(), meta, data, check.Options{})
			must(b, err)
			if !report.Clean() || report.Inodes < benchFiles {
				b.Fatalf("%d inodes, %v", report.Inodes, report.Findings)
			}
			read = int64(report.BlocksRead) * format.LargeSize
		}
		b.SetBytes(read)
		b.ReportMetric(float64(read)*float64(b.N)/1e6/(cpuTime(b)-start).Seconds(), "MB/cpu-s")
	})
}

// makeFiles makes the files of the benchmark, 10 000 in each directory. Archived ones have
// an extent and two xattrs, of which one can be searched for.
func makeFiles(v *volume.Volume, archived bool) error {
	var c volume.Caller
	var dir volume.Attr
	for i := range benchFiles {
		if i%10_000 == 0 {
			var err error
			if dir, err = v.Mkdir(&c, format.RootIno, strconv.Itoa(i), 0o755); err != nil {
				return err
			}
		}
		a, err := v.Create(&c, dir.Ino, strconv.Itoa(i), 0o644)
		if err == nil && archived {
			err = errors.Join(
				v.Fallocate(&c, a.Ino, 0, 0, format.SmallSize),
				v.Setxattr(&c, a.Ino, "user.checksum", []byte(strconv.Itoa(i)), 0),
				v.Setxattr(&c, a.Ino, "scoutfs.srch.tape"+strconv.Itoa(i%100), nil, 0))
		}
		if err != nil {
			return err
		}
		v.Forget(a.Ino, 1)
	}
	return nil
}

// cpuTime is what this process has used, user and system.
func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
