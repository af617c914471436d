// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// inUsersClone runs a script as root in a copy of the project, which a user owns and has built.
// There is no Go. The function "user" runs a command as that user, who can make $prefix.
func inUsersClone(t *testing.T, script string) {
	t.Helper()
	out, err := BashIn("..", `
home=`+OpenDir(t)+`
prefix=$home/prefix
mkdir "$home/a clone"
cp -r Makefile go.* *.md LICENSE cmd doc packaging scripts "$home/a clone"
cd "$home/a clone"
find . -exec touch -d '-2 hours' {} +
install -D `+Bin+` bin/scoutfs
touch -d '-1 hour' bin/scoutfs
chown -R 1000:1000 $home
user() { setpriv --reuid 1000 --regid 1000 --clear-groups "$@"; }
unset MAKEFLAGS
export GO=no-such-go`+script)
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestMakeUnderSudo runs make itself as root, without Go in the PATH.
func TestMakeUnderSudo(t *testing.T) {
	inUsersClone(t, `
make install DESTDIR=$prefix
cmp bin/scoutfs $prefix/usr/local/sbin/scoutfs
says '^100000 ' make up
says 'is the new leader' make cluster
user touch scratch/mine

touch cmd/scoutfs/VERSION
for target in up cluster install; do
  refuses 'older than cmd/scoutfs/VERSION.*make build without sudo' make $target DESTDIR=$prefix
done
says 'older than' make down
lacks "$home" cat /proc/mounts
for volume in volume cluster; do bin/scoutfs check scratch/$volume/{meta,data}; done

touch -r go.mod cmd/scoutfs/VERSION
rm cmd/scoutfs/root.go
refuses 'older than cmd/scoutfs,' make up
rm bin/scoutfs
refuses 'not built yet' make up`)
}

// withSudo begins a script for [inUsersClone]. The function "allow" gives the user a rule for the
// host's sudo, which holds only in the namespace of the test.
const withSudo = `
etc=$(mktemp -d)
printf '%s\n' root:x:0:0::/root:/bin/sh user:x:1000:1000::/:/bin/sh >$etc/passwd
install -m 440 /dev/null $etc/sudoers
for file in passwd sudoers; do mount --bind $etc/$file /etc/$file; done
allow() {
  echo 'Defaults env_reset, secure_path="/usr/sbin:/usr/bin:/sbin:/bin"' >/etc/sudoers
  echo 'Defaults !fqdn, !syslog, !pam_acct_mgmt, !pam_session, !pam_setcred, !authenticate' >>/etc/sudoers
  echo "user ALL=$1" >>/etc/sudoers
}`

func needSudo(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("sudo"); err != nil {
		testenv.Missing(t, "needs the package sudo")
	}
}

// TestMakeAsUser follows the README in a clone that is not built yet. A script stands in for Go.
func TestMakeAsUser(t *testing.T) {
	needSudo(t)
	inUsersClone(t, withSudo+`
allow ALL
rm -r bin
export GO=$home/go
printf '%s\n' '#!/bin/sh' '[ $1 != build ] || install -D `+Bin+` bin/scoutfs' >$GO
chmod 755 $GO
lacks sudo user make down
test ! -e bin

out=$(user make up 2>&1)
has 'Only root can mount a volume, so sudo now runs scripts/trial/up.*Created scoutfs' "${out//$'\n'/ }"
has '^100000 ' "$out"
has '^  sudo bin/scoutfs health' "$out"
test -z "$(find . -path './scratch/*' -prune -o ! -uid 1000 -print)"
says 'is the new leader' user make cluster
out=$(user make down 2>&1)
has 'Only root can stop the agent.*scripts/trial/up down' "$out"
has 'Only root can unmount the cluster.*scripts/trial/cluster down' "$out"
lacks "$home" cat /proc/mounts
lacks sudo user make down
for volume in volume cluster; do bin/scoutfs check scratch/$volume/{meta,data}; done

mv bin/scoutfs $home/program
settings=(PROGRAM=$home/program "VOLUME=$home/a volume" "MNT=$home/a mount" CLUSTER=$home/nodes)
says "^100000 $home/a mount/" user make up "${settings[@]}"
test -e "$home/a volume/meta"
says "cat $home/nodes/node1/" user make cluster "${settings[@]}"
user make down "${settings[@]}"
lacks "$home" cat /proc/mounts`)
}

// A user learns why a trial cannot run, and sudo is not blamed for a trial that fails.
func TestMakeWithoutSudo(t *testing.T) {
	needSudo(t)
	inUsersClone(t, withSudo+`
mkdir $home/programs
ln -s -t $home/programs $(type -P bash dirname env find id make)
allow /bin/true
for target in up cluster; do
  refuses "^Only root can mount a volume, and sudo is not installed: run make $target as root$" \
    user env PATH=$home/programs make $target
  refuses "^sudo has refused to run scripts/trial/$target: run make $target as root" user make $target
done
test ! -e scratch

allow ALL
refuses 'Error 2' user make up PROGRAM=/bin/false
lacks refused user sh -c 'make up PROGRAM=/bin/false || true'`)
}

// Root builds in a user's repository, which git refuses to read, and leaves bin/ to that user.
func TestBuildInUsersClone(t *testing.T) {
	AllowGoCache(t)
	inUsersClone(t, `
rm -r bin cmd/*
mkdir cmd/scoutfs
echo 'package main; func main() { println("built") }' >cmd/scoutfs/main.go
printf 'module scoutfs\ngo 1.27\n' >go.mod
user env HOME=$home git init -q
GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 make program GO=go
says built bin/scoutfs
test "$(stat -c %u bin bin/scoutfs | uniq)" = 1000`)
}

// TestMakeCluster runs `make cluster` twice in a row, and both it and `make down` after the
// majority was killed. The tutorial shows the first run.
func TestMakeCluster(t *testing.T) {
	dir := OpenDir(t)
	var nodes []*Volume
	for slot := range 3 {
		mnt := fmt.Sprint(dir, "/node", slot)
		nodes = append(nodes, &Volume{T: t, Meta: dir + "/meta", Data: dir + "/data", Mnt: mnt, Run: RunDir})
	}
	nodes[0].Peers = nodes[1:]
	t.Cleanup(nodes[0].Cleanup)
	run := func(target string) string {
		t.Helper()
		out, err := Command(Limit, "make", "-sC", "..", target,
			"PROGRAM="+Bin, "CLUSTER="+dir, "VOLUME="+dir, "MNT="+dir)
		if err != nil {
			t.Fatalf("make %s: %v\n%s", target, err, out)
		}
		return out
	}
	story := regexp.MustCompile(`(?s)node1/greeting\nhello from node0\n.*"path":"greeting".*` +
		`The leader, node(\d), is killed.*waited \d+ ms, and node(\d) is the new leader.*` +
		`\nhello from node0\nnode\d leads\nnode\d goes on\nnode\d goes on\n`)
	expectStory := func(out string) {
		t.Helper()
		if leaders := story.FindStringSubmatch(out); leaders == nil || leaders[1] == leaders[2] {
			t.Fatalf("this shows no shared file and no new leader:\n%s", out)
		}
	}
	page, err := os.ReadFile("../doc/start/tutorial.md")
	NoError(t, "read", err)
	expectStory(string(page))
	expectStory(run("cluster"))
	for range 2 {
		expectStory(run("cluster"))
		for _, v := range nodes {
			v.Sh("says hello cat greeting")
		}
		nodes[0].Kill()
		nodes[2].Kill()
	}
	run("down")
	run("down")
	for _, v := range nodes {
		if left, err := os.ReadDir(v.Mnt); err != nil || len(left) > 0 || v.PID() != 0 {
			t.Errorf("%s is still mounted after make down: %v", v.Mnt, err)
		}
	}
}

// TestMakeUp runs `make up` twice in a row, after a crash and after `make down`. Each run must
// recall the file, and `make down` must leave no agent.
func TestMakeUp(t *testing.T) {
	dir := OpenDir(t)
	v := &Volume{T: t, Meta: dir + "/meta", Data: dir + "/data", Mnt: dir + "/mnt", Run: RunDir}
	t.Cleanup(v.Cleanup)
	run := func(target string, agents int) string {
		t.Helper()
		out, err := Command(Limit, "env", "PROGRAM="+Bin,
			"make", "-sC", "..", target, "VOLUME="+dir, "MNT="+v.Mnt, "CLUSTER="+dir)
		if err != nil {
			t.Fatalf("make %s: %v\n%s", target, err, out)
		}
		if n := agentsOf(v.Mnt); n != agents {
			t.Fatalf("%d agents run after make %s, want %d", n, target, agents)
		}
		return out
	}
	recalled := regexp.MustCompile(`(?s)\nreleased +\S+ +copy1 .*\n100000 .*\nreleasable +\S+ +copy1 `)
	up := func() {
		t.Helper()
		if out := run("up", 1); !recalled.MatchString(out) {
			t.Fatalf("make up shows no release and recall:\n%s", out)
		}
	}
	up()
	up()
	run("down", 0)
	up()
	v.Kill()
	up()
	run("down", 0)
	if v.PID() != 0 {
		t.Error("the daemon runs after make down")
	}

	NoError(t, "hide", syscall.Mount("/dev/null", "/dev/loop-control", "", syscall.MS_BIND, ""))
	if out := run("up", 1); !recalled.MatchString(out) || !strings.Contains(out, "gets the option durable=fsync") {
		t.Errorf("make up without loop devices:\n%s", out)
	}
	run("down", 0)
}

// agentsOf counts the processes that run an archive agent for a mount point.
func agentsOf(mnt string) (n int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		if args, _ := os.ReadFile(file); strings.HasSuffix(string(args), "\x00archive\x00run\x00"+mnt+"\x00") {
			n++
		}
	}
	return n
}
