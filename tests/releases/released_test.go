// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package releases

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/released"
	"scoutfs/tests/rig/simtape"
)

// These tests open the volumes, archives and cartridges in testdata/releases.

// unpackVolume unpacks a tar file, and returns the volume in its directory sub, not mounted. The
// quorum slots keep their addresses, since each test has a network of its own.
func unpackVolume(t *testing.T, file, sub string, members ...string) *Volume {
	t.Helper()
	dir := t.TempDir()
	Unpack(t, file, dir, members...)
	dir = filepath.Join(dir, sub)
	v := &Volume{T: t, Meta: dir + "/meta", Data: dir + "/data", Mnt: dir + "/mnt", Port: FreePort(t), Run: RunDir}
	NoError(t, "mkdir", os.Mkdir(v.Mnt, 0o755))
	t.Cleanup(v.Cleanup)
	return v
}

// openArchive mounts an unpacked volume.
func openArchive(v *Volume) Archiver {
	v.Check()
	return withUnpackedPolicy(Archiver{Volume: v.Mount()})
}

// withUnpackedPolicy points the policy to the unpacked destinations and sources. It switches the
// maintenance off, which would delete old objects from some date on.
func withUnpackedPolicy(a Archiver) Archiver {
	a.Do(`
		sed -Ei 's#"/[^"]*/(one|two|copies|sealed|source)"#"` + a.Beside(`\1`) + `"#' $policy
		for task in dump repack drill verify; do setting ${task}_every '"0"'; done`)
	return a
}

// restoreArchive makes a new volume in the place of an unpacked one, and restores it from the
// destinations alone.
func restoreArchive(v *Volume, flags string) Archiver {
	v.Must("mkfs", "-f", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.Port), v.Meta, v.Data)
	a := Archiver{Volume: v.Mount()}
	a.Do(`A restore ` + flags + ` .`)
	return withUnpackedPolicy(a)
}

func TestReleasedRecall(t *testing.T) { released.Each(t, released.Archive, recallReleased) }

func TestReleasedUndelete(t *testing.T) { released.Each(t, released.Archive, undeleteReleased) }

func TestReleasedRestore(t *testing.T) { released.Each(t, released.Archive, restoreReleased) }

func TestReleasedHealing(t *testing.T) { released.Each(t, released.Checksums, healReleased) }

func TestReleasedChanges(t *testing.T) { released.Each(t, released.Changes, healReleasedChanges) }

func TestReleasedTapes(t *testing.T) { released.Each(t, released.Tapes, restoreReleasedTapes) }

func unpackReleased(t *testing.T, s released.Set) *Volume {
	return unpackVolume(t, s.Path("volume.tar.zst"), ".")
}

// expectReleasedTrees reads all files, so that an agent has to recall them.
func expectReleasedTrees(a Archiver, s released.Set) {
	a.Agent()
	a.Do(`find released online -type f -print0 | xargs -0 -P32 -n8 cat >/dev/null`)
	for _, tree := range []string{"released", "online"} {
		expectTree(a.Volume, a.On(tree), s.Manifest(a.T)[tree])
	}
	if s.Has(released.Imports) {
		a.Step("two files still come from their source", `cat waiting/{one,two} | cmp - ../source/bundle`)
	}
}

// recallReleased recalls all files from each destination alone.
func recallReleased(t *testing.T, s released.Set) {
	losses := []string{"sealed"}
	if s.Has(released.Sealed) {
		losses = append(losses, "copies")
	}
	for _, lost := range losses {
		t.Run("without "+lost, func(t *testing.T) {
			a := openArchive(unpackReleased(t, s))
			a.Do(`all released released/sparse; rm -rf ../` + lost + `/{objects,segments}`)
			expectReleasedTrees(a, s)
		})
	}
}

func undeleteReleased(t *testing.T, s released.Set) {
	a := openArchive(unpackReleased(t, s))
	a.Step("all copies are good", `A verify .`)
	a.Step("a deleted tree comes back", `
		A undelete gone
		A stage gone
		says '^deleted after its copy$' cat gone/file`)
	if !s.Has(released.Sealed) {
		return
	}
	a.Step("an older version comes back", `
		A undelete --at "$(cat ../then)" --to old released/twice
		A stage old
		says '^first version$' cat old/twice`)
	a.Step("the project has its limit", `says '^ *1073741824$' df -B1 --output=size online`)
}

func restoreReleased(t *testing.T, s released.Set) {
	v := unpackReleased(t, s)
	flags := "--from ../copies"
	if s.Has(released.Sealed) {
		NoError(t, "remove", os.RemoveAll(v.Beside("copies")))
		flags = "--from ../sealed --key ../archive.key"
	}
	expectReleasedTrees(restoreArchive(v, flags), s)
}

func healReleased(t *testing.T, s released.Set) {
	a := openArchive(unpackReleased(t, s))
	a.Rot("online/checked", 0)
	a.Do(`refuses Input/output head -1 online/checked`)
	a.Agent()
	a.Do(`soon says '^this block will rot$' head -1 online/checked`)
}

// healReleasedChanges deals with the files that have changed since their last copy.
func healReleasedChanges(t *testing.T, s released.Set) {
	a := openArchive(unpackReleased(t, s))
	a.Step("known damage stays known, and the witness is recognized", `
		all damaged changed/doubted
		refuses 'no copy can heal' scoutfs health .
		lacks 'replaced or erased' sh -c 'scoutfs health . || true'`)
	a.Rot("changed/log", 0)
	a.Step("an unchanged chunk has kept its checksum", `refuses Input/output head -1 changed/log`)
	a.Agent()
	a.Step("the earlier copy heals it, and the change stays", `
		soon says '^this block will rot$' head -1 changed/log
		says '^appended after its copy$' tail -1 changed/log`)
	a.Step("only the administrator ends the doubt", `
		refuses 'archive accept' A run --now .
		says 'accepted 1 file' A accept changed/doubted
		A run --now .
		all releasable changed`)
}

func TestReleasedLog(t *testing.T) { released.Each(t, released.AuditLog, readReleasedLog) }

func readReleasedLog(t *testing.T, s released.Set) {
	openArchive(unpackReleased(t, s)).Do(`
		says ' release +root +command .*/released/segmented$' A log released
		says ' recall +root +stage .*/released/imported/d0/f60$' A log --kind recall .
		says '^copy2 +copy ' A log --by destination .`)
}

func TestReleasedGroup(t *testing.T) { released.Each(t, released.Groups, keepReleasedGroup) }

// keepReleasedGroup looks for what protects a group, on the volume and after a restore.
func keepReleasedGroup(t *testing.T, s released.Set) {
	const expectGroup = `
		says '"total_limit":1048576' scoutfs project show --json group
		says ' 36500d +rule 1 ' A check --policy $policy group
		says 'reason: case 1' A hold --list group
		A stage group
		seq 1000 | cmp - group/case/evidence
		refuses 'not permitted' rm group/case/evidence
		A hold --lift group/case
		rm -r group/case`
	a := openArchive(unpackReleased(t, s))
	a.Step("the volume has the group", expectGroup)
	a.Step("the old copy is good for a file that fallocate has extended", `
		seq 1000 >../grown; truncate -s 9000 ../grown; cmp ../grown group/grown`)
	a.Umount()
	restored := restoreArchive(unpackReleased(t, s), "--from ../sealed --key ../archive.key")
	restored.Step("a restore brings the group back", expectGroup)
}

// restoreReleasedTapes restores from the cartridges and appends to them, with their catalogue and
// with a rebuilt one.
func restoreReleasedTapes(t *testing.T, s released.Set) {
	dir := s.Unpack(t, "tapes.tar.zst")
	library := simtape.Load(t, dir+"/cartridges", released.CartridgeRecords)
	TapePrograms(t)
	for _, catalogue := range []string{"kept", "rebuilt"} {
		stop := TapeServerWithSpool(t, library.Open, dir+"/spool")
		Archiver{Volume: NewVolume(t).Mount()}.Step("the catalogue is "+catalogue, TapeShorthands+`
			way=`+catalogue+` want=`+dir+`/want
			[ $way = kept ] || T rebuild
			A restore --from exec:tape1 --read-only .
			fetch tape1
			A stage t
			diff -r --no-dereference $want t
			T call tape1 put upload-$way <$want/1
			T call tape1 commit upload-$way objects/new-$way.tar`)
		stop()
		NoError(t, "lose the spool", errors.Join(os.RemoveAll(dir+"/spool"), os.Mkdir(dir+"/spool", 0o700)))
	}
	if len(library.Erased) > 0 {
		t.Errorf("writes have erased %q", library.Erased)
	}
}

// TestReleasedVolume opens a volume that release 0.1 has unmounted.
func TestReleasedVolume(t *testing.T) { testReleasedVolume(t, "clean") }

// TestReleasedVolumeAfterKill recovers a volume whose two mounts of release 0.1 were killed.
func TestReleasedVolumeAfterKill(t *testing.T) { testReleasedVolume(t, "killed") }

func testReleasedVolume(t *testing.T, name string) {
	s := released.Numbered(t, "0.1")
	v := unpackVolume(t, s.Path("volumes.tar.zst"), name, name)
	v.Check()
	m := s.Manifest(t)

	var killed []string
	for _, line := range m["#rid"] {
		if rid, ok := strings.CutPrefix(line, name+" "); ok {
			killed = append(killed, rid)
		}
	}
	confirmDeaths(v, killed...)
	v.Mount()
	expectTree(v, v.Mnt, m[name])
	expectAnswers(v, m["cmd-"+name])
}

// expectAnswers compares what commands print with the lines of a manifest. Each answer follows a
// line "# COMMAND", and has paths in the place of inode numbers.
func expectAnswers(v *Volume, want []string) {
	v.T.Helper()
	var got []string
	for _, line := range want {
		asked, ok := strings.CutPrefix(line, "# ")
		if !ok {
			continue
		}
		args := strings.Fields(asked)
		var answer []string
		for line := range strings.Lines(v.Must(append(args, "-p", v.Mnt)...)) {
			line = strings.TrimSuffix(line, "\n")
			switch args[0] {
			case "read-xattr-index":
				key, ino, _ := strings.Cut(line, " = ")
				line = key + " " + v.Must("ino-path", "-p", v.Mnt, ino)
			case "search-xattrs":
				line = v.Must("ino-path", "-p", v.Mnt, line)
			}
			answer = append(answer, strings.TrimSuffix(line, "\n"))
		}
		if args[0] == "search-xattrs" {
			slices.Sort(answer)
		}
		got = slices.Concat(got, []string{line}, answer)
	}
	expectLines(v.T, "the answers of commands", want, got)
}
