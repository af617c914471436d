// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"testing"

	. "scoutfs/tests/harness"
)

// threeWays has "three OLD COMMAND", which runs a command in three copies of a tree: with GNU's
// program on ext4, and with ours on the volume, by tree calls and by ordinary calls. The variable
// look names a function that first brings a copy into the kernel's cache.
const threeWays = `
	mkdir ../ext4; mkfs.ext4 -q ../image 64M; mount ../image ../ext4; trap "umount -l $PWD/../ext4" EXIT
	state() {
		cd $1; find . -printf '%p %M %U %G %l\n' -type f -printf '%p %n %s %Ts\n' | sed -E 's/ 1[7-9][0-9]{8}$//' | sort
		find . | sort | xargs getfattr -hdm -; grep -rs . . | sort || true
	}
	three() {
		rm -rf ../ext4/gnu calls ordinary; cp -a $1 ../ext4/gnu; scoutfs cp -a $1 calls; cp -a $1 ordinary
		(${look:-true} calls) >/dev/null
		want=0; (cd ../ext4/gnu; S=; eval "$2") >/dev/null 2>&1 || want=1
		got=0; (cd calls; S=scoutfs; eval "$2") >../calls.out 2>&1 || got=1
		(cd ordinary; S='setpriv --no-new-privs scoutfs'; eval "$2") >../ordinary.out 2>&1 || true
		echo "$2"; [ $want = $got ]
		alike <(sort ../calls.out) <(sed '/one file at a time/d' ../ordinary.out | sort)
		alike <(state calls) <(state ordinary); alike <(state calls) <(state ../ext4/gnu)
	}
	top=$(dirname $PWD)
`

// TestTarOverFiles replaces each kind of file by each other kind.
func TestTarOverFiles(t *testing.T) {
	NewVolume(t).Mount().Trees(threeWays + `
		mkdir -p ../{src,old}/{d,sticky,closed,group}; cd ../src
		for f in d/{plain,acl,xattr,shared,foreign,locked,setid,newer,symlink,fifo} {sticky,closed,group}/{own,foreign}; do
			echo new $f >$f; echo old >../old/$f
		done
		ln d/plain d/link; ln d/plain d/newlink; ln -s plain d/tolink; ln -s plain d/relink; mkfifo d/tofifo
		echo new >d/empty; chmod 604 d/plain; chmod 750 group; chown -hR 1000:1000 .; find . -exec touch -hd 2020-01-01 {} +
		tar -cf ../tar --sort=name *; cd ../old
		rm d/{symlink,fifo}; ln -s kept d/symlink; ln -s kept d/relink; mkfifo d/fifo; mkdir d/empty
		echo old | tee d/{kept,link,tolink,tofifo}; ln d/shared d/shared2; chown -hR 1000:1000 .
		chown 1001 */foreign sticky closed; chmod 1777 sticky; chmod 2775 group; chmod 444 d/locked; chmod 4755 d/setid
		setfacl -m u:7:r d/acl; setfattr -n user.old -v 2 d/xattr d
		find . -exec touch -hd 2010-01-01 {} +; touch -d 2021-01-01 d/newer; cd ../mnt
		for who in '' U; do for look in true state; do
			for options in '' -p -m --skip-old-files; do three ../old "$who \$S tar -xvf $top/tar $options"; done
			three ../old "$who \$S cp -rd --remove-destination $top/src/{d,sticky,closed} ."
		done; done
		rm -r calls; scoutfs cp -a ../old calls; exec 3<calls/d/plain; scoutfs tar -xf ../tar -C calls --update
		says '^old$' cat calls/d/newer; says '^old$' cat <&3; says '^new d/plain$' cat calls/d/link
		scoutfs cp -a ../src self; refuses 'same file' scoutfs cp --remove-destination self/d/acl self/d/`)
}

// TestTarReplacesInOrder has members that depend on earlier ones, which only ordinary calls make.
func TestTarReplacesInOrder(t *testing.T) {
	NewVolume(t).Mount().Trees(threeWays + `
		mkdir -p ../old/{a,b} ../parts; cd ../old; echo old | tee {a,b}/{f,g} link; ln -s a s; cd ../parts
		file() { echo $2 >f; chmod ${3:-644} f; tar -rf ../tar --xform "s|f|$1|" f; }
		symlink() { ln -sfn $2 l; tar -rf ../tar --xform "s|^l|$1|S" l; }
		link() { ln -f f h; tar -cf one --xform "s|^f|$2|;s|^h|$1|" f h; tar --delete -f one $2; tar -Af ../tar one; }
		try() { cd ../mnt; three ../old "\$S tar -xvf $top/tar"; cd ../parts; rm ../tar; }
		file s/f 1; file a/f 2; try
		file s/f 1; file s 2; try
		file s/f 1; file s/f 2; symlink s b; file s/g 3; try
		link link a/f; file a/f 1; try
		file a/g 1; link link s/f; file a/f 2; try
		file a/f 1 4755; link link a/f; link b/g link; try
		file a/f 1; link link a/f; link link a/f; file a/f 2; try`)
}

// TestTarOverFilesMeetsLimits has the obstacles that ext4 lacks.
func TestTarOverFilesMeetsLimits(t *testing.T) {
	v := NewVolume(t).Mount()
	v.Trees(`mkdir -p ../src kept project bound; cd ../src; echo new | tee a b; ln a c; random 900K large
		tar -cf ../tar --sort=name .; cd ../mnt; for d in kept project bound; do echo old | tee $d/{a,b,c,large}; done
		for f in b c; do scoutfs set-attr-x -t 1 kept/$f; done; scoutfs project set --limit 1M project
		random 500K project/other`)
	v.Umount() // the kernel forgets the files
	v.Mount().Trees(`
		refuses "'c': operation not permitted" scoutfs tar -xf ../tar -C kept
		test "$(cat kept/[abc] | xargs)" = 'new old old'
		refuses "'large': disk quota" scoutfs tar -xf ../tar -C project
		test "$(cat project/{a,b,c,large} | xargs)" = 'new new new old'
		soon says '"inodes":5,' scoutfs project show --json project
		mount --bind /dev/null bound/b; trap 'umount bound/b' EXIT
		refuses "'b': device or resource busy" scoutfs tar -xf ../tar -C bound; says new cat bound/c`)
}
