// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"scoutfs/tests/rig/testenv"
)

// guest returns another place to mount the volume, with a slot that the volume may lack.
func (v *volume) guest(slot int) *volume {
	p := &volume{
		t: v.t, meta: v.meta, data: v.data, mnt: fmt.Sprint(v.mnt, slot), port: v.port, slot: slot, run: runDir,
	}
	noError(v.t, "mkdir", os.Mkdir(p.mnt, 0o755))
	v.peers = append(v.peers, p)
	return p
}

// changeSlots is the command for these slots. Their addresses are the prefix and a number.
func (v *volume) changeSlots(prefix string, slots ...int) []string {
	args := []string{"change-quorum-config", "-p", v.mnt}
	for _, nr := range slots {
		args = append(args, "-Q", fmt.Sprintf("%d,%s%d,%d", nr, prefix, nr+1, v.port))
	}
	return args
}

// commitFiles syncs one file after the other. stop reads them through another mount.
func (v *volume) commitFiles() (stop func(other *volume)) {
	ctx, cancel := context.WithCancel(v.t.Context())
	var wg sync.WaitGroup
	var longest time.Duration
	files := 0
	v.t.Cleanup(wg.Wait)
	wg.Go(func() {
		for ; ctx.Err() == nil; files++ {
			began := time.Now()
			f, err := os.Create(fmt.Sprint(v.mnt, "/f", files))
			if err == nil {
				_, err = fmt.Fprint(f, files)
				err = errors.Join(err, f.Sync(), f.Close())
			}
			if err != nil {
				v.t.Error(err)
				return
			}
			longest = max(longest, time.Since(began))
			time.Sleep(20 * time.Millisecond)
		}
	})
	return func(other *volume) {
		cancel()
		wg.Wait()
		for n := range files {
			if got, err := os.ReadFile(fmt.Sprint(other.mnt, "/f", n)); string(got) != fmt.Sprint(n) {
				v.t.Errorf("file %d has %q, %v", n, got, err)
			}
		}
		v.t.Logf("the slowest of %d files took %v", files, longest)
	}
}

// TestReplaceAllMembers does what change-quorum-config --wait asks for, on a volume with a key.
func TestReplaceAllMembers(t *testing.T) {
	for _, kills := range []bool{false, true} {
		t.Run(fmt.Sprint("kills=", kills), func(t *testing.T) {
			if kills {
				testenv.Slow(t)
			}
			replaceAllMembers(t, kills)
		})
	}
}

func replaceAllMembers(t *testing.T, kills bool) {
	nodes := formatCluster(t, 3, "127.0.0")
	mountAll(nodes)
	v := nodes[0]
	nodes = slices.Concat(nodes, []*volume{v.guest(3), v.guest(4), v.guest(5)})
	admin := v.guest(-1)
	metrics := fmt.Sprint("127.0.0.1:", freePort(t))
	admin.options = "metrics_addr=" + metrics
	admin.mount()
	stop := admin.commitFiles()
	change := admin.changeSlots("127.0.0.", 3, 4, 5)
	wantText(t, v.refusal(change...), "would leave no majority")
	wantText(t, v.refusal(admin.changeSlots("127.0.0.", 0, 1)...), "slot 2", "is still mounted")

	// Each run of the command is killed at its advice, and the next one continues.
	step := func(members []*volume, advice string) {
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		c := exec.CommandContext(ctx, bin, append(change, "--wait")...)
		out, err := c.StderrPipe()
		noError(t, "start", errors.Join(err, c.Start()))
		line, _ := bufio.NewReader(out).ReadString('\n')
		cancel()
		_ = c.Wait()
		wantText(t, line, advice)
		if kills {
			l := leader(t, members)
			l.kill()
			_ = syscall.Unmount(l.mnt, syscall.MNT_DETACH)
			l.mount()
		}
	}
	for nr := 3; nr < 6; nr++ {
		step(nodes[:nr], fmt.Sprint("mount the volume there with quorum_slot_nr=", nr))
		nodes[nr].mount()
	}
	for nr := range 3 {
		step(nodes[nr:], fmt.Sprintf("slot %d (127.0.0.%d:%d) goes next", nr, nr+1, v.port))
		nodes[nr].umount()
	}
	wantText(t, v.must(change...), "5: 127.0.0.6:")
	wantText(t, v.must(append(change, "--json")...), `"quorum_config_version"`, "127.0.0.4:")
	stop(nodes[3])
	awaitText(t, admin.outputOf("health"), "^SCOUTFS OK")
	resp, err := http.Get("http://" + metrics + "/metrics")
	noError(t, "metrics", err)
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	wantText(t, string(text), `slot="5"`)
	leader(t, nodes[3:]).mustUpgrade()
}

// TestMoveIPv6Slot moves the only member to another address, and tries that without privileges.
func TestMoveIPv6Slot(t *testing.T) {
	v := unformatted(t)
	for _, addr := range []string{"fd00:5::1", "fd00:5::2"} {
		namespace{t, os.Getpid()}.ip("addr replace " + addr + "/128 dev lo nodad")
	}
	v.must("mkfs", "-A", "-Q", fmt.Sprint("0,fd00:5::1,", v.port), v.meta, v.data)
	v.mount().sh("echo kept > f")
	const nobody = "setpriv --reuid 65534 --regid 65534 --clear-groups "
	grow := v.changeSlots("fd00:5::", 0, 1)
	out, _ := v.trySh(nobody + bin + " " + strings.Join(grow, " "))
	wantText(t, out, "only root")
	out, _ = v.trySh("echo | " + nobody + "tee " + v.status("quorum_change.json"))
	wantText(t, out, "Permission denied")
	wantText(t, v.refusal(v.changeSlots("127.0.0.", 0)...), "--offline")
	v.must(grow...)
	next := v.guest(1).mount()
	v.umount()
	v.must(next.changeSlots("fd00:5::", 1)...)
	wantText(t, v.refusal(v.mountArgs()...), "slot 0 is not configured")
	next.sh("[ $(cat f) = kept ]; echo more >> f; sync f")
}

func TestSlotsBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := mountBeside02(t, releaseLeads)
			for _, x := range []*volume{ours, theirs} {
				wantText(t, x.refusal(x.changeSlots("127.0.0.", 0, 1)...), "release")
			}
			endAll([]*volume{ours, theirs})
			mountAllWith(bin, []*volume{ours, theirs})
			ours.must(ours.changeSlots("127.0.0.", 0, 1)...)
		})
	}
}
