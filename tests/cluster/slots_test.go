// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package cluster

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

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// guest returns another place to mount the volume, with a slot that the volume may lack.
func guest(v *Volume, slot int) *Volume {
	p := &Volume{
		T: v.T, Meta: v.Meta, Data: v.Data, Mnt: fmt.Sprint(v.Mnt, slot), Port: v.Port, Slot: slot, Run: RunDir,
	}
	NoError(v.T, "mkdir", os.Mkdir(p.Mnt, 0o755))
	v.Peers = append(v.Peers, p)
	return p
}

// changeSlots is the command for these slots. Their addresses are the prefix and a number.
func changeSlots(v *Volume, prefix string, slots ...int) []string {
	args := []string{"change-quorum-config", "-p", v.Mnt}
	for _, nr := range slots {
		args = append(args, "-Q", fmt.Sprintf("%d,%s%d,%d", nr, prefix, nr+1, v.Port))
	}
	return args
}

// commitFiles syncs one file after the other. stop reads them through another mount.
func commitFiles(v *Volume) (stop func(other *Volume)) {
	ctx, cancel := context.WithCancel(v.T.Context())
	var wg sync.WaitGroup
	var longest time.Duration
	files := 0
	v.T.Cleanup(wg.Wait)
	wg.Go(func() {
		for ; ctx.Err() == nil; files++ {
			began := time.Now()
			f, err := os.Create(fmt.Sprint(v.Mnt, "/f", files))
			if err == nil {
				_, err = fmt.Fprint(f, files)
				err = errors.Join(err, f.Sync(), f.Close())
			}
			if err != nil {
				v.T.Error(err)
				return
			}
			longest = max(longest, time.Since(began))
			time.Sleep(20 * time.Millisecond)
		}
	})
	return func(other *Volume) {
		cancel()
		wg.Wait()
		for n := range files {
			if got, err := os.ReadFile(fmt.Sprint(other.Mnt, "/f", n)); string(got) != fmt.Sprint(n) {
				v.T.Errorf("file %d has %q, %v", n, got, err)
			}
		}
		v.T.Logf("the slowest of %d files took %v", files, longest)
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
	nodes := FormatCluster(t, 3, "127.0.0")
	MountAll(nodes)
	v := nodes[0]
	nodes = slices.Concat(nodes, []*Volume{guest(v, 3), guest(v, 4), guest(v, 5)})
	admin := guest(v, -1)
	metrics := fmt.Sprint("127.0.0.1:", FreePort(t))
	admin.Options = "metrics_addr=" + metrics
	admin.Mount()
	stop := commitFiles(admin)
	change := changeSlots(admin, "127.0.0.", 3, 4, 5)
	WantText(t, v.Refusal(change...), "would leave no majority")
	WantText(t, v.Refusal(changeSlots(admin, "127.0.0.", 0, 1)...), "slot 2", "is still mounted")

	// Each run of the command is killed at its advice, and the next one continues.
	step := func(members []*Volume, advice string) {
		ctx, cancel := context.WithTimeout(t.Context(), Limit)
		c := exec.CommandContext(ctx, Bin, append(change, "--wait")...)
		out, err := c.StderrPipe()
		NoError(t, "start", errors.Join(err, c.Start()))
		line, _ := bufio.NewReader(out).ReadString('\n')
		cancel()
		_ = c.Wait()
		WantText(t, line, advice)
		if kills {
			l := Leader(t, members)
			l.Kill()
			_ = syscall.Unmount(l.Mnt, syscall.MNT_DETACH)
			l.Mount()
		}
	}
	for nr := 3; nr < 6; nr++ {
		step(nodes[:nr], fmt.Sprint("mount the volume there with quorum_slot_nr=", nr))
		nodes[nr].Mount()
	}
	for nr := range 3 {
		step(nodes[nr:], fmt.Sprintf("slot %d (127.0.0.%d:%d) goes next", nr, nr+1, v.Port))
		nodes[nr].Umount()
	}
	WantText(t, v.Must(change...), "5: 127.0.0.6:")
	WantText(t, v.Must(append(change, "--json")...), `"quorum_config_version"`, "127.0.0.4:")
	stop(nodes[3])
	AwaitText(t, admin.OutputOf("health"), "^SCOUTFS OK")
	resp, err := http.Get("http://" + metrics + "/metrics")
	NoError(t, "metrics", err)
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	WantText(t, string(text), `slot="5"`)
	Leader(t, nodes[3:]).MustUpgrade()
}

// TestMoveIPv6Slot moves the only member to another address, and tries that without privileges.
func TestMoveIPv6Slot(t *testing.T) {
	v := Unformatted(t)
	for _, addr := range []string{"fd00:5::1", "fd00:5::2"} {
		Namespace{T: t, PID: os.Getpid()}.IP("addr replace " + addr + "/128 dev lo nodad")
	}
	v.Must("mkfs", "-A", "-Q", fmt.Sprint("0,fd00:5::1,", v.Port), v.Meta, v.Data)
	v.Mount().Sh("echo kept > f")
	const nobody = "setpriv --reuid 65534 --regid 65534 --clear-groups "
	grow := changeSlots(v, "fd00:5::", 0, 1)
	out, _ := v.TrySh(nobody + Bin + " " + strings.Join(grow, " "))
	WantText(t, out, "only root")
	out, _ = v.TrySh("echo | " + nobody + "tee " + v.Status("quorum_change.json"))
	WantText(t, out, "Permission denied")
	WantText(t, v.Refusal(changeSlots(v, "127.0.0.", 0)...), "--offline")
	v.Must(grow...)
	next := guest(v, 1).Mount()
	v.Umount()
	v.Must(changeSlots(next, "fd00:5::", 1)...)
	WantText(t, v.Refusal(v.MountArgs()...), "slot 0 is not configured")
	next.Sh("[ $(cat f) = kept ]; echo more >> f; sync f")
}

func TestSlotsBesideRelease(t *testing.T) {
	for _, releaseLeads := range []bool{false, true} {
		t.Run(fmt.Sprint("release leads=", releaseLeads), func(t *testing.T) {
			ours, theirs := MountBeside02(t, releaseLeads)
			for _, x := range []*Volume{ours, theirs} {
				WantText(t, x.Refusal(changeSlots(x, "127.0.0.", 0, 1)...), "release")
			}
			EndAll([]*Volume{ours, theirs})
			MountAllWith(Bin, []*Volume{ours, theirs})
			ours.Must(changeSlots(ours, "127.0.0.", 0, 1)...)
		})
	}
}
