// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

const nfsPage = "../doc/guide/nfs.md"

// lostKinds has a crash after each change, since the commit of the next one would cover it.
func (s *nfsServer) lostKinds(client *nfsClient) []string {
	c := newChanger(client)
	for _, change := range nfsChanges {
		if errno := c.step(); errno != 0 {
			c.t.Errorf("%s: %v", change.name, errno)
		}
		s.crash()
	}
	lost := c.lost(nfsShare)
	c.t.Logf("%d of %d kinds of change are lost: %v", len(lost), len(nfsChanges), lost)
	return lost
}

func TestNFSKeepsEachKindOfChange(t *testing.T) {
	forExports(t, "", func(t *testing.T, s *nfsServer) {
		forVersions(t, func(t *testing.T, c *nfsClient) {
			if len(s.lostKinds(c)) > 0 {
				t.Fail()
			}
		})
	})
	t.Run("nonfs_sync", func(t *testing.T) {
		s := newNFSServer(t, newExportedVolume(t, "nonfs_sync"))
		if len(s.lostKinds(newNFSClient(t, nfsAddress, "4.2"))) == 0 {
			t.Error("the test cannot see a loss, or the option has no effect")
		}
	})
}

// pausedScript runs the first part of a script. The result runs the rest in the same shell.
func (c *nfsClient) pausedScript(first, rest string) (finish func() error) {
	script := fmt.Sprintf("cd %s; %s; echo; read -r || exit; %s", c.mnt, first, rest)
	shell := exec.Command("bash", "-c", StrictBash+script)
	var messages strings.Builder
	shell.Stderr = &messages
	proceed, err := shell.StdinPipe()
	NoError(c.t, "make a pipe", err)
	paused, err := shell.StdoutPipe()
	NoError(c.t, "make a pipe", err)
	NoError(c.t, "start a shell", shell.Start())
	if _, err := io.ReadFull(paused, make([]byte, 1)); err != nil {
		c.t.Fatalf("%s: %v\n%s", first, shell.Wait(), &messages)
	}
	return func() error {
		fmt.Fprintln(proceed)
		if err := shell.Wait(); err != nil {
			reason, _, _ := strings.Cut(messages.String(), "\n")
			return fmt.Errorf("%w: %s", err, reason)
		}
		return nil
	}
}

// holdLock locks a file. The result writes to it, which fails if the lock was lost, and unlocks it.
func (c *nfsClient) holdLock(name string) (release func() error) {
	return c.pausedScript("exec 3>"+name+"; flock -w 200 3", "dd if=/dev/zero count=1 conv=fsync status=none >&3")
}

func (c *nfsClient) wantLocked(name string) {
	c.t.Helper()
	c.sh("exec 3>>" + name + "; refuses 'failed to get lock' flock --verbose --nonblock 3")
}

// A client must send the data again that a dead daemon had not committed. Only if the server was
// not restarted, its program may get an error instead.
func TestNFSUncommittedWrites(t *testing.T) {
	needNFS(t)
	v := newExportedVolume(t, "export")
	s := newNFSServer(t, v)
	forVersions(t, func(t *testing.T, c *nfsClient) {
		for _, restarts := range []bool{true, false} {
			const size = 4 << 20
			name := fmt.Sprint(c.name, restarts)
			isWhole := func() bool {
				got, _ := os.ReadFile(v.On("share/" + name))
				return string(got) == strings.Repeat("\n", size)
			}
			finish := c.pausedScript(fmt.Sprintf(`exec 3> >(exec dd of=%s bs=2M iflag=fullblock conv=fsync status=none)
				head -c %d /dev/zero | tr '\0' '\n' >&3`, name, size), "exec 3>&-; wait $!")
			testenv.Await(t, "the arrival of the data", isWhole)
			v.Kill()
			v.Mount()
			if isWhole() {
				t.Error("the crash has lost nothing, so the test shows nothing")
			}
			if restarts {
				s.stop()
				s.start()
			} else {
				MustBash(t, fmt.Sprintf("umount -l %s; mount --bind %s %[1]s; exportfs -f", nfsMount, v.Mnt))
			}
			err := finish()
			t.Logf("restart of the server: %v; whole file: %v; error: %v", restarts, isWhole(), err)
			isSilentLoss := err == nil && !isWhole()
			isNeedlessError := err != nil && restarts
			if isSilentLoss || isNeedlessError {
				t.Fail()
			}
		}
	})
}

func TestNFSKillsAndFailovers(t *testing.T) {
	needNFS(t)
	t.Run("scoutfs", func(t *testing.T) {
		var mounts []exportedFS
		for _, v := range NewCluster(t, 3, "export") {
			mounts = append(mounts, exportedVolume{v})
		}
		killAndFailOver(t, mounts...)
	})
	t.Run("ext4", func(t *testing.T) { killAndFailOver(t, newExportedExt4(t)) })
}

// killAndFailOver makes two kinds of failure. After a kill, the same mount comes back. In a
// failover, the network goes first, and the next mount takes over. The clients of ext4 get errors,
// because its server outlives the shutdown of the file system.
func killAndFailOver(t *testing.T, mounts ...exportedFS) {
	s := newNFSServer(t, mounts[0])
	s.useTimesOfGuide()
	all := newChangers(t, nfsAddress)
	release := newNFSClient(t, nfsAddress, "4.2").holdLock("locked")
	rounds := testenv.Size(15, 2)
	crash := func() {
		wait := s.fs.WhileAlive()
		s.fs.crash()
		wait()
		s.stop()
		s.fs.remount()
	}
	kill := func() {
		crash()
		s.start()
	}
	if _, isExt4 := s.fs.(exportedExt4); isExt4 {
		for range rounds {
			all.during("a kill", kill)
		}
	} else {
		all.duringCrashes("a kill", rounds, kill, func() {})
	}
	rng := testenv.Rand(t)
	for round := range rounds {
		all.during("a failover", func() {
			time.Sleep(time.Duration(rng.Int64N(int64(100 * time.Millisecond))))
			MustBash(t, "ip link set switch down")
			crash()
			s.fs = mounts[(round+1)%len(mounts)]
			s.start()
			MustBash(t, "ip link set switch up")
		})
	}
	all.wantNoLoss(nfsShare)
	all[1].wantLocked("locked")
	NoError(t, "write under the lock", release())
}

func TestNFSCommitsOfTar(t *testing.T) {
	const files, maxCommits = 100, 7.5
	forExports(t, "export", func(t *testing.T, s *nfsServer) {
		source := OpenDir(t)
		MustBash(t, fmt.Sprintf("cd %s; mkdir d; for i in {1..%d}; do echo $i >d/$i; done; tar -cf tar d",
			source, files))
		forVersions(t, func(t *testing.T, c *nfsClient) {
			for _, tar := range []string{"tar", "busybox tar"} {
				dir := strings.TrimSpace(c.sh("mktemp -dp ."))
				before := s.fs.commits()
				c.sh(fmt.Sprintf("%s -C %s -xf %s/tar", tar, dir, source))
				each := float64(s.fs.commits()-before) / files
				t.Logf("%s: %.2f commits for each file", tar, each)
				if each > maxCommits {
					t.Errorf("want at most %v", maxCommits)
				}
				MustBash(t, fmt.Sprintf("diff -r %s/d %s/%s/d", source, nfsShare, dir))
			}
		})
	})
}

// newArchiveExport exports a volume that has an archive, but no agent yet.
func newArchiveExport(t *testing.T) Archiver {
	needNFS(t)
	v := newExportedVolume(t, "export")
	newNFSServer(t, v)
	v.Must("archive", "init", "--to", OpenDir(t), v.Mnt)
	return Archiver(v)
}

func awaitDataWaiters(v *Volume, n int) {
	v.T.Helper()
	v.Sh(fmt.Sprintf("until [ $(%s data-waiting -I 0 -B 0 -p . | wc -l) = %d ]; do sleep 2; done", Bin, n))
}

func TestNFSWaitingReaders(t *testing.T) {
	a := newArchiveExport(t)
	readers := testenv.Size(1000, 50)
	a.Do(fmt.Sprintf("mkdir share/cold; for i in {1..%d}; do echo $i >share/cold/$i; done; A run --now .", readers))
	forVersions(t, func(t *testing.T, c *nfsClient) {
		a.Do("A release share/cold; echo here >share/" + c.name)
		wait := c.background(fmt.Sprintf(`for i in {1..%d}; do
				(read -r n <cold/$i; [ $n = $i ]) &
			done; wait`, readers))
		awaitDataWaiters(a.Volume, readers)
		forVersions(t, func(t *testing.T, other *nfsClient) {
			began := time.Now()
			other.sh("says here cat " + c.name)
			t.Logf("beside %d waiting readers, another client reads a file in %v", readers, time.Since(began))
			NoError(t, "write", writeSynced(filepath.Join(other.mnt, other.name)))
		})
		c.sh("says here cat " + c.name)
		awaitDataWaiters(a.Volume, readers)
		stopAgent := a.Agent()
		defer stopAgent()
		wait()
	})
}

func TestNFSOfflineFiles(t *testing.T) {
	a := newArchiveExport(t)
	stage := readBlocks(t, nfsPage)["Use offline files from a client"][0].text
	a.Do("mkdir share/run17; seq 100000 | tee share/run17/{a,b} >share/want; A run --now .")
	forVersions(t, func(t *testing.T, c *nfsClient) {
		a.Do("A release share/run17")
		c.sh("says '^1$' stat -c %b run17/a; says '^1152$' stat -c %b want")

		wait := c.background("refuses 'Input/output error' dd if=run17/a iflag=direct count=1")
		awaitDataWaiters(a.Volume, 1)
		a.Sh(`f=share/run17/a
			scoutfs data-wait-err -p . -I $(stat -c %i $f) -V $(scoutfs stat -s data_version $f) -F0 -C1M -Oread -E-5`)
		wait()

		stopAgent := a.Agent()
		defer stopAgent()
		c.sh(stage)
		c.sh("for f in run17/{a,b}; do says '^1152$' stat --cached=never -c %b $f; cmp want $f; done")

		// The client now has the files in its cache, so that an ordinary read recalls nothing.
		a.Do("A release share/run17")
		c.sh("cmp want run17/a; cmp want run17/b")
		a.Do("all released share/run17")
		c.sh(stage)
		a.Do("soon all releasable share/run17")
	})
}

func TestNFSChangesClearSetuid(t *testing.T) {
	forExports(t, "export", func(t *testing.T, _ *nfsServer) {
		c := newNFSClient(t, nfsAddress, "4.2")
		for i, change := range []string{
			"fallocate -l 1M $f", "fallocate -p -l 4096 $f", "dd if=/dev/zero count=1 conv=notrunc of=$f",
		} {
			c.sh(fmt.Sprintf(`f=%d; seq 9999 >%s/$f; chmod 6777 %[2]s/$f
				setpriv --reuid 4001 --regid 4001 --clear-groups %s
				says '^777$' stat -c %%a %[2]s/$f`, i, nfsShare, change))
		}
	})
}

// No agent can run on a read-only mount, so a client must not repeat its read for ever.
func TestNFSReadOnlyMount(t *testing.T) {
	a := newArchiveExport(t)
	a.Do(`seq 100000 | tee share/{a,b} >share/online; A run --now .; A release share/{a,b}
		mount -i -o remount,ro $PWD`)
	forVersions(t, func(t *testing.T, c *nfsClient) {
		c.sh(`refuses 'Input/output error' timeout 60 cat a
			refuses 'Input/output error' timeout 60 dd if=b iflag=direct count=1
			seq 100000 | cmp - online`)
	})
	a.Do("mount -i -o remount,rw $PWD")
}

func TestNFSWaitForSpace(t *testing.T) {
	needNFS(t)
	for _, version := range nfsVersions {
		t.Run(version, func(t *testing.T) {
			v := newExportedVolume(t, "export")
			newNFSServer(t, v)
			c := newNFSClient(t, nfsAddress, version)
			v.Sh("echo here >share/online")
			waiters := v.FillAndWait()
			wait := c.background("for i in {1..20}; do dd if=online of=new$i conv=fsync & done; wait")
			v.Sh("until [ $(ls share | wc -l) = 21 ] && says '[1-9]' cat " + waiters + "; do sleep 1; done")
			newNFSClient(t, nfsAddress, version).sh("says here cat online")
			v.Sh("rm ballast")
			wait()
			v.Sh("for i in {1..20}; do cmp share/online share/new$i; done")
		})
	}
}

func TestNFSDeadClientLosesLock(t *testing.T) {
	forExports(t, "export,locks=cluster", func(t *testing.T, _ *nfsServer) {
		dead := newNFSClient(t, nfsAddress, "4.2")
		other := newNFSClient(t, nfsAddress, "4.2")
		release := dead.holdLock("f")
		other.wantLocked("f")
		MustBash(t, "ip link set "+dead.name+" down")
		began := time.Now()
		other.sh("exec 3>>f; until flock --nonblock 3; do sleep 1; done")
		t.Logf("the lock is free after %.0f s", time.Since(began).Seconds())
		MustBash(t, "ip link set "+dead.name+" up")
		if release() == nil {
			t.Error("the client still writes under its lost lock")
		}
	})
}

// The client of version 3 runs on the server's host, where it finds a statd.
func TestNFSLocksOfVersion3(t *testing.T) {
	forExports(t, "export,locks=local", func(t *testing.T, _ *nfsServer) {
		old := &nfsClient{t: t, mnt: OpenDir(t)}
		MustBash(t, "mount -t nfs -o vers=3 127.0.0.1:"+nfsShare+" "+old.mnt)
		defer MustBash(t, "umount "+old.mnt)
		other := newNFSClient(t, nfsAddress, "4.2")
		for holder, rival := range map[*nfsClient]*nfsClient{old: other, other: old} {
			release := holder.holdLock("f")
			rival.wantLocked("f")
			NoError(t, "write under the lock", release())
		}
	})
}
