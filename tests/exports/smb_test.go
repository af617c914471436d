// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	. "scoutfs/tests/harness"
	"scoutfs/tests/rig/testenv"
)

// guideBlock is an indented block of a page on a server. It has lines for a file, or else commands.
type guideBlock struct{ file, text string }

var indentedBlock = regexp.MustCompile(`(?m)(^    .*\n)+`)

const smbPage, s3Page = "../doc/guide/smb.md", "../doc/guide/s3.md"

// readBlocks returns the blocks by the titles of their sections.
func readBlocks(t *testing.T, path string) map[string][]guideBlock {
	page, err := os.ReadFile(path)
	NoError(t, "read the guide", err)
	sections := map[string][]guideBlock{}
	for _, section := range regexp.MustCompile(`\n##+ `).Split(string(page), -1) {
		title, _, _ := strings.Cut(section, "\n")
		for _, text := range indentedBlock.FindAllString(section, -1) {
			b := guideBlock{text: strings.ReplaceAll("\n"+text, "\n    ", "\n")[1:]}
			if named, ok := strings.CutPrefix(b.text, "# "); ok {
				b.file, b.text, _ = strings.Cut(named, "\n")
			}
			sections[title] = append(sections[title], b)
		}
	}
	return sections
}

// oneHostSections are the sections that need no CTDB, in their order.
var oneHostSections = []string{"Share from one host", "Work with offline files", "Offer previous versions"}

// smbShorthands has "smb SHARE COMMANDS", which runs smbclient as the user of the guide.
const smbShorthands = `smb() { smbclient -s /dev/null -U kim%secret //${server:-127.0.0.1}/$1 -c "$2"; }
`

// newSambaHost mounts a volume as the guide does, and gives this test's namespace the guide's
// smb.conf and user.
func newSambaHost(t *testing.T) Archiver { return newSambaHostOf(NewVolume(t)) }

// newSambaHostOf is newSambaHost with a volume that is not mounted yet.
func newSambaHostOf(v *Volume) Archiver {
	t := v.T
	if _, err := exec.LookPath("smbd"); err != nil {
		testenv.Missing(t, "samba, samba-vfs-modules and smbclient")
	}
	guide := readBlocks(t, smbPage)
	v.Options = regexp.MustCompile(`export,\S+`).FindString(guide[oneHostSections[0]][0].text)
	conf := "[global]\nsmb ports = 445\nmulticast dns register = no\nload printers = no\n"
	for _, title := range oneHostSections {
		for _, b := range guide[title] {
			if b.file == "/etc/samba/smb.conf" {
				conf += b.text
			}
		}
	}
	out, err := BashIn(filepath.Dir(v.Mnt), `
		for dir in /mnt /etc/samba /var/{lib,cache,log}/samba; do mount -t tmpfs -o mode=755 none $dir; done
		mkdir -p /mnt/{archive,past} /var/lib/samba/private /run/samba
		cp /etc/{passwd,group} /mnt; mount --bind /mnt/passwd /etc/passwd; mount --bind /mnt/group /etc/group
		echo kim:x:4001:4001::/:/bin/false >>/mnt/passwd; printf 'kim:x:4001:\nnorecall:x:4000:\n' >>/mnt/group
		cat >/etc/samba/smb.conf <<'END'`+"\n"+conf+`END
		printf 'secret\nsecret\n' | smbpasswd -s -a kim`)
	NoError(t, out, err)
	v.Mnt = "/mnt/archive"
	a := NewArchiver(v.Mount())
	a.Do("install -d -o kim -g kim share")
	return a
}

// startSamba runs smbd until the test ends.
func startSamba(a Archiver) {
	c := exec.Command("smbd", "--foreground", "--no-process-group")
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	NoError(a.T, "start smbd", c.Start())
	a.T.Cleanup(func() {
		_ = syscall.Kill(-c.Process.Pid, syscall.SIGKILL)
		_ = c.Wait()
		testenv.Await(a.T, "the end of Samba", func() bool { return syscall.Kill(-c.Process.Pid, 0) != nil })
	})
	a.Do(smbShorthands + "soon smb archive pwd")
}

func TestSambaServesArchive(t *testing.T) {
	t.Setenv("TZ", "Asia/Kolkata")
	a := newSambaHost(t)
	startSamba(a)
	a.Do(smbShorthands + `
		seq 9999 >../data; echo old >../old; touch ../empty
		smb archive 'put ../data doc; put ../data photo; put ../old gone'; seq 9999 >share/bare
		install -m 600 ../old share/private; A run --now .; A dump .; A release share
		smb archive 'rm gone; put ../old doc'
		says ' photo +Ao ' smb archive ls; says ' bare +o ' smb archive ls; says ' doc +A ' smb archive ls
		smb archive 'setmode photo +h; rename photo picture'; says ' picture +AHo ' smb archive ls

		A mount --allow-other --from ../one ../past; trap 'umount -l ../past' EXIT
		version=$(smb archive 'allinfo doc' | grep ^@GMT | sed -n 1p)
		smb archive "get $version/doc ../doc; get $version/gone ../gone"; cmp ../doc ../data; cmp ../gone ../old
		refuses ACCESS_DENIED smb archive "get $version/private ../private"`)
	stopAgent := a.Agent()
	a.Do(smbShorthands + `
		says '^No$' testparm -s --section-name=global --parameter-name=oplocks
		health() { scoutfs health || true; }; lacks smb_unsafe health
		echo 'strict sync = no' >>/etc/samba/smb.conf; says 'smb_unsafe.* share archive ' health
		sed -i '$d' /etc/samba/smb.conf
		refuses ACCESS_DENIED smb archive 'get doc ../doc; tcon browse; get picture ../picture'
		smb browse 'get doc ../doc'; cmp ../doc ../old
		all released share/picture
		smb archive 'get picture ../picture'; cmp ../picture ../data; says ' picture +AH ' smb archive ls`)
	stopAgent()

	// Each change is the last one before the daemon is killed.
	for change, check := range map[string]string{
		"put ../data closed": "cmp share/closed ../data",
		"put ../empty empty": "test -e share/empty",
		"scopy picture copy": "cmp share/copy ../data",
	} {
		a.Do(smbShorthands + "smb archive '" + change + "'")
		a.Kill()
		a.Mount().Sh(check)
	}
}

// appleDouble is a file ._NAME with 32 bytes for the Finder, and a resource fork of 5000 bytes.
func appleDouble() []byte {
	const magic, version, finderInfo, resourceFork, headerSize = 0x51607, 0x20000, 9, 2, 50
	be := binary.BigEndian
	file, _ := binary.Append(nil, be, [6]uint32{magic, version})
	file = be.AppendUint16(file, 2)
	file, _ = binary.Append(file, be, [6]uint32{finderInfo, headerSize, 32, resourceFork, headerSize + 32, 5000})
	return append(file, make([]byte, 32+5000)...)
}

// smbclient lacks the extension with which a Mac's listing asks for the sizes of resource forks, so
// it asks for each one. The share "browse" cannot recall, and so gets no size from an offline file.
func TestSambaKeepsResourceForksOnline(t *testing.T) {
	a := newSambaHost(t)
	page, err := os.ReadFile(smbPage)
	NoError(t, "read the guide", err)
	rule := regexp.MustCompile("(?s)```toml\n(.*?)```").FindSubmatch(page)[1]
	NoError(t, "write", os.WriteFile("/mnt/rule", rule, 0o644))
	NoError(t, "write", os.WriteFile("/mnt/fork", appleDouble(), 0o644))
	startSamba(a)
	a.Do(smbShorthands + `
		photo() { seq 999 >share/$1; cp ../fork share/._$1; A run --now .; A release share; all released share/$1; }
		photo before; lacks AFP_Resource smb browse 'allinfo before'
		sed -i '/^# no_archive = true/r ../rule' $policy
		photo after; says 'AFP_Resource.* 5000 bytes' smb browse 'allinfo after'`)
}

func TestSambaCostOfSmallFiles(t *testing.T) {
	a := newSambaHost(t)
	files := testenv.Size(200, 20)
	startSamba(a)
	a.Do(fmt.Sprintf("mkdir ../small; for i in {1..%d}; do random 3500 ../small/$i; done; sync .", files))
	written := func() (n int) {
		_, err := fmt.Sscan(a.Do(fmt.Sprintf("sed -n 's/^write_bytes: //p' /proc/%d/io", a.PID())), &n)
		NoError(t, "count the daemon's writes", err)
		return n
	}
	syncs := func() int { return a.Counter("txn_records") + a.Counter("txn_commits") }
	syncsBefore, bytesBefore, writtenBefore := syncs(), a.Counter("txn_record_bytes"), written()
	a.Do(smbShorthands + "smb archive 'lcd ../small; prompt; mput *'")
	n, recorded := syncs()-syncsBefore, (a.Counter("txn_record_bytes")-bytesBefore)/files>>10
	t.Logf("%d files cost %d syncs, and %d KiB of writes each", files, n, (written()-writtenBefore)/files>>10)
	if n < 2*files || n >= 3*files || recorded == 0 || recorded > 12 { // the commits of each second count too
		t.Errorf("want two records of 12 KiB in all for each file, not %d KiB", recorded)
	}
	a.Do("diff -r ../small share")
}

// tortureSuites are the tests of smbtorture whose results depend on the file system.
var tortureSuites = []string{
	"acls", "compound", "create", "delete-on-close-perms", "dir", "dosmode", "fileid", "getinfo", "ioctl", "lock",
	"mkdir", "read", "rename", "rw", "setinfo", "sharemode", "streams", "timestamps", "winattr",
}

var tortureResult = regexp.MustCompile(`(?m)^(success|failure|error|skip): (\S+)`)

func TestSMBGuideBesideExt4(t *testing.T) {
	if os.Getenv("SCOUTFS_DEPLOY_ROOT") == "" {
		t.Skip("takes long: make smb")
	}
	a := newSambaHost(t)
	image := t.TempDir() + "/image"
	a.Do(`truncate -s 8G ` + image + `; mkfs.ext4 -q -O ea_inode ` + image + `; mkdir ../ext4; mount ` + image + ` ../ext4
		install -d -o kim -g kim ../ext4/share
		sed -i 's/ shadow_copy2//' /etc/samba/smb.conf
		printf '[ext4]\ncopy = archive\npath = /mnt/ext4/share\n' >>/etc/samba/smb.conf`)
	t.Cleanup(func() { NoError(t, "unmount", syscall.Unmount("/mnt/ext4", syscall.MNT_DETACH)) })
	startSamba(a)
	counts := map[string]int{}
	for _, suite := range tortureSuites {
		want, _ := torture(t, "ext4", suite)
		got, out := torture(t, "archive", suite)
		if !maps.Equal(got, want) {
			t.Errorf("%s: the results are\n%v, and on ext4\n%v\n%s", suite, got, want, out)
		}
		for result := range maps.Values(got) {
			counts[result]++
		}
	}
	if counts["success"] < slices.Max(slices.Collect(maps.Values(counts))) {
		t.Error("most tests do not pass")
	}
	t.Log("the results of smbtorture:", counts)
}

// torture returns the results of a suite by the names of its tests, and the output.
func torture(t *testing.T, share, suite string) (results map[string]string, out string) {
	out, err := Command(30*Limit, "smbtorture", "-s", "/dev/null", "--basedir", t.TempDir(), "--seed", "1",
		"-U", "kim%secret", "//127.0.0.1/"+share, "smb2."+suite)
	results = map[string]string{}
	for _, m := range tortureResult.FindAllStringSubmatch(out, -1) {
		results[m[2]] = m[1]
	}
	if len(results) == 0 { // smbtorture also fails if one of its tests does
		t.Fatal(suite, err, out)
	}
	return results, out
}
