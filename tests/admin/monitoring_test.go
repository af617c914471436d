// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
)

// TestHealth: the command answers while a daemon is stopped and after its death, there and on the
// other mounts.
func TestHealth(t *testing.T) {
	nodes := NewCluster(t, 3)
	s := AskQuorum(t, nodes[0].Mnt)
	if s.Leader() < 0 {
		t.Fatal("no leader")
	}
	victim, other := nodes[(s.Leader()+1)%3], nodes[(s.Leader()+2)%3]
	AwaitText(t, other.OutputOf("health"), `\ASCOUTFS OK: .*\nexit <nil>`)
	AwaitText(t, other.OutputOf("mounts"), `\* .* member .*ms`, ` leader .*ms`, `\A(.*\n){4}exit <nil>`)

	pid := victim.PID()
	NoError(t, "stop", syscall.Kill(pid, syscall.SIGSTOP))
	defer func() {
		if victim.PID() == pid {
			_ = syscall.Kill(pid, syscall.SIGCONT)
		}
	}()
	hung := make(chan string, 1)
	go func() { hung <- victim.OutputOf("health", "--json")() }()
	AwaitText(t, other.OutputOf("mounts"), ` member \d +unknown .* no answer`, ` leader .*ms`)
	AwaitText(t, other.OutputOf("health"), `^warning member_unresponsive .*\n  run: scoutfs quorum-status`, `exit 1`)
	if out := <-hung; !strings.Contains(out, `"code":"daemon_unresponsive"`) ||
		!strings.Contains(out, fmt.Sprint("kill -CONT ", pid)) ||
		!strings.HasSuffix(out, "exit 2") {
		t.Errorf("stopped daemon: %s", out)
	}

	if victim.PID() == pid { // on a slow machine the leader has fenced it
		victim.Kill()
	}
	for _, v := range []*Volume{victim, other} {
		AwaitText(t, v.OutputOf("health"), `\ASCOUTFS CRITICAL: dead_mount`,
			`run: scoutfs umount `+victim.Mnt+`$`, `exit 2`)
	}
	victim.Mount()
	AwaitText(t, other.OutputOf("health"), `\ASCOUTFS OK`)
	AwaitText(t, (&Volume{T: t, Run: other.Run, Mnt: t.TempDir()}).OutputOf("health"),
		`\ASCOUTFS UNKNOWN: .* is not in a mounted`, `exit 3`)
}

// TestHealthOfOtherHosts: each host reports a dead mount that no agent fences, also before there is
// a fence request.
func TestHealthOfOtherHosts(t *testing.T) {
	nodes := Separate(t, NewCluster(t, 3)).Nodes
	defer EndAll(nodes) // before the directories of the hosts are removed
	s := AskQuorum(t, nodes[0].Meta)
	leader := s.Leader()
	if leader < 0 {
		t.Fatal("no leader")
	}
	victim, other := nodes[(leader+1)%3], nodes[(leader+2)%3]
	// the only mount of its host
	AwaitText(t, func() string { return other.Must("mounts", "--run-dir", other.Run) }, `\A.*\n(.*ms.*\n?){3}\z`)
	rid := regexp.MustCompile(`(\w{16})\*`).FindStringSubmatch(victim.OutputOf("mounts")())[1]
	victim.Kill()
	for _, v := range []*Volume{nodes[leader], other} {
		AwaitText(t, v.OutputOf("health"), `^critical fence_waiting .*mount `+rid, `exit 2`)
	}
	AwaitText(t, other.OutputOf("mounts"), `^`+rid+` .* disconnected`)
	other.Must("fence", "--confirm", "--registry-dir", nodes[leader].Run, rid)
	victim.Mount()
	AwaitText(t, other.OutputOf("health"), `\ASCOUTFS OK`)
}

// TestMetricsAndTop: a mount whose port is taken works, and serves its metrics as soon as the port
// is free, also after an upgrade. The counts of verifications outlast the commands and the daemon.
func TestMetricsAndTop(t *testing.T) {
	taken, err := net.Listen("tcp4", "127.0.0.1:0")
	NoError(t, "listen", err)
	defer taken.Close()
	v := NewVolume(t)
	v.Options = "metrics_addr=" + taken.Addr().String()
	NewArchiver(v.Mount()).Do("dd if=/dev/zero of=f bs=64k count=16 oflag=direct conv=fsync status=none")
	AwaitText(t, v.Log, "cannot serve metrics")
	taken.Close()

	load := exec.Command("sh",
		"-c", "while :; do dd if=f of=/dev/null bs=4k iflag=direct status=none; sleep 0.05; done")
	load.Dir, load.SysProcAttr = v.Mnt, &syscall.SysProcAttr{Setpgid: true}
	NoError(t, "start", load.Start())
	defer func() {
		_ = syscall.Kill(-load.Process.Pid, syscall.SIGKILL)
		_ = load.Wait()
	}()
	AwaitText(t, v.OutputOf("top", "-n1", "-d0.3"), `^read +[1-9][\d.]* +[\d.]+[KM]iB +0B +\d`)
	AwaitText(t, v.OutputOf("top", "-n1", "-d0.3", "--by=program", "--json"),
		`"name":"root/dd","requests_per_sec":[\d.]+,"read_bytes_per_sec":[1-9]`)

	scrape := func() string {
		resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: Limit}).Get(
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
	AwaitText(t, scrape, `^scoutfs_health_status\S+ 1$`, noAgent, `^scoutfs_written_bytes_total\S+ 1\.0\d+e\+06$`,
		`^scoutfs_commit_duration_seconds_count\S+ [1-9]`,
		`^scoutfs_lock_wait_seconds_count\S+ [1-9]`, `^scoutfs_archive_agents\S+ 0$`,
		`^scoutfs_archive_policy_valid\S+ 1$`, verified("copy1", "damaged", 0))

	Archiver{Volume: v}.Do(`A run --once .; damage copy1 f; refuses '^error: ' A verify .`)
	v.Must("upgrade", v.Mnt)
	AwaitText(t, scrape, `^scoutfs_health_status\S+ 2$`, `^scoutfs_health_detail\{code="archive_damaged"\S+ 1$`,
		`^scoutfs_read_bytes_total\S+ [1-9]`,
		verified("copy1", "ok", 1), verified("copy1", "damaged", 1), verified("copy2", "ok", 2),
		verified("copy2", "damaged", 0))

	// Root sees the name of the file, and the daemon tells all users the rest.
	AwaitText(t, v.OutputOf("health"), `^critical archive_damaged .*/f"\)$`, `^warning archive_no_agent `, `exit 2`)
	public := func() string { return v.Sh("cat " + v.Run + "/sysfs/*/archive_health.json") }
	AwaitText(t, public, `\A\{"has_archive":true,"faults":\[\{"code":"archive_no_agent","message":"[^"]*"\},`+
		`\{"code":"archive_damaged","message":"[^"]*"\}\],`+
		`"notices":\[\{"code":"archive_copies_together","message":"[^"/]*"\}\]\}$`)
	defer Archiver{Volume: v}.Agent()()
	AwaitText(t, v.OutputOf("health"), `\ASCOUTFS OK`)
}
