// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// These tests open volumes and archives that releases have written. Two archives are part of the
// project. The larger ones lie beside it, and their tests are skipped where they are missing.
const (
	storedArchive = "testdata/archive/"
	storedSealed  = "testdata/sealed/"
	released01    = golden + "released-44ad158/"
	released02    = golden + "released-ce639c2/"
	released03    = golden + "released-cdfcae24/"
	released04    = golden + "released-963d4836/"
)

func needReleased(t *testing.T, dir string) {
	t.Helper()
	if _, err := os.Stat(dir); err != nil {
		t.Skipf("the volume of that release is not there: %v", err)
	}
}

// unpackVolume unpacks a tar file, and returns the volume in its directory sub, not mounted. The
// quorum slots keep their addresses, since each test has a network of its own.
func unpackVolume(t *testing.T, file, sub string, members ...string) *volume {
	t.Helper()
	dir := t.TempDir()
	unpack(t, file, dir, members...)
	dir = filepath.Join(dir, sub)
	v := &volume{t: t, meta: dir + "/meta", data: dir + "/data", mnt: dir + "/mnt", port: freePort(t), run: runDir}
	noError(t, "mkdir", os.Mkdir(v.mnt, 0o755))
	t.Cleanup(v.cleanup)
	return v
}

// beside returns the path of a name in the directory that holds the devices.
func (v *volume) beside(name string) string { return filepath.Join(filepath.Dir(v.meta), name) }

// openArchive mounts an unpacked volume, and points its policy to the unpacked destinations. It
// switches the maintenance off, which would delete old objects from some date on.
func openArchive(v *volume) archiver {
	v.check()
	a := archiver{v.mount()}
	a.do(`
		sed -Ei 's|^(copy[0-9]) = ".*/([a-z]+)"$|\1 = "` + v.beside(`\2`) + `"|' $policy
		for task in dump repack drill verify; do setting ${task}_every '"0"'; done`)
	return a
}

// restoreArchive makes a new volume in the place of an unpacked one, and restores it from the
// destinations alone.
func restoreArchive(v *volume, flags string) archiver {
	v.must("mkfs", "-f", "-A", "-Q", fmt.Sprintf("0,127.0.0.1,%d", v.port), v.meta, v.data)
	a := archiver{v.mount()}
	a.do(`A restore ` + flags + ` .
		for task in dump repack drill verify; do setting ${task}_every '"0"'; done`)
	return a
}

// expectSaid compares a tree of the stored archive with what the release said of it.
func expectSaid(a archiver, tree string) {
	a.t.Helper()
	say, err := filepath.Abs(storedArchive + "say")
	noError(a.t, "path", err)
	a.do(fmt.Sprintf(`SCOUTFS=scoutfs %q %s > ../now; diff -a ../said/%[2]s ../now`, say, tree))
}

// TestStoredArchive reads the marks, objects and dumps that release 0.2 has written.
func TestStoredArchive(t *testing.T) {
	a := openArchive(unpackVolume(t, storedArchive+"archive.tar.zst", "."))
	a.do(`
		same_states() { A ls kept | sed "s|$(pwd -P)/||" | diff -a ../said/states -; }
		same_states
		refuses '^1 failure, the first: kept/offline/damaged: the checksum is wrong' A verify .
		same_states
		A undelete gone; A stage gone`)
	expectSaid(a, "gone")
	kill := a.agent()
	expectSaid(a, "kept") // the agent recalls each file, and one of them from its second copy
	kill()
	a.do(`A run --now .; says '^releasable .* copy1,copy2 ' A ls kept/offline/damaged`)
}

// TestStoredArchiveRestore rebuilds the volume from the destinations that release 0.2 has written.
func TestStoredArchiveRestore(t *testing.T) {
	a := restoreArchive(unpackVolume(t, storedArchive+"archive.tar.zst", "."), "--from ../one --from ../two")
	a.do(`test ! -e gone; says '^released ' A ls kept/online/file; says '^path = "kept/pinned"' cat $policy`)
	a.agent()
	expectSaid(a, "kept")
}

// TestStoredSealed reads the compressed and encrypted archive that release 0.3 has written.
func TestStoredSealed(t *testing.T) {
	a := openArchive(unpackVolume(t, storedSealed+"archive.tar.zst", "."))
	a.step("the files are offline, and their copies are good", `
		all released kept
		A verify .`)
	a.step("a deleted tree comes back", `
		A undelete gone
		A stage gone`)
	expectSaid(a, "gone")
	a.step("an older version comes back", `
		A undelete --at "$(cat ../said/time)" --to old kept/twice
		A stage old
		says '^first version$' cat old/twice`)
	a.agent()
	expectSaid(a, "kept")
}

// TestStoredSealedRestore rebuilds the volume from that destination and its key file.
func TestStoredSealedRestore(t *testing.T) {
	a := restoreArchive(unpackVolume(t, storedSealed+"archive.tar.zst", "."), "--from ../one --key ../key")
	a.step("the deleted tree stays deleted", `test ! -e gone`)
	a.step("the dumped files are released", `all released kept/{d,segmented,sparse,twice}`)
	a.agent()
	expectSaid(a, "kept")
}

// TestReleasedSealed opens a larger archive of release 0.3.
func TestReleasedSealed(t *testing.T) { checkReleased(t, released03) }

// TestReleasedImports opens an archive of release 0.4, which also has imported files.
func TestReleasedImports(t *testing.T) { checkReleased(t, released04) }

// checkReleased runs the script that comes with an archive. The script recalls from each
// destination alone, undeletes, restores, and checks each volume.
func checkReleased(t *testing.T, dir string) {
	needReleased(t, dir)
	out, err := command(10*time.Minute, dir+"check", bin, t.TempDir())
	if err != nil || strings.Count(out, "entries as they were") != 3 {
		t.Fatalf("check must find three volumes as they were: %v\n%s", err, out)
	}
}

// TestReleasedTapes restores from cartridges of release 0.4, with their catalogue and without it.
func TestReleasedTapes(t *testing.T) {
	needReleased(t, released04)
	// The archiver runs no program below a directory that all users can write to.
	out, err := command(10*time.Minute, "env", "TMPDIR=/run", "SCOUTFS="+bin, released04+"check-tapes")
	if err != nil || !strings.Contains(out, "the tree is as it was") {
		t.Fatalf("check-tapes: %v\n%s", err, out)
	}
}

// TestReleasedArchive undeletes, verifies and recalls the files of a larger archive of release 0.2.
func TestReleasedArchive(t *testing.T) {
	needReleased(t, released02)
	a := openArchive(unpackVolume(t, released02+"volume.tar.zst", "."))
	a.do(`
		A verify .; says '^released ' A ls released/sparse
		A undelete gone; A stage gone; test "$(cat gone/file)" = 'deleted after its copy'`)
	expectReleasedTrees(a)
}

// TestReleasedArchiveRestore rebuilds the volume of that archive from its destination.
func TestReleasedArchiveRestore(t *testing.T) {
	needReleased(t, released02)
	expectReleasedTrees(restoreArchive(unpackVolume(t, released02+"volume.tar.zst", "."), "--from ../copies"))
}

func expectReleasedTrees(a archiver) {
	a.agent()
	// The agent looks for waiting readers every 50 ms, so a single reader would take long.
	a.do(`find released online -type f -print0 | xargs -0 -P32 -n8 cat >/dev/null`)
	m := readManifest(a.t, released02)
	for _, tree := range []string{"released", "online"} {
		a.expectTree(filepath.Join(a.mnt, tree), m[tree])
	}
}

// TestReleasedVolume opens a volume that release 0.1 has unmounted.
func TestReleasedVolume(t *testing.T) { testReleasedVolume(t, "clean") }

// TestReleasedVolumeAfterKill recovers a volume whose two mounts of release 0.1 were killed.
func TestReleasedVolumeAfterKill(t *testing.T) { testReleasedVolume(t, "killed") }

func testReleasedVolume(t *testing.T, name string) {
	needReleased(t, released01)
	v := unpackVolume(t, released01+"volumes.tar.zst", name, name)
	v.check()
	m := readManifest(t, released01)

	// The killed mounts ran on another host, so an administrator has to confirm their death.
	registry := v.beside("registry")
	v.flags = []string{"--registry-dir=" + registry}
	fsid := regexp.MustCompile(`fsid ([0-9a-f]+)`).FindStringSubmatch(v.must("print", v.meta))[1]
	noError(t, "mkdir", os.MkdirAll(fmt.Sprintf("%s/%016s", registry, fsid), 0o755))
	for _, line := range m["#rid"] {
		if rid, ok := strings.CutPrefix(line, name+" "); ok {
			v.must("fence", "--registry-dir="+registry, "--confirm", rid)
		}
	}
	v.mount()
	v.expectTree(v.mnt, m[name])
	v.expectAnswers(m["cmd-"+name])
}

// expectAnswers compares what commands print with the lines of a manifest. Each answer follows a
// line "# COMMAND", and has paths in the place of inode numbers.
func (v *volume) expectAnswers(want []string) {
	v.t.Helper()
	var got []string
	for _, line := range want {
		asked, ok := strings.CutPrefix(line, "# ")
		if !ok {
			continue
		}
		args := strings.Fields(asked)
		var answer []string
		for line := range strings.Lines(v.must(append(args, "-p", v.mnt)...)) {
			line = strings.TrimSuffix(line, "\n")
			switch args[0] {
			case "read-xattr-index":
				key, ino, _ := strings.Cut(line, " = ")
				line = key + " " + v.must("ino-path", "-p", v.mnt, ino)
			case "search-xattrs":
				line = v.must("ino-path", "-p", v.mnt, line)
			}
			answer = append(answer, strings.TrimSuffix(line, "\n"))
		}
		if args[0] == "search-xattrs" {
			slices.Sort(answer)
		}
		got = slices.Concat(got, []string{line}, answer)
	}
	expectLines(v.t, "the answers of commands", want, got)
}
