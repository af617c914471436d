// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mountpoint

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
)

// fakeTimeLimits replaces the sysctls by files. Each value has one digit.
func fakeTimeLimits(t *testing.T, def, most string) {
	oldDefault, oldMax := defaultTimeLimit, maxTimeLimit
	t.Cleanup(func() { defaultTimeLimit, maxTimeLimit = oldDefault, oldMax })
	defaultTimeLimit, maxTimeLimit = fakeSetting(t, def), fakeSetting(t, most)
}

func fakeSetting(t *testing.T, value string) string {
	path := filepath.Join(t.TempDir(), "setting")
	if err := os.WriteFile(path, []byte(value+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func wantSetting(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want+"\n" {
		t.Errorf("the setting is %q, want %s: %v", got, want, err)
	}
}

// Mounts that begin at the same time see the default switched off, log that, and leave it as it
// was.
func TestTimeLimits(t *testing.T) {
	fakeTimeLimits(t, "9", "0")
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			var log strings.Builder
			restore, err := LiftTimeLimit(slog.New(slog.NewTextHandler(&log, nil)))
			defer restore()
			if err != nil || !strings.Contains(log.String(), defaultTimeLimit+" from=9 to=0") {
				t.Errorf("%v, log %q", err, &log)
			}
			wantSetting(t, defaultTimeLimit, "0")
		})
	}
	wg.Wait()
	wantSetting(t, defaultTimeLimit, "9")
	if err := CheckTimeLimits(); err != nil {
		t.Error(err)
	}
	maxTimeLimit += ".absent"
	defaultTimeLimit = "/proc/sys/kernel/ostype" // which is read-only
	if err := CheckTimeLimits(); err == nil || !strings.Contains(err.Error(), "set it to 0") {
		t.Errorf("a limit that cannot be switched off: %v", err)
	}
}

func TestTimeLimitStays(t *testing.T) {
	defer hostChangesForbidden.Store(false)
	for _, c := range []struct{ most, reason string }{{"7", "max_request_timeout is 7 s"}, {"0", "nohostchanges"}} {
		fakeTimeLimits(t, "9", c.most)
		hostChangesForbidden.Store(c.reason == "nohostchanges")
		restore, err := LiftTimeLimit(slog.New(slog.DiscardHandler))
		wantSetting(t, defaultTimeLimit, "9")
		wantSetting(t, maxTimeLimit, c.most)
		restore()
		if err == nil || !strings.Contains(err.Error(), c.reason) || CheckTimeLimits() == nil {
			t.Errorf("%s: %v", c.reason, err)
		}
	}
}

// The next mount finds the value of the host, however soon it comes after a death.
func TestSettingIsRestoredAfterDeath(t *testing.T) {
	path := fakeSetting(t, "N")
	s := OpenHostSetting(path)
	if err := s.Change("Y", slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	wantSetting(t, path, "Y")
	s.file.Close() // all that the kernel does for a process that is killed
	s.lifeline.Close()
	next := OpenHostSetting(path)
	defer next.Close()
	if err := s.guard.Wait(); err != nil || next.Value != "N" {
		t.Errorf("the next mount finds %q: %v", next.Value, err)
	}
}

func TestReadRingChoice(t *testing.T) {
	const write = "w /sys/module/fuse/parameters/enable_uring - - - - "
	if got := ReadRingChoice(fstest.MapFS{}); got != RingUnset {
		t.Errorf("a host without configuration: %d", got)
	}
	for _, c := range []struct {
		file, text string
		want       RingChoice
	}{
		{"proc/cmdline", "ro quiet\n", RingPackaged},
		{"proc/cmdline", "ro fuse.enable_uring=1 quiet\n", RingOn},
		{"proc/cmdline", "fuse.enable-uring=off\n", RingOff},
		{"etc/modprobe.d/site.conf", "# options fuse enable_uring=0\n", RingPackaged},
		{"etc/modprobe.d/site.conf", "blacklist x\noptions fuse enable_uring=N\n", RingOff},
		{"etc/modprobe.d/scoutfs.conf", "options fuse enable_uring=on\n", RingOn},
		{"etc/tmpfiles.d/scoutfs.conf", "", RingOff},
		{"etc/tmpfiles.d/site.conf", write + "Y\n", RingOn},
		{"run/tmpfiles.d/site.conf", write + "0\n", RingOff},
	} {
		root := fstest.MapFS{
			"usr/lib/tmpfiles.d/scoutfs.conf": {Data: []byte(write + "Y")}, c.file: {Data: []byte(c.text)},
		}
		if got := ReadRingChoice(root); got != c.want {
			t.Errorf("%q in %s: %d, want %d", c.text, c.file, got, c.want)
		}
	}
}
