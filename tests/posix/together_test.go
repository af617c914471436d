// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/client"
	"scoutfs/format"
	. "scoutfs/tests/harness"
)

const countedAt = "127.0.0.1:9471" // each test has its own network

// requestsServed returns how many requests with an opcode a daemon with metrics at countedAt has
// answered.
func requestsServed(t *testing.T, op string) int {
	t.Helper()
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: Limit}).Get(
		"http://" + countedAt + "/metrics")
	if err != nil {
		return -1
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	m := regexp.MustCompile(`(?mi)^scoutfs_fuse_requests_total\S*op="` + op + `"\S* (\d+)$`).FindSubmatch(text)
	if m == nil {
		return 0
	}
	n, _ := strconv.Atoi(string(m[1]))
	return n
}

// TestCallsTogether takes 100 files offline and back with one request for each step.
func TestCallsTogether(t *testing.T) {
	v := NewVolume(t)
	v.Options = "metrics_addr=" + countedAt
	v.Mount().Sh(`for i in $(seq 0 99); do echo $i > $i; done
		ln 0 ` + strings.Repeat("a", 250) + `; ln 0 ` + strings.Repeat("b", 250) + `
		setfattr -n user.large -v ` + strings.Repeat("x", 3000) + ` 1`)
	v.Umount()
	m := v.Mount().Client() // no file is open now
	inos := []format.Ino{100: 1 << 40}
	for i := range 100 {
		st, err := m.Lookup(format.RootIno, fmt.Sprint(i))
		NoError(t, "look up", err)
		inos[i] = st.Ino
	}
	AwaitText(t, func() string { return fmt.Sprint(requestsServed(t, "ioctl")) }, `^[1-9]`)
	before := requestsServed(t, "ioctl")
	_, err := m.AwaitWaiters(t.Context(), 0, time.Millisecond) // the metrics leave it out
	NoError(t, "await", err)
	m.Together(len(inos), func(m *client.Mount, i int) {
		ino, data, buf := inos[i], fmt.Appendln(nil, i), make([]byte, 10)
		a, err := m.Attrs(ino)
		if i == 100 {
			if err != unix.ESTALE {
				t.Errorf("an inode that does not exist: %v", err)
			}
			return
		}
		names, xattrs := 0, 0
		err = errors.Join(err,
			m.Names(ino, func(client.Name) bool { names++; return true }),
			m.SetHidden(ino, "scoutfs.hide.mark", "12345", 0),
			m.Release(ino, a.Version, a.Size))
		mark, markErr := m.GetXattr(ino, "scoutfs.hide.mark")
		if _, err := m.GetXattr(ino, "scoutfs.hide.none"); err != unix.ENODATA || markErr != nil ||
			string(mark) != "12345" {
			t.Errorf("file %d: %v, and %q, %v", i, err, mark, markErr)
		}
		_, offline := m.ReadOnline(ino, a.Version, 0, buf)
		err = errors.Join(err, m.Stage(ino, a.Version, 0, data))
		n, readErr := m.ReadOnline(ino, a.Version, 0, buf)
		err = errors.Join(err, readErr,
			m.Xattrs(ino, true, func(x client.Xattr) bool { xattrs += len(x.Value); return true }))
		if err != nil || offline != unix.ESTALE || !bytes.Equal(buf[:n], data) || names != 1+map[int]int{0: 2}[i] ||
			xattrs != 5+map[int]int{1: 3000}[i] {
			t.Errorf("file %d: %v, %v, %q, %d names, %d bytes of xattrs", i, err, offline, buf[:n], names, xattrs)
		}
	})
	// The long names and the large xattr need one more request each.
	if got := requestsServed(t, "ioctl") - before; got != 10+2 || requestsServed(t, "open") != 0 {
		t.Errorf("%d ioctls and %d opens", got, requestsServed(t, "open"))
	}
}

// TestReleaseByNumberSparesFilesInUse: the daemon remembers the open files across an upgrade.
func TestReleaseByNumberSparesFilesInUse(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo data > leased; sync .")
	v.Umount()
	m := v.Mount().Client()
	f, err := os.Open(v.On("leased"))
	if !NoError(t, "open", err) {
		return
	}
	defer f.Close()
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	NoError(t, "take a lease", err)
	st, err := m.Lookup(format.RootIno, "leased")
	NoError(t, "look up", err)
	v.MustUpgrade()
	m.Together(2, func(m *client.Mount, _ int) {
		a, err := m.Attrs(st.Ino)
		if err == nil {
			err = m.Release(st.Ino, a.Version, a.Size)
		}
		if err != unix.EWOULDBLOCK {
			t.Errorf("the release of a file with a lease: %v", err)
		}
	})
}

// TestAwaitWaiters keeps a call in the daemon during an upgrade.
func TestAwaitWaiters(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo data > f; chmod 755 . ..")
	m := v.Client()
	st, err := m.Lookup(format.RootIno, "f")
	NoError(t, "look up", err)
	a, err := m.Attrs(st.Ino)
	NoError(t, "release", errors.Join(err, m.Release(st.Ino, a.Version, a.Size)))
	if _, err := m.WaitingUser(st.Ino); err != unix.ENOENT {
		t.Errorf("without a waiter: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*Limit)
	defer cancel()
	woken := make(chan error, 1)
	go func() {
		count, err := uint32(0), error(nil)
		for count == 0 && err == nil {
			count, err = m.AwaitWaiters(ctx, 0, time.Second)
		}
		woken <- errors.Join(err, ctx.Err())
	}()
	v.MustUpgrade()
	read := v.OfflineWait("setpriv --reuid 1234 --regid 1234 --clear-groups cat f")
	NoError(t, "await the waiter", <-woken)
	if uid, err := m.WaitingUser(st.Ino); uid != 1234 || err != nil {
		t.Errorf("user %d waits: %v", uid, err)
	}
	NoError(t, "stage", m.Stage(st.Ino, a.Version, 0, []byte("data\n")))
	NoError(t, "read", <-read)
}
