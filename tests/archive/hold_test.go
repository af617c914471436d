// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

func TestHold(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	const helpers = `
		as() { setpriv --reuid 1000 --regid 1000 --clear-groups "$@"; }
		denied() { refuses 'not permitted' "$@"; }
	`
	a.Do(helpers + `
		setting keep_deleted '"0"'
		mkdir -p home/case/sub; echo draft-one > home/case/f; echo erase-me > home/other; A run --now .
		sleep 1; date '+%F %T' > ../then; sleep 1
		echo final > home/case/f; ln -s f home/case/link; mkfifo home/case/pipe; echo odd > home/case/$'\xff\n'
		chown -hR 1000 home; rm home/other; A run --now .; describe home/case > ../want
		refuses 'has passed' A hold --until 2020-01 home/case; refuses 'as root' as scoutfs archive hold home/case
		says '^held 6 files' A hold --until 2099-12-31 --reason $'case 27\e[2J' home/case
		says 'until 2100-01-01 00:00:00' A hold --list .; lacks $'\e' A hold --list home/case/sub
		test "$(A hold --list --json . | jq -r '.holds[] | select(.complete) | .path')" = $PWD/home/case
		for who in as env; do
			denied $who rm -r home/case; denied $who mv home/case home/gone; denied $who touch home/case/sub/new
			denied $who truncate -s 0 home/case/f; denied $who chmod 0 home/case/sub
		done
		refuses . scoutfs rm home/case; refuses . scoutfs cp ../want home/case/sub
		refuses . scoutfs set-attr-x --retention 0 home/case/f; refuses 'as root' as scoutfs archive hold --lift home/case
		mv home house; says 'house/case' A hold --list .
		refuses 'a hold keeps it' A repack --purge .
		A undelete --at "$(cat ../then)" --to old home/case/f; A stage old; says draft-one cat old/f; rm -r old
		A release house; A stage house; mv house home; describe home/case | diff -a - ../want
		says 'nothing is held' A hold --lift home/case; as rm -r home/case
		says 'hold .*root.*lift .*root' eval "A log --kind hold,lift . | tr -d '\n'"`)
}

// What a program has stored to a mapping belongs to the held file, and nothing that it does later.
func TestHoldOfOpenFile(t *testing.T) {
	v := NewVolume(t).Mount()
	a := NewArchiver(v)
	a.Do(`mkdir case; echo before > case/f`)
	f, err := os.OpenFile(v.Mnt+"/case/f", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	page, err := unix.Mmap(int(f.Fd()), 0, 7, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(page)
	copy(page, "stored")
	a.Do(`A hold case`)
	_, err = f.WriteAt([]byte("x"), 0)
	if !errors.Is(err, syscall.EPERM) {
		t.Errorf("a write gives %v", err)
	}
	a.Do(`says '^stored$' dd if=case/f iflag=direct bs=4k status=none`)
}
