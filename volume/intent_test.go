// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/block"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/tests/rig/testcluster"
	"scoutfs/txn"
	"scoutfs/volume"
)

// withLog runs a test on a mount whose transaction has one record, with a file of 64 blocks.
func withLog(t *testing.T, test func(t *testing.T, f *versionFile)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		m := w.loggingMount()
		f := w.newVersionFile(t, m, "file")
		synctest.Wait()
		if got := m.Engine.Metrics(); got.Records != 1 || got.Commits != 0 {
			t.Fatalf("the first fsync: %+v", got)
		}
		test(t, f)
		w.meta.SetFault(nil)
		w.data.SetFault(nil)
		if !w.isDead(m) {
			m.close()
		}
		w.check()
	})
}

func (w *world) isDead(m *mount) bool {
	return m.Engine.Persist(context.Background()) == syscall.ENOLINK
}

// afterPowerCut calls look with a mount of what a power cut would leave now. Of the writes that
// were not flushed, so many of 100 are kept.
func (w *world) afterPowerCut(t *testing.T, kept int, look func(m *mount)) {
	t.Helper()
	synctest.Wait()
	rng := rand.New(rand.NewPCG(1, 1))
	next := openWorld(t, w.meta.Crash(rng, kept), w.data.Crash(rng, kept))
	defer next.confirmDeath()()
	m := next.quietMount()
	look(m)
	m.close()
	next.check()
	if next.isMarked() {
		t.Error("the last unmount has left the mark")
	}
}

func (w *world) isMarked() bool { return readSuper(w.t, w.meta).Marks != 0 }

func isRecord(op simdisk.FaultOp) bool {
	return op.Write && op.Off >= int64(format.FirstMetaBlkno)<<format.LargeShift && op.Len < format.LargeSize
}

// syncCost is what a sync has written.
type syncCost struct{ commits, recordKiB, metaFlushes, dataFlushes int }

func (f *versionFile) syncCost(fn func()) syncCost {
	total := func() syncCost {
		synctest.Wait()
		got := f.m.Engine.Metrics()
		return syncCost{
			int(got.Commits), int(got.RecordBytes >> 10),
			int(f.w.meta.Counters().Flushes), int(f.w.data.Counters().Flushes),
		}
	}
	a := total()
	fn()
	b := total()
	return syncCost{
		b.commits - a.commits, b.recordKiB - a.recordKiB, b.metaFlushes - a.metaFlushes, b.dataFlushes - a.dataFlushes,
	}
}

func TestRecordCosts(t *testing.T) {
	withLog(t, func(t *testing.T, f *versionFile) {
		m := f.m
		for _, c := range []struct {
			name string
			do   func()
			want syncCost
		}{
			{"fsync without a change", f.sync, syncCost{}},
			{"a direct overwrite and fdatasync", func() { f.overwrite(1); f.syncData() }, syncCost{0, 0, 0, 1}},
			{"its fsync", f.sync, syncCost{0, 4, 1, 0}},
			{"a small file", func() { m.create(t, "small", pattern(3500, 1)); f.sync() }, syncCost{0, 8, 1, 0}},
			{"a name", func() { m.create(t, "empty", nil); ok(t, m.v().PersistNow()) }, syncCost{0, 4, 1, 0}},
			{"O_SYNC", func() { f.put(10, volume.WriteSync) }, syncCost{0, 8, 1, 0}},
			{"fdatasync while the log has data", func() { f.put(10, 0); f.syncData() }, syncCost{0, 8, 1, 0}},
			{"256 KiB", func() { m.create(t, "most", pattern(256<<10, 1)); f.sync() }, syncCost{0, 260, 1, 0}},
			{"more", func() { m.create(t, "large", pattern(257<<10, 1)); f.sync() }, syncCost{0, 4, 1, 1}},
			{"fdatasync after that", func() { f.put(10, 0); f.syncData() }, syncCost{0, 0, 0, 1}},
		} {
			if got := f.syncCost(c.do); got != c.want {
				t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
			}
		}
		if got := f.syncCost(func() { time.Sleep(time.Second) }); got.commits != 1 {
			t.Errorf("a second after the first record: %+v", got)
		}
	})
}

// Calls that arrive during a record share the next one, and other calls go on.
func TestRecordIsShared(t *testing.T) {
	withLog(t, func(t *testing.T, f *versionFile) {
		held := make(chan struct{})
		f.w.meta.SetFault(func(op simdisk.FaultOp) error {
			if op.Flush {
				<-held
			}
			return nil
		})
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() { f.m.create(t, fmt.Sprint(i), pattern(100, 1)); f.sync() })
			synctest.Wait()
		}
		killed := make(chan struct{})
		close(killed)
		wantErr(t, "a caller that is killed", f.m.v().Fsync(&volume.Caller{Cancel: killed}, f.ino), syscall.EINTR)
		close(held)
		wg.Wait()
		if got := f.m.Engine.Metrics(); got.Records != 3 || got.Commits != 0 {
			t.Errorf("%d records and %d commits", got.Records, got.Commits)
		}
	})
}

// A full log, and more changes than a record takes, each cost one commit.
func TestLogOverflows(t *testing.T) {
	withLog(t, func(t *testing.T, f *versionFile) {
		data := pattern(64*blockSize, 5)
		got := f.syncCost(func() {
			for range 40 {
				f.m.write(t, f.ino, 0, data)
				f.sync()
			}
		})
		if got.commits != 1 || got.recordKiB != 39*260 {
			t.Errorf("10 MiB: %+v", got)
		}
		got = f.syncCost(func() {
			for i := range 1000 {
				f.m.create(t, fmt.Sprint(i), nil)
			}
			f.sync()
			f.put(0, volume.WriteSync)
		})
		if got.commits != 1 || got.recordKiB != 8 {
			t.Errorf("1,000 files: %+v", got)
		}
		f.w.afterPowerCut(t, 0, func(m *mount) {
			must[volume.Attr](t)(m.v().Lookup(root, rootIno, "999"))
			want := pattern(versionFileSize, 1)
			copy(want, data)
			copy(want, "new")
			m.holds(t, "the file", f.ino, want)
		})
	})
}

// A direct write that has returned outlasts the daemon without a sync. It costs a record only if
// the log has older data of its block.
func TestReplaySparesDirectWrites(t *testing.T) {
	withLog(t, func(t *testing.T, f *versionFile) {
		want := pattern(versionFileSize, 1)
		ok(t, f.m.v().Commit(root))
		f.m.write(t, f.ino, 0, want[:blockSize])
		f.sync()
		for _, step := range []struct{ block, records int }{{1, 0}, {0, 1}, {0, 0}} {
			before := f.m.Engine.Metrics().Records
			f.overwrite(step.block)
			if n := int(f.m.Engine.Metrics().Records - before); n != step.records {
				t.Errorf("a write of block %d has cost %d records, want %d", step.block, n, step.records)
			}
			copy(want[step.block*blockSize:], bytes.Repeat([]byte{9}, blockSize))
		}
		f.w.afterPowerCut(t, 100, func(m *mount) { m.holds(t, "the file", f.ino, want) })
	})
}

// A replay must not write the data of a record over what a later sync has made durable.
func TestReplayTakesNothingBack(t *testing.T) {
	for name, later := range map[string]func(f *versionFile){
		"a direct write and fsync":     func(f *versionFile) { f.overwrite(0); f.sync() },
		"a direct write and fdatasync": func(f *versionFile) { f.overwrite(0); f.syncData() },
		"a buffered write and fdatasync": func(f *versionFile) {
			f.m.write(f.t, f.ino, 0, bytes.Repeat([]byte{9}, blockSize))
			f.syncData()
		},
		"a write that has left the cache": func(f *versionFile) {
			f.m.write(f.t, f.ino, 0, bytes.Repeat([]byte{9}, blockSize))
			ok(f.t, f.m.Data.Flush())
			f.syncData()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLog(t, func(t *testing.T, f *versionFile) {
				ok(t, f.m.v().Commit(root))
				f.put(0, volume.WriteSync)
				later(f)
				want := pattern(versionFileSize, 1)
				copy(want, bytes.Repeat([]byte{9}, blockSize))
				f.w.afterPowerCut(t, 0, func(m *mount) { m.holds(t, "the file", f.ino, want) })
			})
		})
	}
}

// The writes of a block device outlast its daemon without a flush.
func TestReplaySparesBlockDevices(t *testing.T) {
	withLog(t, func(t *testing.T, f *versionFile) {
		want := pattern(64*blockSize, 3)
		ino := f.m.create(t, "image", want).Ino
		f.sync()
		a := must[*volume.Attachment](t)(f.m.v().Attach(root, ino, 1, false))
		buf := block.AlignedBuf(blockSize)
		defer block.FreeBuf(buf)
		copy(want, buf[:copy(buf, pattern(blockSize, 4))])
		ok(t, a.Write(0, buf))
		f.w.afterPowerCut(t, 100, func(m *mount) { m.holds(t, "the image", ino, want) })
		ok(t, a.Detach(root))
	})
}

// What has no lock to revoke still sees a synced change at once, also from another mount.
func TestRecordsAreVisible(t *testing.T) {
	const tag = "scoutfs.srch.indx.tag.7.1"
	for name, sees := range map[string]func(t *testing.T, v *volume.Volume, ino format.Ino) bool{
		"search": func(t *testing.T, v *volume.Volume, _ format.Ino) bool {
			found, _, err := v.SearchXattrs(root, tag, 0, ^format.Ino(0), 10)
			return err == nil && len(found) == 1
		},
		"totals": func(t *testing.T, v *volume.Volume, _ format.Ino) bool {
			return len(must[[]format.IocXattrTotal](t)(v.Totals([3]uint64{}, 10))) == 1
		},
		"index": func(t *testing.T, v *volume.Volume, _ format.Ino) bool {
			list, err := v.XattrIndex(&format.IocXattrIndexEntry{}, &format.IocXattrIndexEntry{Major: 255}, 10)
			return err == nil && len(list) == 1
		},
		"statfs": func(t *testing.T, v *volume.Volume, _ format.Ino) bool {
			return must[volume.Statfs](t)(v.Statfs(root)).Inodes == 2
		},
		"free space": func(t *testing.T, v *volume.Volume, _ format.Ino) bool {
			var free uint64
			for _, e := range must[[]volume.AllocEntry](t)(v.AllocDetail(root)) {
				if !e.Meta {
					free += e.Blocks
				}
			}
			return free == diskSize/blockSize-uint64(format.FirstDataBlkno)-65
		},
		"changed inodes": func(t *testing.T, v *volume.Volume, ino format.Ino) bool {
			last := volume.WalkEntry{Major: format.MaxKeyU64}
			list, err := v.WalkInodes(root, volume.IndexDataSeq, volume.WalkEntry{}, last, 10)
			return err == nil && len(list) == 1 && list[0].Ino == ino
		},
	} {
		for _, where := range []string{"here", "elsewhere"} {
			t.Run(name+" "+where, func(t *testing.T) {
				withLog(t, func(t *testing.T, f *versionFile) {
					reader := f.m
					if where == "elsewhere" {
						reader = f.w.loggingMount()
						defer reader.close()
					}
					ok(t, f.m.v().Setxattr(root, f.ino, tag, nil, 0))
					ok(t, f.m.v().Setxattr(root, f.ino, "scoutfs.totl.size.1.2.3", []byte("5"), 0))
					f.sync()
					if name == "changed inodes" && reader != f.m { // its transaction holds the stable number back
						reader.Engine.SyncAsync()
						synctest.Wait()
					}
					if began := time.Now(); !sees(t, reader.v(), f.ino) || time.Since(began) > 0 {
						t.Errorf("the change is not there after %v", time.Since(began))
					}
				})
			})
		}
	}
}

// A dead mount's records are replayed before its locks move. Until then a search waits, and statfs
// waits only once.
func TestDeadMountWithRecords(t *testing.T) {
	withLog(t, func(t *testing.T, f *versionFile) {
		other := f.w.loggingMount()
		defer other.close()
		ok(t, f.m.v().Setxattr(root, f.ino, "scoutfs.srch.tag", nil, 0))
		f.put(0, volume.WriteSync)
		f.m.create(t, "not synced", nil)
		f.m.Client.Cut()
		var ended atomic.Int32
		want := pattern(versionFileSize, 1)
		copy(want, "new")
		var wg sync.WaitGroup
		wg.Go(func() { other.holds(t, "the file", f.ino, want); ended.Add(1) })
		wg.Go(func() {
			if found, _, err := other.v().SearchXattrs(root, "scoutfs.srch.tag", 0, 9999, 9); len(found) != 1 {
				t.Errorf("search: %v, %v", found, err)
			}
			ended.Add(1)
		})
		for _, want := range []time.Duration{2 * time.Second, 0} {
			began := time.Now()
			must[volume.Statfs](t)(other.v().Statfs(root))
			if took := time.Since(began); took != want || ended.Load() != 0 {
				t.Errorf("statfs has taken %v, and %d calls have not waited", took, ended.Load())
			}
		}
		f.m.kill()
		wg.Wait()
		_, err := other.v().Lookup(root, rootIno, "not synced")
		wantErr(t, "a file without a sync", err, syscall.ENOENT)
	})
}

// A commit whose request arrives during the replay must not be taken: they share their blocks.
func TestLateCommitMeetsReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var late func()
		w := newSized(t, 2, diskSize, diskSize, func(o *server.Options) {
			o.Replay = func(c *block.Cache, data block.Device, lt *format.LogTrees) (int, int, error) {
				late()
				return txn.Replay(c, data, lt)
			}
		})
		rid := newRid()
		dead, err := w.net.Connect(t.Context(), w.srv, testcluster.ClientOptions{Rid: rid, Reopen: true})
		ok(t, err)
		lt := must[format.LogTrees](t)(dead.GetLogTrees(t.Context()))
		if !dead.PermitRecords(t.Context(), lt.GetTransSeq) || dead.PermitRecords(t.Context(), lt.GetTransSeq+1) {
			t.Error("only the open transaction gets a permit")
		}
		var hasCome atomic.Bool
		late = func() {
			hasCome.Store(true)
			lt.InodeCountDelta = 7
			writer := block.NewCache(w.meta, block.CacheOptions{}).NewWriter()
			if w.srv.CommitJointly(lt, writer, func() bool { return true }) {
				t.Error("the commit is taken")
			}
		}
		dead.Close()
		defer w.confirmDeath()()
		time.Sleep(time.Minute)
		if !hasCome.Load() || w.isMarked() {
			t.Errorf("replayed: %t, marked: %t", hasCome.Load(), w.isMarked())
		}
		w.check()
	})
}

// A record that a device refuses becomes a commit.
func TestFailedRecord(t *testing.T) {
	withLog(t, func(t *testing.T, f *versionFile) {
		f.w.meta.SetFault(func(op simdisk.FaultOp) error {
			if isRecord(op) {
				return simdisk.ErrInjected
			}
			return nil
		})
		got := f.syncCost(func() { f.m.create(t, "next", pattern(100, 2)); f.sync() })
		if got.commits != 1 || f.m.Engine.Metrics().RecordFailed != 1 {
			t.Errorf("%+v", got)
		}
		f.w.afterPowerCut(t, 0, func(m *mount) {
			m.holds(t, "next", must[volume.Attr](t)(m.v().Lookup(root, rootIno, "next")).Ino, pattern(100, 2))
		})
	})
}

// fenced is the service of a mount that learns of its fence only after a record.
type fenced struct{ txn.IntentService }

func (fenced) ConfirmRecord() error { return block.ErrShut }

func TestUnconfirmedRecordCountsForNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		m := w.mount(mountOptions{txn: func(o *txn.Options) { o.Intents = fenced{o.Intents} }})
		w.newVersionFile(t, m, "file")
		if got := m.Engine.Metrics(); got.Records != 0 || got.Commits != 1 {
			t.Errorf("%d records and %d commits", got.Records, got.Commits)
		}
		m.close()
		w.check()
	})
}

// The mark is there whenever a record is, and goes when a program without replay may come.
func TestMark(t *testing.T) {
	withLog(t, func(t *testing.T, f *versionFile) {
		w, ctx := f.w, t.Context()
		expect := func(when string, logs bool) {
			t.Helper()
			time.Sleep(2 * time.Second)
			ok(t, f.m.v().Commit(root))
			f.m.Engine.SyncAsync() // the next transaction may ask again
			synctest.Wait()
			got := f.syncCost(func() { f.put(0, volume.WriteSync) })
			if (got.commits == 0) != logs || w.isMarked() != logs {
				t.Errorf("%s: %+v, and the mark is %t", when, got, w.isMarked())
			}
		}
		expect("at first", true)
		_, err := server.Start(ctx, server.Options{Meta: w.meta.Clone(), Data: w.data.Clone(), Super: w.super, Term: 9})
		if err == nil {
			t.Error("a server that cannot replay has started")
		}

		other := w.loggingMount()
		before := f.m.Engine.Metrics().Commits
		ok(t, other.Client.WithdrawIntents(ctx))
		synctest.Wait()
		if w.isMarked() || f.m.Engine.Metrics().Commits != before+1 {
			t.Error("an upgrade would meet records")
		}
		expect("during an upgrade", false)
		other.Client.HangUp()
		expect("after a new connection during an upgrade", false)
		older, err := w.net.Connect(ctx, w.srv, testcluster.ClientOptions{Rid: newRid(), IsOlder: true})
		ok(t, err)
		other.Client.RejoinIntents()
		expect("beside an older mount", false)
		ok(t, older.Farewell(ctx))
		expect("after that has left", true)
		other.close()
		expect("with one mount", true)
		f.m.close()
		f.m.Engine.Abort()
		if w.isMarked() {
			t.Error("the last unmount has left the mark")
		}
	})
}

// A record that has rotted is not taken for the end of the log, and one that cannot be read is not
// taken for none.
func TestDamagedLog(t *testing.T) {
	withLog(t, func(t *testing.T, f *versionFile) {
		var places []int64
		f.w.meta.OnWrite(func(op simdisk.FaultOp) {
			if isRecord(op) {
				places = append(places, op.Off)
			}
		})
		for i := range 3 {
			f.m.create(t, fmt.Sprint(i), nil)
			f.sync()
		}
		replay := func(harm func(meta *simdisk.Disk)) server.Replayed {
			meta := f.w.meta.Clone()
			harm(meta)
			v := must[*server.Offline](t)(server.OpenOffline(meta))
			defer v.Close()
			r := must[[]server.Replayed](t)(v.Replay(f.w.data.Clone(), txn.Replay))[0]
			if isMarked := readSuper(t, meta).Marks != 0; isMarked != (r.Err != nil) {
				t.Errorf("%+v leaves the mark %t", r, isMarked)
			}
			return r
		}
		unreadable := func(off int64) func(*simdisk.Disk) {
			return func(meta *simdisk.Disk) {
				meta.SetFault(func(op simdisk.FaultOp) error {
					if op.Off <= off && off < op.Off+int64(op.Len) {
						return simdisk.ErrInjected
					}
					return nil
				})
			}
		}
		if r := replay(func(meta *simdisk.Disk) { meta.Corrupt(places[0]+100, 1) }); r.Records != 1 || r.Lost != 2 {
			t.Errorf("rot: %+v", r)
		}
		wantErr(t, "a bad sector in a record", replay(unreadable(places[1])).Err, syscall.EIO)
		if r := replay(unreadable(places[2] + 10*format.LargeSize)); r.Records != 4 || r.Err != nil {
			t.Errorf("a bad sector behind the log: %+v", r)
		}
	})
}
