// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package harness

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestHostIsReadOnly(t *testing.T) {
	dirs := []string{"/", ".", "..", "/etc", "/dev", "/tmp", "/var/tmp", "/usr/local", os.TempDir() + "/.."}
	for _, dir := range dirs {
		made, err := os.MkdirTemp(dir, "")
		if !errors.Is(err, unix.EROFS) {
			t.Errorf("a new directory in %s: %v, want EROFS", dir, err)
			os.Remove(made)
		}
	}
}

// A test that starts an emulated machine asks scripts/guest/fetch-kernel for a kernel that its make
// target has fetched before.
func TestKernelOnReadOnlyHost(t *testing.T) {
	out, err := BashIn("..", `
clone=`+t.TempDir()+`
mkdir -p $clone/{programs,scratch/kernels/6.12}
cp -r scripts $clone
for program in qemu-system-x86_64 mkfs.ext4 xz; do ln -s /bin/false $clone/programs/$program; done
PATH=$clone/programs:$PATH
mount --bind -o ro $clone $clone
trap 'umount $clone' EXIT
says "^$clone/scratch/kernels/6.12$" $clone/scripts/guest/fetch-kernel 6.12
refuses 'cannot write to .*/scratch/kernels: run ' $clone/scripts/guest/fetch-kernel 6.1`)
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestShellChecksCanFail(t *testing.T) {
	ExpectVerdicts(t, "", map[string]bool{
		`ls missing | sort`:                  false,
		`test -z "$(ls missing)"`:            false,
		`x=$(ls missing; echo a)`:            false,
		`for x in $(ls missing); do :; done`: false,
		`diff <(ls missing) <(ls missing)`:   false,
		`(ls missing; echo a) & wait`:        false,
		`test -z "$(ls missing || true)"`:    true,
		`if [ "$(ls missing)" ]; then :; fi`: true,
		`says a echo a`:                      true,
		`says a echo b`:                      false,
		`says missing ls missing`:            false,
		`lacks a echo b`:                     true,
		`set -x; says a true a`:              false,
		`lacks a echo a`:                     false,
		`lacks a false`:                      false,
		`lacks '(' echo a`:                   false,
		`refuses missing ls missing`:         true,
		`refuses other ls missing`:           false,
		`refuses a echo a`:                   false,
		`refuses '' no-such-command`:         false,
		`alike <(echo a) <(echo a)`:          true,
		`alike <(echo a) <(echo b)`:          false,
		`alike <(true) <(true)`:              false,
	})
	if out, err := BashIn(t.TempDir(), `diff /dev/null <(ls missing)`); err == nil {
		t.Errorf("a failure inside the last command is lost: %s", out)
	}
}

func TestMain(m *testing.M) { Main(m, Schedule{}) }
