// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

// awaitText repeats get until its text has all patterns.
func awaitText(t *testing.T, get func() string, patterns ...string) {
	t.Helper()
	var text string
	var missing int
	if !testenv.Until(time.Minute, func() bool {
		text = get()
		lacks := func(p string) bool { return !regexp.MustCompile("(?m)" + p).MatchString(text) }
		missing = slices.IndexFunc(patterns, lacks)
		return missing < 0
	}) {
		t.Fatalf("no %q in:\n%s", patterns[missing], text)
	}
}

// outputOf returns a function that runs a command on the mount, and ends its output with the exit
// code.
func (v *volume) outputOf(args ...string) func() string {
	return func() string {
		out, err := v.scoutfs(append(args, "--run-dir", v.run, "-p", v.mnt)...)
		if exit := new(exec.ExitError); errors.As(err, &exit) {
			return fmt.Sprint(out, "exit ", exit.ExitCode())
		}
		return fmt.Sprint(out, "exit ", err)
	}
}

// TestHealth: the command answers while a daemon is stopped and after its death, there and on the
// other mounts.
func TestHealth(t *testing.T) {
	nodes := newCluster(t, 3)
	s := askQuorum(t, nodes[0].mnt)
	if s.leader() < 0 {
		t.Fatal("no leader")
	}
	victim, other := nodes[(s.leader()+1)%3], nodes[(s.leader()+2)%3]
	awaitText(t, other.outputOf("health"), `\ASCOUTFS OK: .*\nexit <nil>`)
	awaitText(t, other.outputOf("mounts"), `\* .* member .*ms`, ` leader .*ms`, `\A(.*\n){4}exit <nil>`)

	pid := victim.pid()
	noError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
	defer func() {
		if victim.pid() == pid {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}()
	hung := make(chan string, 1)
	go func() { hung <- victim.outputOf("health", "--json")() }()
	awaitText(t, other.outputOf("mounts"), ` member \d +unknown .* no answer`, ` leader .*ms`)
	awaitText(t, other.outputOf("health"), `^warning member_unresponsive .*\n  run: scoutfs quorum-status`, `exit 1`)
	if out := <-hung; !strings.Contains(out, `"code":"daemon_unresponsive"`) ||
		!strings.Contains(out, fmt.Sprint("kill -CONT ", pid)) ||
		!strings.HasSuffix(out, "exit 2") {
		t.Errorf("stopped daemon: %s", out)
	}

	if victim.pid() == pid { // on a slow machine the leader has fenced it
		victim.kill()
	}
	for _, v := range []*volume{victim, other} {
		awaitText(t, v.outputOf("health"), `\ASCOUTFS CRITICAL: dead_mount`,
			`run: scoutfs umount `+victim.mnt+`$`, `exit 2`)
	}
	victim.mount()
	awaitText(t, other.outputOf("health"), `\ASCOUTFS OK`)
	awaitText(t, (&volume{t: t, run: other.run, mnt: t.TempDir()}).outputOf("health"),
		`\ASCOUTFS UNKNOWN: .* is not in a mounted`, `exit 3`)
}

// TestHealthOfOtherHosts: each host reports a dead mount that no agent fences, also before there is
// a fence request.
func TestHealthOfOtherHosts(t *testing.T) {
	nodes := separate(t, newCluster(t, 3)).nodes
	defer endAll(nodes) // before the directories of the hosts are removed
	s := askQuorum(t, nodes[0].meta)
	leader := s.leader()
	if leader < 0 {
		t.Fatal("no leader")
	}
	victim, other := nodes[(leader+1)%3], nodes[(leader+2)%3]
	// the only mount of its host
	awaitText(t, func() string { return other.must("mounts", "--run-dir", other.run) }, `\A.*\n(.*ms.*\n?){3}\z`)
	rid := regexp.MustCompile(`(\w{16})\*`).FindStringSubmatch(victim.outputOf("mounts")())[1]
	victim.kill()
	for _, v := range []*volume{nodes[leader], other} {
		awaitText(t, v.outputOf("health"), `^critical fence_waiting .*mount `+rid, `exit 2`)
	}
	awaitText(t, other.outputOf("mounts"), `^`+rid+` .* disconnected`)
	other.must("fence", "--confirm", "--registry-dir", nodes[leader].run, rid)
	victim.mount()
	awaitText(t, other.outputOf("health"), `\ASCOUTFS OK`)
}

// TestMetricsAndTop: a mount whose port is taken works, and serves its metrics as soon as the port
// is free, also after an upgrade. The counts of verifications outlast the commands and the daemon.
func TestMetricsAndTop(t *testing.T) {
	taken, err := net.Listen("tcp4", "127.0.0.1:0")
	noError(t, "listen", err)
	defer taken.Close()
	v := newVolume(t)
	v.options = "metrics_addr=" + taken.Addr().String()
	newArchiver(v.mount()).do("dd if=/dev/zero of=f bs=64k count=16 oflag=direct conv=fsync status=none")
	awaitText(t, v.log, "cannot serve metrics")
	taken.Close()

	load := exec.Command("sh",
		"-c", "while :; do dd if=f of=/dev/null bs=4k iflag=direct status=none; sleep 0.05; done")
	load.Dir, load.SysProcAttr = v.mnt, &syscall.SysProcAttr{Setpgid: true}
	noError(t, "start", load.Start())
	defer func() {
		_ = syscall.Kill(-load.Process.Pid, syscall.SIGKILL)
		_ = load.Wait()
	}()
	awaitText(t, v.outputOf("top", "-n1", "-d0.3"), `^read +[1-9][\d.]* +[\d.]+[KM]B +0.00B +\d`)
	awaitText(t, v.outputOf("top", "-n1", "-d0.3", "--by=program", "--json"),
		`"name":"root/dd","requests_per_sec":[\d.]+,"read_bytes_per_sec":[1-9]`)

	scrape := func() string {
		resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: limit}).Get(
			"http://" + taken.Addr().String() + "/metrics")
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		b, _ := io.ReadAll(resp.Body)
		return string(b)
	}
	verified := func(destination, result string, copies int) string {
		return fmt.Sprintf(`^scoutfs_archive_copies_verified_total\{destination=%q,fsid="\w+",result=%q\} %d$`,
			destination, result, copies)
	}
	const noAgent = `^scoutfs_health_detail\{code="archive_no_agent"\S+ 1$`
	awaitText(t, scrape, `^scoutfs_health_status\S+ 1$`, noAgent, `^scoutfs_written_bytes_total\S+ 1\.0\d+e\+06$`,
		`^scoutfs_commit_duration_seconds_count\S+ [1-9]`,
		`^scoutfs_lock_wait_seconds_count\S+ [1-9]`, `^scoutfs_archive_agents\S+ 0$`,
		`^scoutfs_archive_policy_valid\S+ 1$`, verified("copy1", "damaged", 0))

	archiver{v}.do(`A run --once .; damage copy1 f; refuses '1 failure' A verify .`)
	v.must("upgrade", v.mnt)
	awaitText(t, scrape, `^scoutfs_health_status\S+ 2$`, `^scoutfs_health_detail\{code="archive_damaged"\S+ 1$`,
		`^scoutfs_read_bytes_total\S+ [1-9]`,
		verified("copy1", "ok", 1), verified("copy1", "damaged", 1), verified("copy2", "ok", 2),
		verified("copy2", "damaged", 0))

	// Root sees the name of the file, and the daemon tells all users the rest.
	awaitText(t, v.outputOf("health"), `^critical archive_damaged .*/f"\)$`, `^warning archive_no_agent `, `exit 2`)
	public := func() string { return v.sh("cat " + v.run + "/sysfs/*/archive_health.json") }
	awaitText(t, public, `\A\{"has_archive":true,"faults":\[\{"code":"archive_no_agent","message":"[^"]*"\},`+
		`\{"code":"archive_damaged","message":"[^"]*"\}\],`+
		`"notices":\[\{"code":"archive_copies_together","message":"[^"/]*"\}\]\}$`)
	defer archiver{v}.agent()()
	awaitText(t, v.outputOf("health"), `\ASCOUTFS OK`)
}
