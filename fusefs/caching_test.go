// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fusefs

import (
	"strings"
	"syscall"
	"testing"
)

func TestChooseCaching(t *testing.T) {
	const r, w, rw = syscall.O_RDONLY, syscall.O_WRONLY, syscall.O_RDWR
	minors := [...]uint32{32, 34, 35, 38, 39} // Linux 5.10, Red Hat 8, and Linux 5.16, 6.5 and 6.6
	type modes [len(minors)]caching
	never := modes{cached, cached, cached, cached, cached}
	always := modes{direct, direct, direct, direct, direct}
	from66 := modes{cached, cached, cached, cached, direct}
	offline := modes{directOffline, directOffline, directOffline, directOffline, directOffline}
	for _, c := range []struct {
		opening
		want   modes
		reason string // a part of the reason on the newest kernel
	}{
		{opening{flags: r}, never, "cluster lock"},
		{opening{flags: w}, never, "cluster lock"},
		{opening{flags: rw, creates: true}, never, "cluster lock"},
		{opening{flags: rw, isLog: true}, never, "cluster lock"},
		{opening{flags: r, isOffline: true}, never, "cluster lock"},
		{opening{flags: r, isExport: true}, never, "cluster lock"},
		{opening{flags: r, isExport: true, isOffline: true}, from66, "waiting reader"},
		{opening{flags: r, hasHoles: true}, never, "cluster lock"},
		{opening{flags: rw, isMappable: true}, never, "cluster lock"},
		{opening{flags: rw, isMappable: true, hasHoles: true}, from66, "could be mapped"},
		{opening{flags: r, isMappable: true, isOffline: true}, from66, "could be mapped"},
		{opening{flags: w, creates: true}, from66, "capabilities"},
		{opening{flags: rw}, never, "cluster lock"},
		{opening{flags: r, noPageCache: true}, from66, "nopagecache"},
		{opening{flags: rw, noPageCache: true}, from66, "nopagecache"},
		{opening{flags: r | syscall.O_DIRECT}, from66, "O_DIRECT"},
		{opening{flags: r | syscall.O_APPEND}, from66, "O_APPEND"},
		{opening{flags: r, isLog: true}, modes{direct, direct, cached, cached, direct}, "overtake"},
		{opening{flags: r, isSharedLog: true}, from66, "overtake"},
		{opening{flags: w | syscall.O_APPEND}, always, "appends"},
		{opening{flags: rw | syscall.O_DIRECT}, always, "failed direct write"},
		{opening{flags: rw, isOffline: true}, offline, "recall"},
		{opening{flags: rw | syscall.O_APPEND, isOffline: true, noPageCache: true}, offline, "recall"},
	} {
		var got modes
		var reason string
		for i, minor := range minors {
			c.minor = minor
			got[i], reason = chooseCaching(c.opening)
		}
		if got != c.want || !strings.Contains(reason, c.reason) {
			t.Errorf("%+v: %#x because %s, want %#x and %q", c.opening, got, reason, c.want, c.reason)
		}
	}
}
