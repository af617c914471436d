// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/base/pax"
	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// treeUsers are the users of the random trees. Each has a group with its number, and the group 50.
var treeUsers = []int{0, 1000, 1001}

// grower makes a random tree. It uses few names, so that two trees collide.
type grower struct {
	t        *testing.T
	rng      *rand.Rand
	user     int  // owns most entries
	isSource bool // only a source has hard links and special files, and old times of directories
	script   string
	repeats  bool // see [treeScript]
	files    []string
}

func oneOf[T any](rng *rand.Rand, all ...T) T { return all[rng.IntN(len(all))] }

func (g *grower) ok(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g *grower) dir(path string, depth int) {
	g.ok(os.Mkdir(path, 0o755))
	for i, name := range "abcdefg" {
		path := path + "/" + string(name)
		switch n := g.rng.IntN(20); {
		case n < 3:
		case n == 3 && strings.Contains(g.script, "tar -x") && g.isSource != (i < 3):
			// If GNU tar cannot replace a file by a directory, it gives the file that mode.
		case depth < 2 && (i < 3) == (n != 3):
			g.dir(path, depth+1)
			g.decorate(path, true, oneOf[uint32](g.rng, 0o755, 0o755, 0o777, 0o1777, 0o2775, 0o700, 0o555, 0o711))
		case n == 4 && (g.isSource || !strings.Contains(g.script, "cp -an")): // GNU overlooks a dangling link
			g.ok(errors.Join(os.Symlink("nowhere", path), os.Lchown(path, g.user, 50)))
			g.age(path)
		case n == 5 && g.isSource:
			g.ok(unix.Mknod(path, oneOf[uint32](g.rng, unix.S_IFIFO, unix.S_IFCHR)|0o640, int(unix.Mkdev(1, 3))))
			g.age(path)
		case n == 6 && g.isSource && len(g.linkTargets(path)) > 0:
			g.ok(os.Link(oneOf(g.rng, g.linkTargets(path)...), path+"-link"))
		default:
			g.file(path)
		}
	}
}

// linkTargets returns the files of which a path may become a further name. A repeated copy meets
// both old and new directories, so its result depends on which one the walk enters first. GNU's cp
// goes by their inode numbers, and ours by the listing.
func (g *grower) linkTargets(path string) []string {
	return slices.DeleteFunc(slices.Clone(g.files), func(file string) bool {
		return g.repeats && filepath.Dir(file) != filepath.Dir(path)
	})
}

// differsInUserXattrs reports whether GNU's programs and ours treat the user xattrs of a source
// directory differently. GNU's cp loses them if it makes an existing directory read-only, and its
// tar on each read-only directory. That tar also gives them to the directory of another user, which
// ours reports and leaves alone.
func (g *grower) differsInUserXattrs(path string, mode uint32) bool {
	if !g.isSource || g.user == 0 {
		return false
	}
	var old unix.Stat_t
	err := unix.Lstat(strings.Replace(path, "/top/src/", "/top/dst/", 1), &old)
	exists := err == nil && old.Mode&unix.S_IFMT == unix.S_IFDIR
	isReadOnly := mode&0o200 == 0
	if strings.Contains(g.script, "tar -x") {
		return isReadOnly || exists && int(old.Uid) != g.user
	}
	return isReadOnly && exists
}

func (g *grower) file(path string) {
	// With a collision, the result of hard links would depend on the order of the walk.
	if g.isSource && g.rng.IntN(8) == 0 {
		path += "-linked"
		g.files = append(g.files, path)
	}
	f, err := os.Create(path)
	g.ok(err)
	defer f.Close()
	data := bytes.Repeat(fmt.Append(nil, g.rng.Uint32()), oneOf(g.rng, 0, 1, 1, 50, 500, 7000))
	_, err = f.WriteAt(data, oneOf[int64](g.rng, 0, 0, 0, 0, 0, 0, 0, 100_000, 1<<20))
	g.ok(err)
	g.decorate(path, false, oneOf[uint32](g.rng, 0o644, 0o644, 0o666, 0o600, 0o444, 0o660, 0o755, 0o6755))
}

func (g *grower) decorate(path string, isDir bool, mode uint32) {
	group := oneOf(g.rng, g.user, 50, 51)
	if isDir && mode&unix.S_ISGID != 0 || strings.HasSuffix(path, "-linked") {
		group = 50 // with a foreign group, the result depends on the order of the calls
	}
	g.ok(os.Chown(path, oneOf(g.rng, g.user, g.user, g.user, 0, 1000, 1001), group))
	for _, name := range []string{"user.a", "trusted.b", "system.posix_acl_access", "system.posix_acl_default"} {
		// A file that is replaced loses the xattrs that the user cannot see. GNU's programs fail to
		// give xattrs to a read-only file.
		fits := isDir || mode != 0o444 && !strings.HasSuffix(name, "default") && (g.isSource || name != "trusted.b")
		differs := name == "user.a" && isDir && g.differsInUserXattrs(path, mode)
		if g.rng.IntN(6) == 0 && fits && !differs {
			value, err := pax.ParseACL("u::rwx,g::rx,m::rwx,o::rwx,u:some:"+oneOf(g.rng, "rwx", "rx", "-"),
				func(_, _ string) (uint32, error) { return 1000 + g.rng.Uint32N(2), nil })
			g.ok(errors.Join(err, unix.Setxattr(path, name, value, 0)))
		}
	}
	if mode == 0o700 && g.isSource && strings.Contains(g.script, "tar -x") {
		mode = 0o710 // GNU tar leaves an inherited set-group-id on private directories, and only on these
	}
	if mode == 0o555 && g.isSource && strings.Contains(g.script, "tar -xf") {
		mode = 0o550 // only for a read-only directory does GNU tar prefer the umask to a default ACL
	}
	if !isDir && !g.isSource {
		mode &= 0o777 // GNU cp can leave the other bits on a file that it overwrites
	}
	g.ok(unix.Chmod(path, mode))
	if g.isSource || !isDir {
		g.age(path)
	}
}

func (g *grower) age(path string) {
	at := unix.NsecToTimespec(g.rng.Int64N(1e18))
	g.ok(unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW))
}

// treeLines describes each entry below a directory. All recent times count as equal.
func treeLines(t *testing.T, top string) (lines []string) {
	t.Helper()
	buf := make([]byte, 4096)
	NoError(t, "describe", filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		var st unix.Stat_t
		if err := errors.Join(err, unix.Lstat(path, &st)); err != nil {
			return err
		}
		target, _ := os.Readlink(path)
		line := fmt.Sprintf("%s %o %d:%d device %d time %d %s", path[len(top):], st.Mode, st.Uid, st.Gid,
			st.Rdev, min(st.Mtim.Nano(), 1e18), target)
		if d.Type().IsRegular() {
			data, err := os.ReadFile(path)
			NoError(t, "read", err)
			line += fmt.Sprintf("links %d size %d sum %x holes %t", st.Nlink, len(data), xxhash.Sum64(data),
				st.Blocks*512 < st.Size)
		}
		n, err := unix.Llistxattr(path, buf)
		for _, name := range slices.Sorted(strings.SplitSeq(string(buf[:max(n, 0)]), "\x00"))[1:] {
			n, _ := unix.Lgetxattr(path, name, buf)
			line += fmt.Sprintf(" %s=%x", name, xxhash.Sum64(buf[:n]))
		}
		lines = append(lines, line)
		return err
	}))
	return lines
}

func expectSameLines(t *testing.T, what string, want, got []string) {
	t.Helper()
	only := func(a, b []string) string {
		a = slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
		return strings.Join(a, "\n")
	}
	if !slices.Equal(want, got) {
		t.Errorf("%s: missing:\n%.700s\nunexpected:\n%.700s", what, only(want, got), only(got, want))
	}
}

var (
	failedPath = regexp.MustCompile(`\b(src|dst)[a-z/-]*`)
	// strippedPath finds the path in a message of tar, if that has stripped "dst" from it.
	strippedPath = regexp.MustCompile(`(?m)^(tar: (?:cannot [a-z ]+ ')?)([a-g][-/:'])`)
	// gnuCauses translates the messages in which GNU's programs name no errno.
	gnuCauses = map[string]string{
		"overwrite directory": "is a directory", "overwrite non-directory": "not a directory",
		"dangling symlink": "no such file or directory",
	}
)

// failuresIn reduces the output of a command to the paths and the causes of its errors. If GNU tar
// cannot replace a file, it gives no true cause, so only its paths count.
func failuresIn(out string) (list []string) {
	for line := range strings.Lines(strings.ToLower(out)) {
		cause := strings.TrimSpace(line[strings.LastIndex(line, ":")+1:])
		for words, meaning := range gnuCauses {
			if strings.Contains(line, words) {
				cause = meaning
			}
		}
		if strings.HasPrefix(line, "tar:") {
			cause = ""
		}
		if path := failedPath.FindString(line); path != "" && !strings.Contains(line, "xattrat") {
			list = append(list, path+": "+cause)
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// treeScript runs once with an empty $S, and once with our program. GNU tar needs $X to keep all.
type treeScript struct {
	script string
	quirk  string // a cause that GNU's program reports or omits only because of the order of its checks
	// repeats says that root has copied the source before, has kept a snapshot of the target by
	// hard links, and has then changed some files of the source.
	repeats bool
}

var treeScripts = []treeScript{
	{script: "$S cp -a src dst/new"}, {script: "$S cp -aT src dst"}, {script: "$S rm -r src dst"},
	{script: "$S tar -xpf ../full.tar --acls $X"}, {script: "$S tar -cf ../made.tar $X src"},
	{script: "$S cp -auT src dst/new", repeats: true},
	{script: "$S cp -r src dst/new"}, {script: "$S cp -rp src dst/new"}, {script: "$S cp -rT src dst"},
	{script: "$S cp -auT src dst", quirk: "is a directory"}, {script: "$S cp -an src/* dst"},
	{script: "$S cp -afT src dst"}, {script: "$S cp -aT --remove-destination src dst"},
	{script: "$S rm -f src/*/* missing"}, {script: "$S tar -xf ../plain.tar"},
}

// randomTreeScripts have random options.
func randomTreeScripts(rng *rand.Rand) []treeScript {
	some := func(words ...string) string {
		rng.Shuffle(len(words), func(i, j int) { words[i], words[j] = words[j], words[i] })
		return strings.Join(words[:rng.IntN(len(words)+1)], " ")
	}
	cp := func() string {
		return "$S cp -T " + oneOf(rng, "-a", "-r", "-Rp", "-rd") + " " +
			some("-u", "-f", "-x", "-P", "--preserve=timestamps", "--preserve=links", "--no-preserve=links")
	}
	excludes := func() string {
		return some("--exclude=a", "--exclude='b/*'", "--exclude='*-link*'", "--exclude='c*[!d-f]'", "--exclude=src/g")
	}
	return []treeScript{
		{script: cp() + " src dst/new"},
		{script: cp() + " src dst/new", repeats: true},
		{script: cp() + " src dst/new", repeats: true},
		{script: "$S tar -cf ../made.tar $X " + oneOf(rng, "-z ", "--zstd ", "") + excludes() + " src"},
		{script: "$S tar -xf ../plain.tar " + some("-m", "-o", "--numeric-owner") + " " + excludes() + " " +
			oneOf(rng, "", "dst", "-C dst --strip-components=1")},
	}
}

// copyAndChange prepares a script that repeats. Its user can read all, since GNU's cp would remove
// a target before it fails to read the source. The files that change have no hard links, since the
// result would depend on the order of the walk.
const copyAndChange = `chown -hR $user:50 src; chmod -R u+rX src; find src -type d -exec chmod u+w {} +
	cp -aT src dst/new; cp -al dst/new ../snapshot; rm -rf dst/new/[ad]; find dst -type d -exec touch {} +
	find src -type f -links 1 -name '[bdf]' -exec sh -c 'for f; do echo changed >> $f; done' - {} +`

var linkCount = regexp.MustCompile(`links \d+`)

// TestTreeCommandsLikeGNU runs random users on random trees. Another mount makes the trees, so the
// kernel knows none of their entries, unless the round has looked at them before.
func TestTreeCommandsLikeGNU(t *testing.T) {
	other := NewVolume(t).Mount()
	v := other.NewPeer("").Mount()
	for _, seed := range testenv.Seeds(t, testenv.Size(4, 1)) {
		scripts := randomTreeScripts(rand.New(rand.NewPCG(seed, 0)))
		for i, script := range slices.Concat(testenv.Size(treeScripts, treeScripts[:6]), scripts) {
			compareWithGNU(v, other, seed, uint64(i), script)
		}
	}
}

func compareWithGNU(v, other *Volume, seed, number uint64, s treeScript) {
	t, rng := v.T, rand.New(rand.NewPCG(seed, number))
	user, isCached, treeSeed := oneOf(rng, treeUsers...), rng.IntN(4) == 0, rng.Uint64()
	// A process with no_new_privs gets no tree calls.
	script := fmt.Sprintf("umask %s; setpriv --reuid %d --regid %[2]d --groups 50 %s %s", oneOf(rng, "022", "027", "0"),
		user, oneOf(rng, "", "", "--no-new-privs"), s.script)
	const keepAll = "--xattrs --xattrs-include=[ut]* --acls --sparse"
	var results, failures [2][]string
	var before []string
	for side, variables := range []string{"S= X='" + keepAll + "'", "X= S=" + Bin} {
		top := fmt.Sprintf("%d-%d-%d/top", seed, number, side)
		g := grower{t: t, rng: rand.New(rand.NewPCG(treeSeed, 0)), user: user, script: script, repeats: s.repeats}
		g.ok(os.MkdirAll(other.On(top), 0o755))
		g.dir(other.On(top+"/dst"), 0)
		g.decorate(other.On(top+"/dst"), true, oneOf[uint32](g.rng, 0o777, 0o2777, 0o1777))
		_ = unix.Removexattr(other.On(top+"/dst"), "system.posix_acl_access") // it could shut the user out
		g.isSource = true
		g.dir(other.On(top+"/src"), 0)
		g.ok(errors.Join(os.Chmod(other.On(top), 0o777), os.Chmod(other.On(top+"/.."), 0o777)))
		if strings.Contains(script, "tar -x") {
			other.Sh("cd " + top + "; tar -Scf ../plain.tar --xform s/src/dst/ src\n" +
				"tar -cf ../full.tar --xform s/src/dst/ " + keepAll + " src")
		}
		if s.repeats {
			other.Sh(fmt.Sprint("cd ", top, "; user=", user, "; ", copyAndChange))
		}
		if side == 1 {
			before = treeLines(t, other.On(top))
		}
		if isCached {
			treeLines(t, v.On(top))
		}
		out, err := Command(Limit, "bash", "-c", "export LC_ALL=C; cd "+v.On(top)+"; "+variables+"; "+script)
		if strings.Contains(script, "tar -c") {
			other.Sh("cd " + top + "; mkdir unpacked; tar -xf ../made.tar -C unpacked " + keepAll)
		}
		lines := treeLines(t, other.On(top))
		if isCached {
			expectSameLines(t, "the cache after "+script, lines, treeLines(t, v.On(top)))
		}
		if s.repeats {
			for _, line := range treeLines(t, other.On(top+"/../snapshot")) {
				lines = append(lines, "snapshot"+linkCount.ReplaceAllString(line, ""))
			}
		}
		results[side] = lines
		if strings.Contains(script, "--strip-components") {
			out = strippedPath.ReplaceAllString(out, "${1}dst/$2")
		}
		failures[side] = append(failuresIn(out), fmt.Sprint(err))
		if s.quirk != "" {
			failures[side] = slices.DeleteFunc(failuresIn(out),
				func(f string) bool { return strings.HasSuffix(f, s.quirk) })
		}
	}
	expectLikeGNU(t, fmt.Sprintf("SEED=%d, %s", seed, script), before, results, failures)
}

// expectLikeGNU compares what GNU's program and ours have made of a tree, and their failures.
func expectLikeGNU(t *testing.T, what string, before []string, results, failures [2][]string) {
	t.Helper()
	// Where both fail, ours keeps an old file that GNU has removed, and packs an unreadable
	// directory.
	results[1] = slices.DeleteFunc(results[1], func(line string) bool {
		path, _, _ := strings.Cut(line, " ")
		below := failedPath.FindString(path)
		hasFailed := slices.ContainsFunc(failures[0], func(f string) bool {
			return below != "" && strings.HasPrefix(f[len("src"):], below[len("src"):]+":")
		})
		return hasFailed && !slices.Contains(results[0], line) &&
			(slices.Contains(before, line) || strings.HasPrefix(line, "/unpacked/"+below+" 4"))
	})
	expectSameLines(t, what, failures[0], failures[1])
	expectSameLines(t, what, results[0], results[1])
}
