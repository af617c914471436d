// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"math"
	"os"
	"sort"
	"strings"
	"syscall"

	client "github.com/versity/scoutfs-go"

	. "scoutfs/tests/harness"
)

func (c *goClient) xattrs() {
	f, _ := c.create("tagged", 1)
	g, _ := c.create("tagged2", 1)
	c.v.Sh("setfattr -n scoutfs.hide.srch.job -v 1 tagged tagged2; setfattr -n scoutfs.hide.other tagged; sync .")
	inos := []uint64{c.ino(f), c.ino(g)}
	q := client.NewXattrQuery(c.root, "scoutfs.hide.srch.job")
	want(c.T, "XattrQuery", inos)(q.Next())
	want(c.T, "behind the last", []uint64(nil))(q.Next())
	q = client.NewXattrQuery(c.root, "scoutfs.hide.srch.job", client.WithXBatchSize(1), client.WithXStartIno(inos[0]+1))
	want(c.T, "from an inode on", inos[1:])(q.Next())
	_, err := client.NewXattrQuery(c.root, "user.job").Next()
	c.refused("query without a tag", err, syscall.EINVAL)
	for _, buf := range [][]byte{nil, make([]byte, 24)} {
		l := client.NewListXattrHidden(f, buf)
		var names []string
		for {
			some, err := l.Next()
			if !NoError(c.T, "ListXattrHidden", err) || some == nil {
				break
			}
			names = append(names, some...)
		}
		sort.Strings(names)
		want(c.T, "hidden names", "scoutfs.hide.other scoutfs.hide.srch.job")(strings.Join(names, " "), nil)
	}
}

func (c *goClient) totals() {
	f, _ := c.create("f", 1)
	g, _ := c.create("g", 1)
	c.v.Sh(`for i in 1 2 3; do setfattr -n scoutfs.totl.t.7.8.$i -v $i f; setfattr -n scoutfs.indx.i.9.$i f; done
		setfattr -n scoutfs.totl.t.7.8.3 -v 4 g; setfattr -n scoutfs.totl.t.7.9.1 -v 4 g; setfattr -n scoutfs.indx.i.9.3 g; sync .`)
	c.v.DropWeak()
	want(c.T, "ReadXattrTotals", client.XattrTotal{Total: 7, Count: 2})(client.ReadXattrTotals(c.root, 7, 8, 3))
	want(c.T, "a total that is not there", client.XattrTotal{})(client.ReadXattrTotals(c.root, 7, 8, 4))
	all := []client.XattrTotal{
		{Total: 1, Count: 1, ID: [3]uint64{7, 8, 1}}, {Total: 2, Count: 1, ID: [3]uint64{7, 8, 2}},
		{Total: 7, Count: 2, ID: [3]uint64{7, 8, 3}},
	}
	group := client.NewTotalsGroup(c.root, 7, 8, 2)
	for range 2 {
		want(c.T, "TotalsGroup", all[:2])(group.Next())
		want(c.T, "the rest of it", all[2:])(group.Next())
		group.Reset()
	}

	places := []client.IndexEnt{
		{Inode: c.ino(f), Value: 1}, {Inode: c.ino(f), Value: 2}, {Inode: c.ino(f), Value: 3},
		{Inode: c.ino(g), Value: 3},
	}
	s := client.NewIndexSearch(c.root, 9, 0, math.MaxUint64, client.WithIBatchSize(10))
	want(c.T, "IndexSearch", places)(s.Next())
	want(c.T, "behind the last", []client.IndexEnt(nil))(s.Next())
	s = client.NewIndexSearch(c.root, 9, 2, 3, client.WithIStartIno(places[0].Inode+1),
		client.WithIEndIno(places[0].Inode))
	want(c.T, "a part of the index", places[2:3])(s.Next())
}

func (c *goClient) flags() {
	f, _ := c.create("kept", 1)
	for _, x := range []*os.File{f, c.root} {
		NoError(c.T, "SetProjectID", client.SetProjectID(x, 12))
		want(c.T, "GetProjectID", uint64(12))(client.GetProjectID(x))
	}
	g, _ := c.create("inherits", 1)
	want(c.T, "project of a new file", uint64(12))(client.GetProjectID(g))
	NoError(c.T, "SetProjectID", client.SetProjectID(c.root, 0))
	want(c.T, "GetRetention", false)(client.GetRetention(f))
	NoError(c.T, "SetRetention", client.SetRetention(f))
	want(c.T, "GetRetention", true)(client.GetRetention(f))
	c.refused("project under retention", client.SetProjectID(f, 1), syscall.EPERM)
	_, err := f.WriteAt([]byte("x"), 0)
	if e, ok := err.(*os.PathError); !ok || e.Err != syscall.EPERM {
		c.Errorf("write under retention: %v", err)
	}
	NoError(c.T, "ClearRetention", client.ClearRetention(f))
	c.refused("retention of a directory", client.SetRetention(c.root), syscall.EINVAL)
}

func (c *goClient) quota() {
	f := c.root
	adds := []error{
		client.QuotaAddDataLiteral(f, 1, 2, 3, 10000, 1), client.QuotaAddInodeLiteral(f, 1, 2, 3, 10000, 2),
		client.QuotaAddDataProjectGeneral(f, 1, 2, 10000, 3), client.QuotaAddInodeProjectGeneral(f, 1, 2, 10000, 4),
		client.QuotaAddDataProject(f, 1, 2, 5, 10000, 5), client.QuotaAddInodeProject(f, 1, 2, 5, 10000, 6),
		client.QuotaAddDataUIDGeneral(f, 1, 2, 10000, 7), client.QuotaAddInodeUIDGeneral(f, 1, 2, 10000, 8),
		client.QuotaAddDataUID(f, 1, 2, 5, 10000, 9), client.QuotaAddInodeUID(f, 1, 2, 5, 10000, 10),
		client.QuotaAddDataGIDGeneral(f, 1, 2, 10000, 11), client.QuotaAddInodeGIDGeneral(f, 1, 2, 10000, 12),
		client.QuotaAddDataGID(f, 1, 2, 5, 10000, 13), client.QuotaAddInodeGID(f, 1, 2, 5, 10000, 14),
	}
	for i, err := range adds {
		NoError(c.T, "add rule "+string(rune('A'+i)), err)
	}
	c.refused("the same rule again", client.QuotaAddDataLiteral(f, 1, 2, 3, 10000, 1), syscall.EEXIST)
	rules, err := client.GetQuotaRules(f, 5)
	NoError(c.T, "GetQuotaRules", err)
	var all client.RuleSet
	for range 2 {
		rules.Reset()
		all = nil
		for {
			some, err := rules.Next()
			if !NoError(c.T, "Quotas", err) || some == nil {
				break
			}
			all = append(all, some...)
		}
	}
	sort.Sort(all)
	kinds := strings.Fields("GID GID GID GID UID UID UID UID Proj Proj Proj Proj Literal Literal")
	for i, r := range all {
		if i >= len(kinds) || r.QuotaType() != kinds[i] || r.IsGeneral() != (i%4 > 1 && i < 12) ||
			r.Op != client.QuotaOp(i%2) {
			c.Errorf("rule %d: %v, %s, %s, %s", i, r, r.HumanString(), r.StringNoLimit(), r.Raw(true))
		}
	}
	if len(all) != len(adds) {
		c.Errorf("%d rules of %d", len(all), len(adds))
	}
	lines := strings.Split(strings.TrimSpace(c.v.Must("quota-list", "-p", c.v.Mnt)), "\n")
	if len(lines) != len(all) {
		c.Errorf("quota-list shows %d rules of %d", len(lines), len(all))
	}
	for i, line := range lines {
		if op := map[byte]string{'I': "File", 'D': "Size"}[line[strings.LastIndexAny(line, "ID")]]; i < len(all) &&
			op != all[i].Op.String() {
			c.Errorf("our rule %d is %q, the client's %v", i, line, all[i])
		}
	}
	for _, r := range all {
		NoError(c.T, "QuotaDelete", client.QuotaDelete(f, r))
	}
	c.refused("delete a rule that is not there", client.QuotaDelete(f, all[0]), syscall.ENOENT)
	if client.QuotaType(2).String() != "uid" {
		c.Error("QuotaType")
	}
}
