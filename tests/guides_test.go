// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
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
func runGuide(t *testing.T, name, first string, cues ...cue) {
	dir := openDir(t)
	t.Cleanup((&volume{t: t, mnt: "/mnt/archive", run: runDir}).end)
	runtime.LockOSThread() // the shell inherits the namespace of this thread, which ends with the test
	noError(t, "unshare", unix.Unshare(unix.CLONE_NEWUTS))
	noError(t, "name the host", unix.Sethostname([]byte("node1")))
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
	transcript{
		page: filepath.Join("../doc/guide", name), first: guideShorthands + host + first, cues: cues,
		last: "cd " + dir + `; stop; if mountpoint -q $M; then scoutfs umount $M; fi; scoutfs check META DATA`,
	}.run(t)
}

func TestGuideArchive(t *testing.T) {
	runGuide(t, "archive.md", mounted,
		cue{command: "archive status", until: `\npending +1 file.*\nqueue `, anyNumber: true, ignore: `inodes?`, before: `
			sed -i 's/^copies = /fixity = "sha256"\n&/' $policy
			make_projects; A run --now $M; A dump $M; A release $M/projects/2019/run1.nc
			data 300K $M/projects/report.pdf; sync $M; agent`},
		cue{command: "run --now", before: "stop"},
		cue{command: "ls -lh", ignore: `\w{3} [ \d]\d \d\d:\d\d`},
		cue{command: "repack --dry-run", anyNumber: true, before: `
			sed -i 's/^keep_deleted = .*/keep_deleted = "0"/' $policy
			rm $M/projects/report.pdf; A run --now $M`},
		cue{command: "repack", anyNumber: true},
	)
}

func TestGuideActivity(t *testing.T) {
	runGuide(t, "activity.md", mounted+`make_archive; data 60M $M/ocean.nc; chown kim: $M/ocean.nc
		A run --now $M; A release $M/ocean.nc`,
		cue{command: "top", until: `1 transfer, 1 waiting.*B +[0-9ms]+s\n.*rate limit`, anyNumber: true, before: `
			printf '%s\n' '[limits]' 'copy1 = { read = "500K" }' >>$policy
			A run --now $M; agent
			setpriv --reuid kim --regid kim --clear-groups scoutfs archive stage $M/ocean.nc >/dev/null 2>&1 & stage=$!`},
		cue{command: "--since", before: `sed -i '$d' $policy; wait $stage; stop`},
	)
}

func TestGuideRestore(t *testing.T) {
	runGuide(t, "restore.md", mounted+`make_archive; mkdir -p $M/home/kim/thesis
		printf '%s\n' '\documentclass{book}' >$M/home/kim/thesis/main.tex
		echo 'A first idea.' >$M/home/kim/notes; chown -R kim: $M/home/kim; A run --now $M
		echo 'A much better idea.' >$M/home/kim/notes; A run --now $M; A dump $M`,
		cue{command: "ls /mnt/past", ignore: `(?m)^\d{4}.*\n`},
		cue{command: "rm -r", before: "umount /mnt/past"},
		cue{command: "undelete --at", before: `versions=$(A versions $M/home/kim/notes); time=${versions%% *}`},
		cue{command: "restore", before: `A run --now $M; A dump $M; scoutfs umount $M; scoutfs check META DATA
			rm META DATA; make_volume; mount_volume`},
	)
}

func TestGuideDestinations(t *testing.T) {
	runGuide(t, "destinations.md", mounted,
		cue{command: "drill", before: `cp archive.key /mnt/stick; make_projects; A run --now $M; A dump $M`},
		cue{command: "repack", anyNumber: true},
	)
}

func TestGuideMonitoring(t *testing.T) {
	runGuide(t, "monitoring.md", mounted+"make_archive",
		cue{command: "health", until: `WARNING: archive_no_agent\n`, exit: 1},
		cue{command: "health /mnt", until: "OK"},
		cue{command: "mounts", until: "ms .*none", anyNumber: true, ignore: `leader 0 +\S+`},
		cue{command: "top", until: `\nkim `, anyNumber: true, ignore: `(?m)^(root|\(kernel\)) .*\n`, before: `stop; make_projects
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
		cue{command: "lost-jobs", before: harmJob, anyNumber: true, ignore: "rsync|sleep"},
		cue{command: "health", before: "scoutfs lost-jobs -p $M --resume $(cat locked)", until: "OK"},
		cue{command: "quorum-status", until: "up with 1 mount"})
}

func TestGuideSpace(t *testing.T) {
	runGuide(t, "space.md", mounted+`mkdir $M/physics; data 30M $M/physics/run1.nc; sync $M`,
		cue{command: "scoutfs df", anyNumber: true},
		cue{command: "resize-devices", before: "truncate -s 200G DATA"},
	)
}

func TestGuideRepair(t *testing.T) {
	runGuide(t, "repair.md", mounted+"make_projects; sync $M",
		cue{command: "check META", exit: 4, before: `scoutfs umount $M
			dd if=/dev/zero of=META bs=4K seek=16 count=1 conv=notrunc`},
		cue{command: "check --repair META", exit: 4, anyNumber: true},
		cue{command: "--yes", anyNumber: true},
	)
}

func TestGuideQuery(t *testing.T) {
	runGuide(t, "query.md", mounted+"make_archive; make_projects; A run --now $M; A release $M/projects/2019/run2.nc")
}

func TestGuideTrees(t *testing.T) {
	runGuide(t, "trees.md", mounted+"mkdir /mnt/data/run17; touch /mnt/data/run17/{log,results,work.tmp}")
}

func TestGuideSecurity(t *testing.T) {
	runGuide(t, "security.md", mounted+"mkdir $M/run17; echo 42 >$M/run17/results", cue{command: "rm /mnt", exit: 1})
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
		cue{command: "health", until: `WARNING: nfs_unsafe\n`, exit: 1, ignore: `(?m)^warning .*INET_DIAG.*\n.*\n?`})
}

// TestGuideSMBHealth gives health the file of a server. TestSMBGuide follows the rest of the page.
func TestGuideSMBHealth(t *testing.T) {
	runGuide(t, "smb.md", mounted+`mkdir $M/share samba; mount --bind samba /etc/samba
		printf '%s\n' '[archive]' "path = $M/share" 'read only = no' 'strict sync = no' >/etc/samba/smb.conf`,
		cue{command: "health", until: `WARNING: smb_unsafe\n`, exit: 1})
}

// TestGuideS3 asks for a recall as the gateway does. TestSMBGuide follows the rest of the page.
func TestGuideS3(t *testing.T) {
	runGuide(t, "s3.md", mounted+`make_archive; object=$M/buckets/photos/coast.tiff
		mkdir -p ${object%/*}; data 12M $object; A run --now $M; A release $object
		setfattr -n scoutfs.hide.sam_flags -v 1 $object; sync $M
		agent; soon gateway A log $M; stop`)
}
