// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package crashes

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	. "scoutfs/tests/harness"
)

// These tests need the ublk driver: `make ublk` runs them in an emulated machine.

func needUblk(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/dev/ublk-control"); err != nil {
		t.Skip("no ublk driver: see make ublk")
	}
}

// blockPrelude has the functions of the tests' scripts.
const blockPrelude = StrictBash + `
scoutfs() { BIN "$@"; }
put() { dd if=$1 of=$2 bs=1M oflag=direct conv=notrunc status=none "${@:3}"; }
same() { dd if=$2 bs=1M iflag=direct count=$(($(stat -c %s $1) >> 20)) status=none | cmp - $1; }
version() { scoutfs stat -s data_version $1; }
`

// blockSh runs a script in the mount. $T is a directory outside of it.
func blockSh(v *Volume, script string) string {
	v.T.Helper()
	out, err := Command(5*time.Minute,
		"bash", "-c", strings.Replace(blockPrelude, "BIN", Bin, 1)+fmt.Sprintf("cd %s; T=%[1]s/..; ", v.Mnt)+script)
	if err != nil {
		v.T.Fatalf("%v\n%s", err, out)
	}
	return strings.TrimSpace(out)
}

// blockVolume is a mounted volume whose devices end with the test.
func blockVolume(t *testing.T, sizes ...int64) *Volume {
	needUblk(t)
	v := NewVolume(t, sizes...).Mount()
	t.Cleanup(func() {
		out, _ := v.Scoutfs("block", "list")
		for _, line := range strings.Split(out, "\n") {
			if strings.Contains(line, v.Mnt) {
				out, err := v.Scoutfs("block", "detach", "-f", strings.Fields(line)[0])
				t.Logf("left attached: %s: %v %s", line, err, out)
			}
		}
	})
	return v
}

// blockPeer mounts the volume once more.
func blockPeer(v *Volume) *Volume {
	peer := &Volume{T: v.T, Meta: v.Meta, Data: v.Data, Mnt: v.Mnt + "2", Slot: -1, Run: v.Run}
	NoError(v.T, "mkdir", os.Mkdir(peer.Mnt, 0o755))
	return peer.Mount()
}

// TestBlockPowerCut has two halves, in two boots. It is the first test, since those before it would
// run twice.
func TestBlockPowerCut(t *testing.T) {
	needUblk(t)
	if !Emulated {
		t.Skip("only an emulated machine can be switched off")
	}
	const dir = "/tmp/powercut"
	v := &Volume{
		T: t, Meta: dir + "/meta", Data: dir + "/data", Mnt: dir + "/mnt", Run: RunDir,
		Flags: []string{"--registry-dir=" + dir + "/registry"},
	}
	if _, err := os.Stat(dir); err == nil {
		t.Cleanup(v.Cleanup)
		blockSh(v.Mount(), `e=$(scoutfs block attach e); f=$(scoutfs block attach f); same $T/a $f
			mount -t ext4 $e $T/e; cmp $T/a $T/e/a; umount $T/e; e2fsck -fn $e; scoutfs block detach $e; scoutfs block detach $f`)
		return
	}
	NoError(t, "mkdir", os.MkdirAll(v.Mnt, 0o755))
	blockSh(v,
		`truncate -s 32G $T/meta; truncate -s 1G $T/data; scoutfs mkfs -A -Q 0,127.0.0.1,7000 $T/meta $T/data; head -c 2M /dev/urandom > $T/a; mkdir $T/e`)
	blockSh(v.Mount(),
		`sync -f $T; truncate -s 64M e; truncate -s 2M f; e=$(scoutfs block attach e); f=$(scoutfs block attach f)
		mkfs.ext4 -q $e; mount -t ext4 $e $T/e
		(for ((i = 0; ; i++)); do dd if=$T/a of=$T/e/$((i % 8)) bs=1M conv=fsync; done) >/dev/null 2>&1 &
		put /dev/zero $f count=1; put $T/a $f conv=fsync; cp $T/a $T/e; sync $T/e/a $T/e; sleep 1`)
	os.Exit(75) // see tests/guest
}

func TestBlockWithoutDriver(t *testing.T) {
	if _, err := os.Stat("/dev/ublk-control"); err == nil {
		t.Skip("there is a ublk driver")
	}
	blockSh(NewVolume(t).Mount(), `truncate -s 1M f; refuses "modprobe ublk_drv" scoutfs block attach f
		echo x > f; refuses "not a regular file" scoutfs block attach .; refuses "not in a mounted" scoutfs block attach $T/meta
		refuses "not attached" scoutfs block detach f; rm f`)
}

func TestBlockData(t *testing.T) {
	v := blockVolume(t)
	blockSh(v, `head -c 4M /dev/urandom > $T/a; head -c 4M /dev/urandom > $T/b; truncate -s 4M $T/zero f
		d=$(scoutfs block attach f); same $T/zero $d; cmp f $T/zero
		put $T/a $d; same $T/a $d; cmp f $T/a; v=$(version f)
		put $T/b $d; cmp f $T/b; put $T/a $d oflag=direct,dsync; cmp f $T/a; [ $(version f) -gt $v ]
		[ $(stat -c %b f) -ge 8192 ]; blkdiscard -f $d; [ $(stat -c %b f) = 0 ]; cmp f $T/zero
		put $T/a $d; blkdiscard -f -z $d; same $T/zero $d; cmp f $T/zero
		[[ $(scoutfs block list --json) == *'"state":"live"'*'"size":4194304'* ]]
		exec 7<$d; refuses "in use by process" scoutfs block detach $d; exec 7<&-
		refuses "in use by $d" scoutfs umount $PWD
		cat $T/b > $d; scoutfs block detach f; cmp f $T/b; [ ! -e $d ]
		d=$(scoutfs block attach -r --number 7 f); [ $d = /dev/ublkb7 ]; same $T/b $d; refuses "" put $T/a $d; scoutfs block detach $d
		d=$(scoutfs block attach --sector-size 512 f)
		for to in "$d oflag=direct" $T/b; do dd if=$T/a of=$to bs=512 seek=3 count=9 conv=notrunc status=none; done; same $T/b $d
		scoutfs block detach $d
		d=$(scoutfs block attach f); for from in a b a; do put $T/$from $d; same $T/$from $d; done; scoutfs block detach $d; cmp f $T/a
		[ $(cat /run/scoutfs/sysfs/*/counters/data_pipelined) -gt 0 ]`)
	if strings.Contains(v.Log(), "repeated with a copy") {
		t.Error("transfers on the queue's ring fail")
	}
}

func TestBlockGrowth(t *testing.T) {
	v := blockVolume(t)
	t.Log(blockSh(v, `head -c 1M /dev/urandom > $T/a; truncate -s 4M f; d=$(scoutfs block attach f); truncate -s 8M f
		size() { cat /sys/block/${d#/dev/}/size; }
		until [ $(size) = 16384 ] || grep -q "file has grown.*$PWD" /run/scoutfs/log/*; do sleep 0.2; done
		if [ $(size) = 16384 ]; then echo "grown while attached"; else echo "the driver cannot grow it"; scoutfs block detach $d; d=$(scoutfs block attach f); fi
		put $T/a $d seek=7; scoutfs block detach $d; tail -c 1M f | cmp - $T/a`))
}

func TestBlockRefusals(t *testing.T) {
	v := blockVolume(t, 32<<30, 1<<30)
	peer := blockPeer(v)
	defer peer.End()
	blockSh(v,
		`head -c 1M /dev/urandom > $T/a; cp $T/a f; cp f g; touch empty; truncate -s 1T thin; d=$(scoutfs block attach f)
		for m in $PWD ${PWD}2; do
			refuses busy put $T/a $m/f; refuses busy dd if=$T/a of=$m/f conv=notrunc; refuses busy truncate -s 0 $m/f; refuses busy rm $m/f
			refuses busy mv $m/g $m/f; refuses busy scoutfs release $m/f -V $(version f); refuses attached scoutfs block attach $m/f; cmp $m/f $T/a
		done
		head -c 1M /dev/urandom > $T/a; put $T/a $d; cmp ${PWD}2/f $T/a
		scoutfs block detach $d; put $T/a ${PWD}2/f
		refuses smaller scoutfs block attach empty; refuses sparse scoutfs block attach thin
		exec 7>>g; refuses "open for writing" scoutfs block attach g; exec 7>&-
		scoutfs set-attr-x -t 1 g; refuses retention scoutfs block attach g; scoutfs block detach $(scoutfs block attach -r g)
		v=$(version f); scoutfs release f -V $v; refuses archived scoutfs block attach f
		(d=$(scoutfs block attach --archived f); same $T/a $d; scoutfs block detach $d) &
		until [[ $(scoutfs data-waiting -I 0 -B 0 -p .) == *ino* ]]; do sleep 0.2; done
		scoutfs stage $T/a f -V $v; wait $!
		d=$(scoutfs block attach --sparse thin); fallocate -l 2G fill || true
		refuses "No space" put /dev/zero $d count=200; rm fill; put $T/a $d; same $T/a $d; scoutfs block detach $d`)
}

const fioVerify = "fio --name=v --ioengine=io_uring --direct=1 --rw=randwrite --bsrange=4k-128k --iodepth=16 " +
	"--verify=crc32c --verify_state_save=0 --minimal"

func TestBlockFileSystems(t *testing.T) {
	blockSh(blockVolume(t), `head -c 4M /dev/urandom > $T/a; truncate -s 320M e x; truncate -s 8M f; mkdir $T/e $T/x
		e=$(scoutfs block attach e); x=$(scoutfs block attach x); f=$(scoutfs block attach f)
		`+fioVerify+` --filename=$f >/dev/null &
		mkfs.ext4 -q $e; mkfs.xfs -q $x; mount -t ext4 $e $T/e; mount -t xfs $x $T/x; cp $T/a $T/e; cp $T/a $T/x; wait $!
		refuses "in use" scoutfs block detach $e; umount $T/e $T/x
		for d in $e $x $f; do scoutfs block detach $d; done
		e=$(scoutfs block attach e); x=$(scoutfs block attach x); e2fsck -fn $e; xfs_repair -n $x
		mount -t ext4 $e $T/e; mount -t xfs $x $T/x; cmp $T/a $T/e/a; cmp $T/a $T/x/a; umount $T/e $T/x
		scoutfs block detach $e; scoutfs block detach $x`)
}

// The load writes into holes and never flushes, so it finds any write that died with the daemon.
func TestBlockRecovery(t *testing.T) {
	v := blockVolume(t)
	dev := blockSh(v, `truncate -s 32M f; scoutfs block attach f`)
	args := strings.Fields(fioVerify + " --rate=,2m --filename=" + dev)
	var out strings.Builder
	load := exec.Command(args[0], args[1:]...)
	load.Stdout, load.Stderr = &out, &out
	NoError(t, "fio", load.Start())
	ended := EndOf(load)
	for range 2 {
		blockSh(v, `b=$(stat -c %b f); until [ $(stat -c %b f) -gt $((b + 2048)) ]; do sleep 0.1; done`)
		v.Kill()
		if list := v.Must("block", "list"); len(ended) > 0 || !strings.Contains(list, dev) {
			t.Fatalf("the load has ended, or the device is gone: %s", list)
		}
		v.Mount()
	}
	select {
	case err := <-ended:
		NoError(t, "fio: "+out.String(), err)
	case <-time.After(3 * time.Minute):
		t.Fatal("the load does not end")
	}
	NoError(t, "umount", syscall.Unmount(v.Mnt, 0)) // the daemon stays for the device
	if out, err := Command(Limit, "dd", "if="+dev, "of=/dev/null", "iflag=direct", "bs=1M"); err != nil {
		t.Errorf("after the unmount: %v %s", err, out)
	}
	v.Must("block", "detach", dev)
	for v.PID() != 0 {
		time.Sleep(10 * time.Millisecond)
	}
}

// Devices stay through upgrades, also through one that fails: under a load with more requests than
// tags, with a mounted file system, and with a request that waits for offline data. Their files are
// protected all the time.
func TestBlockUpgrade(t *testing.T) {
	v := blockVolume(t)
	out := blockSh(v, `head -c 1M /dev/urandom > $T/a; truncate -s 16M f e; cp $T/a r; mkdir $T/e
		printf '#!/bin/sh\n[ $1 = upgrade ] && exec %s "$@"\nexec %s "$@" --no-such-option\n' `+Bin+" "+Bin+
		` > $T/bad; chmod +x $T/bad
		f=$(scoutfs block attach --queues 1 f); e=$(scoutfs block attach e); mkfs.ext4 -q $e; mount -t ext4 $e $T/e
		v=$(version r); scoutfs release r -V $v -o 512k -l 4k; r=$(scoutfs block attach --archived r)
		same $T/a $r & waits=$!
		(until [ -e $T/stop ]; do `+fioVerify+` --iodepth=128 --filename=$f >/dev/null; done) & load=$!
		(until [ -e $T/stop ]; do refuses busy rm f; cp $T/a $T/e; sync $T/e/a; done) & rm=$!
		for round in 1 2 3; do sleep 1; scoutfs upgrade $PWD; done
		refuses "failed to take it over" scoutfs upgrade --program $T/bad $PWD
		touch $T/stop; wait $load; wait $rm; kill -0 $waits
		dd if=$T/a of=$T/part bs=4k skip=128 count=1 status=none; scoutfs stage $T/part r -V $v -o 512k; wait $waits
		umount $T/e; e2fsck -fn $e >/dev/null 2>&1; for d in $e $f $r; do scoutfs block detach $d; done; rm e f r`)
	t.Log(out)
	pauses := regexp.MustCompile(`after a pause of (\S+)`).FindAllStringSubmatch(out, -1)
	for _, m := range pauses {
		if pause, err := time.ParseDuration(m[1]); err != nil || pause > 25*time.Second {
			t.Errorf("a pause of %s: the driver has waited for the timeout of a request", m[1])
		}
	}
	if len(pauses) != 3 {
		t.Errorf("%d upgrades, want 3", len(pauses))
	}
}

func TestBlockChangedMeanwhile(t *testing.T) {
	v := blockVolume(t)
	peer := blockPeer(v)
	defer peer.End()
	devs := strings.Fields(blockSh(peer, `truncate -s 1M f g h; for f in f g h; do scoutfs block attach $f; done`))
	peer.Must("umount", "-f", peer.Mnt)
	blockSh(v, fmt.Sprintf(`until put /dev/zero f count=1 2>/dev/null; do sleep 0.2; done
		refuses "has died" scoutfs block detach %[1]s; scoutfs block detach -f %[1]s; [ ! -e %[1]s ]`, devs[2]))
	peer.Mount()
	blockSh(v,
		fmt.Sprintf(
			`while [ -e %s ]; do sleep 0.2; done; put /dev/zero %s count=1; refuses busy rm g; scoutfs block detach %[2]s; rm f g h`, devs[0], devs[1]))
	if !strings.Contains(peer.Log(), "was changed or removed") {
		t.Errorf("the log does not say why the device is gone:\n%s", peer.Log())
	}
}

// TestBlockRates compares a device with a loop device, by turns, on one file. It asserts no times.
func TestBlockRates(t *testing.T) {
	v := blockVolume(t)
	blockSh(v, `put /dev/zero f count=128`)
	jobs := []string{"randread 4k 32", "randwrite 4k 32", "randread 1m 4", "randwrite 1m 4"}
	var fio string
	for _, job := range jobs {
		f := strings.Fields(job)
		fio += fmt.Sprintf(" --name=j --stonewall --rw=%s --bs=%s --iodepth=%s", f[0], f[1], f[2])
	}
	fio = "; fio --output-format=json --ioengine=io_uring --direct=1 --time_based --runtime=2 --filename=$d" + fio +
		"; "
	rates := map[string][]float64{}
	for range 3 {
		for kind, script := range []string{
			"d=$(scoutfs block attach f)" + fio + "scoutfs block detach $d",
			"d=$(losetup -f --show --direct-io=on -b 4096 f)" + fio + "losetup -d $d",
		} {
			var result struct {
				Jobs []struct{ Read, Write struct{ IOPS float64 } }
			}
			NoError(t, "fio's output", json.Unmarshal([]byte(blockSh(v, script)), &result))
			for i, j := range result.Jobs {
				key := fmt.Sprintf("%d%s", kind, jobs[i])
				rates[key] = append(rates[key], j.Read.IOPS+j.Write.IOPS)
			}
		}
	}
	for _, job := range jobs {
		ours, loop := slices.Sorted(slices.Values(rates["0"+job])), slices.Sorted(slices.Values(rates["1"+job]))
		t.Logf("%s: ublk %.0f, loop %.0f a second: the medians are as %.2f to 1", job, ours, loop, ours[1]/loop[1])
	}
}

func TestBlockGuide(t *testing.T) {
	RunPage(t, "../doc/guide/block.md", "/mnt/archive", blockVolume(t).Mnt)
}
