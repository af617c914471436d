// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"scoutfs/format"
)

func TestResize(t *testing.T) {
	var asked []format.NetResize
	var answer error
	dir := fake(t, func(nr format.IoctlNr, arg []byte) (int, error) {
		if nr == format.IocStatfsMore {
			copy(arg, format.Bytes(&format.IocStatfsMoreResult{TotalMetaBlocks: 100, TotalDataBlocks: 1000}))
			return 0, nil
		}
		r, _ := format.Load[format.NetResize](arg)
		asked = append(asked, r)
		return 0, answer
	})
	scoutfs("resize-devices", "-p", dir, "-m", "1G").check(t, 0, "", "")
	scoutfs("resize-devices", "-p", dir, "-m", "131073", "--data-size", "0x2001").check(t, 0,
		"--meta-size 131073 is not a multiple of 65536 bytes, using 131072\n"+
			"--data-size 8193 is not a multiple of 4096 bytes, using 8192\n", "")
	if len(asked) != 2 || asked[0] != (format.NetResize{MetaBlocks: 16384}) ||
		asked[1] != (format.NetResize{MetaBlocks: 2, DataBlocks: 2}) {
		t.Errorf("asked for %+v", asked)
	}
	answer = syscall.EINVAL
	const failed = ": invalid argument\nscoutfs: resize-devices failed: Invalid argument (22)\n"
	scoutfs("resize-devices", "-p", dir, "-d", "4M").check(t,
		1, "", "the leader or another mount does not see the new size of a device: grow it there first "+
			"(the log of this mount or of the leader names the host)"+failed)
	scoutfs("resize-devices", "-p", dir, "-d", "4095").check(t, 1,
		"", "--data-size '4095' is less than a block of 4096 bytes"+failed)
	scoutfs("resize-devices", "-p", dir, "-m", "1M").check(t,
		1, "", "the metadata device cannot shrink from 6553600 to 1048576 bytes"+failed)
	answer = syscall.EPERM
	scoutfs("resize-devices", "-p", dir, "-d", "1G").check(t, 1, "",
		"resize_devices ioctl failed: operation not permitted\nscoutfs: resize-devices failed: "+
			"Operation not permitted (1)\n")
}

func TestCounters(t *testing.T) {
	dir := t.TempDir()
	counters := filepath.Join(dir, "counters")
	if err := os.Mkdir(counters, 0o755); err != nil {
		t.Fatal(err)
	}
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(counters, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	write("statfs", "7\n")
	write("lock_alloc", "12345\n")
	write("a", "0\n")
	scoutfs("counters", dir).check(t, 0, "a              0\nlock_alloc 12345\nstatfs         7\n", "")
	scoutfs("counters", "-t", dir).check(t, 0, "a              0\nlock_alloc 12345\nstatfs         7\n", "")
	scoutfs("counters", "--json", dir).check(t, 0, `{"a":0,"lock_alloc":12345,"statfs":7}`+"\n", "")
	for _, bad := range []string{"", "7", "x\n", "1\n2\n"} {
		write("statfs", bad)
		scoutfs("counters", dir).check(t,
			1, "", "'"+counters+"/statfs' does not hold one number and a newline: input/output error\n"+
				"scoutfs: counters failed: Input/output error (5)\n")
	}
	if r := scoutfs("counters", counters); r.code != 1 || !strings.Contains(r.errOut, "/run/scoutfs/sysfs") {
		t.Errorf("not a status directory: %+v", r)
	}
}

// TestColumns fills a width: the columns are read downwards.
func TestColumns(t *testing.T) {
	list := []counter{{"a", "1"}, {"bb", "22"}, {"c", "3"}, {"dddd", "4"}, {"e", "55"}}
	for width, want := range map[int]string{
		0:  "a     1\nbb   22\nc     3\ndddd  4\ne    55\n",
		15: "a   1  dddd  4\nbb 22  e    55\nc   3\n",
		21: "a   1  c    3  e 55\nbb 22  dddd 4\n",
		80: "a 1  bb 22  c 3  dddd 4  e 55\n",
	} {
		var out strings.Builder
		if err := printColumns(&out, list, width); err != nil || out.String() != want {
			t.Errorf("width %d:\n%swant:\n%s", width, out.String(), want)
		}
	}
}

// offlineVolume is a volume in two files.
func offlineVolume(t *testing.T) (meta, data string) {
	t.Helper()
	dir := t.TempDir()
	meta, data = filepath.Join(dir, "meta"), filepath.Join(dir, "data")
	for _, p := range []string{meta, data} {
		if err := os.WriteFile(p, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(p, 256<<20); err != nil {
			t.Fatal(err)
		}
	}
	if r := scoutfs("mkfs", "-A", "-V", "1", "-Q", "0,10.0.0.1,5000", meta, data); r.code != 0 {
		t.Fatalf("mkfs: %+v", r)
	}
	return meta, data
}

func TestOfflineCommands(t *testing.T) {
	meta, data := offlineVolume(t)
	for _, v := range []struct {
		args []string
		code int
		want []string // in the output, in this order
	}{
		{[]string{"change-format-version", meta, data}, 64, []string{"with -F"}},
		{[]string{"change-format-version", "-F", "-V", "3", meta, data},
			1, []string{"version 3", "1-2", "Invalid argument (22)"}},
		{[]string{"change-format-version", "-F", meta, data},
			0, []string{"Successfully updated format version for scoutfs filesystem:\n",
				"  meta device path:     " + meta + "\n", "  format version:       2\n"}},
		{[]string{"change-format-version", "-F", meta, data}, 0, []string{"version 2 already"}},
		{[]string{"change-format-version", "-F", "-V", "1", meta, data},
			1, []string{"lowered", "Operation not permitted (1)"}},
		{[]string{"change-quorum-config", "-Q", "0,10.0.0.1,5000", meta}, 64, []string{"with -F"}},
		{[]string{"change-quorum-config", "-p", "/", "--all-dead"}, 64, []string{"leave out"}},
		{[]string{"change-quorum-config", "--wait", "-F", meta}, 64, []string{"-p DIR"}},
		{[]string{"change-quorum-config", "-F", meta}, 64, []string{"at least one quorum slot"}},
		// mkfs makes slots on this host of it
		{[]string{"change-quorum-config", "-F", "-Q", "3", meta}, 1, []string{"NR,ADDR,PORT"}},
		{[]string{"change-quorum-config", "-F", "--dead-slot", "x", "-Q", "1,10.0.0.1,5000", meta}, 64,
			[]string{"'--dead-slot' cannot be 'x'"}},
		{[]string{"change-quorum-config", "-F", "-Q", "1,10.0.0.1,5000", "-Q", "2,10.0.0.2,5000", meta}, 0, []string{
			"Successfully changed quorum config for scoutfs filesystem:\n", "  quorum config version:  2\n",
			"  quorum slots:           1: 10.0.0.1:5000\n                          2: 10.0.0.2:5000\n"}},
		{[]string{"change-quorum-config", "-F", "--json", "-Q", "1,10.0.0.1,5000", meta}, 0,
			[]string{`"quorum_config_version":3`, `[{"nr":1,"addr":"10.0.0.1:5000"}]`}},
		{[]string{"prepare-empty-data-device", meta}, 64, []string{"received 1"}},
		{[]string{"prepare-empty-data-device", "-c", meta}, 0, []string{"All checks passed.\n"}},
		{[]string{"prepare-empty-data-device", "-c", meta, meta}, 1, []string{"are the same device"}},
		{[]string{"prepare-empty-data-device", "--json", meta, data}, 0,
			[]string{`"quorum_config_version":3`, `[{"nr":1,"addr":"10.0.0.1:5000"}]`, `"max_mounts":`}},
		{[]string{"prepare-empty-data-device", meta, data}, 0,
			[]string{"Successfully initialized empty data device for scoutfs filesystem:\n",
				"  4KB data blocks:        65536 (256.00 MB)\n"}},
	} {
		r := scoutfs(v.args...)
		out, ok := r.out+r.errOut, r.code == v.code
		for _, w := range v.want {
			i := strings.Index(out, w)
			ok = ok && i >= 0
			out = out[max(i, 0):]
		}
		if !ok {
			t.Errorf("%v: want code %d and %q, got %+v", v.args, v.code, v.want, r)
		}
	}
}

func TestReleaseUnaligned(t *testing.T) {
	file := fake(t, func(format.IoctlNr, []byte) (int, error) { return 0, syscall.EINVAL }) + "/file"
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	scoutfs("release", "-V", "1", "-l", "1k", file).check(t, 1, "",
		"release ioctl failed on '"+file+"': offset and length must be multiples of 4096: invalid argument\nscoutfs: "+
			"release failed: Invalid argument (22)\n")
}
