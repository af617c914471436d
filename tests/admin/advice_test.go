// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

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
	. "scoutfs/tests/harness"
)

// The tests of this file bring a volume into a state, and do what the program then advises.

// mountInBackground returns a function that waits for the result of the command.
func mountInBackground(v *Volume) func() error {
	done := make(chan error, 1)
	go func() {
		out, err := v.Scoutfs(v.MountArgs()...)
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		done <- err
	}()
	return func() error { return <-done }
}

// runAdvised waits until health has a code, and runs the command that it prints.
func runAdvised(v *Volume, code string) string {
	v.T.Helper()
	pattern := `(?m)^\w+ ` + code + ` .*\n  run: (.*)`
	var health string
	AwaitText(v.T, func() string {
		health = v.OutputOf("health")()
		return health
	}, pattern)
	line := regexp.MustCompile(pattern).FindStringSubmatch(health)[1]
	out, _ := Command(Limit, "bash", "-c", "PATH="+filepath.Dir(Bin)+":$PATH; "+line) // callers check the effect
	return health + out
}

func awaitHealthy(v *Volume) {
	v.T.Helper()
	AwaitText(v.T, v.OutputOf("health"), `\ASCOUTFS OK: .*\nexit <nil>`)
}

func TestAdviceWithoutMajority(t *testing.T) {
	nodes := FormatCluster(t, 3, "127.0.0")
	v := nodes[0]
	for _, x := range nodes {
		x.Flags = []string{"--registry-dir=" + x.Mnt + ".registry"}
	}
	first := mountInBackground(v)
	AwaitText(t, v.OutputOf("quorum-status", "-p", v.Mnt), `(follower|candidate) +this mount`) // it has its slot
	WantText(t, runAdvised(v, "no_leader"), "should have the address 127.0.0.2", "1 of the 2 votes")
	nodes[1].Mount()
	NoError(t, "the first mount", first())
	WantText(t, runAdvised(v, "quorum_at_risk"), "mount the volume with the slot of 127.0.0.3")
	nodes[2].Mount()
	for _, x := range nodes {
		x.Sh("echo kept >> f; sync f")
	}
	for _, x := range nodes {
		NoError(t, "stop", syscall.Kill(x.PID(), syscall.SIGSTOP))
	}
	for _, x := range nodes {
		x.Kill()
		x.Umount()
	}
	change := []string{"change-quorum-config", "-F", "-Q", fmt.Sprint("0,127.0.0.1,", v.Port), v.Meta}
	Refused(t, []string{"mount the volume once more", "--all-dead"}, change...)
	again := mountInBackground(v)
	WantText(t, runAdvised(v, "no_leader"), "gone for good, see scoutfs change-quorum-config --help")
	WantText(t, v.Must("change-quorum-config", "--help"), "umount -f", "with --all-dead")
	change = append(change, "--all-dead")
	Refused(t, []string{"scoutfs umount " + v.Mnt, "with -f"}, change...)
	v.Must("umount", "-f", v.Mnt)
	if again() == nil {
		t.Error("one of three members has mounted")
	}
	v.Must(change...)
	v.Mount().Sh("[ $(wc -l < f) = 3 ]")
	awaitHealthy(v)
}

// A member waits for its address. That of IPv6 is tentative for a second after it is added.
func TestAdviceWithoutAddress(t *testing.T) {
	here := Namespace{T: t, PID: os.Getpid()}
	here.IP("link add near type veth peer name far", "link set near up", "link set far up")
	for _, addr := range []string{"192.0.2.1", "fd00::1"} {
		v := Unformatted(t)
		v.Must("mkfs", "-A", "-Q", fmt.Sprintf("0,%s,%d", addr, v.Port), v.Meta, v.Data)
		lacks := "this host lacks the address " + addr + " of quorum slot 0: add the address"
		givenUp := mountInBackground(v)
		AwaitText(t, v.OutputOf("quorum-status"), lacks)
		v.Umount()
		if givenUp() == nil {
			t.Error("mounted without the address")
		}
		mounted := mountInBackground(v)
		AwaitText(t, v.OutputOf("health"), "^critical no_leader .*"+lacks)
		here.IP("addr add " + addr + " dev near")
		NoError(t, "mount", mounted())
		awaitHealthy(v)
	}
}

func TestAdviceOfHealth(t *testing.T) {
	v := Unformatted(t, 32<<30, 256<<20)
	v.Must("mkfs", "-A", "-Q", fmt.Sprint("0,127.0.0.1,", v.Port), v.Meta, v.Data)
	awaitHealthy(v.Mount())

	Poke(t, v.Meta, int64(clusterkey.FirstBlkno)<<format.SmallShift, make([]byte, 2*format.SmallSize))
	runAdvised(v, "cluster_key_damaged")
	awaitHealthy(v)

	v.Sh("fallocate -l 240M big; fallocate -l 13M small; sync .")
	WantText(t, runAdvised(v, "space_full"), "remove or release files")
	v.Sh("rm small; sync .")
	WantText(t, runAdvised(v, "space_low"), "grow it with scoutfs resize-devices")
	Grow(t, v.Data, 1<<30)
	v.Must("resize-devices", "-p", v.Mnt, "-d", "1G")
	awaitHealthy(v)

	NoError(t, "stop", syscall.Kill(v.PID(), syscall.SIGSTOP))
	runAdvised(v, "daemon_unresponsive")
	awaitHealthy(v)

	v.Kill()
	WantText(t, runAdvised(v, "dead_mount"), "mount again")
	awaitHealthy(v.Mount())
}

func TestAdviceAboutVersions(t *testing.T) {
	ours, theirs := MountBeside(t, ReleaseProgram(t), NewVolume(t), false)
	WantText(t, runAdvised(ours, "mixed_versions"), "run scoutfs upgrade on the older ones")
	theirs.Must("upgrade", theirs.Mnt)
	awaitHealthy(ours)
}

func TestAdviceAboutFileLocks(t *testing.T) {
	ours, theirs := MountBeside02(t, true)
	ours.Sh("refuses 'No locks available' flock f true")
	WantText(t, ours.Log(), "mount all quorum members with this program")
	EndAll([]*Volume{ours, theirs}) // the only member cannot leave before the other mount

	ours, theirs = MountBeside02(t, false)
	AwaitText(t, ours.OutputOf("health"), `(?m)^warning file_locks_local .*unmount there, and mount again`)
	theirs.Remount()
	ours.AwaitCleared("file_locks_local")
	ours.Sh("flock f flock -n -E 0 " + theirs.On("f") + " false")
}

func TestAdviceAboutFenceAgents(t *testing.T) {
	t.Setenv("SCOUTFS_SSH", "false")
	r := &Rack{Hosts: &Hosts{T: t, Dir: HostsDir(t), Nodes: FormatCluster(t, 3, Network)}, Wires: NewNamespace(t)}
	r.Wires.IP("link add switch type bridge", "link set switch up")
	var table string
	for _, v := range r.Nodes {
		r.PlugIn(v)
		r.Move(v, AddrOf(v))
		table += fmt.Sprintf("%s DIR/power plug=%d\n", AddrOf(v), v.Slot)
	}
	defer func() { // before the hosts are removed
		EndAll(r.Nodes)
		r.Nodes[0].Enter = nil
	}()
	MountAll(r.Nodes)
	r.InstallAgents()
	r.Write("power", "#!/bin/sh\nexit 1", 0o755)
	r.Write("table", table, 0o600)
	t.Setenv("SCOUTFS_FENCE_HOSTS", r.Dir+"/table")
	reload := func(conf string) {
		r.Write("conf", "SCOUTFS_FENCED_DELAY=0.2\nSCOUTFS_FENCED_RUN=DIR/"+conf, 0o644)
		for _, p := range r.FenceDaemons {
			NoError(t, "reload", p.Signal(syscall.SIGHUP))
		}
	}
	v := r.Nodes[0]
	AwaitText(t, v.OutputOf("health"), `^warning no_fence_agent .*name an agent in`)
	r.Fenced(`! grep -qs $SCOUTFS_FENCED_REQ_RID /sys/fs/scoutfs/f.*/rid`)
	v.AwaitCleared("no_fence_agent")

	AwaitText(t, v.OutputOf("health"), `^warning fence_agent_refused .*scoutfs-fence-ssh, export SCOUTFS_POWER_OFF`)
	reload("scoutfs-fence-ssh\nexport SCOUTFS_POWER_OFF=DIR/power")
	AwaitText(t, v.OutputOf("health"), `\ASCOUTFS OK: .*\nnotice fencing_unchecked .*\n.*\nexit <nil>`)

	reload("scoutfs-fence-ssh\nSCOUTFS_POWER_OFF=DIR/power") // this agent sees neither the variable nor the table
	AwaitText(t, v.OutputOf("health"), `^warning cannot_fence .*use the agent scoutfs-fence-hosts`)
	reload("scoutfs-fence-hosts")
	AwaitText(t, v.OutputOf("health"), `^warning switch_failing .* check its address and password`)
	r.Write("power", "#!/bin/sh\ngrep -q password=right", 0o755)
	r.Write("table", strings.ReplaceAll(table, "\n", " password=right\n"), 0o600)
	awaitHealthy(v)
}

// The snapshot records three members, of which the host of the copy knows nothing.
func TestAdviceAboutSnapshot(t *testing.T) {
	nodes := NewCluster(t, 3)
	v := nodes[0]
	v.Sh("echo kept > f; sync f")
	for _, x := range nodes {
		NoError(t, "stop", syscall.Kill(x.PID(), syscall.SIGSTOP))
	}
	for _, x := range nodes {
		x.Kill()
	}
	s := snapshot(v)
	WantText(t, s.Refusal(s.MountArgs()...), "writable copy", "change-quorum-config --all-dead")

	c := Unformatted(t)
	CopyImage(t, v.Meta, c.Meta)
	CopyImage(t, v.Data, c.Data)
	elsewhere := NewNamespace(t)
	elsewhere.IP("link set lo up")
	c.Enter = elsewhere.Enter()
	c.Flags = []string{"--registry-dir=" + c.Mnt + ".registry"}
	c.Must("change-quorum-config", "--offline", "--all-dead", "-Q", fmt.Sprint("0,127.0.0.1,", c.Port), c.Meta)
	c.Mount().Enter = nil
	c.Sh("grep kept f")
	c.Umount()
	snapshot(c).Mount().Sh("grep kept f")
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
	NewArchiver(NewVolume(t).Mount()).Do(healthShorthand + `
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
	NewArchiver(NewVolume(t).Mount()).Do(healthShorthand + `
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
	NewArchiver(NewVolume(t).Mount()).Do(`
health() { setpriv --reuid $1 scoutfs health || :; }
checked() { local out=$(health $1); has "archive_no_agent .*$PWD:" "$out" && lacks archive_unchecked echo "$out"; }
soon checked 0
soon checked 1234`)
}

func TestAdviceAboutCopies(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("echo kept > f")
	v.Umount()
	CopyImage(t, v.Data, v.Data+".old")
	v.Mount().Sh("echo new > g")
	v.Umount()
	v.Data += ".old"
	Refused(t, []string{"one mount with -o accept_stale_device"}, v.MountArgs()...)
	v.Options = "accept_stale_device"
	v.Mount().Umount()
	v.Options = ""
	v.Mount().Sh("grep kept f")
}

// edit commits a change of an unmounted volume.
func edit(v *Volume, fn func(tx *btree.Tx, s *format.Super) error) {
	dev, err := block.Open(v.Meta, block.OpenOptions{})
	if err != nil {
		v.T.Fatal(err)
	}
	defer dev.Close()
	o, err := server.OpenOffline(dev)
	if err != nil {
		v.T.Fatal(err)
	}
	defer o.Close()
	NoError(v.T, "commit", o.Commit(fn))
}

// editSuper changes the super block of a device, whatever the result is.
func editSuper(t *testing.T, path string, fn func(s *format.Super)) {
	dev, err := block.Open(path, block.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer dev.Close()
	s, _ := format.Load[format.Super](Peek(t, path, SuperOff, format.SmallSize))
	fn(&s)
	NoError(t, "write", block.WriteSuper(dev, &s))
}

func putItem(v *Volume, key format.Key, value []byte) {
	edit(v, func(tx *btree.Tx, s *format.Super) error { return tx.Force(&s.FSRoot, &key, value) })
}

// editExtents lets fn change the extents in the one log tree that has items.
func editExtents(v *Volume, fn func(s *format.Super, extents []format.Extent)) {
	edit(v, func(tx *btree.Tx, s *format.Super) error {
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
func followCheck(v *Volume) {
	args := []string{"check", "--repair", v.Meta, v.Data}
	for {
		out, err := v.Scoutfs(args...)
		advises := func(words, flag string) bool {
			return strings.Contains(out, words+flag) && !slices.Contains(args, flag)
		}
		switch {
		case advises("scoutfs check ", "--salvage"):
			args = []string{"check", "--salvage", v.Meta, v.Data}
		case advises("add ", "--yes"):
			args = append(args, "--yes")
		case strings.Contains(out, "add --dead with --yes") && !slices.Contains(args, "--dead"):
			args = append(args, "--dead", "--yes")
		default:
			NoError(v.T, fmt.Sprint(args, " has no further advice: ", out), err)
			return
		}
	}
}

func damageRoot(v *Volume, tree string) {
	Poke(v.T, v.Meta, rootBlock(v.T, v.Must("print", v.Meta), tree)<<format.LargeShift+100, []byte("damage"))
}

// checkAdvices are damages of a volume with the files "kept" and "other".
var checkAdvices = []struct {
	name, advice   string
	damage, follow func(v *Volume)
}{
	{"versions", "run change-format-version again",
		func(v *Volume) { editSuper(v.T, v.Data, func(s *format.Super) { s.FmtVers = 1 }) },
		func(v *Volume) { v.Must("change-format-version", "-F", v.Meta, v.Data) }},
	{"short device", "give it its old size back",
		func(v *Volume) { Grow(v.T, v.Data, 15<<30) }, func(v *Volume) { Grow(v.T, v.Data, 16<<30) }},
	{"zones", "rule 4: ", func(v *Volume) {
		editSuper(v.T, v.Meta, func(s *format.Super) { s.VolOpt.SetBits = 1 << format.VolOptDataAllocZoneBlocks })
	}, followCheck},
	{"one address twice", "other slots with change-quorum-config", func(v *Volume) {
		editSuper(v.T, v.Meta, func(s *format.Super) { s.Quorum.Slots[1] = s.Quorum.Slots[0] })
	}, func(v *Volume) {
		v.Must("change-quorum-config", "-F", "-Q", fmt.Sprint("0,127.0.0.1,", v.Port), v.Meta)
	}},
	{"two families", "other slots with change-quorum-config", func(v *Volume) {
		v.Must("umount", "-f", v.Mount().Mnt)
		editSuper(v.T, v.Meta, func(s *format.Super) {
			s.Quorum.Slots[1] = format.InetOf(netip.MustParseAddrPort("[::1]:1"))
		})
		Refused(v.T, []string{"run scoutfs change-quorum-config"}, v.MountArgs()...)
	}, func(v *Volume) {
		change := []string{"change-quorum-config", "-F", "-Q", fmt.Sprint("0,127.0.0.1,", v.Port), v.Meta}
		Refused(v.T, []string{"--all-dead"}, change...)
		v.Must(append(change, "--all-dead")...)
	}},
	{"quorum block after a crash", "rule 5: ", func(v *Volume) {
		v.Must("umount", "-f", v.Mount().Mnt)
		Poke(v.T, v.Meta, SuperOff+format.SmallSize+40, []byte("damage"))
		Refused(v.T, []string{"run scoutfs check --repair"}, v.MountArgs()...)
	}, followCheck},
	{"list of mounts after a crash", "rule 7: ", func(v *Volume) {
		v.Must("umount", "-f", v.Mount().Mnt)
		damageRoot(v, "mounted_clients")
		Refused(v.T, []string{"run scoutfs check --repair"}, v.MountArgs()...)
	}, followCheck},
	{"free space", "rule 7: ", func(v *Volume) {
		damageRoot(v, "data_alloc")
		Refused(v.T, []string{"run scoutfs check --repair"}, v.MountArgs()...)
	}, followCheck},
	{"sequence number", "rule 6: ",
		func(v *Volume) { editSuper(v.T, v.Meta, func(s *format.Super) { s.Seq = 1 }) }, followCheck},
	{"free block in a file", "left: rule 21: ", func(v *Volume) {
		editExtents(v, func(s *format.Super, e []format.Extent) { e[1].Blkno = format.Blkno(s.TotalDataBlocks - 9) })
	}, followCheck},
	{"block of two files", "remove only one", func(v *Volume) {
		editExtents(v, func(_ *format.Super, e []format.Extent) { e[1] = e[0] })
	}, func(v *Volume) {
		v.Mount().Sh("cp kept other ..; rm other")
		v.Umount()
		followCheck(v)
	}},
	{"log tree without a mount", "the next mount takes over", func(v *Volume) {
		key := format.KeyLogTrees(9, 1)
		edit(v, func(tx *btree.Tx, s *format.Super) error {
			return tx.Insert(&s.LogsRoot, &key, format.Bytes(&format.LogTrees{Rid: 9, Nr: 1}))
		})
	}, func(*Volume) {}},
	{"index of inodes", "then run scoutfs check --salvage",
		func(v *Volume) { putItem(v, format.KeyMetaSeq(1, 77), nil) }, followCheck},
	{"total", "left: rule 35: an index or a total does not fit the xattrs: run scoutfs check --salvage",
		func(v *Volume) { putItem(v, format.KeyTotl(1, 2, 3), format.Bytes(&format.Totl{Total: 5, Count: 1})) },
		followCheck},
	{"index of xattrs", "left: rule 36: ",
		func(v *Volume) { putItem(v, format.KeyXattrIndex(1, 2, 77, 3), nil) }, followCheck},
	{"quota rule", "left: rule 38: ",
		func(v *Volume) { putItem(v, format.KeyQuota(1, 0), format.Bytes(&format.QuotaRule{Op: 99})) },
		followCheck},
	{"log tree", "left: rule 22: ", func(v *Volume) {
		key := format.KeyLogTrees(9, 1)
		edit(v, func(tx *btree.Tx, s *format.Super) error {
			return tx.Insert(&s.LogsRoot, &key, format.Bytes(&format.LogTrees{Rid: 8, Nr: 1}))
		})
	}, followCheck},
	{"merge", "left: rule 24: ", func(v *Volume) {
		key := format.KeyMergeRange(format.Key{})
		edit(v, func(tx *btree.Tx, s *format.Super) error {
			return tx.Insert(&s.LogMerge, &key, format.Bytes(&format.MergeRange{}))
		})
	}, followCheck},
	{"root of a log tree", "left: rule 3: ", func(v *Volume) {
		key := format.KeyLogTrees(9, 1)
		log := format.LogTrees{Rid: 9, Nr: 1, ItemRoot: format.BtreeRoot{Height: 1}}
		edit(v, func(tx *btree.Tx, s *format.Super) error { return tx.Insert(&s.LogsRoot, &key, format.Bytes(&log)) })
	}, followCheck},
	{"root in the super block", "restore the volume from its archive or from images", func(v *Volume) {
		CopyImage(v.T, v.Meta, v.Meta+".image")
		CopyImage(v.T, v.Data, v.Data+".image")
		editSuper(v.T, v.Meta, func(s *format.Super) { s.FSRoot.Height = format.MaxHeight + 1 })
	}, func(v *Volume) {
		Refused(v.T, []string{"is corrupt: fs_root"}, "check", "--salvage", "--yes", v.Meta, v.Data)
		CopyImage(v.T, v.Meta+".image", v.Meta)
		CopyImage(v.T, v.Data+".image", v.Data)
	}},
	{"next inode number", "copy them to a new volume", func(v *Volume) {
		editSuper(v.T, v.Meta, func(s *format.Super) { s.NextIno = 1024 })
	}, copyToNewVolume},
	{"search entry", "left: rule 37: ", func(v *Volume) { putSearchEntry(v, 0) }, followSearch},
	{"search file", "left: rule 40: ", func(v *Volume) { putSearchEntry(v, 1) }, followSearch},
}

func copyToNewVolume(v *Volume) {
	v.Mount().Sh("cp -a . ../saved")
	v.Umount()
	v.Must("mkfs", "-f", "-A", "-Q", fmt.Sprint("0,127.0.0.1,", v.Port), v.Meta, v.Data)
	v.Mount().Sh("cp -a ../saved/. .")
	v.Umount()
}

// putSearchEntry gives the file "kept" a searchable xattr, and adds a search file that cancels its
// entry. The search file claims so many more entries than it has.
func putSearchEntry(v *Volume, excess uint64) {
	const name = "scoutfs.srch.a"
	entry := format.SrchEntry{Hash: format.Hash64(name)}
	_, err := fmt.Sscan(v.Mount().Sh("setfattr -n "+name+" kept; stat -c %i kept"), &entry.Ino)
	NoError(v.T, "inode number", err)
	v.Umount()
	edit(v, func(tx *btree.Tx, s *format.Super) error {
		var f format.SrchFile
		err := srch.AppendLog(tx, &f, []format.SrchEntry{entry})
		f.Entries += excess
		key := format.KeySrchLog(f.Ref.Blkno)
		return errors.Join(err, tx.Insert(&s.SrchRoot, &key, format.Bytes(&f)))
	})
	putItem(v, format.KeyMetaSeq(1, 77), nil) // without other damage, check --repair needs no advice
}

func followSearch(v *Volume) {
	followCheck(v)
	v.Mount().Sh(`[ "$(` + Bin + ` search-xattrs -p . scoutfs.srch.a)" = $(stat -c %i kept) ]`)
	v.Umount()
}

// After each advice the volume mounts, has its file, and passes the check at the end of the test.
func TestAdviceOfCheck(t *testing.T) {
	for _, a := range checkAdvices {
		t.Run(a.name, func(t *testing.T) {
			v := NewVolume(t).Mount()
			v.Sh("echo kept > kept; echo other > other")
			v.Umount()
			a.damage(v)
			out, _ := v.Scoutfs("check", "--repair", v.Meta, v.Data)
			WantText(t, out, a.advice)
			a.follow(v)
			v.Mount().Sh("echo new > new; sync new; grep kept kept")
		})
	}
}
