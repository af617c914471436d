// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package exports

import (
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// Each change is the last one before the daemon is killed, so no other can have committed it.
func TestSyncOptionsSurviveKill(t *testing.T) {
	source := t.TempDir()
	_, err := BashIn(source, "mkdir -p tree/a; echo data >tree/a/f")
	NoError(t, "make a tree", err)
	names := [][2]string{
		{"mkdir d", "test -d d"},
		{"mv old new", "test -e new"},
		{"ln new hard", "test hard -ef new"},
		{"ln -s new soft", "test -L soft"},
		{"mkfifo pipe", "test -p pipe"},
		{"rm hard", "test ! -e hard"},
		{"rmdir d", "test ! -e d"},
		{Bin + " cp -r " + source + "/tree .", "cmp tree/a/f " + source + "/tree/a/f"},
		{Bin + " rm -r tree", "test ! -e tree"},
	}
	inodes := [][2]string{
		{"chmod 600 old", "test $(stat -c %a old) = 600"},
		{"setfattr -n user.a -v 1 old", "getfattr -n user.a old"},
		{"truncate -s 2 old", "test $(stat -c %s old) = 2"},
		{"fallocate -l 8192 old", "test $(stat -c %s old) = 8192"},
		{"echo x >>old", "test $(stat -c %s old) = 8194"},
		{"echo y | dd of=old conv=notrunc", "test $(head -c 1 old) = y"},
		{"mv old new", "test -e new"},
	}
	for option, changes := range map[string][][2]string{"dirsync": names, "sync": inodes} {
		t.Run(option, func(t *testing.T) {
			v := NewVolume(t)
			v.Options = option
			v.Mount().Sh("echo data >old; sync old")
			for _, c := range changes {
				v.Sh(c[0])
				v.Kill()
				if _, err := v.Mount().TrySh(c[1]); err != nil {
					t.Fatalf("the daemon's death has taken back %q: %v", c[0], err)
				}
			}
		})
	}
}

// Each script works on a mount without the option, and fails with it.
func TestRestrictingOptions(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Sh("chmod 755 .; cp /usr/bin/id id; chmod 4755 id; mknod null c 1 3; ln -s id link")
	remount := func(option string) { v.Must("mount", "-o", "remount,"+option, v.Data, v.Mnt) }
	remount("suid,dev")
	for option, script := range map[string]string{
		"nosuid":      "test $(setpriv --reuid 4001 ./id -u) = 0",
		"nodev":       "echo >null",
		"noexec":      "./id",
		"nosymfollow": "cmp link id",
	} {
		v.Sh(script)
		remount(option)
		if _, err := v.TrySh(script); err == nil {
			t.Errorf("%q works with %s", script, option)
		}
		remount(strings.TrimPrefix(option, "no"))
	}
}

func TestRemountRefusesDirsync(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Refuses(Bin+" mount -o remount,dirsync "+v.Data+" "+v.Mnt, "dirsync only for a new mount")
}

func TestExportShowsWhatIsOffline(t *testing.T) {
	v := NewVolume(t)
	v.Options = "export"
	plain := v.NewPeer("")
	v.Mount()
	plain.Mount()
	copies, destination := t.TempDir(), t.TempDir()
	v.Sh("seq 100000 >f; cp f " + copies + "/want; " + Bin + " archive init --to " + destination + " .")
	v.Must("archive", "run", "--now", v.Mnt)
	blocks := func(on *Volume, want string) {
		t.Helper()
		on.Prints(want, "stat -c %b "+on.On("f"))
	}
	const online = "1152"
	for _, by := range []*Volume{v, plain} {
		blocks(v, online)
		by.Must("archive", "release", by.On("f"))
		blocks(v, "1")
		blocks(plain, online)
		by.Must("archive", "stage", by.On("f"))
	}
	blocks(v, online)
	v.Must("archive", "release", v.On("f"))
	v.Sh(Bin + " cp f " + copies + "/got; cmp " + copies + "/got " + copies + "/want")
}

// TestOfflineAttributeIsNeverStored copies a released file in all ways that read its xattrs first.
func TestOfflineAttributeIsNeverStored(t *testing.T) {
	v := NewVolume(t)
	v.Options = "notreecalls"
	a := NewArchiver(v.Mount())
	a.Do(`dos() { getfattr --only-values -n user.DOSATTRIB "$@" | tr -d '\0'; }
		mkdir t; seq 999 | tee t/bare >t/f; setfattr -n user.DOSATTRIB -v '"0x20"' t/f
		A run --now .; A release t
		says '^0x1020$' dos t/f; says '^0x1000$' dos t/bare; test -z "$(getfattr -d t/bare)"
		getfattr -d t/f >../saved; setfattr --restore ../saved; A run --now .; A dump .`)
	a.Agent()
	a.Do(`dos() { getfattr --only-values -n user.DOSATTRIB "$@" | tr -d '\0'; }
		scoutfs tar --xattrs -cf ../t.tar t; says 'DOSATTRIB=0x20$' grep -ao 'DOSATTRIB=.*' ../t.tar
		says '^0x20$' dos t/f; refuses 'No such attribute' getfattr -n user.DOSATTRIB t/bare
		A release t; rsync -aX t/ copy; says '^0x20$' dos copy/f
		A run --now .; A mount --from ../one $(mktemp -dp ..); past=$(realpath ../tmp.*); trap 'umount -l $past' EXIT
		says '^0x20$' dos $past/latest/t/f; says '^0x20$' dos $past/latest/copy/f`)
}

func TestMembersOfGroupCannotRecall(t *testing.T) {
	v := NewVolume(t)
	v.Options = "norecall_gid=77"
	a := NewArchiver(v.Mount())
	a.Do(`mkdir t; seq 99999 | tee t/f >online; chmod -R a+rwX t; A run --now .; A release t`)
	a.Agent()
	a.Do(`user='setpriv --reuid 1000 --regid 1000 --clear-groups'; soon $user scoutfs archive ls t/f
		for ids in '--regid 77 --clear-groups' '--regid 1000 --groups 5,77'; do
			member="setpriv --reuid 1000 $ids"
			refuses 'Permission denied' $member head -c 4096 t/f
			refuses 'Permission denied' $member dd if=t/f of=/dev/null iflag=direct bs=4096
			refuses 'Permission denied' $member dd if=online of=t/f conv=notrunc
			refuses 'ermission denied' $member scoutfs archive stage t/f
			$member cat online | cmp - <(seq 99999)
		done
		refuses 'Permission denied' setpriv --groups 77 unshare --user cat t/f
		all released t; $user cmp t/f online`)
}

// No agent runs, so the reader waits until the end. Linux must not hold the writers up behind it.
func TestWriteToOfflineFileFreesItsDirectory(t *testing.T) {
	if KernelBefore(6, 6) {
		t.Skip("readers cannot bypass the page cache")
	}
	v := NewVolume(t)
	v.Options = "export"
	a := NewArchiver(v.Mount())
	script := `mkdir t; seq 99999 | tee ../want >t/f; A run --now .; A release t
		waits() { says "$1" scoutfs data-waiting -I 0 -B 0 -p .; }
		cmp t/f ../want & soon waits read
		for i in 1 2 3; do { dd if=../want of=t/f conv=notrunc status=none 2>>../errors || true; } & done
		soon waits write
		`
	if !testing.Short() { // this takes 20 s
		script += "mv t/f t/g; says g ls t; soon says 'timed out' cat ../errors\n"
	}
	a.Do(script + `A stage t; wait`)
}
