// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/format"
	. "scoutfs/tests/harness"
)

// These tests have the hosts of a site: hardened, behind a proxy, and with a directory of users.

func TestHiddenDaemon(t *testing.T) {
	v := NewVolume(t).Mount()
	program := filepath.Join(OpenDir(t), "scoutfs")
	v.Sh("touch " + program + "; mount --bind " + Bin + " " + program)
	defer unix.Unmount(program, unix.MNT_DETACH)
	asMonitor := func(command string) (string, error) {
		return v.TrySh("cd /; setpriv --reuid 4000 --regid 4000 --clear-groups " + program + " " + command)
	}
	for _, level := range []string{"1", "2"} {
		NoError(t, "mount /proc", unix.Mount("proc", "/proc", "proc", 0, "hidepid="+level))
		for _, command := range []string{"health", "mounts " + v.Mnt, "cluster-key status " + v.Mnt} {
			if out, err := asMonitor(command); err != nil || strings.Contains(out, "dead") {
				t.Errorf("%s with hidepid=%s: %v: %s", command, level, err, out)
			}
		}
	}
	v.Kill()
	if out, _ := asMonitor("health"); !strings.Contains(out, "dead") {
		t.Errorf("health of a killed daemon: %s", out)
	}
	v.Mount()
}

func TestCommandsUseArchiveEnv(t *testing.T) {
	v := NewVolume(t).Mount()
	var signed atomic.Value
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signed.Store(r.Header.Get("Authorization") + r.Header.Get("X-Amz-Security-Token"))
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()
	v.Sh(`cd ` + t.TempDir() + `; mkdir -p upper/scoutfs; printf '%s\n' AWS_ACCESS_KEY_ID=agent \
		'AWS_SECRET_ACCESS_KEY="a secret"' AWS_SESSION_TOKEN=agent HTTP_PROXY=` + proxy.URL + ` >upper/scoutfs/archive.env
		chmod -R go-w upper; mount -t overlay -o ro,lowerdir=upper:/etc etc /etc`)
	defer unix.Unmount("/etc", unix.MNT_DETACH)
	for _, c := range []struct{ variables, want, not string }{
		{"", "Credential=agent", "caller"},
		{"AWS_ACCESS_KEY_ID=caller AWS_SECRET_ACCESS_KEY=other", "Credential=caller", "agent"},
	} {
		signed.Store("")
		out, _ := v.TrySh("env -i AWS_EC2_METADATA_DISABLED=true " + c.variables + " " + Bin +
			" archive init --to 's3://bucket/a?endpoint=http://s3.test' .")
		if got := signed.Load().(string); !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
			t.Errorf("with %q the proxy has seen %q: %s", c.variables, got, out)
		}
	}
}

// TestNamesFromADirectory has a getent that stands for LDAP.
func TestNamesFromADirectory(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`mkdir ../tools ../source; PATH=$PWD/../tools:$PATH
		printf '#!/bin/sh\ncase $3 in kim | 7001) echo kim:x:7001: ;; *) exit 2 ;; esac\n' >../tools/getent
		chmod +x ../tools/getent
		echo data >../source/f
		printf 'path,key,size,uid,gid\nf,f,5,kim,kim\n' | A import --list - "$(realpath ../source)" .
		[ "$(stat -c %u:%g f)" = 7001:7001 ]

		rule 'user = "kim"\nno_archive = true'
		says 'rule 1' A check f
		A dump .
		setpriv --reuid 7001 sh -c 'while :; do stat -f .; done' >/dev/null &
		trap "kill $!" EXIT
		until [[ $(scoutfs top --by user -n1 -d0.2) == *kim* ]]; do :; done
		printf '#!/bin/sh\nexit 2\n' >../tools/getent
		says 'rule 1' A check f`)
}

// TestSupervisorStopsForDamage: systemd repeats a supervisor that fails, but not one that gives up.
func TestSupervisorStopsForDamage(t *testing.T) {
	v := NewVolume(t).Mount()
	id := filepath.Base(filepath.Dir(v.Status("format_version")))
	v.Kill()
	supervise := func() (string, error) {
		return Command(time.Minute, Bin, append(v.MountArgs(), "--supervise="+id)...)
	}
	NoError(t, "rename", os.Rename(v.Data, v.Data+".away"))
	if out, err := supervise(); err == nil {
		t.Errorf("the supervisor gives up for a missing device: %s", out)
	}
	NoError(t, "rename", os.Rename(v.Data+".away", v.Data))

	data, err := os.OpenFile(v.Data, os.O_RDWR, 0)
	NoError(t, "open", err)
	defer data.Close()
	flip := func() {
		const place = int64(format.SuperBlkno)<<format.SmallShift + 1000
		b := make([]byte, 1)
		_, err := data.ReadAt(b, place)
		NoError(t, "read", err)
		_, err = data.WriteAt([]byte{^b[0]}, place)
		NoError(t, "write", err)
	}
	flip()
	if out, err := supervise(); err != nil || !strings.Contains(out, "giving up") {
		t.Errorf("the supervisor of a damaged volume: %v: %s", err, out)
	}
	flip()
	v.Mount()
}
