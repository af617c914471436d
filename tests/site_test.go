// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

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
)

// These tests have the hosts of a site: hardened, behind a proxy, and with a directory of users.

func TestHiddenDaemon(t *testing.T) {
	v := newVolume(t).mount()
	program := filepath.Join(openDir(t), "scoutfs")
	v.sh("touch " + program + "; mount --bind " + bin + " " + program)
	defer unix.Unmount(program, unix.MNT_DETACH)
	asMonitor := func(command string) (string, error) {
		return v.trySh("cd /; setpriv --reuid 4000 --regid 4000 --clear-groups " + program + " " + command)
	}
	for _, level := range []string{"1", "2"} {
		noError(t, "mount /proc", unix.Mount("proc", "/proc", "proc", 0, "hidepid="+level))
		for _, command := range []string{"health", "mounts " + v.mnt, "cluster-key status " + v.mnt} {
			if out, err := asMonitor(command); err != nil || strings.Contains(out, "dead") {
				t.Errorf("%s with hidepid=%s: %v: %s", command, level, err, out)
			}
		}
	}
	v.kill()
	if out, _ := asMonitor("health"); !strings.Contains(out, "dead") {
		t.Errorf("health of a killed daemon: %s", out)
	}
	v.mount()
}

func TestCommandsUseArchiveEnv(t *testing.T) {
	v := newVolume(t).mount()
	var signed atomic.Value
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		signed.Store(r.Header.Get("Authorization") + r.Header.Get("X-Amz-Security-Token"))
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()
	v.sh(`cd ` + t.TempDir() + `; mkdir -p upper/scoutfs; printf '%s\n' AWS_ACCESS_KEY_ID=agent \
		'AWS_SECRET_ACCESS_KEY="a secret"' AWS_SESSION_TOKEN=agent HTTP_PROXY=` + proxy.URL + ` >upper/scoutfs/archive.env
		chmod -R go-w upper; mount -t overlay -o ro,lowerdir=upper:/etc etc /etc`)
	defer unix.Unmount("/etc", unix.MNT_DETACH)
	for _, c := range []struct{ variables, want, not string }{
		{"", "Credential=agent", "caller"},
		{"AWS_ACCESS_KEY_ID=caller AWS_SECRET_ACCESS_KEY=other", "Credential=caller", "agent"},
	} {
		signed.Store("")
		out, _ := v.trySh("env -i AWS_EC2_METADATA_DISABLED=true " + c.variables + " " + bin +
			" archive init --to 's3://bucket/a?endpoint=http://s3.test' .")
		if got := signed.Load().(string); !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
			t.Errorf("with %q the proxy has seen %q: %s", c.variables, got, out)
		}
	}
}

// TestNamesFromADirectory has a getent that stands for LDAP.
func TestNamesFromADirectory(t *testing.T) {
	a := newArchiver(newVolume(t).mount())
	a.do(`mkdir ../tools ../source; PATH=$PWD/../tools:$PATH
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
	v := newVolume(t).mount()
	id := filepath.Base(filepath.Dir(v.status("format_version")))
	v.kill()
	supervise := func() (string, error) {
		return command(time.Minute, bin, append(v.mountArgs(), "--supervise="+id)...)
	}
	noError(t, "rename", os.Rename(v.data, v.data+".away"))
	if out, err := supervise(); err == nil {
		t.Errorf("the supervisor gives up for a missing device: %s", out)
	}
	noError(t, "rename", os.Rename(v.data+".away", v.data))

	data, err := os.OpenFile(v.data, os.O_RDWR, 0)
	noError(t, "open", err)
	defer data.Close()
	flip := func() {
		const place = int64(format.SuperBlkno)<<format.SmallShift + 1000
		b := make([]byte, 1)
		_, err := data.ReadAt(b, place)
		noError(t, "read", err)
		_, err = data.WriteAt([]byte{^b[0]}, place)
		noError(t, "write", err)
	}
	flip()
	if out, err := supervise(); err != nil || !strings.Contains(out, "giving up") {
		t.Errorf("the supervisor of a damaged volume: %v: %s", err, out)
	}
	flip()
	v.mount()
}
