// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"scoutfs/client"
	"scoutfs/format"
	"scoutfs/srch"
	"scoutfs/volume"
)

// mount is the [env.Volume] of a process. Its methods do what those of [client.Mount] do through
// the kernel. Functions that they get are called without any lock.
type mount struct {
	p     *Process
	batch *batch // nil outside of Together
}

func (v mount) call(op string, ino format.Ino, name string, fn func(r *request) error) error {
	p, c := v.p, Call{Op: op, Ino: ino, Name: name}
	if err := v.batch.join(&c); err != nil {
		return err
	}
	return p.call(c, func() error {
		return p.Host.syscall(p.Ctx, volume.Caller{}, fn)
	})
}

// get is call with a result, which is zero after an error.
func get[T any](v mount, op string, ino format.Ino, name string, fn func(r *request) (T, error)) (T, error) {
	var result, zero T
	err := v.call(op, ino, name, func(r *request) (err error) { result, err = fn(r); return err })
	if err != nil {
		return zero, err
	}
	return result, nil
}

func (v mount) super() *format.Super { return v.p.Host.super }

func (v mount) Dir() string      { return MountPoint }
func (v mount) Fsid() uint64     { return v.super().Hdr.Fsid }
func (v mount) IsReadOnly() bool { return false }

func (v mount) MountID() string { return fmt.Sprint(v.p.Host.Mount.Rid) }

func (v mount) Rid() uint64 { return uint64(v.p.Host.Mount.Rid) }

func (v mount) AttrMask() uint64 {
	if v.super().FmtVers < 2 {
		return format.IocAttrAll &^ (format.IocAttrBits | format.IocAttrProjectID)
	}
	return format.IocAttrAll
}

func (v mount) Keep(dir format.Ino) error {
	return v.call("Keep", dir, "", func(r *request) error { return r.openDir(dir) })
}

func (v mount) Contains(hostDir string) bool {
	_, err := v.Relative(hostDir)
	return err == nil
}

func (v mount) Relative(hostPath string) (string, error) {
	if rel, _ := filepath.Rel(MountPoint, hostPath); filepath.IsLocal(rel) {
		return rel, nil
	}
	return "", fmt.Errorf("'%s' is not below %s: %w", hostPath, MountPoint, syscall.EXDEV)
}

func (v mount) Commit() error {
	return v.call("Commit", 0, "", func(r *request) error { return r.Commit(r.c) })
}

func (v mount) FlushPages() error {
	return v.call("FlushPages", 0, "", func(*request) error { return nil }) // there are no mappings
}

func (v mount) StableSeq() (uint64, error) {
	s, err := get(v, "StableSeq", 0, "", func(r *request) (volume.StatfsMore, error) { return r.StatfsMore(r.c) })
	return s.CommittedSeq, err
}

func (v mount) IsMetadataFull() bool {
	s, err := get(v, "IsMetadataFull", 0, "", func(r *request) (volume.Statfs, error) { return r.Statfs(r.c) })
	return err == nil && s.Ffree == 0
}

func (v mount) Space() (client.Space, error) {
	return get(v, "Space", 0, "", func(r *request) (client.Space, error) {
		s, err := r.StatfsMore(r.c)
		if err != nil {
			return client.Space{}, err
		}
		list, err := r.AllocDetail(r.c)
		used := s.TotalDataBlocks
		for _, e := range list {
			if !e.Meta {
				used -= min(used, e.Blocks)
			}
		}
		return client.Space{
			Used: int64(used) * format.SmallSize, Total: int64(s.TotalDataBlocks) * format.SmallSize,
		}, err
	})
}

func (v mount) SpaceWaiters() (int, error) {
	return get(v, "SpaceWaiters", 0, "", func(r *request) (int, error) { return r.SpaceWaiters(), nil })
}

func (v mount) Changed(first format.IocWalkEntry, last uint64, n int) ([]format.IocWalkEntry, error) {
	return get(v, "Changed", 0, "", func(r *request) ([]format.IocWalkEntry, error) {
		from, to := volume.WalkEntry{Major: first.Major, Ino: first.Ino}, volume.WalkEntry{Major: last,
			Ino: math.MaxUint64}
		return walkEntries(r.WalkInodes(r.c, volume.IndexMetaSeq, from, to, n))
	})
}

func (v mount) Unstable(first format.IocWalkEntry, n int) ([]format.IocWalkEntry, error) {
	return get(v, "Unstable", 0, "", func(r *request) ([]format.IocWalkEntry, error) {
		return walkEntries(r.WalkUnstable(r.c, volume.WalkEntry{Major: first.Major, Ino: first.Ino}, n))
	})
}

func walkEntries(found []volume.WalkEntry, err error) (list []format.IocWalkEntry, _ error) {
	for _, e := range found {
		list = append(list, format.IocWalkEntry{Major: e.Major, Ino: e.Ino})
	}
	return list, err
}

func (v mount) Allocated(first format.Ino, n int) ([]format.Ino, error) {
	return get(v, "Allocated", first, "", func(r *request) ([]format.Ino, error) {
		return r.AllocatedInos(r.c, first, min(n, format.LockGroup))
	})
}

func (v mount) Search(name string, fn func([]format.Ino) error) error {
	for next, end := format.Ino(0), false; !end; {
		list, err := get(v, "Search", 0, name, func(r *request) (list []format.Ino, err error) {
			list, end, err = r.SearchXattrs(r.c, name, next, math.MaxUint64, min(1<<16, srch.MaxFound))
			return list, err
		})
		if len(list) == 0 {
			return err
		}
		next = list[len(list)-1] + 1
		if err := fn(list); err != nil {
			return err
		}
	}
	return nil
}

func (v mount) Totals(from [3]uint64, n int) ([]format.IocXattrTotal, error) {
	return get(v, "Totals", 0, "", func(r *request) ([]format.IocXattrTotal, error) { return r.Totals(from, n) })
}

func (v mount) QuotaRules() ([]format.QuotaRule, error) {
	return get(v, "QuotaRules", 0, "", func(r *request) ([]format.QuotaRule, error) {
		rules, _, err := r.QuotaRules(r.c, [2]uint64{}, 4096)
		return rules, err
	})
}

func (v mount) Waiting() ([]format.Ino, error) {
	return get(v, "Waiting", 0, "", func(r *request) (inos []format.Ino, _ error) {
		for _, w := range r.DataWaiting(0, 0, 4096) {
			inos = append(inos, w.Ino)
		}
		return slices.Compact(inos), nil
	})
}

func (v mount) AwaitWaiters(ctx context.Context, seen uint32, limit time.Duration) (uint32, error) {
	return get(v, "AwaitWaiters", 0, "", func(r *request) (uint32, error) {
		defer context.AfterFunc(ctx, r.WakeAgents)()
		r.ExpectHealing()
		return r.AwaitWaiters(r.c, seen, limit)
	})
}

func (v mount) WaitingUser(ino format.Ino) (uint32, error) {
	return get(v, "WaitingUser", ino, "", func(r *request) (uint32, error) {
		if uid, _, ok := r.FirstWaiter(ino); ok {
			return uid, nil
		}
		return 0, syscall.ENOENT
	})
}

func (v mount) FailWaiters(ino format.Ino, errno syscall.Errno) error {
	const all = format.IocDataWaitRead | format.IocDataWaitWrite | format.IocDataWaitChangeSize
	return v.call("FailWaiters", ino, "", func(r *request) error {
		_, err := r.FailWaiting(r.c, ino, 0, math.MaxInt64>>format.SmallShift+1, all, errno)
		return err
	})
}

func attrsOf(a volume.Attr, err error) (client.Attrs, error) {
	return client.AttrsOf(a.Ino, &a.Inode), err
}

func (v mount) Stat(ino format.Ino) (client.Stat, error) {
	a, err := get(v, "Stat", ino, "", func(r *request) (client.Attrs, error) { return attrsOf(r.Getattr(r.c, ino)) })
	return a.Stat, err
}

func (v mount) Peek(ino format.Ino) (client.Attrs, error) {
	a, err := get(v, "Peek", ino, "", func(r *request) (client.Attrs, error) { return attrsOf(r.Getattr(r.c, ino)) })
	a.Version = min(a.Version, 1)
	return a, err
}

func (v mount) Attrs(ino format.Ino) (client.Attrs, error) {
	return get(v, "Attrs", ino, "", func(r *request) (client.Attrs, error) { return attrsOf(r.GetVersion(r.c, ino)) })
}

func (v mount) Names(ino format.Ino, fn func(client.Name) bool) error {
	for from := (client.Name{}); ; from.Pos++ {
		list, err := get(v, "Names", ino, "", func(r *request) ([]volume.Referring, error) {
			return r.ReferringEntries(r.c, ino, from.Dir, from.Pos, 256)
		})
		if len(list) == 0 {
			return err
		}
		for _, e := range list {
			if from = (client.Name{Dir: e.DirIno, Pos: e.DirPos, Name: e.Name}); !fn(from) || e.Last {
				return nil
			}
		}
	}
}

func (v mount) Path(ino format.Ino) (string, error) {
	p, err := get(v, "Path", ino, "", func(r *request) (volume.Path, error) {
		return r.InoPath(r.c, ino, 0, 0, math.MaxUint16-format.Size[format.IocInoPathResult]())
	})
	return string(p.Path), err
}

func (r *request) xattrs(ino format.Ino, withUser bool) (list []client.Xattr, _ error) {
	want := func(name string) bool { return withUser || !client.IsUserXattr(name) }
	_, _, _, err := r.ReadXattrs(r.c, ino, 0, 0, want, func(name string, value []byte) bool {
		list = append(list, client.Xattr{Name: name, Value: slices.Clone(value)})
		return true
	})
	return list, err
}

func (v mount) Xattrs(ino format.Ino, withUser bool, fn func(client.Xattr) bool) error {
	list, err := get(v, "Xattrs", ino, "", func(r *request) ([]client.Xattr, error) { return r.xattrs(ino, withUser) })
	for _, x := range list {
		if withUser || !client.IsUserXattr(x.Name) {
			withUser = fn(x) && withUser
		}
	}
	return err
}

func (v mount) SetHidden(ino format.Ino, name, value string, flags int) error {
	return v.call("SetHidden", ino, name, func(r *request) error {
		return r.SetHiddenXattr(r.c, ino, name, append([]byte{}, value...), uint32(flags))
	})
}

func (v mount) RemoveHidden(ino format.Ino, name string) error {
	return v.call("RemoveHidden", ino, name, func(r *request) error { return r.SetHiddenXattr(r.c, ino, name, nil, 0) })
}

func (v mount) SwapHidden(ino format.Ino, name, old, value string) error {
	return v.call("SwapHidden", ino, name, func(r *request) error {
		return r.SwapHiddenXattr(r.c, ino, name, []byte(old), []byte(value))
	})
}

func (v mount) Extents(ino format.Ino, off int64) ([]client.Extent, error) {
	return get(v, "Extents", ino, "", func(r *request) (list []client.Extent, _ error) {
		found, err := r.Extents(r.c, ino, uint64(off)>>format.SmallShift, 128)
		for _, e := range found {
			list = append(list, client.ExtentOf(e.Iblock, e.Blocks, e.Blkno, e.Flags))
		}
		return list, err
	})
}

func (v mount) BadChunks(ino format.Ino) ([]format.BadChunk, error) {
	return get(v, "BadChunks", ino, "", func(r *request) ([]format.BadChunk, error) { return r.BadChunks(r.c, ino) })
}

func (v mount) ReadOnline(ino format.Ino, version uint64, off int64, buf []byte) (int, error) {
	return v.read(ino, buf, func(r *request, b []byte) (int, error) { return r.ReadOnline(r.c, ino, version, off, b) })
}

func (v mount) ReadAndSum(ino format.Ino, version, seen uint64, off int64, buf []byte) (int, error) {
	return v.read(ino, buf, func(r *request, b []byte) (int, error) {
		n, err := r.ReadOnline(r.c, ino, version, off, b)
		if err == nil {
			r.SumRead(r.c, ino, seen, off, b[:n])
		}
		return n, err
	})
}

func (v mount) Gaps(ino format.Ino, version uint64, off int64) ([]format.Gap, error) {
	return get(v, "Gaps", ino, "", func(r *request) ([]format.Gap, error) {
		return r.Gaps(r.c, ino, version, uint64(off))
	})
}

func (v mount) ReadUnchecked(ino format.Ino, version uint64, off int64, buf []byte) (int, error) {
	return v.read(ino, buf, func(r *request, b []byte) (int, error) {
		return r.ReadUnchecked(r.c, ino, version, off, b)
	})
}

// read serves all kinds of reads, which are one operation of the daemon.
func (v mount) read(ino format.Ino, buf []byte, fill func(*request, []byte) (int, error)) (int, error) {
	return get(v, "ReadOnline", ino, "", func(r *request) (int, error) {
		if len(buf) == 0 || len(buf) > 4<<20 {
			return 0, syscall.EINVAL
		}
		own := make([]byte, len(buf)) // the volume may write beyond the bytes that it returns
		n, err := fill(r, own)
		return copy(buf, own[:n]), err
	})
}

func (v mount) Stage(ino format.Ino, version uint64, off int64, b []byte) error {
	return v.call("Stage", ino, "", func(r *request) error {
		for b, off := b, off; len(b) > 0; {
			rest := b
			n, err := r.Stage(r.c, ino, version, uint64(off), len(b), func(buf []byte) error {
				rest = rest[copy(buf, rest):]
				return nil
			})
			if err != nil {
				return err
			}
			b, off = b[n:], off+int64(n)
		}
		return nil
	})
}

func (v mount) StageFrom(ino, from format.Ino, version uint64, off, n int64) error {
	return v.call("StageFrom", ino, "", func(r *request) error {
		return r.MoveBlocks(r.c, &volume.Move{
			From: from, To: ino, FromOff: uint64(off), ToOff: uint64(off), Len: uint64(n),
			Stage: true, Version: version,
		})
	})
}

func wholeBlocks(n int64) uint64 { return (uint64(n) + format.SmallSize - 1) &^ (format.SmallSize - 1) }

func (v mount) StageHole(ino format.Ino, version uint64, off, n int64) error {
	return v.call("StageHole", ino, "", func(r *request) error {
		return r.StageHole(r.c, ino, uint64(off), wholeBlocks(n), version)
	})
}
