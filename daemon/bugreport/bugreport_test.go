// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bugreport

import (
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
)

const plantedLog = `time=2027-01-01T01:26:46.725Z level=WARN msg="the policy has a mistake: see SECRET in line 3" term=7
level=ERROR msg=unmounted path="/mnt/a NAME" ino=12 err="open /mnt/NAME2: no such file or directory"
level=ERROR msg=unmounted name=NAME xattr=user.SECRET token=SECRET key=SECRET agent="[/bin/off -P SECRET]"
level=ERROR msg=unmounted path="/mnt/x\" id=NAME \nlevel=INFO msg=x id=NAME" daemon="archive /mnt/NAME"
level=ERROR msg=unmounted name=s3://u:SECRET@h/b destination=s3://u:SECRET@h err="GET https://h/?sig=SECRET"
level=ERROR msg=unmounted reason="rclone /mnt/NAME --pass SECRET: exit status 1: SECRET"
2027-01-01T01:26:46.725+0000 h1 scoutfs-fenced[12]: + ipmitool -P SECRET id=SECRET
2027-01-01T01:26:46.725+0000 h1 scoutfs-fenced[12]: level=INFO msg="the mount is fenced" ip=192.0.2.1
error: a: other-NAME3: a copy is damaged (kept NAME4): input/output error
2 failures, the first: NAME5: it is lost
level=INFO msg="changed the quorum slots" version=2 slot=1 added=true
time=2027-01-01T01:26:46.725Z output="password=SECRET"
SECRET
	NAME.go:12
panic: bad name NAME
goroutine 7 gp=0xc000 m=0 mp=0x1 [chan receive, 3 minutes]:
scoutfs/rpc.(*Conn).seal({0x5ec4e7, 0x1?}, ...)
	scoutfs/rpc/conn.go:12 +0x1f fp=0xc0 sp=0xc1 pc=0x2
login(SECRET)
`

func TestLogsAreFiltered(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("SCOUTFS_LOG_FILE", dir+"/all.log")
	t.Setenv("PATH", dir)
	plant := strings.NewReplacer("SECRET", "hunter2", "NAME", "salaries").Replace
	log := plant(plantedLog) + string(debug.Stack())
	long := strings.Repeat("x", logMax) + "\n" + log + plant(`level=INFO msg=x path="/mnt/cut id=NAME`)
	if err := os.WriteFile(dir+"/all.log", []byte(long), 0o600); err != nil {
		t.Fatal(err)
	}
	expect := func(text string, want bool, parts ...string) {
		t.Helper()
		for _, part := range parts {
			if strings.Contains(text, plant(part)) != want {
				t.Errorf("has %q is not %v:\n%s", part, want, text)
			}
		}
	}
	var b strings.Builder
	Write(&b, Options{RunDir: dir, Version: "9.9"})
	expect(b.String(), false, "SECRET", "NAME", "0x5ec4e7")
	expect(b.String(), true, "slot=1 added=true", "error: [...]: input/output error")
	expect(b.String(), true, "scoutfs 9.9", "no volume is mounted", `msg="the policy has a mistake: [...]" term=7`,
		`ino=12 err="open [...]: no such file or directory"`, `[12]: level=INFO msg="the mount is fenced" ip=192.0.2.1`,
		"3 minutes]:\nscoutfs/rpc.(*Conn).seal\n\tscoutfs/rpc/conn.go:12\n", "bugreport.TestLogsAreFiltered\n")

	f := &filter{keepsNames: true, mounts: []string{"/mnt"}}
	f.learn(log)
	named := f.log(log)
	expect(named, false, "SECRET")
	expect(named, true, `path="/mnt/a NAME"`, "/mnt/NAME2: no such")
}

// Each error is filtered alone, so that no other line gives its secret away. ‹This› must be hidden.
func TestErrorsKeepTheirCauses(t *testing.T) {
	private := regexp.MustCompile(`‹.*?›`)
	for _, marked := range []string{
		"destination a: operation error S3: PutObject, StatusCode: 403, api error SignatureDoesNotMatch: No.",
		"ExpiredToken: The provided token has expired.",
		"failed to refresh cached credentials: no role found",
		"dial tcp 192.0.2.1:443: i/o timeout",
		"x509: certificate signed by unknown authority",
		"block: write /dev/mapper/hdd at 4096: input/output error",
		"device /srv/meta has completed no request: run 'scoutfs health /mnt'",
		"read /mnt/.scoutfs-archive/queue: no space left on device",
		"the host's mount doesn't answer",
		"fence_ipmilan of line 2 reports no power state (exit code 1): Connection timed out",
		`Put "https://host:9000/‹bucket/Bob is ill.txt?X-Amz-Signature=12ab›": EOF`,
		"s3://‹bob:hunter2@›host: access denied",
		"‹/nas/archive› does not answer within 2s: connection timed out",
		"stage ‹/mnt/hr/Bob is ill›: stale file handle",
		"open ‹Bob is ill›: permission denied",
		"‹open the hr/Bob›: permission denied",
		"‹my hr/Bob is ill.txt›: it is cut off",
		`"‹/mnt/a: b›", kept in "‹Bob›"`,
		"'‹Bob's file›' is not below /mnt",
		"tool --api-key ‹hunter2› -v: exit status 1: ‹hunter2› is wrong",
		"AWS_SECRET_ACCESS_KEY=‹ab/cd+ef› password=‹'two words'› is refused",
		"line 3: there is no setting ‹hunter2›",
		"Authorization: ‹Basic aHVudGVyMg==›",
		"bad identity AGE-SECRET-KEY-‹1QQPZ›",
	} {
		line := func(err string) string { return fmt.Sprintf("level=ERROR msg=failed err=%q\n", err) }
		log := line(strings.NewReplacer("‹", "", "›", "").Replace(marked))
		f := &filter{mounts: []string{"/mnt"}, devices: []string{"/srv/meta"}}
		f.learn(log)
		if got, want := f.log(log), line(private.ReplaceAllString(marked, hidden)); got != want {
			t.Errorf("got  %swant %s", got, want)
		}
	}
}

// A program may print a password of the table without a sign that it is one.
func TestSecretsOfTheHostAreHidden(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for variable, text := range map[string]string{
		"SCOUTFS_FENCE_HOSTS": "192.0.2.1 fence_a password='two words'", "SCOUTFS_LOG_FILE": "two words is wrong\n",
	} {
		t.Setenv(variable, dir+"/"+variable)
		if err := os.WriteFile(dir+"/"+variable, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var b strings.Builder
	Write(&b, Options{RunDir: dir})
	if got := b.String(); !strings.Contains(got, "\n[...] is wrong\n") || strings.Contains(got, "fence_a") {
		t.Error(got)
	}
}

func TestSourceThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		never := make(chan string)
		defer close(never)
		got := readAll([]section{
			{read: func() (string, error) { return <-never, nil }},
			{read: func() (string, error) { return "text", nil }},
		})
		if got[0].err == nil || got[1].err != nil || got[1].text != "text" {
			t.Errorf("%+v", got)
		}
	})
}

// An agent of an earlier release logs the keys that a server repeats.
func TestSecretsOfTheEnvironmentAreHidden(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	t.Setenv("AWS_SESSION_TOKEN", "Qqtoken")
	t.Setenv("SCOUTFS_LOG_FILE", dir+"/log")
	if err := os.WriteFile(dir+"/log", []byte("Qqtoken is wrong\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	Write(&b, Options{RunDir: dir})
	if got := b.String(); !strings.Contains(got, "\n[...] is wrong\n") || strings.Contains(got, "Qqtoken") {
		t.Error(got)
	}
}
