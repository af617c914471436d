// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/bench/measure"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// onArray replaces paths by files that take 1 ms for each read, write and flush.
func onArray(t *testing.T, paths ...*string) {
	var files []string
	dir := OpenDir(t)
	for _, path := range paths {
		files = append(files, *path)
		*path = filepath.Join(dir, filepath.Base(*path))
	}
	ready, served := make(chan struct{}), make(chan error, 1)
	go func() { served <- measure.ServeSlowDisks(dir, files, time.Millisecond, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-served:
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
}

// newArrayVolume returns a volume on such disks that is not mounted yet.
func newArrayVolume(t *testing.T) *Volume {
	v := NewVolume(t)
	onArray(t, &v.Meta, &v.Data)
	v.Loops()
	return v
}

// mountArrayExt4 mounts a new ext4 on such a disk, and returns its directory.
func mountArrayExt4(t *testing.T, options string) string {
	image, dir := filepath.Join(OpenDir(t), "image"), OpenDir(t)
	// Lazy initialization would write during the measurements.
	MustBash(t, "mkfs.ext4 -q -b 4096 -E lazy_itable_init=0,lazy_journal_init=0 "+image+" 1G")
	onArray(t, &image)
	device := strings.TrimSpace(MustBash(t, "losetup --direct-io=on --show -f "+image))
	t.Cleanup(func() { MustBash(t, "losetup -d "+device) })
	MustBash(t, fmt.Sprintf("mount -o %s %s %s; chmod 755 %[3]s", options, device, dir))
	t.Cleanup(func() { MustBash(t, "umount -l "+dir) })
	return dir
}

// logRates times a load on each side in turns, after a round that warms the caches. It logs the
// medians of the rates, and of the ratios of the first side's rate to that of each other side.
func logRates(t *testing.T, files int, sides []string, load func(side, newDir string)) {
	rates, ratios := make([][]float64, len(sides)), make([][]float64, len(sides))
	for round := range 1 + testenv.Size(7, 1) {
		for turn := range sides {
			i, began := (turn+round)%len(sides), time.Now()
			load(sides[i], fmt.Sprintf("%s-%d", filepath.Base(t.Name()), round))
			rates[i] = append(rates[i], float64(files)/time.Since(began).Seconds())
		}
		for i := range sides {
			ratios[i] = append(ratios[i], rates[0][round]/rates[i][round])
		}
	}
	for i, side := range sides {
		rate, ratio := slices.Sorted(slices.Values(rates[i][1:])), slices.Sorted(slices.Values(ratios[i][1:]))
		t.Logf("%s: %.1f files/s; %s has %.2f times that rate (%.2f to %.2f)",
			side, rate[len(rate)/2], sides[0], ratio[len(ratio)/2], ratio[0], ratio[len(ratio)-1])
	}
	busy, err := os.ReadFile("/proc/loadavg")
	NoError(t, "read the load", err)
	t.Logf("load: %s", busy)
}

// smallFiles returns a directory with files of 3.5 KB in d, and with a tar file of these.
func smallFiles(t *testing.T, files int) string {
	dir := OpenDir(t)
	MustBash(t, fmt.Sprintf("cd %s; mkdir d; head -c %d /dev/urandom | split -b 3500 -a 3 - d/; tar -cf tar d",
		dir, files*3500))
	return dir
}

// TestSambaRateOfSmallFiles has two shares on ext4. Only the one that syncs keeps each closed file
// in a crash, as the volume does.
func TestSambaRateOfSmallFiles(t *testing.T) {
	a := newSambaHostOf(newArrayVolume(t))
	files := testenv.Size(200, 20)
	source := smallFiles(t, files)
	a.Do(fmt.Sprintf(`install -d -o kim -g kim {%s,%s}/share; sed -i 's/ shadow_copy2//' /etc/samba/smb.conf
		printf '[ext4-sync]\ncopy = archive\npath = %[1]s/share\nsync always = yes\n' >>/etc/samba/smb.conf
		printf '[ext4]\ncopy = archive\npath = %[2]s/share\n' >>/etc/samba/smb.conf`,
		mountArrayExt4(t, "dirsync"), mountArrayExt4(t, "defaults")))
	startSamba(a)
	logRates(t, files, []string{"archive", "ext4-sync", "ext4"}, func(share, dir string) {
		const put = "smb %s 'mkdir %s; cd %[2]s; lcd %s/d; prompt; mput *'"
		MustBash(t, smbShorthands+fmt.Sprintf(put, share, dir, source))
	})
	a.Do("for dir in share/*; do diff -r " + source + "/d $dir; done")
}

func TestNFSRateOfTar(t *testing.T) {
	needNFS(t)
	v := newArrayVolume(t)
	v.Options = "export"
	newNFSServer(t, exportedVolume{v.Mount()})
	files, ext4 := testenv.Size(100, 20), mountArrayExt4(t, "defaults")
	source := smallFiles(t, files)
	MustBash(t, "exportfs -i -o rw,fsid=2,no_subtree_check,no_root_squash '*:"+ext4+"'")
	for _, version := range nfsVersions {
		t.Run(version, func(t *testing.T) {
			mounts := map[string]string{"archive": OpenDir(t), "ext4": OpenDir(t)}
			for side, share := range map[string]string{"archive": nfsShare, "ext4": ext4} {
				MustBash(t, fmt.Sprintf("mount -t nfs -o nolock,vers=%s %s:%s %s",
					version, nfsAddress, share, mounts[side]))
				t.Cleanup(func() { MustBash(t, "umount -cifl "+mounts[side]) })
			}
			logRates(t, files, []string{"archive", "ext4"}, func(side, dir string) {
				MustBash(t, fmt.Sprintf("cd %s; mkdir %s; tar -C %[2]s -xf %s/tar", mounts[side], dir, source))
			})
		})
	}
	MustBash(t, fmt.Sprintf("for dir in {%s,%s}/*/d; do diff -r %s/d $dir; done", nfsShare, ext4, source))
}
