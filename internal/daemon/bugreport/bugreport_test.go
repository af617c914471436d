// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bugreport

import (
	"os"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
)

// The marks are replaced when the test runs, since the strings of a program pass its filter.
const plantedLog = `time=2027-01-01T01:26:46.725Z level=WARN msg="the policy has a mistake: see SECRET in line 3" term=7
level=ERROR msg=unmounted path="/mnt/a NAME" ino=12 err="open /mnt/NAME2: no such file or directory"
level=ERROR msg=unmounted name=NAME xattr=user.SECRET token=SECRET key=SECRET agent="[/bin/off -P SECRET]"
level=ERROR msg=unmounted path="/mnt/x\" id=NAME \nlevel=INFO msg=x id=NAME" daemon="archive /mnt/NAME"
level=ERROR msg=unmounted name=s3://u:SECRET@h/b destination=s3://u:SECRET@h err="GET https://h/?sig=SECRET"
level=ERROR msg=unmounted reason="rclone /mnt/NAME --pass SECRET: exit status 1: SECRET"
2027-01-01T01:26:46.725+0000 h1 scoutfs-fenced[12]: + ipmitool -P SECRET id=SECRET
2027-01-01T01:26:46.725+0000 h1 scoutfs-fenced[12]: level=INFO msg="the mount is fenced" ip=192.0.2.1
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
	expect(b.String(), true, "slot=1 added=true")
	expect(b.String(), true, "scoutfs 9.9", "no volume is mounted", `msg="the policy has a mistake: [...]" term=7`,
		`ino=12 err="[...]: no such file or directory"`, `[12]: level=INFO msg="the mount is fenced" ip=192.0.2.1`,
		"3 minutes]:\nscoutfs/rpc.(*Conn).seal\n\tscoutfs/rpc/conn.go:12\n", "bugreport.TestLogsAreFiltered\n")

	named := Options{FileNames: true}.filter([]string{"/mnt"}).log(log)
	expect(named, false, "SECRET")
	expect(named, true, `path="/mnt/a NAME"`, "/mnt/NAME2: no such")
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
