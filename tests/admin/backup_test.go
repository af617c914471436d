// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// Both devices are lost. The archive and the saved quota rules bring everything back.
func TestBackupByArchive(t *testing.T) {
	NewVolume(t).Mount().Script(`
mkdir nas mnt/dir; seq 100000 >want; cp want mnt/dir/file; ln -s dir/file mnt/link; sync mnt/dir/file
scoutfs quota-add -p mnt -r '1 7,L,- 0,U,- 0,L,- D 1T -'
scoutfs archive init --to $PWD/nas mnt
scoutfs archive run --now mnt
scoutfs archive dump mnt
scoutfs quota-list -p mnt >rules
down
scoutfs mkfs -f -A -Q 0,127.0.0.1,$port meta data; up
scoutfs archive restore --from $PWD/nas mnt
scoutfs quota-restore -p mnt <rules
scoutfs archive stage mnt
cmp want mnt/link
scoutfs quota-list -p mnt | grep 'D 1099511627776 -'`)
}

// Images of both devices bring an earlier state back, also on larger devices.
func TestBackupByImages(t *testing.T) {
	NewVolume(t, 5<<30, 1<<30).Mount().Script(`
seq 100000 >want; cp want mnt/file; down
cp --sparse=always meta meta.img; cp --sparse=always data data.img
scoutfs check meta.img data.img
up; rm mnt/file; seq 5 200000 >mnt/later; down
cp --sparse=always meta.img meta; cp --sparse=always data.img data
truncate -s 6G meta; truncate -s 2G data
scoutfs check meta data
up; cmp want mnt/file; [ ! -e mnt/later ]
scoutfs resize-devices -p mnt -m 6g -d 2GiB
[ $(scoutfs statfs -p mnt -s total_data_blocks) = 524288 ]`)
}

// The umount of a bind mount waits for the daemon only if it is the last mount.
func TestUmountOfBindMount(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Script(`
mkdir bound; trap 'umount -il bound || :' EXIT
mount --bind mnt bound; scoutfs umount bound
mount --bind mnt bound; umount -i mnt
seq 100000 >bound/file; scoutfs umount bound`)
	if !strings.Contains(v.Log(), "msg=unmounted") {
		t.Error("umount returned before the daemon had exited")
	}
}

// A forced unmount leaves another file system on the directory alone.
func TestForcedUmountBelowOtherMount(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Script(`
mount -t tmpfs other mnt; touch mnt/kept
refuses 'type tmpfs hides' scoutfs umount -f mnt
rm mnt/kept; umount -i mnt
scoutfs umount -f mnt
up`)
}

// The log of a daemon has a copy that outlives /run.
func TestLogCopy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	t.Setenv("SCOUTFS_LOG_FILE", path)
	v := NewVolume(t).Mount()
	v.Umount()
	b, err := os.ReadFile(path)
	if err != nil || !strings.Contains(string(b), "msg=mounted") ||
		!strings.Contains(string(b), `daemon="mount `+v.Mnt) {
		t.Errorf("%v: %s", err, b)
	}
}
