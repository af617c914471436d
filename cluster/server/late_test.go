// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server_test

import (
	"bytes"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/cluster/rpc"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
)

// keeper is a mount that does not give back its lock until it is told to.
type keeper struct {
	t       *testing.T
	v       *volume
	s       *server.Server
	log     bytes.Buffer
	stalled func() time.Duration // of its devices; nil: it does not know the question
	back    chan func()          // gives the lock back
	granted atomic.Bool          // the other mount has it
}

// keep has mount 7 hold the lock of the inodes 1024 to 2047, for which mount 8 waits.
func keep(t *testing.T, stalled func() time.Duration) *keeper {
	t.Helper()
	k := &keeper{t: t, v: newVolume(t, 1), stalled: stalled, back: make(chan func(), 1)}
	k.s = k.v.start(func(o *server.Options) {
		o.Log = slog.New(slog.NewTextHandler(&k.log, nil))
		o.Fences = server.NewFenceTable(server.FenceOptions{Log: o.Log})
	})
	want := format.NetLock{Key: format.Key{Zone: format.ZoneFS, First: format.LockGroup}, NewMode: format.LockWrite}
	holder := k.v.mount(k.s, 7, 0, map[format.NetCmd]rpc.Handler{
		format.CmdLock: func(_ uint64, req []byte, reply func([]byte, error)) {
			req = slices.Clone(req)
			k.back <- func() { reply(req, nil) }
		},
		format.CmdOpenInoMap: func(_ uint64, req []byte, reply func([]byte, error)) {
			args, _ := format.Load[format.NetOpenInoMapArgs](req)
			resp := format.NetOpenInoMap{Args: args}
			if k.stalled != nil && args.Group == format.HealthGroup {
				resp.SetHealth(format.Health{Stalled: k.stalled()})
			}
			reply(format.Bytes(&resp), nil)
		},
	})
	must(t, holder.open(t.Context()))
	_, err := holder.l.Call(t.Context(), format.CmdLock, format.Bytes(&want))
	must(t, err)
	k.v.mount(k.s, 8, 0, nil).l.Send(format.CmdLock, format.Bytes(&want), func([]byte, error) { k.granted.Store(true) })
	synctest.Wait()
	return k
}

// end gives the lock back, if that was not done.
func (k *keeper) end() {
	k.t.Helper()
	select {
	case back := <-k.back:
		back()
	default:
	}
	time.Sleep(10 * time.Second)
	if !k.granted.Load() || len(k.s.LateMounts()) != 0 || len(k.s.Fences().List()) != 0 || k.s.Err() != nil {
		k.t.Errorf("after all: granted %v, late %+v, requests %+v, %v", k.granted.Load(), k.s.LateMounts(),
			k.s.Fences().List(), k.s.Err())
	}
	k.s.Stop()
	k.v.audit()
}

// TestLateLock: devices of a mount hang. Its lock is named after 15 s and it is to be fenced after
// a minute. An agent that cannot do that does not end the server.
func TestLateLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		k := keep(t, func() time.Duration { return time.Since(began) })
		time.Sleep(21 * time.Second)
		late := k.s.LateMounts()
		if len(late) != 1 || late[0].Rid != 7 || late[0].Lock != "inodes 1024 to 2047" ||
			late[0].Mode != format.LockWrite || late[0].Waited < 15*time.Second {
			t.Fatalf("late after 21 s: %+v", late)
		}
		if n := strings.Count(k.log.String(), "does not give back a lock"); n != 1 {
			t.Errorf("%d lines about it:\n%s", n, k.log.String())
		}
		time.Sleep(35 * time.Second)
		if l := k.s.Fences().List(); len(l) != 0 {
			t.Errorf("requests after 56 s: %+v", l)
		}
		wait := func() {
			t.Helper()
			for range 80 {
				if len(k.s.Fences().List()) > 0 {
					return
				}
				time.Sleep(time.Second)
			}
			t.Fatalf("no request; late: %+v", k.s.LateMounts())
		}
		wait()
		if d := time.Since(began); d > 75*time.Second {
			t.Errorf("requested after %v", d)
		}
		time.Sleep(25 * time.Second) // it answers questions all the time
		l := k.s.Fences().List()
		if len(l) != 1 || l[0].Rid != 7 || l[0].Reason != server.ReasonReconnect || l[0].Answers {
			t.Fatalf("requests: %+v", l)
		}
		must(t, k.s.Fences().MarkError(7))
		time.Sleep(5 * time.Second)
		if l := k.s.Fences().List(); len(l) != 0 || k.s.Err() != nil {
			t.Fatalf("after an agent has failed: %+v, %v", l, k.s.Err())
		}
		wait()
		must(t, k.s.Fences().MarkFenced(7))
		<-k.back
		k.end()
	})
}

// TestHonestDelay has locks that are late for good reasons: nothing is done about them but to name
// them.
func TestHonestDelay(t *testing.T) {
	began := time.Now()
	for name, stalled := range map[string]func() time.Duration{
		"writes much, or waits for the server": func() time.Duration { return 0 },
		"slow device":                          func() time.Duration { return time.Since(began) % (40 * time.Second) },
		"original":                             nil,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began = time.Now()
				k := keep(t, stalled)
				for range 600 {
					time.Sleep(time.Second)
					if l := k.s.Fences().List(); len(l) != 0 {
						t.Fatalf("requests after %v: %+v", time.Since(began), l)
					}
				}
				if late := k.s.LateMounts(); len(late) != 1 || late[0].Reports != (stalled != nil) {
					t.Errorf("late: %+v", late)
				}
				k.end()
			})
		})
	}
}

// TestAllDevicesHang: the storage hangs for all hosts, so that no mount is to blame. When it is
// back the mounts may notice later than the server.
func TestAllDevicesHang(t *testing.T) {
	for _, what := range []string{"meta", "data"} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			k := keep(t, func() time.Duration { return time.Since(began) })
			back := make(chan struct{})
			disk := map[string]*simdisk.Disk{"meta": k.v.meta, "data": k.v.data}[what]
			disk.SetFault(func(op simdisk.FaultOp) error {
				if op.Write || op.Flush {
					<-back
				}
				return nil
			})
			time.Sleep(5 * time.Minute)
			close(back)
			disk.SetFault(nil)
			time.Sleep(30 * time.Second)
			if l := k.s.Fences().List(); len(l) != 0 {
				t.Errorf("%s: requests: %+v", what, l)
			}
			k.end()
		})
	}
}

// TestDeviceIsBack: the mount gives its lock back before it was fenced.
func TestDeviceIsBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		k := keep(t, func() time.Duration { return time.Since(began) })
		time.Sleep(80 * time.Second)
		if l := k.s.Fences().List(); len(l) != 1 {
			t.Fatalf("requests: %+v", l)
		}
		k.end()
	})
}

// TestSlowAgentKeepsRequest: an agent needs minutes for a mount whose devices hang. It is stopped
// if its request goes.
func TestSlowAgentKeepsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		k := keep(t, func() time.Duration { return time.Since(began) })
		time.Sleep(80 * time.Second)
		k.s.Fences().Seen(7)
		time.Sleep(9 * time.Minute)
		if l := k.s.Fences().List(); len(l) != 1 || !l[0].Seen {
			t.Errorf("requests while the agent runs: %+v", l)
		}
		time.Sleep(2 * time.Minute)
		if l := k.s.Fences().List(); len(l) == 1 && l[0].Seen {
			t.Error("the request outlasts the limit of an agent")
		}
		k.end()
	})
}
