// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"scoutfs/mount/mountstate"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/client/rundir"
	"scoutfs/daemon/fstab"
	"scoutfs/daemon/systemd"
	"scoutfs/host/procfs"
	"scoutfs/mount"
	"scoutfs/offline/devices"
	"scoutfs/offline/mkfs"
	"scoutfs/quorum/clusterkey"
	"scoutfs/tests/rig/testenv"
)

// rig is a host in a directory, with a model of systemctl. In texts, ROOT is that directory.
type rig struct {
	*testing.T
	host    Host
	v       Volume
	answers map[string]string // by question and unit; absent: disabled or inactive
	changes int               // calls of systemctl that are no questions
	failAt  int               // the one of them that fails
}

func newRig(t *testing.T, table string) *rig {
	root := fstab.RealDir(t.TempDir())
	r := &rig{T: t, v: Volume{Meta: root + "/meta", Data: root + "/data", Dir: root + "/mnt/a b"}}
	r.host = Host{root: root, hasSystemd: true, systemctl: r.systemctl}
	r.answers = map[string]string{}
	r.write("etc/fstab", table)
	var devs []block.Device
	for _, name := range []string{"meta", "data"} {
		r.write(name, "")
		r.must(os.Truncate(root+"/"+name, 16<<30))
		f, err := block.Open(root+"/"+name, block.OpenOptions{NoRing: true})
		r.must(err)
		defer f.Close()
		devs = append(devs, f)
	}
	slots := map[int]netip.AddrPort{2: netip.MustParseAddrPort("127.0.0.1:777")}
	_, err := mkfs.Format(devs[0], devs[1], mkfs.Options{Slots: slots, AllowSmall: true, Force: true, ClusterKey: true})
	r.must(err)
	return r
}

func (r *rig) systemctl(_ context.Context, args ...string) (string, error) {
	verb := args[0]
	unit := args[len(args)-1]
	if strings.HasPrefix(verb, "is-") {
		return cmp.Or(r.answers[verb+unit], map[string]string{"is-enabled": "disabled"}[verb], "inactive"), nil
	}
	r.changes++
	if r.changes == r.failAt {
		return "", unix.EIO
	}
	switch verb {
	case "enable":
		r.answers["is-enabled"+unit] = "enabled"
	case "start":
		r.answers["is-active"+unit] = "active"
	case "disable":
		delete(r.answers, "is-enabled"+unit)
	case "stop":
		delete(r.answers, "is-active"+unit)
	}
	return "", nil
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// path makes the directory of a file.
func (r *rig) path(name string) string {
	path := filepath.Join(r.host.root, name)
	r.must(os.MkdirAll(filepath.Dir(path), 0o755))
	return path
}

func (r *rig) write(name, text string) {
	r.must(os.WriteFile(r.path(name), []byte(strings.ReplaceAll(text, "ROOT", r.host.root)), 0o600))
}

func (r *rig) fstab() string {
	b, err := os.ReadFile(r.path("etc/fstab"))
	r.must(err)
	return strings.ReplaceAll(string(b), r.host.root, "ROOT")
}

// run wants the output, with "ok" or the error as its last line, to match a pattern.
func (r *rig) run(command func(*Host, Volume) error, pattern string) {
	r.Helper()
	var out strings.Builder
	h := r.host
	h.out = &out
	fmt.Fprint(&out, cmp.Or(command(&h, r.v), errors.New("ok")))
	if !regexp.MustCompile("(?s)" + pattern).MatchString(out.String()) {
		r.Fatalf("no %q in:\n%s", pattern, &out)
	}
}

func (r *rig) want(fstab string, answers int) {
	r.Helper()
	if r.fstab() != fstab || len(r.answers) != answers {
		r.Fatalf("fstab is %q and the units are %v, want %q and %d states", r.fstab(), r.answers, fstab, answers)
	}
}

var add, remove = (*Host).Add, (*Host).Remove

// allUnits counts two enabled services and three active units.
const allUnits = 5

func TestAddAndRemove(t *testing.T) {
	const before = "# caf\xe9\r\n\n  #ROOT/data ROOT/mnt/a\\040b scoutfs\nbroken\nUUID=1\t/ ext4\r\n/swap none swap"
	r := newRig(t, before)
	r.must(os.Rename(r.path("etc/fstab"), r.path("real/fstab")))
	r.must(os.Symlink("../real/fstab", r.path("etc/fstab")))
	r.must(os.Chmod(r.path("etc/fstab"), 0o640))
	r.host.dryRun = true
	r.run(add, "slot 2.*open port 777.*would make.*would write.*would enable.*would mount.*ok$")
	r.want(before, 0)
	r.host.dryRun = false
	r.run(add, `made .*/mnt/a\\040b scoutfs metadev_path=\S*/meta,quorum_slot_nr=auto,_netdev,.*ok$`)
	r.write("etc/fstab", r.fstab()+"# after")
	r.v.Options = "metrics_addr=:9469"
	r.run(add, "open port 9469.*wrote.*ok$")
	written := r.fstab()
	r.run(add, "nothing to change\nok$")
	r.v.Options = ""
	r.run(add, "nothing to change\nok$")
	r.host.dryRun = true
	r.run(remove, "would unmount.*would remove.*ok$")
	r.want(written, allUnits)
	r.host.dryRun = false
	r.run(remove, "ok$")
	r.run(remove, "^nothing to change\nok$")
	r.want(before+"\n# after", 0)
	_, err := os.Readlink(r.path("etc/fstab"))
	r.must(err)
	if st, _ := os.Stat(r.path("etc/fstab")); st.Mode() != 0o640 {
		t.Errorf("fstab has the mode %v", st.Mode())
	}
}

func TestSecondRunCompletesTheFirst(t *testing.T) {
	r := newRig(t, "")
	r.run(add, "ok$")
	written := r.fstab()
	for step := 1; step <= allUnits+1; step++ {
		r.failAt = r.changes + step
		r.run(remove, "input/output error|cannot be unmounted")
		r.run(remove, "ok$")
		r.want("", 0)
		r.failAt = r.changes + step
		r.run(add, "input/output error")
		r.run(add, "ok$")
		r.want(written, allUnits)
	}
}

// A repeated setup removes the time limits of release 0.4, and keeps what the administrator gave.
func TestLineOfEarlierRelease(t *testing.T) {
	const usual, wait = "quorum_slot_nr=auto,_netdev,nofail,", "x-systemd.requires-mounts-for=ROOT/meta"
	const limit = "x-systemd.mount-timeout=10min,"
	for old, given := range map[string]string{
		usual + limit + wait: "",
		"_netdev,nofail," + limit + wait + ",quorum_slot_nr=2,noacl": "quorum_slot_nr=2,noacl",
		usual + wait + "," + limit + "ro":                            limit + "ro",
	} {
		r := newRig(t, "")
		r.v.Options = given
		r.run(add, "ok$")
		fresh := r.fstab()
		options := strings.ReplaceAll("metadev_path=ROOT/meta,"+old, "ROOT", r.host.root)
		e := fstab.Entry{Source: r.v.Data, Dir: r.v.Dir, Kind: "scoutfs", Options: options}
		r.write("etc/fstab", e.Line()+"\n")
		r.v.Options = ""
		r.run(add, "ok$")
		r.want(fresh, allUnits)
		r.run(add, "nothing to change\nok$")
	}
}

// The systemd of a container ignores devices, so this test asks systemd's generator what it makes
// of a line with disks.
func TestSystemdWaitsForDisks(t *testing.T) {
	testenv.NeedRoot(t)
	const generator = "/usr/lib/systemd/system-generators/systemd-fstab-generator"
	if _, err := os.Stat(generator); err != nil {
		testenv.Missing(t, "needs systemd")
	}
	r := newRig(t, "")
	meta, data := r.path("dev/ssd"), r.path("dev/hdd")
	for _, node := range []string{meta, data} {
		r.must(unix.Mknod(node, unix.S_IFBLK, int(unix.Mkdev(60, 0)))) // no driver has that number
	}
	e := r.host.updated(&fstab.Entry{Source: data, Dir: "/v", Kind: "scoutfs", Options: "metadev_path=" + meta +
		",quorum_slot_nr=auto,_netdev,nofail,x-systemd.mount-timeout=10min,x-systemd.requires=" + meta})
	r.write("etc/fstab", strings.ReplaceAll(e.Line(), r.host.root, "")+"\n")
	c := exec.Command("sh", "-ec", `SYSTEMD_FSTAB=$PWD/etc/fstab $0 $PWD $PWD $PWD
		grep -x TimeoutSec=infinity v.mount
		grep -x JobRunningTimeoutSec=infinity dev-hdd.device.d/*
		! grep -E 'dev-ssd|Before=remote-fs' v.mount`, generator)
	c.Dir = r.host.root
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", e.Line(), err, out)
	}
}

func TestLinesOfTheAdministratorStay(t *testing.T) {
	r := newRig(t, "")
	r.run(add, "ok$")
	r.must(os.Symlink("mnt", r.path("link")))
	ours := r.fstab()
	for _, line := range []string{
		strings.Replace(ours, "infinity", "20min", 1), strings.Replace(ours, "\n", " # mine\n", 1),
		strings.Replace(ours, " 0 0", ",ro 0 0", 1),
		"ROOT/data\tROOT/link/a\\040b/\tfuse.scoutfs\tdefaults,metadev_path=ROOT/meta,quorum_slot_nr=2\r\n",
	} {
		r.write("etc/fstab", line)
		r.v.Options = "noacl"
		r.run(add, "by hand, and lacks noacl")
		r.v.Options = ""
		r.run(add, "stays as it is.*ok$")
		r.run(remove, "nothing is removed")
		r.want(line, allUnits)
	}
}

func TestRefusalsChangeNothing(t *testing.T) {
	table := func(text string) func(*rig) { return func(r *rig) { r.write("etc/fstab", text) } }
	options := func(text string) func(*rig) { return func(r *rig) { r.v.Options = text } }
	for pattern, spoil := range map[string]func(*rig){
		"mounts other devices": table(`/dev/x ROOT/mnt/a\040b xfs`),
		"uses .*data for /old": table("ROOT/data /old scoutfs metadev_path=/x"),
		"uses .*meta for none": func(r *rig) {
			r.must(os.Symlink(r.v.Meta, r.path("dev/disk/by-partuuid/12")))
			r.write("etc/fstab", `PARTUUID="12" none swap`)
		},
		"unknown option":     options("nocal"),
		"no quorum slot 1":   options("quorum_slot_nr=1"),
		"only once":          options("quorum_slot_nr=auto,quorum_slot_nr=2"),
		"does not take":      options("accept_stale_device"),
		"control characters": options("x-a\nb"),
		"swapped":            func(r *rig) { r.v.Meta, r.v.Data = r.v.Data, r.v.Meta },
		"would hide":         func(r *rig) { r.write("mnt/a b/file", "") },
		"not a directory":    func(r *rig) { r.write("mnt/a b", "") },
		"is mounted on":      func(r *rig) { r.host.mounts = []procfs.Mount{{Point: r.v.Dir, Type: "xfs"}} },
		"defines the mount":  func(r *rig) { r.write("etc/systemd/system/"+systemd.MountUnit(r.v.Dir), "") },
		"not installed":      func(r *rig) { r.answers["is-enabled"+fenceUnit] = "not-found" },
	} {
		r := newRig(t, "")
		spoil(r)
		before := r.fstab()
		units := len(r.answers)
		r.run(add, pattern+"[^\n]*$")
		r.want(before, units)
	}
}

func TestFenceDaemonOfOthersStays(t *testing.T) {
	const other = "/dev/b /other scoutfs metadev_path=/dev/a\n"
	r := newRig(t, other)
	r.run(add, "ok$")
	r.run(remove, "ok$")
	r.want(other, 2)
	r.answers["is-enabled"+fenceUnit] = "masked"
	r.run(add, "is masked.*ok$")
}

func TestWithoutSystemdAndFstab(t *testing.T) {
	r := newRig(t, "")
	r.must(os.Remove(r.path("etc/fstab")))
	r.host.hasSystemd = false
	r.host.systemctl = func(context.Context, ...string) (string, error) { return "", unix.ENOENT }
	r.run(add, "wrote.*nothing is started.*ok$")
	r.run(remove, "ok$")
	r.want("", 0)
}

func TestEditMeanwhileIsKept(t *testing.T) {
	r := newRig(t, "")
	tab, err := fstab.Read(r.path("etc/fstab"))
	r.must(err)
	r.write("etc/fstab", "# new")
	r.run(func(*Host, Volume) error { return tab.Replace(nil, "line\n") }, "changed meanwhile")
	r.want("# new", 0)
}

// fstab survives a full file system, and can be written if it is a mount point.
func TestUnusualFstab(t *testing.T) {
	testenv.NeedRoot(t)
	r := newRig(t, "")
	runtime.LockOSThread() // the thread exits with the test, and takes its namespace along
	r.must(unix.Unshare(unix.CLONE_NEWNS))
	r.must(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	r.must(unix.Mount("tmpfs", r.path("etc"), "tmpfs", 0, "size=4k"))
	defer func() { r.must(unix.Unmount(r.path("etc"), unix.MNT_DETACH)) }()
	r.write("etc/fstab", "# mine\n")
	r.run(add, "is unchanged.*no space")
	r.want("# mine\n", 0)

	r.write("etc/fstab", "")
	r.write("bound", "# bound\n")
	r.must(unix.Mount(r.path("bound"), r.path("etc/fstab"), "", unix.MS_BIND, ""))
	r.run(add, "ok$")
	r.run(remove, "removed.*ok$")
	r.want("# bound\n", 0)
}

func TestStableNames(t *testing.T) {
	testenv.NeedRoot(t)
	r := newRig(t, "")
	for minor, names := range []string{
		"sda disk/by-id/scsi-1 disk/by-id/wwn-1 disk/by-path/pci-1", "sdb", "sdc disk/by-id/wwn-2",
		"dm-0 mapper/mpatha disk/by-id/dm-uuid-mpath-2", "dm-1 vg/meta mapper/vg-meta", "vda1 disk/by-partuuid/3",
	} {
		list := strings.Fields(names)
		node := r.path("dev/" + list[0])
		r.must(unix.Mknod(node, unix.S_IFBLK, int(unix.Mkdev(60, uint32(minor))))) // no driver has that number
		for _, link := range list[1:] {
			r.must(os.Symlink(node, r.path("dev/"+link)))
		}
	}
	r.write("sys/dev/block/60:2/holders/dm-0", "")
	for given, pattern := range map[string]string{
		"sda": "wwn-1\nok", "disk/by-path/pci-1": "wwn-1\nok", "disk/by-id/scsi-1": "scsi-1\nok",
		"sdb": "no stable name.*sdb\nok", "sdc": "part of /dev/dm-0", "dm-0": "dm-uuid-mpath-2\nok",
		"dm-1": "mapper/vg-meta\nok", "vg/meta": `/vg/meta\nok`, "vda1": "by-partuuid/3\nok",
	} {
		r.run(func(h *Host, _ Volume) error {
			name, err := h.stableName(r.path("dev/" + given))
			h.say("%s", name)
			return err
		}, pattern)
	}
}

func TestPatienceForMultipath(t *testing.T) {
	testenv.NeedRoot(t)
	r := newRig(t, "")
	write := func(h *Host, v Volume) error { // Add would read the devices
		tab, old, err := h.find(&v)
		r.must(err)
		want, err := h.wanted(v, tab, old)
		if err != nil {
			return err
		}
		return h.writeLine(tab, old, want)
	}
	expect := func(timeouts ...string) {
		t.Helper()
		r.run(write, "ok$")
		got := regexp.MustCompile(`lock_revoke_timeout_ms=\d+`).FindAllString(r.fstab(), -1)
		if !slices.Equal(got, timeouts) {
			t.Fatalf("want %v in %s", timeouts, r.fstab())
		}
	}
	r.v.Data = r.path("dev/mapper/hdd")
	r.must(unix.Mknod(r.v.Data, unix.S_IFBLK, int(unix.Mkdev(60, 1)))) // no driver has that number
	r.write("sys/dev/block/60:1/dm/uuid", "LVM-1")
	expect()
	byHand := strings.Replace(r.fstab(), "nofail", "nofail,acl", 1)
	r.write("sys/dev/block/60:1/slaves/dm-0/dm/uuid", "mpath-1")
	expect(multipathPatience) // in the line of an earlier run
	expect(multipathPatience)
	r.v.Options = "lock_revoke_timeout_ms=60000"
	expect(r.v.Options)
	r.v.Options = "acl"
	expect(multipathPatience)
	r.write("etc/fstab", byHand)
	r.run(write, "edited by hand, .* add "+multipathPatience+" there")
}

func TestVolumeWithoutKeyNeedsChoice(t *testing.T) {
	r := newRig(t, "")
	r.must(devices.ChangeKey(rundir.Dir(r.path("run")), r.v.Meta, clusterkey.OpOff))
	r.run(add, "^the volume has no cluster key.*cluster-key on --offline .*--no-cluster-key")
	r.want("", 0)
	r.v.MayLackKey = true
	r.run(add, "wrote.*ok$")
}

// A mount keeps its slot, or its lack of one, when the slots of the volume change.
func TestMountWithAnotherSlot(t *testing.T) {
	for slot, want := range map[int]string{2: `volume\nmade`, mountstate.NoSlot: "running mount does not match"} {
		r := newRig(t, "")
		o := mount.DefaultOptions()
		o.QuorumSlot = slot
		_, err := rundir.Dir(r.path(mountstate.DefaultRunDir)).Add("f.1.r.1", r.v.Data, r.v.Dir, o)
		r.must(err)
		r.run(add, want)
	}
}
