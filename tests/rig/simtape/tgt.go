// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtape

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"scoutfs/archive/tape/scsi"
	"scoutfs/tests/rig/testenv"
)

const (
	target = scsi.VirtualTarget
	portal = "127.0.0.1:3260"
)

// UsesTgt reports whether scripts/guest/tape runs the tests, with tgtd in a network namespace of
// its own.
func UsesTgt() bool { return os.Getenv("SCOUTFS_TEST_TGT") != "" }

// TgtURL returns the address of a device for QEMU. The changer is unit 1, and the drives follow.
func TgtURL(lun int) string { return fmt.Sprintf("iscsi://%s/%s/%d", portal, target, lun) }

// StartTgt starts tgtd with a library like that of [New], and returns its [scsi.Open].
func StartTgt(t testing.TB, drives, cartridges, mebibytes int) func(string) (scsi.Device, error) {
	drives++ // tgt 1.0.85 cuts off the serial number of its last drive
	dir := t.TempDir()
	t.Setenv("TGT_IPC_SOCKET", dir+"/ipc")
	daemon := exec.Command("tgtd", "-f", "--iscsi", "portal="+portal)
	if err := errors.Join(os.WriteFile(dir+"/changer", zeros, 0o600), daemon.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = daemon.Process.Kill()
		_ = daemon.Wait()
	})
	testenv.Await(t, "tgtd answers", func() bool {
		return exec.Command("tgtadm", "-m", "sys", "-o", "show").Run() == nil
	})
	run := func(format string, args ...any) {
		words := strings.Fields(fmt.Sprintf(format, args...))
		if out, err := exec.Command(words[0], words[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", words, err, out)
		}
	}
	const unit = "tgtadm --lld iscsi --mode logicalunit --tid 1 --lun "
	const set = unit + "1 --op update --params "
	run("tgtadm --lld iscsi --mode target --op new --tid 1 -T %s", target)
	run(unit+"1 --op new --device-type changer -b %s/changer", dir)
	run(set+"media_home=%s,scsi_sn=%s", dir, Changer)
	for i, n := range []int{1, cartridges, 2, drives} {
		run(set+"element_type=%d,start_address=%d,quantity=%d", i+1, 1000*(i+1), n)
	}
	for i := range cartridges {
		run("tgtimg --op new --device-type tape --type data --thin-provisioning --size %d --barcode %s --file %s/%[2]s",
			mebibytes, Barcode(i), dir)
		run(set+"element_type=2,address=%d,barcode=%s,sides=1", 2000+i, Barcode(i))
	}
	for i := range drives {
		run(unit+"%d --op new --device-type tape --bstype ssc -b %s/%s", i+2, dir, Barcode(0))
		run(unit+"%d --op update --params online=0,scsi_sn=%s", i+2, DriveName(i))
		run(set+"element_type=4,address=%d,tid=1,lun=%d", 4000+i, i+2)
	}
	run("tgtadm --lld iscsi --mode target --op bind --tid 1 -I 127.0.0.1")
	return scsi.Virtual(portal)
}
