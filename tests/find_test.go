// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package tests

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"scoutfs/tests/rig/testenv"
)

// oddTree makes files of all types, with odd names, modes, owners and times.
type oddTree struct {
	*rand.Rand
	dirs, files []string
}

func (o *oddTree) grow(v *volume, n int) {
	pick := func(list ...string) string { return list[o.IntN(len(list))] }
	for range n {
		name := fmt.Sprintf("%s/%s%x%s", pick(o.dirs...), pick("a", "B", ".", "-", " \n", "\xff", "é", "[*]", `\`),
			o.Uint32(), pick("", ".c", ".C"))
		path := v.on(name)
		var err error
		switch kind := o.IntN(12); kind {
		case 0, 1:
			o.dirs, err = append(o.dirs, name), os.Mkdir(path, 0o755)
		case 2, 3:
			noError(v.t, "link", os.Link(v.on(pick(o.files...)), path))
			continue
		case 4:
			err = os.Symlink(pick("../a", "B\xff.c", "/"), path)
		case 5:
			err = unix.Mknod(path, []uint32{unix.S_IFIFO, unix.S_IFSOCK, unix.S_IFCHR, unix.S_IFBLK}[o.IntN(4)], 0)
		default:
			o.files, err = append(o.files, name), os.WriteFile(path, make([]byte, o.IntN(3)*(511+o.IntN(3))), 0)
			if kind == 6 {
				noError(v.t, "truncate", os.Truncate(path, 1<<20+o.Int64N(2)))
			}
		}
		noError(v.t, "create", err)
		noError(v.t, "chown", os.Lchown(path, 54321*o.IntN(2), 54321*o.IntN(2)))
		if info, err := os.Lstat(path); err == nil && info.Mode().Type() != os.ModeSymlink {
			noError(v.t, "chmod", unix.Chmod(path, []uint32{0, 0o644, 0o755, o.Uint32N(0o10000)}[o.IntN(4)]))
		}
		// No time is within an hour of a limit of the tests, and reading changes no atime.
		mtime := time.Now().Add(-time.Duration(o.IntN(8))*12*time.Hour - 6*time.Hour)
		times := []unix.Timespec{{Sec: 1<<32 + o.Int64N(9)}, unix.NsecToTimespec(mtime.UnixNano())}
		noError(v.t, "utimes", unix.UtimesNanoAt(unix.AT_FDCWD, path, times, unix.AT_SYMLINK_NOFOLLOW))
	}
}

// found returns the sorted records that a command prints in the root of the mount.
func (v *volume) found(locale string, argv ...string) []string {
	v.t.Helper()
	c := exec.Command(argv[0], argv[1:]...)
	var stderr bytes.Buffer
	c.Dir, c.Env, c.Stderr = v.mnt, append(os.Environ(), "LC_ALL="+locale, "TZ=UTC"), &stderr
	out, err := c.Output()
	if err != nil {
		v.t.Fatalf("%q: %v: %s", argv, err, &stderr)
	}
	return slices.Sorted(strings.SplitSeq(string(out), "\x00"))
}

func (v *volume) mustEqualFind(locale string, args ...string) (got []string) {
	v.t.Helper()
	got = v.found(locale, append([]string{bin, "find"}, args...)...)
	if diff := cmp.Diff(v.found(locale, append([]string{"find"}, args...)...), got); diff != "" {
		v.t.Errorf("find %.200q in the locale %s, -want +got:\n%.3000s", args, locale, diff)
	}
	return got
}

// findTests are expressions whose words are apart by spaces.
var findTests = []string{
	"-true", "-false", "-name *.c", "-iname b*.c", "-name .*", `-name \[\*]*`, `-name [!a-zB]*[[:digit:]]`,
	"-name \xff*", `-name *\\*`, "-name []-]*", "-name [*", "-name é?*.?", "-path ./a/*/*", "-ipath */B*", "-lname *.c",
	"-ilname b*", "-lname *", `-regex .*/\(a\|B\)[0-9a-f]+\.c`, `-iregex \./b/b.*`, `-regex .*\[\*].*c?`,
	`-regextype posix-extended -regex .*/(a|-)[[:xdigit:]]{8}`, `-regextype posix-basic -regex .*/a.\{7,8\}`,
	"-type f", "-type d,l", "-type p,s", "-type b", "-type c", "-empty", "-size 1", "-size -2", "-size +1M",
	"-size -1k", "-size 512c", "-size 1024k", "-size +256w", "-user root", "-user 54321", "-group root", "-uid +0",
	"-gid -1", "-nouser", "-nogroup", "-perm 644", "-perm -4000", "-perm /022", "-perm /0", "-perm u=rw,go=u-w",
	"-perm -a+X", "-perm /+t,g+s", "-links +1", "-links 2", "-inum -300", "-samefile a/released", "-mtime 0",
	"-mtime 2", "-mtime +1", "-mtime -2", "-mtime -1.5", "-atime -0", "-ctime 0", "-mmin -720", "-mmin +1440",
	"-cmin -60", "-amin +5", "-newer a/old", "-anewer a/old", "-cnewer a/released", "-newermc a/old",
	"-newerat @4294967300", "-newerat 2106-02-07T06:28:20Z", "-newermt yesterday", "! -type d -o -empty",
	"-type f -name *.c -o -type d ! ( -uid 0 -or -gid 0 )", "-type f , -not -type l -and -links 1",
}

const findFormat = `%p|%P|%f|%h|%H|%d|%y|%l|%s %b %k %i %n %D|%m %#m %5m %M|%u %U %g %G|%-9.3f|%9s|%03d|%%\t\101\\|` +
	`%t|%c|%a|%T@ %C+ %As %TY-%Tm-%Td %TH:%TM:%TS %TT %TF %TD %Ta %Tb %Te %Tj %Tz %TZ %Tr\0`

func TestFindEqualsFind(t *testing.T) {
	v := newVolume(t).mount()
	other := v.furtherMount().mount()
	v.sh("mkdir -p a/c b; head -c 20000 /dev/zero >a/released; touch -d '50 hours ago' a/old; ln -s a link")
	v.must("archive", "init", "--to", t.TempDir(), v.mnt)
	v.must("archive", "run", "--now", v.mnt)
	v.must("archive", "release", v.on("a/released"))
	tree := &oddTree{rand.New(rand.NewPCG(testenv.Seed(t), 0)), []string{"a", "b", "a/c"}, []string{"a/released"}}
	tree.grow(other, 150)
	other.umount()
	noError(t, "trigger", v.arm("log_merge_force_partial"))
	noError(t, "trigger", v.arm(forceMerge))
	tree.grow(v, 150)
	v.sh("find . -exec touch -h -a -d @4294967296 {} +; touch -a -d @4294967304 b a/c")

	var all []string
	for _, test := range findTests {
		// The label is a format, so it must have no backslash.
		all = append(append(all, ",", "("), strings.Fields(test)...)
		all = append(all, ")", "-printf", strings.ReplaceAll(test, `\`, "/")+` %p\0`)
	}
	got := v.mustEqualFind("C", append([]string{"."}, all[1:]...)...)
	if len(got) < 30*len(findTests) {
		t.Errorf("only %d matches", len(got))
	}
	for _, args := range [][]string{
		{v.mnt}, {"./", "a/c/", "a//", "b", "a/released", "link", "link/", "a/c/.."},
		{".", "-mindepth", "2", "-maxdepth", "3"}, {"a", "b", "-maxdepth", "0"},
		{".", "-name", "[ac]*", "-type", "d", "-prune", "-o"}, {".", "-mindepth", "2", "-prune"},
	} {
		v.mustEqualFind("C", append(args, "-printf", findFormat)...)
	}
	v.mustEqualFind("C.UTF-8", "a", "b", "(", "-iname", "É*", "-o", "-name", "[à-ü]*.c", ")", "-print0")
	if waiting := v.must("data-waiting", "--inode", "0", "--block", "0", "-p", v.mnt); waiting != "" {
		t.Errorf("a query has asked for data: %s", waiting)
	}

	want := v.found("C", "find", ".", "-print0")
	v.umount()
	if diff := cmp.Diff(want, v.found("C", bin, "find", v.meta, "-print0")); diff != "" {
		t.Errorf("from the device, -want +got:\n%s", diff)
	}
}

func TestFindAndExportShowTheArchive(t *testing.T) {
	v := newVolume(t).mount()
	v.sh("mkdir tmp keep; for f in released releasable pending keep/pinned tmp/no tmp/linked; do echo data >$f; done")
	v.sh("touch nodata; ln tmp/linked linked; " + bin + " set-attr-x -p 7 pending")
	v.refuses(bin+" find "+v.mnt+" -state pending", "has no archive")
	v.must("archive", "init", "--to", t.TempDir(), v.mnt)
	v.sh(`sed -i '0,/^\[\[rule\]\]/s||[[rule]]\npath = "tmp"\nno_archive = true\n[[rule]]\npath = "keep"\n` +
		`no_release = true\ncopies = [{ to = "copy1" }]\n&|' .scoutfs-archive/policy.toml`)
	v.must("archive", "run", "--now", v.mnt)
	v.must("archive", "release", v.on("released"))
	v.sh("echo more >>pending")

	const want = "keep/pinned pinned copy1 0\nlinked releasable copy1 0\nnodata nodata - 0\npending pending - 0\n" +
		"releasable releasable copy1 0\nreleased released copy1 4096\ntmp/linked releasable copy1 0\n" +
		"tmp/no noarchive - 0"
	for _, path := range []string{v.mnt, v.meta} {
		v.prints(want, bin+" find "+path+` -type f ! -path '*/.scoutfs-archive/*' `+
			`-printf '%P %{state} %{destinations} %{offline}\n' | LC_ALL=C sort`)
	}
	for test, want := range map[string]string{
		"-state released,noarchive": "no released", "-offline": "released", "-project 7": "pending",
		"-destination copy1 -links 1": "pinned releasable released",
	} {
		v.prints(want, fmt.Sprintf(`echo $(%s find %s %s -printf '%%f\n' | sort)`, bin, v.mnt, test))
	}

	states := func(text string) map[string]string {
		byPath := map[string]string{}
		for d := json.NewDecoder(strings.NewReader(text)); d.More(); {
			var line struct{ Path, State string }
			if err := d.Decode(&line); err != nil {
				t.Fatal(err)
			}
			if line.State != "" {
				byPath[strings.Replace(line.Path, "tmp/linked", "linked", 1)] = line.State
			}
		}
		return byPath
	}
	// As for 'archive ls', an edit of the policy counts before an agent has seen it.
	v.sh(`sed -i 's/^no_release = true/no_release = false/' .scoutfs-archive/policy.toml`)
	exported, found := v.must("export", v.mnt), v.must("find", v.mnt, "--json", "-type", "f")
	listed := states(v.must("archive", "ls", "--json", v.mnt))
	if diff := cmp.Diff(listed, states(exported)) + cmp.Diff(listed, states(found)); diff != "" || len(listed) != 7 {
		t.Errorf("%d files, -archive ls +query:\n%s", len(listed), diff)
	}

	table := v.beside("files.parquet")
	v.must("export", "-o", table, v.mnt)
	v.prints("600 PAR1", fmt.Sprintf("echo $(stat -c %%a %s; tail -c 4 %[1]s)", table))
	v.refuses(bin+" export "+v.mnt+" >/dev/full", "no space left")
	v.refuses(bin+" find "+v.on("missing")+" "+v.on("keep"), "missing': no such file", "keep/pinned", "incomplete")
	v.refuses(bin+" find "+v.mnt+" /proc", "not in the same mount")
	v.refuses(bin+" find /proc", "not in a mount")
	v.refuses(fmt.Sprintf("unshare -m sh -c 'mount --bind /etc %s && %s find %[1]s'", v.on("keep"), bin),
		"another file system")
	for _, command := range []string{" find ", " export "} {
		v.refuses("setpriv --reuid 65534 "+bin+command+v.mnt, "as root")
	}
}

// A mount that has uncommitted changes gives up no lock and commits nothing for a query elsewhere.
func TestQueryLeavesAWriterAlone(t *testing.T) {
	v := newVolume(t).mount()
	writer := v.furtherMount().mount()
	// The files of a directory have its lock group, unless it is the root.
	writer.sh("mkdir w; touch w/old; sync .")
	v.sh("stat .")
	names := []string{"lock_invalidate_request", "lock_invalidate_sync", "trans_commit_fsync", "trans_commit_sync_fs"}
	writer.sh("touch w/new{1..20}")
	before := writer.counters(names...)
	v.prints("1", bin+" find "+v.mnt+" -name old | wc -l")
	v.must("export", v.mnt)
	if after := writer.counters(names...); !slices.Equal(before, after) {
		t.Errorf("%v went from %v to %v", names, before, after)
	}
	v.sh("find . -name old -size 0")
	if after := writer.counters(names...); after[0] == before[0] {
		t.Error("find(1) has taken no lock from the writer, so the test shows nothing")
	}
}
