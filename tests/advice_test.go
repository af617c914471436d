// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"scoutfs/base/syncs"
	"scoutfs/block"
	"scoutfs/btree"
	"scoutfs/cluster/server"
	"scoutfs/format"
	"scoutfs/quorum/clusterkey"
	"scoutfs/srch"
)

// The tests of this file bring a volume into a state, and do what the program then advises.

// mountInBackground returns a function that waits for the result of the command.
func (v *volume) mountInBackground() func() error {
	done := make(chan error, 1)
	go func() {
		out, err := v.scoutfs(v.mountArgs()...)
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		done <- err
	}()
	return func() error { return <-done }
}

// runAdvised waits until health has a code, and runs the command that it prints.
func (v *volume) runAdvised(code string) string {
	v.t.Helper()
	pattern := `(?m)^\w+ ` + code + ` .*\n  run: (.*)`
	var health string
	awaitText(v.t, func() string {
		health = v.outputOf("health")()
		return health
	}, pattern)
	line := regexp.MustCompile(pattern).FindStringSubmatch(health)[1]
	out, _ := command(limit, "bash", "-c", "PATH="+filepath.Dir(bin)+":$PATH; "+line) // callers check the effect
	return health + out
}

func (v *volume) awaitHealthy() {
	v.t.Helper()
	awaitText(v.t, v.outputOf("health"), `\ASCOUTFS OK: .*\nexit <nil>`)
}

// awaitCleared waits until health has a verdict in which no code matches.
func (v *volume) awaitCleared(codes string) {
	v.t.Helper()
	finding := regexp.MustCompile(`(?m)^\w+ (daemon_unresponsive|` + codes + `) `)
	awaitText(v.t, func() string {
		health := v.outputOf("health")()
		return finding.FindString(health) + health
	}, `\ASCOUTFS (OK|WARNING)`)
}

func TestAdviceWithoutMajority(t *testing.T) {
	nodes := formatCluster(t, 3, "127.0.0")
	v := nodes[0]
	for _, x := range nodes {
		x.flags = []string{"--registry-dir=" + x.mnt + ".registry"}
	}
	first := v.mountInBackground()
	awaitText(t, v.outputOf("quorum-status", "-p", v.mnt), `(follower|candidate) +this mount`) // it has its slot
	wantText(t, v.runAdvised("no_leader"), "should have the address 127.0.0.2", "1 of the 2 votes")
	nodes[1].mount()
	noError(t, "the first mount", first())
	wantText(t, v.runAdvised("quorum_at_risk"), "mount the volume with the slot of 127.0.0.3")
	nodes[2].mount()
	for _, x := range nodes {
		x.sh("echo kept >> f; sync f")
	}
	for _, x := range nodes {
		noError(t, "stop", syscall.Kill(x.pid(), syscall.SIGSTOP))
	}
	for _, x := range nodes {
		x.kill()
		x.umount()
	}
	change := []string{"change-quorum-config", "-F", "-Q", fmt.Sprint("0,127.0.0.1,", v.port), v.meta}
	refused(t, []string{"mount the volume once more", "--all-dead"}, change...)
	again := v.mountInBackground()
	wantText(t, v.runAdvised("no_leader"), "gone for good, see scoutfs change-quorum-config --help")
	wantText(t, v.must("change-quorum-config", "--help"), "umount -f", "with --all-dead")
	change = append(change, "--all-dead")
	refused(t, []string{"scoutfs umount " + v.mnt, "with -f"}, change...)
	v.must("umount", "-f", v.mnt)
	if again() == nil {
		t.Error("one of three members has mounted")
	}
	v.must(change...)
	v.mount().sh("[ $(wc -l < f) = 3 ]")
	v.awaitHealthy()
}

// A member waits for its address. That of IPv6 is tentative for a second after it is added.
func TestAdviceWithoutAddress(t *testing.T) {
	here := namespace{t, os.Getpid()}
	here.ip("link add near type veth peer name far", "link set near up", "link set far up")
	for _, addr := range []string{"192.0.2.1", "fd00::1"} {
		v := unformatted(t)
		v.must("mkfs", "-A", "-Q", fmt.Sprintf("0,%s,%d", addr, v.port), v.meta, v.data)
		lacks := "this host lacks the address " + addr + " of quorum slot 0: add the address"
		givenUp := v.mountInBackground()
		awaitText(t, v.outputOf("quorum-status"), lacks)
		v.umount()
		if givenUp() == nil {
			t.Error("mounted without the address")
		}
		mounted := v.mountInBackground()
		awaitText(t, v.outputOf("health"), "^critical no_leader .*"+lacks)
		here.ip("addr add " + addr + " dev near")
		noError(t, "mount", mounted())
		v.awaitHealthy()
	}
}

func TestAdviceOfHealth(t *testing.T) {
	v := unformatted(t, 32<<30, 256<<20)
	v.must("mkfs", "-A", "-Q", fmt.Sprint("0,127.0.0.1,", v.port), v.meta, v.data)
	v.mount().awaitHealthy()

	poke(t, v.meta, int64(clusterkey.FirstBlkno)<<format.SmallShift, make([]byte, 2*format.SmallSize))
	v.runAdvised("cluster_key_damaged")
	v.awaitHealthy()

	v.sh("fallocate -l 240M big; fallocate -l 13M small; sync .")
	wantText(t, v.runAdvised("space_full"), "remove or release files")
	v.sh("rm small; sync .")
	wantText(t, v.runAdvised("space_low"), "grow it with scoutfs resize-devices")
	grow(t, v.data, 1<<30)
	v.must("resize-devices", "-p", v.mnt, "-d", "1G")
	v.awaitHealthy()

	noError(t, "stop", syscall.Kill(v.pid(), syscall.SIGSTOP))
	v.runAdvised("daemon_unresponsive")
	v.awaitHealthy()

	v.kill()
	wantText(t, v.runAdvised("dead_mount"), "mount again")
	v.mount().awaitHealthy()
}

func TestAdviceAboutVersions(t *testing.T) {
	ours, theirs := mountBeside(t, releaseProgram(t), newVolume(t), false)
	wantText(t, ours.runAdvised("mixed_versions"), "run scoutfs upgrade on the older ones")
	theirs.must("upgrade", theirs.mnt)
	ours.awaitHealthy()
}

func TestAdviceAboutFileLocks(t *testing.T) {
	ours, theirs := mountBeside02(t, true)
	ours.sh("refuses 'No locks available' flock f true")
	wantText(t, ours.log(), "mount all quorum members with this program")
	endAll([]*volume{ours, theirs}) // the only member cannot leave before the other mount

	ours, theirs = mountBeside02(t, false)
	awaitText(t, ours.outputOf("health"), `(?m)^warning file_locks_local .*unmount there, and mount again`)
	theirs.remount()
	ours.awaitCleared("file_locks_local")
	ours.sh("flock f flock -n -E 0 " + theirs.on("f") + " false")
}

func TestAdviceAboutFenceAgents(t *testing.T) {
	t.Setenv("SCOUTFS_SSH", "false")
	r := &rack{hosts: &hosts{t: t, dir: hostsDir(t), nodes: formatCluster(t, 3, network)}, wires: newNamespace(t)}
	r.wires.ip("link add switch type bridge", "link set switch up")
	var table string
	for _, v := range r.nodes {
		r.plugIn(v)
		r.move(v, addrOf(v))
		table += fmt.Sprintf("%s DIR/power plug=%d\n", addrOf(v), v.slot)
	}
	defer func() { // before the hosts are removed
		endAll(r.nodes)
		r.nodes[0].enter = nil
	}()
	mountAll(r.nodes)
	r.installAgents()
	r.write("power", "#!/bin/sh\nexit 1", 0o755)
	r.write("table", table, 0o600)
	t.Setenv("SCOUTFS_FENCE_HOSTS", r.dir+"/table")
	reload := func(conf string) {
		r.write("conf", "SCOUTFS_FENCED_DELAY=0.2\nSCOUTFS_FENCED_RUN=DIR/"+conf, 0o644)
		for _, p := range r.fenceDaemons {
			noError(t, "reload", p.Signal(syscall.SIGHUP))
		}
	}
	v := r.nodes[0]
	awaitText(t, v.outputOf("health"), `^warning no_fence_agent .*name an agent in`)
	r.fenced(`! grep -qs $SCOUTFS_FENCED_REQ_RID /sys/fs/scoutfs/f.*/rid`)
	v.awaitCleared("no_fence_agent")

	awaitText(t, v.outputOf("health"), `^warning fence_agent_refused .*scoutfs-fence-ssh, export SCOUTFS_POWER_OFF`)
	reload("scoutfs-fence-ssh\nexport SCOUTFS_POWER_OFF=DIR/power")
	awaitText(t, v.outputOf("health"), `\ASCOUTFS OK: .*\nnotice fencing_unchecked .*\n.*\nexit <nil>`)

	reload("scoutfs-fence-ssh\nSCOUTFS_POWER_OFF=DIR/power") // this agent sees neither the variable nor the table
	awaitText(t, v.outputOf("health"), `^warning cannot_fence .*use the agent scoutfs-fence-hosts`)
	reload("scoutfs-fence-hosts")
	awaitText(t, v.outputOf("health"), `^warning switch_failing .* check its address and password`)
	r.write("power", "#!/bin/sh\ngrep -q password=right", 0o755)
	r.write("table", strings.ReplaceAll(table, "\n", " password=right\n"), 0o600)
	v.awaitHealthy()
}

// The snapshot records three members, of which the host of the copy knows nothing.
func TestAdviceAboutSnapshot(t *testing.T) {
	nodes := newCluster(t, 3)
	v := nodes[0]
	v.sh("echo kept > f; sync f")
	for _, x := range nodes {
		noError(t, "stop", syscall.Kill(x.pid(), syscall.SIGSTOP))
	}
	for _, x := range nodes {
		x.kill()
	}
	s := v.snapshot()
	wantText(t, s.refusal(s.mountArgs()...), "writable copy", "change-quorum-config --all-dead")

	c := unformatted(t)
	copyImage(t, v.meta, c.meta)
	copyImage(t, v.data, c.data)
	elsewhere := newNamespace(t)
	elsewhere.ip("link set lo up")
	c.enter = elsewhere.enter()
	c.flags = []string{"--registry-dir=" + c.mnt + ".registry"}
	c.must("change-quorum-config", "--offline", "--all-dead", "-Q", fmt.Sprint("0,127.0.0.1,", c.port), c.meta)
	c.mount().enter = nil
	c.sh("grep kept f")
	c.umount()
	c.snapshot().mount().sh("grep kept f")
}

// healthShorthand prints the findings, and fails only if scoutfs health has reached no result.
const healthShorthand = `
health() {
	local out
	out=$(scoutfs health -p .) || true
	echo "$out"
	has '^SCOUTFS (OK|WARNING|CRITICAL)' "$out"
}
`

func TestAdviceAboutArchive(t *testing.T) {
	newArchiver(newVolume(t).mount()).do(healthShorthand + `
advises() { says "$1" health; }
echo kept > f; A run --now .; A release f
soon advises "run: scoutfs archive run $PWD"
scoutfs archive run $PWD &>/dev/null & trap "kill $!; wait" EXIT
grep kept f
soon lacks '(warning|critical) archive_' health
cp $policy ../policy; echo nonsense >> $policy
soon advises "run: scoutfs archive check $PWD"
refuses policy.toml A check $PWD
cp ../policy $policy
soon lacks '(warning|critical) archive_' health`)
}

// A program waits first for an agent, and then for one that is stopped.
func TestAdviceAboutWaiters(t *testing.T) {
	newArchiver(newVolume(t).mount()).do(healthShorthand + `
impatient_health() { ` + syncs.TimeScaleEnv + `=0.1 health; }
advises() { has "$2" "$(impatient_health | grep -A1 " $1 ")"; }
echo kept | tee f > g; A run --now .; A release f g
trap 'kill $(jobs -p); kill -CONT $agent; wait' EXIT
grep kept f & reader=$!
soon advises archive_not_serving "run: scoutfs archive run $PWD"
scoutfs archive run $PWD &>/dev/null & agent=$!
wait $reader
soon lacks '(warning|critical) archive_' impatient_health
kill -STOP $agent
grep kept g & reader=$!
sleep 5
soon advises archive_wait_long "run: scoutfs archive status $PWD"
has "\b$agent\b" "$(A status $PWD)"
kill -CONT $agent
wait $reader
soon lacks '(warning|critical) archive_' impatient_health`)
}

// The daemon tells ordinary users about the archive, which they cannot read.
func TestAdviceAboutArchiveForUsers(t *testing.T) {
	newArchiver(newVolume(t).mount()).do(`
health() { setpriv --reuid $1 scoutfs health || :; }
checked() { local out=$(health $1); has "archive_no_agent .*$PWD:" "$out" && lacks archive_unchecked echo "$out"; }
soon checked 0
soon checked 1234`)
}

func TestAdviceAboutCopies(t *testing.T) {
	v := newVolume(t).mount()
	v.sh("echo kept > f")
	v.umount()
	copyImage(t, v.data, v.data+".old")
	v.mount().sh("echo new > g")
	v.umount()
	v.data += ".old"
	refused(t, []string{"one mount with -o accept_stale_device"}, v.mountArgs()...)
	v.options = "accept_stale_device"
	v.mount().umount()
	v.options = ""
	v.mount().sh("grep kept f")
}

// edit commits a change of an unmounted volume.
func (v *volume) edit(fn func(tx *btree.Tx, s *format.Super) error) {
	dev, err := block.Open(v.meta, block.OpenOptions{})
	if err != nil {
		v.t.Fatal(err)
	}
	defer dev.Close()
	o, err := server.OpenOffline(dev)
	if err != nil {
		v.t.Fatal(err)
	}
	defer o.Close()
	noError(v.t, "commit", o.Commit(fn))
}

// editSuper changes the super block of a device, whatever the result is.
func editSuper(t *testing.T, path string, fn func(s *format.Super)) {
	dev, err := block.Open(path, block.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	s, _ := format.Load[format.Super](peek(t, path, superOff, format.SmallSize))
	fn(&s)
	noError(t, "write", block.WriteSuper(dev, &s))
}

func (v *volume) putItem(key format.Key, value []byte) {
	v.edit(func(tx *btree.Tx, s *format.Super) error { return tx.Force(&s.FSRoot, &key, value) })
}

// editExtents lets fn change the extents in the one log tree that has items.
func (v *volume) editExtents(fn func(s *format.Super, extents []format.Extent)) {
	v.edit(func(tx *btree.Tx, s *format.Super) error {
		var log format.LogTrees
		var keys []format.Key
		var extents []format.Extent
		last := format.Key{Zone: 0xff}
		err := btree.Walk(tx.Cache, &s.LogsRoot, new(format.Key), &last, func(it *btree.Item) error {
			log, _ = format.Load[format.LogTrees](it.Val)
			return nil
		})
		err = errors.Join(err, btree.Walk(tx.Cache, &log.ItemRoot, new(format.Key), &last, func(it *btree.Item) error {
			if it.Key.Zone == format.ZoneFS && it.Key.Type == format.TypeExtent {
				e, _ := format.Load[format.Extent](it.Val)
				keys = append(keys, it.Key)
				extents = append(extents, e)
			}
			return nil
		}))
		fn(s, extents)
		for i := range keys {
			err = errors.Join(err, tx.Update(&log.ItemRoot, &keys[i], format.Bytes(&extents[i])))
		}
		key := format.KeyLogTrees(log.Rid, log.Nr)
		return errors.Join(err, tx.Update(&s.LogsRoot, &key, format.Bytes(&log)))
	})
}

// followCheck runs check --repair, and then each form of check that the last one has named.
func (v *volume) followCheck() {
	args := []string{"check", "--repair", v.meta, v.data}
	for {
		out, err := v.scoutfs(args...)
		advises := func(words, flag string) bool {
			return strings.Contains(out, words+flag) && !slices.Contains(args, flag)
		}
		switch {
		case advises("scoutfs check ", "--salvage"):
			args = []string{"check", "--salvage", v.meta, v.data}
		case advises("add ", "--yes"):
			args = append(args, "--yes")
		case strings.Contains(out, "add --dead with --yes") && !slices.Contains(args, "--dead"):
			args = append(args, "--dead", "--yes")
		default:
			noError(v.t, fmt.Sprint(args, " has no further advice: ", out), err)
			return
		}
	}
}

func (v *volume) damageRoot(tree string) {
	poke(v.t, v.meta, rootBlock(v.t, v.must("print", v.meta), tree)<<format.LargeShift+100, []byte("damage"))
}

// checkAdvices are damages of a volume with the files "kept" and "other".
var checkAdvices = []struct {
	name, advice   string
	damage, follow func(v *volume)
}{
	{"versions", "run change-format-version again",
		func(v *volume) { editSuper(v.t, v.data, func(s *format.Super) { s.FmtVers = 1 }) },
		func(v *volume) { v.must("change-format-version", "-F", v.meta, v.data) }},
	{"short device", "give it its old size back",
		func(v *volume) { grow(v.t, v.data, 15<<30) }, func(v *volume) { grow(v.t, v.data, 16<<30) }},
	{"zones", "rule 4: ", func(v *volume) {
		editSuper(v.t, v.meta, func(s *format.Super) { s.VolOpt.SetBits = 1 << format.VolOptDataAllocZoneBlocks })
	}, (*volume).followCheck},
	{"one address twice", "other slots with change-quorum-config", func(v *volume) {
		editSuper(v.t, v.meta, func(s *format.Super) { s.Quorum.Slots[1] = s.Quorum.Slots[0] })
	}, func(v *volume) {
		v.must("change-quorum-config", "-F", "-Q", fmt.Sprint("0,127.0.0.1,", v.port), v.meta)
	}},
	{"two families", "other slots with change-quorum-config", func(v *volume) {
		v.must("umount", "-f", v.mount().mnt)
		editSuper(v.t, v.meta, func(s *format.Super) {
			s.Quorum.Slots[1] = format.InetOf(netip.MustParseAddrPort("[::1]:1"))
		})
		refused(v.t, []string{"run scoutfs change-quorum-config"}, v.mountArgs()...)
	}, func(v *volume) {
		change := []string{"change-quorum-config", "-F", "-Q", fmt.Sprint("0,127.0.0.1,", v.port), v.meta}
		refused(v.t, []string{"--all-dead"}, change...)
		v.must(append(change, "--all-dead")...)
	}},
	{"quorum block after a crash", "rule 5: ", func(v *volume) {
		v.must("umount", "-f", v.mount().mnt)
		poke(v.t, v.meta, superOff+format.SmallSize+40, []byte("damage"))
		refused(v.t, []string{"run scoutfs check --repair"}, v.mountArgs()...)
	}, (*volume).followCheck},
	{"list of mounts after a crash", "rule 7: ", func(v *volume) {
		v.must("umount", "-f", v.mount().mnt)
		v.damageRoot("mounted_clients")
		refused(v.t, []string{"run scoutfs check --repair"}, v.mountArgs()...)
	}, (*volume).followCheck},
	{"free space", "rule 7: ", func(v *volume) {
		v.damageRoot("data_alloc")
		refused(v.t, []string{"run scoutfs check --repair"}, v.mountArgs()...)
	}, (*volume).followCheck},
	{"sequence number", "rule 6: ",
		func(v *volume) { editSuper(v.t, v.meta, func(s *format.Super) { s.Seq = 1 }) }, (*volume).followCheck},
	{"free block in a file", "left: rule 21: ", func(v *volume) {
		v.editExtents(func(s *format.Super, e []format.Extent) { e[1].Blkno = format.Blkno(s.TotalDataBlocks - 9) })
	}, (*volume).followCheck},
	{"block of two files", "remove only one", func(v *volume) {
		v.editExtents(func(_ *format.Super, e []format.Extent) { e[1] = e[0] })
	}, func(v *volume) {
		v.mount().sh("cp kept other ..; rm other")
		v.umount()
		v.followCheck()
	}},
	{"log tree without a mount", "the next mount takes over", func(v *volume) {
		key := format.KeyLogTrees(9, 1)
		v.edit(func(tx *btree.Tx, s *format.Super) error {
			return tx.Insert(&s.LogsRoot, &key, format.Bytes(&format.LogTrees{Rid: 9, Nr: 1}))
		})
	}, func(*volume) {}},
	{"index of inodes", "then run scoutfs check --salvage",
		func(v *volume) { v.putItem(format.KeyMetaSeq(1, 77), nil) }, (*volume).followCheck},
	{"total", "left: rule 35: an index or a total does not fit the xattrs: run scoutfs check --salvage",
		func(v *volume) { v.putItem(format.KeyTotl(1, 2, 3), format.Bytes(&format.Totl{Total: 5, Count: 1})) },
		(*volume).followCheck},
	{"index of xattrs", "left: rule 36: ",
		func(v *volume) { v.putItem(format.KeyXattrIndex(1, 2, 77, 3), nil) }, (*volume).followCheck},
	{"quota rule", "left: rule 38: ",
		func(v *volume) { v.putItem(format.KeyQuota(1, 0), format.Bytes(&format.QuotaRule{Op: 99})) },
		(*volume).followCheck},
	{"log tree", "left: rule 22: ", func(v *volume) {
		key := format.KeyLogTrees(9, 1)
		v.edit(func(tx *btree.Tx, s *format.Super) error {
			return tx.Insert(&s.LogsRoot, &key, format.Bytes(&format.LogTrees{Rid: 8, Nr: 1}))
		})
	}, (*volume).followCheck},
	{"merge", "left: rule 24: ", func(v *volume) {
		key := format.KeyMergeRange(format.Key{})
		v.edit(func(tx *btree.Tx, s *format.Super) error {
			return tx.Insert(&s.LogMerge, &key, format.Bytes(&format.MergeRange{}))
		})
	}, (*volume).followCheck},
	{"root of a log tree", "left: rule 3: ", func(v *volume) {
		key := format.KeyLogTrees(9, 1)
		log := format.LogTrees{Rid: 9, Nr: 1, ItemRoot: format.BtreeRoot{Height: 1}}
		v.edit(func(tx *btree.Tx, s *format.Super) error { return tx.Insert(&s.LogsRoot, &key, format.Bytes(&log)) })
	}, (*volume).followCheck},
	{"root in the super block", "restore the volume from its archive or from images", func(v *volume) {
		copyImage(v.t, v.meta, v.meta+".image")
		copyImage(v.t, v.data, v.data+".image")
		editSuper(v.t, v.meta, func(s *format.Super) { s.FSRoot.Height = format.MaxHeight + 1 })
	}, func(v *volume) {
		refused(v.t, []string{"is corrupt: fs_root"}, "check", "--salvage", "--yes", v.meta, v.data)
		copyImage(v.t, v.meta+".image", v.meta)
		copyImage(v.t, v.data+".image", v.data)
	}},
	{"next inode number", "copy them to a new volume", func(v *volume) {
		editSuper(v.t, v.meta, func(s *format.Super) { s.NextIno = 1024 })
	}, (*volume).copyToNewVolume},
	{"search entry", "left: rule 37: ", func(v *volume) { v.putSearchEntry(0) }, (*volume).followSearch},
	{"search file", "left: rule 40: ", func(v *volume) { v.putSearchEntry(1) }, (*volume).followSearch},
}

func (v *volume) copyToNewVolume() {
	v.mount().sh("cp -a . ../saved")
	v.umount()
	v.must("mkfs", "-f", "-A", "-Q", fmt.Sprint("0,127.0.0.1,", v.port), v.meta, v.data)
	v.mount().sh("cp -a ../saved/. .")
	v.umount()
}

// putSearchEntry gives the file "kept" a searchable xattr, and adds a search file that cancels its
// entry. The search file claims so many more entries than it has.
func (v *volume) putSearchEntry(excess uint64) {
	const name = "scoutfs.srch.a"
	entry := format.SrchEntry{Hash: format.Hash64(name)}
	_, err := fmt.Sscan(v.mount().sh("setfattr -n "+name+" kept; stat -c %i kept"), &entry.Ino)
	noError(v.t, "inode number", err)
	v.umount()
	v.edit(func(tx *btree.Tx, s *format.Super) error {
		var f format.SrchFile
		err := srch.AppendLog(tx, &f, []format.SrchEntry{entry})
		f.Entries += excess
		key := format.KeySrchLog(f.Ref.Blkno)
		return errors.Join(err, tx.Insert(&s.SrchRoot, &key, format.Bytes(&f)))
	})
	v.putItem(format.KeyMetaSeq(1, 77), nil) // without other damage, check --repair needs no advice
}

func (v *volume) followSearch() {
	v.followCheck()
	v.mount().sh(`[ "$(` + bin + ` search-xattrs -p . scoutfs.srch.a)" = $(stat -c %i kept) ]`)
	v.umount()
}

// After each advice the volume mounts, has its file, and passes the check at the end of the test.
func TestAdviceOfCheck(t *testing.T) {
	for _, a := range checkAdvices {
		t.Run(a.name, func(t *testing.T) {
			v := newVolume(t).mount()
			v.sh("echo kept > kept; echo other > other")
			v.umount()
			a.damage(v)
			out, _ := v.scoutfs("check", "--repair", v.meta, v.data)
			wantText(t, out, a.advice)
			a.follow(v)
			v.mount().sh("echo new > new; sync new; grep kept kept")
		})
	}
}
