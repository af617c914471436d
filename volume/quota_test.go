// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package volume_test

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"scoutfs/format"
	"scoutfs/tests/rig/simdisk"
	"scoutfs/volume"
)

// rule makes a quota rule; its name is that of total 7.7.7.
func rule(prio, op uint8, limit uint64, change ...func(r *format.QuotaRule)) format.QuotaRule {
	r := format.QuotaRule{Prio: prio, Op: op, Limit: limit, NameVal: [3]uint64{7, 7, 7}}
	for _, fn := range change {
		fn(&r)
	}
	return r
}

// name sets part i of the total's name.
func name(i int, val uint64, source, flags uint8) func(r *format.QuotaRule) {
	return func(r *format.QuotaRule) { r.NameVal[i], r.NameSource[i], r.NameFlags[i] = val, source, flags }
}

func count(r *format.QuotaRule) { r.RuleFlags = format.QuotaCount }

// TestProperty32_QuotaRulesWaitForTheirReaders: another mount writes under the old rules while a
// new one comes.
func TestProperty32_QuotaRulesWaitForTheirReaders(t *testing.T) {
	synctest.Test(t, testQuotaRulesWaitForTheirReaders)
}

func testQuotaRulesWaitForTheirReaders(t *testing.T) {
	w := newWorld(t, 2)
	a, b := w.mount(mountOptions{}), w.mount(mountOptions{})
	f := must[volume.Attr](t)(a.v().Create(root, rootIno, "f", 0o600)).Ino
	ok(t, a.v().Setxattr(root, f, "scoutfs.totl.x.7.7.7", []byte("1"), 0))
	ok(t, a.v().Fsync(root, rootIno))
	writes, goOn := make(chan struct{}), make(chan struct{})
	var once sync.Once
	w.data.SetFault(func(op simdisk.FaultOp) error {
		if op.Write && op.Off >= fileDataOff {
			once.Do(func() { close(writes) })
			<-goOn
		}
		return nil
	})
	written, added := make(chan error, 1), make(chan error, 1)
	go func() {
		_, _, err := a.v().Write(root, f, 0, []byte("old rules"), volume.WriteDirect)
		written <- err
	}()
	<-writes
	go func() { added <- b.v().AddQuotaRule(root, rule(1, format.QuotaOpData, 1)) }()
	select {
	case err := <-added:
		t.Errorf("added (%v) while another mount writes under the old rules", err)
		added <- err
	case <-time.After(100 * time.Millisecond):
	}
	close(goOn)
	ok(t, <-written)
	ok(t, <-added)
	w.data.SetFault(nil)
	a.v().DropWeak()
	_, _, err := a.v().Write(root, f, 0, []byte("new rules"), 0)
	wantErr(t, "write under the new rules", err, syscall.EDQUOT)
	a.close()
	b.close()
	w.check()
}

// TestQuota sets rules on one mount and uses the volume on another one.
func TestQuota(t *testing.T) {
	w := newWorld(t, 2)
	a, b := w.mount(mountOptions{}), w.mount(mountOptions{})
	f := must[volume.Attr](t)(a.v().Create(root, rootIno, "f", 0o600)).Ino
	for _, x := range []string{"a.7.7.7", "b.7.7.7", "c.7.1000.7", "d.7.50.7"} {
		ok(t, a.v().Setxattr(root, f, "scoutfs.totl."+x, []byte("100"), 0))
	}
	ok(t, a.v().Fsync(root, rootIno))
	d := must[volume.Attr](t)(a.v().Mkdir(root, rootIno, "d", 0o2777))
	must[volume.Attr](t)(a.v().Setattr(root, d.Ino, &volume.SetAttr{Valid: volume.SetGID, GID: 50}))
	user := &volume.Caller{UID: 1000, GID: 100}
	uidIs := name(1, 1000, format.QuotaUID, format.QuotaSelect)
	const inode, data = format.QuotaOpInode, format.QuotaOpData
	for i, c := range []struct {
		rules                []format.QuotaRule
		root, user, dir, wri error // creating as either, in the other group's directory; writing
	}{
		{},
		{rules: []format.QuotaRule{rule(1, inode, 201)}},
		{
			rules: []format.QuotaRule{rule(1, inode, 200)}, root: syscall.EDQUOT, user: syscall.EDQUOT,
			dir: syscall.EDQUOT,
		},
		{rules: []format.QuotaRule{rule(1, inode, 3, count)}},
		{
			rules: []format.QuotaRule{rule(1, inode, 2, count)}, root: syscall.EDQUOT, user: syscall.EDQUOT,
			dir: syscall.EDQUOT,
		},
		{rules: []format.QuotaRule{rule(1, inode, 0, name(0, 8, 0, 0))}}, // no such total
		{
			rules: []format.QuotaRule{rule(1, inode, 100, name(1, 0, format.QuotaUID, 0))}, user: syscall.EDQUOT,
			dir: syscall.EDQUOT,
		},
		{rules: []format.QuotaRule{rule(1, inode, 100, name(1, 0, format.QuotaGID, 0))}, dir: syscall.EDQUOT},
		{
			rules: []format.QuotaRule{rule(1, inode, 100, name(1, 50, format.QuotaGID, format.QuotaSelect))},
			dir:   syscall.EDQUOT,
		},
		{rules: []format.QuotaRule{rule(1, inode, 1), rule(2, inode, 500, uidIs)}, root: syscall.EDQUOT},
		{
			rules: []format.QuotaRule{rule(2, inode, 1), rule(1, inode, 500, uidIs)}, root: syscall.EDQUOT,
			user: syscall.EDQUOT, dir: syscall.EDQUOT,
		},
		{rules: []format.QuotaRule{rule(1, data, 1)}, wri: syscall.EDQUOT},
		{rules: []format.QuotaRule{rule(1, data, 1, uidIs)}}, // the file is of root
	} {
		for _, r := range c.rules {
			ok(t, b.v().AddQuotaRule(root, r))
		}
		a.v().DropWeak()
		check := func(what string, err, want error) {
			t.Helper()
			wantErr(t, fmt.Sprintf("case %d: %s", i, what), err, want)
		}
		_, err := a.v().Create(root, rootIno, fmt.Sprint("root", i), 0o600)
		check("create", err, c.root)
		_, err = a.v().Symlink(root, rootIno, fmt.Sprint("link", i), "target")
		check("symlink", err, c.root)
		_, err = a.v().Tmpfile(user, rootIno, 0o600)
		check("create as user", err, c.user)
		_, err = a.v().Mkdir(user, d.Ino, fmt.Sprint("dir", i), 0o700)
		check("create in a group's directory", err, c.dir)
		_, _, err = a.v().Write(root, f, 0, []byte("data"), 0)
		check("write", err, c.wri)
		check("preallocate", a.v().Fallocate(root, f, 0, 0, 8192), c.wri)
		_, _, err = a.v().Write(&volume.Caller{Kernel: &volume.KernelRequest{Pages: true}}, f, 0, []byte("data"), 0)
		check("write mapped pages back", err, nil)
		for _, r := range c.rules {
			ok(t, b.v().DeleteQuotaRule(root, r))
		}
	}
	a.close()
	b.close()
	w.check()
}

// TestQuotaRules adds, lists and deletes rules, and asks for what cannot be.
func TestQuotaRules(t *testing.T) {
	w := newWorld(t, 2)
	m := w.mount(mountOptions{})
	var want []format.QuotaRule
	for i := range uint64(10) {
		want = append(want, rule(1, format.QuotaOpInode, i))
		ok(t, m.v().AddQuotaRule(root, want[i]))
	}
	slices.SortFunc(want, func(a, b format.QuotaRule) int { return cmp.Compare(a.Hash(), b.Hash()) })
	list := func() (got []format.QuotaRule) {
		t.Helper()
		for at := [2]uint64{}; ; {
			rules, next, err := m.v().QuotaRules(root, at, 3)
			ok(t, err)
			if len(rules) == 0 {
				return got
			}
			got, at = append(got, rules...), next
		}
	}
	if got := list(); !slices.Equal(got, want) {
		t.Errorf("rules %+v, want %+v", got, want)
	}
	wantErr(t, "add a rule again", m.v().AddQuotaRule(root, want[3]), syscall.EEXIST)
	wantErr(t, "delete no rule", m.v().DeleteQuotaRule(root, rule(2, format.QuotaOpInode, 3)), syscall.ENOENT)
	wantErr(t, "add a rule for no operation", m.v().AddQuotaRule(root, rule(2, 2, 3)), syscall.EINVAL)
	for _, r := range want {
		ok(t, m.v().DeleteQuotaRule(root, r))
	}
	if got := list(); len(got) != 0 {
		t.Errorf("left: %+v", got)
	}
	m.close()
	w.check()

	old := newWorld(t, 1)
	m = old.mount(mountOptions{})
	wantErr(t, "add a rule with format version 1", m.v().AddQuotaRule(root, want[0]), syscall.EOPNOTSUPP)
	_, _, err := m.v().QuotaRules(root, [2]uint64{}, 1)
	wantErr(t, "list rules with format version 1", err, syscall.EOPNOTSUPP)
	m.close()
}
