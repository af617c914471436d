// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// oddTree makes files of all types, with odd names, modes, owners and times.
type oddTree struct {
	*rand.Rand
	dirs, files []string
}

func (o *oddTree) grow(v *Volume, n int) {
	pick := func(list ...string) string { return list[o.IntN(len(list))] }
	for range n {
		name := fmt.Sprintf("%s/%s%x%s", pick(o.dirs...), pick("a", "B", ".", "-", " \n", "\xff", "é", "[*]", `\`),
			o.Uint32(), pick("", ".c", ".C"))
		path := v.On(name)
		var err error
		switch kind := o.IntN(12); kind {
		case 0, 1:
			o.dirs, err = append(o.dirs, name), os.Mkdir(path, 0o755)
		case 2, 3:
			NoError(v.T, "link", os.Link(v.On(pick(o.files...)), path))
			continue
		case 4:
			err = os.Symlink(pick("../a", "B\xff.c", "/"), path)
		case 5:
			err = unix.Mknod(path, []uint32{unix.S_IFIFO, unix.S_IFSOCK, unix.S_IFCHR, unix.S_IFBLK}[o.IntN(4)], 0)
		default:
			o.files, err = append(o.files, name), os.WriteFile(path, make([]byte, o.IntN(3)*(511+o.IntN(3))), 0)
			if kind == 6 {
				NoError(v.T, "truncate", os.Truncate(path, 1<<20+o.Int64N(2)))
			}
		}
		NoError(v.T, "create", err)
		NoError(v.T, "chown", os.Lchown(path, 54321*o.IntN(2), 54321*o.IntN(2)))
		if info, err := os.Lstat(path); err == nil && info.Mode().Type() != os.ModeSymlink {
			NoError(v.T, "chmod", unix.Chmod(path, []uint32{0, 0o644, 0o755, o.Uint32N(0o10000)}[o.IntN(4)]))
		}
		// No time is within an hour of a limit of the tests, and reading changes no atime.
		mtime := time.Now().Add(-time.Duration(o.IntN(8))*12*time.Hour - 6*time.Hour)
		times := []unix.Timespec{{Sec: 1<<32 + o.Int64N(9)}, unix.NsecToTimespec(mtime.UnixNano())}
		NoError(v.T, "utimes", unix.UtimesNanoAt(unix.AT_FDCWD, path, times, unix.AT_SYMLINK_NOFOLLOW))
	}
}

func mustEqualFind(v *Volume, locale string, args ...string) (got []string) {
	v.T.Helper()
	got = v.Found(locale, append([]string{Bin, "find"}, args...)...)
	if diff := cmp.Diff(v.Found(locale, append([]string{"find"}, args...)...), got); diff != "" {
		v.T.Errorf("find %.200q in the locale %s, -want +got:\n%.3000s", args, locale, diff)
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
	v := NewVolume(t).Mount()
	other := v.FurtherMount().Mount()
	v.Sh("mkdir -p a/c b; head -c 20000 /dev/zero >a/released; touch -d '50 hours ago' a/old; ln -s a link")
	v.Must("archive", "init", "--to", t.TempDir(), v.Mnt)
	v.Must("archive", "run", "--now", v.Mnt)
	v.Must("archive", "release", v.On("a/released"))
	tree := &oddTree{rand.New(rand.NewPCG(testenv.Seed(t), 0)), []string{"a", "b", "a/c"}, []string{"a/released"}}
	tree.grow(other, 150)
	other.Umount()
	NoError(t, "trigger", v.Arm("log_merge_force_partial"))
	NoError(t, "trigger", v.Arm(ForceMerge))
	tree.grow(v, 150)
	v.Sh("find . -exec touch -h -a -d @4294967296 {} +; touch -a -d @4294967304 b a/c")

	var all []string
	for _, test := range findTests {
		// The label is a format, so it must have no backslash.
		all = append(append(all, ",", "("), strings.Fields(test)...)
		all = append(all, ")", "-printf", strings.ReplaceAll(test, `\`, "/")+` %p\0`)
	}
	got := mustEqualFind(v, "C", append([]string{"."}, all[1:]...)...)
	if len(got) < 30*len(findTests) {
		t.Errorf("only %d matches", len(got))
	}
	for _, args := range [][]string{
		{v.Mnt}, {"./", "a/c/", "a//", "b", "a/released", "link", "link/", "a/c/.."},
		{".", "-mindepth", "2", "-maxdepth", "3"}, {"a", "b", "-maxdepth", "0"},
		{".", "-name", "[ac]*", "-type", "d", "-prune", "-o"}, {".", "-mindepth", "2", "-prune"},
	} {
		mustEqualFind(v, "C", append(args, "-printf", findFormat)...)
	}
	mustEqualFind(v, "C.UTF-8", "a", "b", "(", "-iname", "É*", "-o", "-name", "[à-ü]*.c", ")", "-print0")
	if waiting := v.Must("data-waiting", "--inode", "0", "--block", "0", "-p", v.Mnt); waiting != "" {
		t.Errorf("a query has asked for data: %s", waiting)
	}

	want := v.Found("C", "find", ".", "-print0")
	v.Umount()
	if diff := cmp.Diff(want, v.Found("C", Bin, "find", v.Meta, "-print0")); diff != "" {
		t.Errorf("from the device, -want +got:\n%s", diff)
	}
}

func TestFindAndExportShowTheArchive(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("mkdir tmp keep; for f in released releasable pending keep/pinned tmp/no tmp/linked; do echo data >$f; done")
	v.Sh("touch nodata; ln tmp/linked linked; " + Bin + " set-attr-x -p 7 pending")
	v.Refuses(Bin+" find "+v.Mnt+" -state pending", "has no archive")
	v.Must("archive", "init", "--to", t.TempDir(), v.Mnt)
	v.Sh(`sed -i '0,/^\[\[rule\]\]/s||[[rule]]\npath = "tmp"\nno_archive = true\n[[rule]]\npath = "keep"\n` +
		`no_release = true\ncopies = [{ to = "copy1" }]\n&|' .scoutfs-archive/policy.toml`)
	v.Must("archive", "run", "--now", v.Mnt)
	v.Must("archive", "release", v.On("released"))
	v.Sh("echo more >>pending")

	const want = "keep/pinned pinned copy1 0\nlinked releasable copy1 0\nnodata nodata - 0\npending pending - 0\n" +
		"releasable releasable copy1 0\nreleased released copy1 4096\ntmp/linked releasable copy1 0\n" +
		"tmp/no noarchive - 0"
	for _, path := range []string{v.Mnt, v.Meta} {
		v.Prints(want, Bin+" find "+path+` -type f ! -path '*/.scoutfs-archive/*' `+
			`-printf '%P %{state} %{destinations} %{offline}\n' | LC_ALL=C sort`)
	}
	for test, want := range map[string]string{
		"-state released,noarchive": "no released", "-offline": "released", "-project 7": "pending",
		"-destination copy1 -links 1": "pinned releasable released",
	} {
		v.Prints(want, fmt.Sprintf(`echo $(%s find %s %s -printf '%%f\n' | sort)`, Bin, v.Mnt, test))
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
	v.Sh(`sed -i 's/^no_release = true/no_release = false/' .scoutfs-archive/policy.toml`)
	exported, found := v.Must("export", v.Mnt), v.Must("find", v.Mnt, "--json", "-type", "f")
	listed := states(v.Must("archive", "ls", "--json", v.Mnt))
	if diff := cmp.Diff(listed, states(exported)) + cmp.Diff(listed, states(found)); diff != "" || len(listed) != 7 {
		t.Errorf("%d files, -archive ls +query:\n%s", len(listed), diff)
	}

	table := v.Beside("files.parquet")
	v.Must("export", "-o", table, v.Mnt)
	v.Prints("600 PAR1", fmt.Sprintf("echo $(stat -c %%a %s; tail -c 4 %[1]s)", table))
	v.Refuses(Bin+" export "+v.Mnt+" >/dev/full", "no space left")
	v.Refuses(Bin+" find "+v.On("missing")+" "+v.On("keep"), "missing': no such file", "keep/pinned", "incomplete")
	v.Refuses(Bin+" find "+v.Mnt+" /proc", "not in the same mount")
	v.Refuses(Bin+" find /proc", "not in a mount")
	v.Refuses(fmt.Sprintf("unshare -m sh -c 'mount --bind /etc %s && %s find %[1]s'", v.On("keep"), Bin),
		"another file system")
	for _, command := range []string{" find ", " export "} {
		v.Refuses("setpriv --reuid 65534 "+Bin+command+v.Mnt, "as root")
	}
}

// A mount that has uncommitted changes gives up no lock and commits nothing for a query elsewhere.
func TestQueryLeavesAWriterAlone(t *testing.T) {
	v := NewVolume(t).Mount()
	writer := v.FurtherMount().Mount()
	// The files of a directory have its lock group, unless it is the root.
	writer.Sh("mkdir w; touch w/old; sync .")
	v.Sh("stat .")
	names := []string{"lock_invalidate_request", "lock_invalidate_sync", "trans_commit_fsync", "trans_commit_sync_fs"}
	writer.Sh("touch w/new{1..20}")
	before := writer.Counters(names...)
	v.Prints("1", Bin+" find "+v.Mnt+" -name old | wc -l")
	v.Must("export", v.Mnt)
	if after := writer.Counters(names...); !slices.Equal(before, after) {
		t.Errorf("%v went from %v to %v", names, before, after)
	}
	v.Sh("find . -name old -size 0")
	if after := writer.Counters(names...); after[0] == before[0] {
		t.Error("find(1) has taken no lock from the writer, so the test shows nothing")
	}
}
