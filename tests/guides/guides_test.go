// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package guides

import (
	"fmt"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

// The tests of this file compare the output that the guides show. Those of the guides to imports,
// tape and block devices stand with their subjects.

// guideShorthands has "agent", which starts an agent, "stop", which stops all background jobs, and
// "soon PATTERN COMMAND...", which repeats a command until a line of its output matches.
const guideShorthands = `
A() { scoutfs archive "$@"; }
M=/mnt/archive policy=/mnt/archive/.scoutfs-archive/policy.toml
soon() { for _ in {1..1200}; do has "$1" "$("${@:2}" 2>&1 || true)" >/dev/null && return; sleep 0.1; done; says "$@"; }
agent() { scoutfs archive run $M 2>>agent.log & soon 'process [0-9]' A status $M; }
stop() { for job in $(jobs -pr); do kill $job; wait $job || true; done; }
data() { head -c $1 < <(yes "$2" || true) >"$2"; }
make_volume() { truncate -s 64G META; truncate -s 100G DATA; scoutfs mkfs -Q 0,10.0.0.1,12345 META DATA; }
mount_volume() { scoutfs mount -o metadev_path=META,quorum_slot_nr=0${1:-} DATA $M; }
make_archive() { A init --to /mnt/nas/archive --to /mnt/offsite/archive $M; }
make_projects() {
	mkdir -p $M/projects/2019
	data 12M $M/projects/2019/run1.nc
	data 20M $M/projects/2019/run2.nc
	echo 'Measure the tides.' >$M/projects/plan.txt
	chown -R kim: $M/projects
}
`

// mounted is the first script of most guides.
const mounted = "make_volume; mount_volume\n"

// runGuide runs a guide on the host node1, which has the user kim and the directories of the
// examples. The files META and DATA in the working directory are its devices.
func runGuide(t *testing.T, name, first string, cues ...Cue) {
	dir := OpenDir(t)
	t.Cleanup((&Volume{T: t, Mnt: "/mnt/archive", Run: RunDir}).End)
	runtime.LockOSThread() // the shell inherits the namespace of this thread, which ends with the test
	NoError(t, "unshare", unix.Unshare(unix.CLONE_NEWUTS))
	NoError(t, "name the host", unix.Sethostname([]byte("node1")))
	t.Setenv("TZ", "UTC")
	host := fmt.Sprintf(`cd %s
		ip address add 10.0.0.1/32 dev lo
		mkdir -p mnt/{archive,past,stick,data,offsite,nas/archive}
		mount --bind mnt /mnt
		mount -t tmpfs -o mode=755 offsite /mnt/offsite; mkdir /mnt/offsite/archive
		printf '%%s\n' root:x:0:0::/root:/bin/sh kim:x:4001:4001::/:/bin/sh >passwd
		printf '%%s\n' root:x:0: kim:x:4001: >group
		touch fstab
		for file in passwd group fstab; do [ ! -e /etc/$file ] || mount --bind $file /etc/$file; done
		`, dir)
	Transcript{
		Page: filepath.Join("../doc/guide", name), First: guideShorthands + host + first, Cues: cues,
		Last: "cd " + dir + `; stop; if mountpoint -q $M; then scoutfs umount $M; fi; scoutfs check META DATA`,
	}.Run(t)
}

func TestGuideArchive(t *testing.T) {
	runGuide(t, "archive.md", mounted,
		Cue{Command: "archive status", Until: `\npending +1 file.*\nqueue `, AnyNumber: true, Before: `
			make_projects; A run --now $M; A dump $M; A release $M/projects/2019/run1.nc
			data 300K $M/projects/report.pdf; sync $M; agent`},
		Cue{Command: "run --now", Before: "stop"},
		Cue{Command: "ls -lh", Ignore: `\w{3} [ \d]\d \d\d:\d\d`},
	)
}

func TestGuideMaintenance(t *testing.T) {
	runGuide(t, "maintenance.md", mounted+`make_archive; sed -i 's/^copies = /fixity = "sha256"\n&/' $policy
		make_projects; A run --now $M; A dump $M
		data 300K $M/projects/report.pdf; A run --now $M; A dump $M`,
		Cue{Command: "repack --dry-run", AnyNumber: true, Before: `
			sed -i 's/^keep_deleted = .*/keep_deleted = "0"/' $policy
			rm $M/projects/report.pdf; A run --now $M`},
		Cue{Command: "repack", AnyNumber: true},
	)
}

// TestGuideUsers runs scoutfs as kim. The function is exported for the commands on a terminal.
func TestGuideUsers(t *testing.T) {
	runGuide(t, "users.md", mounted+`make_archive; make_projects; scoutfs project set $M/projects --limit 50G
		A run --now $M; A dump $M; A release $M/projects/2019/run1.nc; agent
		scoutfs() { setpriv --reuid kim --regid kim --clear-groups scoutfs "$@"; }
		export -f scoutfs; export SHELL=$BASH`,
		Cue{Command: "stage", Ignore: `(?m)^request .*\n`},
		Cue{Command: "run --now", AnyNumber: true},
		Cue{Command: "df -h", Before: "unset -f scoutfs", AnyNumber: true},
	)
}

func TestGuideActivity(t *testing.T) {
	runGuide(t, "activity.md", mounted+`make_archive; data 60M $M/ocean.nc; chown kim: $M/ocean.nc
		A run --now $M; A release $M/ocean.nc`,
		Cue{Command: "top", Until: `1 transfer, 1 waiting.*B +[0-9ms]+s\n.*rate limit`, AnyNumber: true, Before: `
			printf '%s\n' '[limits]' 'copy1 = { read = "500K" }' >>$policy
			A run --now $M; agent
			setpriv --reuid kim --regid kim --clear-groups scoutfs archive stage $M/ocean.nc >/dev/null 2>&1 & stage=$!`},
		Cue{Command: "--since", Before: `sed -i '$d' $policy; wait $stage; stop`},
	)
}

func TestGuideRestore(t *testing.T) {
	runGuide(t, "restore.md", mounted+`make_archive; mkdir -p $M/home/kim/thesis
		printf '%s\n' '\documentclass{book}' >$M/home/kim/thesis/main.tex
		echo 'A first idea.' >$M/home/kim/notes; chown -R kim: $M/home/kim; A run --now $M
		echo 'A much better idea.' >$M/home/kim/notes; A run --now $M; A dump $M`,
		Cue{Command: "ls /mnt/past", Ignore: `(?m)^\d{4}.*\n`},
		Cue{Command: "rm -r", Before: "umount /mnt/past"},
		Cue{Command: "undelete --at", Before: `versions=$(A versions $M/home/kim/notes); time=${versions%% *}`},
		Cue{Command: "restore", Before: `A run --now $M; A dump $M; scoutfs umount $M; scoutfs check META DATA
			rm META DATA; make_volume; mount_volume`},
	)
}

func TestGuideDestinations(t *testing.T) {
	runGuide(t, "destinations.md", mounted,
		Cue{Command: "drill", Before: `cp archive.key /mnt/stick; make_projects; A run --now $M; A dump $M`},
		Cue{Command: "repack", AnyNumber: true},
	)
}

func TestGuideMonitoring(t *testing.T) {
	runGuide(t, "monitoring.md", mounted+"make_archive",
		Cue{Command: "health", Until: `WARNING: archive_no_agent\n`, Exit: 1},
		Cue{Command: "health /mnt", Until: "OK"},
		Cue{Command: "mounts", Until: "ms .*none", AnyNumber: true, Ignore: `leader 0 +\S+`},
		Cue{Command: "top", Until: `\nkim `, AnyNumber: true, Ignore: `(?m)^(root|\(kernel\)) .*\n`, Before: `stop; make_projects
			setpriv --reuid kim --regid kim --clear-groups sh -c \
				"while dd if=$M/projects/2019/run1.nc of=/dev/null bs=1M iflag=direct status=none; do :; done" &`},
	)
}

func TestGuideMounts(t *testing.T) {
	const harmJob = `
		setsid bash -c 'exec 3>$0/lock; flock 3; sleep 60 & echo $$ >locked; wait' $M &>/dev/null &
		soon "[0-9]" cat locked
		daemon=$(jq .pid /run/scoutfs/mounts/*.json); kill -9 $daemon; soon "No such" ls /proc/$daemon
		scoutfs mount -o metadev_path=META,quorum_slot_nr=0 DATA $M`
	runGuide(t, "mounts.md", "truncate -s 64G META; truncate -s 100G DATA",
		Cue{Command: "lost-jobs", Before: harmJob, AnyNumber: true, Ignore: "rsync|sleep"},
		Cue{Command: "health", Before: "scoutfs lost-jobs -p $M --resume $(cat locked)", Until: "OK"},
		Cue{Command: "quorum-status", Until: "up with 1 mount"})
}

func TestGuideSpace(t *testing.T) {
	runGuide(t, "space.md", mounted+`mkdir $M/physics; data 30M $M/physics/run1.nc; sync $M`,
		Cue{Command: "scoutfs df", AnyNumber: true},
		Cue{Command: "resize-devices", Before: "truncate -s 200G DATA"},
	)
}

func TestGuideRepair(t *testing.T) {
	runGuide(t, "repair.md", mounted+"make_projects; sync $M",
		Cue{Command: "check META", Exit: 4, Before: `scoutfs umount $M
			dd if=/dev/zero of=META bs=4K seek=16 count=1 conv=notrunc`},
		Cue{Command: "check --repair META", Exit: 4, AnyNumber: true},
		Cue{Command: "--yes", AnyNumber: true},
	)
}

func TestGuideQuery(t *testing.T) {
	runGuide(t, "query.md", mounted+"make_archive; make_projects; A run --now $M; A release $M/projects/2019/run2.nc")
}

func TestGuideTrees(t *testing.T) {
	runGuide(t, "trees.md", mounted+"mkdir /mnt/data/run17; touch /mnt/data/run17/{log,results,work.tmp}")
}

func TestGuideSecurity(t *testing.T) {
	runGuide(t, "security.md", mounted+"make_archive; mkdir $M/run17; echo 42 >$M/run17/results",
		Cue{Command: "rm /mnt", Exit: 1})
}

func TestGuideFencing(t *testing.T) {
	runGuide(t, "fencing.md", mounted+`mkdir second
		scoutfs mount -f -o metadev_path=META DATA second 2>second.log & daemon=$!
		soon fuse findmnt second; touch second/file; sync second
		kill -KILL $daemon; wait $daemon || true; umount -l second
		rm $M/file; soon exited scoutfs fence --history`)
}

// TestGuideNFSHealth gives health the files of a server. TestNFSGuide follows the rest of the page.
func TestGuideNFSHealth(t *testing.T) {
	runGuide(t, "nfs.md", `make_volume; mount_volume ,export; mkdir $M/share
		mkdir -p lib/{nfs,scoutfs}; mount --bind /var/lib/scoutfs lib/scoutfs; mount --rbind lib /var/lib
		echo 0 >leases; mount --bind leases /proc/sys/fs/leases-enable
		printf '%s\t%s\n' $M/share '192.168.1.0/24(rw,async,fsid=1,mountpoint=/mnt/archive)' >/var/lib/nfs/etab`,
		Cue{Command: "health", Until: `WARNING: nfs_unsafe\n`, Exit: 1, Ignore: `(?m)^warning .*INET_DIAG.*\n.*\n?`})
}

// TestGuideSMBHealth gives health the file of a server. TestSMBGuide follows the rest of the page.
func TestGuideSMBHealth(t *testing.T) {
	runGuide(t, "smb.md", mounted+`mkdir $M/share samba; mount --bind samba /etc/samba
		printf '%s\n' '[archive]' "path = $M/share" 'read only = no' 'strict sync = no' >/etc/samba/smb.conf`,
		Cue{Command: "health", Until: `WARNING: smb_unsafe\n`, Exit: 1})
}

// TestGuideS3 asks for a recall as the gateway does. TestSMBGuide follows the rest of the page.
func TestGuideS3(t *testing.T) {
	runGuide(t, "s3.md", mounted+`make_archive; object=$M/buckets/photos/coast.tiff
		mkdir -p ${object%/*}; data 12M $object; A run --now $M; A release $object
		setfattr -n scoutfs.hide.sam_flags -v 1 $object; sync $M
		agent; soon gateway A log $M; stop`)
}
