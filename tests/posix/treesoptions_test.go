// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package posix

import (
	"testing"

	. "scoutfs/tests/harness"
)

// compareLines runs each line of its input in a small tree, with GNU's programs and with ours. It
// compares the exit codes, the standard output and the results.
const compareLines = `
mkdir -p ../start/{d/sub,e,empty}; cd ../start; echo f > f; echo g > d/g; echo other > e/f; ln d/g d/h
ln -s f link; ln -s d dirlink; ln -s ../f d/up; ln -s ../e d/aside; chmod 600 f; cd - >/dev/null
try() {
	scoutfs cp -a ../start $1; cd $1; S=$2; echo "$3"; eval "$3" 2>/dev/null </dev/null || echo "code $?"
	find . -printf '%p %y %m %n %l\n' | sort; sums .
}
n=0
while read -r line; do
	n=$((n + 1)); diff -U99 <(try gnu$n '' "$line") <(try ours$n scoutfs "$line")
done <<-'END'
`

func TestTreeCommandsOptions(t *testing.T) {
	NewVolume(t).Mount().Trees(compareLines + `
		$S cp -v f new; $S cp link new2; $S cp -P link new3; $S cp -t empty f d/g; $S cp f/ x; $S cp f missing/
		$S cp f f || $S cp d/g d/h || $S cp f link || $S cp -a link f || $S cp -r d . || $S cp d new || $S cp f d/g new
		$S cp f d/g; $S cp e/f link; $S cp f /dev/null; $S cp f /dev/stdout | cat; $S cp /proc/version v; $S cp /dev/null f
		$S cp -RL d new; $S cp -rH dirlink new2; $S cp -r dirlink new3; $S cp -a dirlink/ new4/; $S cp -r e dirlink
		$S cp -a d/. empty; $S cp -rd d new; $S cp -a --no-preserve=links,mode f d e; $S cp -a d/sub/.. e
		echo n | $S cp -i f e; echo y | $S cp -i f d/g; $S cp f e/f empty
		$S cp -a f d/g; ln e/f e/x; $S cp -d f e/x; ln -s e/f y; ln e/f z; $S cp -a f y; ln -P link l; $S cp -a e/f l
		$S cp -aL d e f empty; mkdir x; $S cp -aH f link x; $S cp -in f e; echo y | $S cp -ni f d/h
		mkdir -p x/d/sub; echo x > x/d/g; echo y > x/d/sub/y; $S cp -r x/. d empty; $S cp --arch --no-t e x/e
		cp -a d/h empty; ln empty/h snapshot; $S cp -au d/g d/h empty
		cp -a d/h empty; ln empty/h snapshot; $S cp -au d/h d/g empty
		mkdir x y; seq 300000 >x/f; echo small >y/f; $S cp -r x/. y/. empty
		$S rm -rv e; $S rm -d empty; $S rm -r dirlink; $S rm -f missing f/x; $S rm -f; echo n | $S rm -i f; $S rm -d d
		$S rm -r . || $S rm -r d/sub/.. || $S rm d || $S rm '' || $S rm -r dirlink/
		$S tar -cf t e/ d/../f; $S tar -xvf t -C empty; echo x > f; $S tar -xf t --skip-old-files; rm t; $S tar -xf f
		chmod 4755 f; tar -cf t f d/g; tar -rf t -C e f; $S tar -xf t -C empty; rm t
		tar -cf t d e; touch empty/d; ln -s ../d empty/e; $S tar -xf t -C empty; rm t
		tar -cf t f link d/g d/h; mkdir -p empty/{f,link,d/h}; $S tar -xf t -C empty; rm t
		tar -cf t f; mkdir -p empty/f/x; $S tar -xf t -C empty || echo fails; rm t
		END`)
}

func TestTarTakesWhatPeopleType(t *testing.T) {
	NewVolume(t).Mount().Trees(compareLines + `
		$S tar cf t e f; $S tar xvfC t empty; $S tar xf t -C d/sub e/f; rm t
		$S tar -chf t d link f; tar -xf t -C empty; rm t
		for z in -z -j -J --zstd --lzma -Igzip; do mkdir ./$z; $S tar -cf t $z e; tar -xf t $z -C ./$z; done; rm t
		for z in -z -j -J --zstd --lzma; do mkdir ./$z; tar -cf t $z e; $S tar -xf t -C ./$z; $S tar -x $z <t; done; rm t
		for s in tgz tar.zst tbz2 tar.xz; do $S tar caf t.$s f; head -c 2 t.$s | od -x; tar tf t.$s; rm t.$s; done
		$S tar -I 'xz -1' -cf t e; $S tar -I 'xz -1' -xf t -C empty; rm t
		tar cf t e; for z in gzip zstd xz; do (head -c 700 t | $z; tail -c +701 t | $z) >z; $S tar xvf z; done; rm t z
		for z in gzip zstd xz; do tar c e | $z >z; truncate -s -3 z; $S tar xf z || echo "fails with $?"; done; rm z
		tar cf t ./d e; for n in 1 2 3; do mkdir $n; $S tar xf t -C $n --strip $n; done; rm t
		tar cPf t $PWD/e/f; $S tar xf t -C empty --strip-components=$(tr -cd / <<<$PWD | wc -c); rm t
		tar cf t d e f; $S tar xvf t -C empty d/sub/ e; $S tar xf t -C d/sub --strip-components=1 e/f; rm t
		tar cf t d e f; for m in ./e 'e/*' g e/ff d/s; do $S tar xvf t -C empty f "$m" || echo "fails with $?"; done; rm t
		tar cf t d e; $S tar xvf t -C empty e --exclude=f; $S tar xvf t -C empty --exclude=d d; rm t
		for p in f e/ ./e '*' '?' 'd*p' '/f' '[d-f]' '[!d]' 'd/*' '\f' . ''; do $S tar c --exclude="$p" . f | tar t | sort; done
		tar cf t ./[d-f]; for p in f e/ ./e '*u*' 'd/s?b' ub .; do mkdir $((++i)); $S tar xfC t $i --exclude="$p"; done; rm t
		$S tar c -C e --exclude=e f ../d/sub | tar t; $S tar c --exclude='/*/e' $PWD/e | tar t
		setfattr -n user.a -v 1 f; $S tar cS --no-xattrs f | grep -ac user.a
		END`)
}

// TestTreeCommandsFailAloud has the calls whose work cannot be done.
func TestTreeCommandsFailAloud(t *testing.T) {
	NewVolume(t).Mount().Trees(`
		mkdir d; echo f > d/f; random 3000000 d/large; tar -cf ../t d
		refused() { for o in $(fold -w1 <<<$2); do refuses "invalid option -- '$o'" scoutfs $1 -$o ${@:3}; done; }
		refused cp bhlsSZ -r d new; refused rm hI -r d; refused rm h d/f; refused tar AdrtugGnTXkUWOsFLMbBiHVKNPlRw -c d
		refuses "invalid option -- 't'" scoutfs tar tf ../t; refuses 'requires an argument' scoutfs tar xf
		for c in cp rm tar; do says Usage scoutfs $c -h; done
		refuses 'only once' scoutfs cp -t d -t . d/f; refuses 'only once' scoutfs tar -cf a -f b d
		refuses 'only for -x' scoutfs tar -cof a d; refuses 'only for -c' scoutfs tar -xhf ../t
		refuses 'before the paths' scoutfs tar cf a d --exclude=f; refuses 'before the paths' scoutfs tar cf a f -C d
		refuses 'only one compressor' scoutfs tar czJf a d; refuses 'whole number' scoutfs tar xf ../t --strip=-1
		test "$(ls | xargs)" = d; scoutfs tar d --c --fi a; scoutfs tar --ex --s --d . --f a

		for z in '' -z --zstd -J; do refuses '[Nn]o space left' scoutfs tar -cf /dev/full $z d; done
		for z in '' -z -J; do refuses '' bash -c "set -o pipefail; scoutfs tar -c $z d | true"; done
		refuses "'false' has ended with exit status 1" scoutfs tar -cf a -I false d
		refuses 'exit status 3' scoutfs tar -cf a -I 'cat; exit 3' d; refuses 'exit status 127' scoutfs tar -cf a -I absent d
		refuses 'exit status 3' scoutfs tar -xf ../t -I 'cat; exit 3 #'; refuses 'broken pipe' scoutfs tar -cf a -I true d
		refuses 'cut off' scoutfs tar -xf /dev/null; refuses 'is a directory' scoutfs tar -xf d
		refuses 'no such member, and names are not patterns' scoutfs tar -xf ../t 'd/*'`)
}

func TestTarWithUnknownNameInACL(t *testing.T) {
	NewVolume(t).Mount().Trees(`
		mkdir ../d; echo data > ../d/f; chmod 664 ../d/f; chmod 755 . ..
		extract() {
			acl=$'user::rw-\nuser:1000:r--\n'$1$'\ngroup::r--\nmask::rw-\nother::r--\n'
			tar -cf ../t -H posix --pax-option="SCHILY.acl.access:=$acl" -C ../d f
			says "has no ${1%%:*} 'stranger'" scoutfs tar -xf ../t; says data cat f; getfacl -cnE f | xargs
		}
		test "$(extract user:stranger:rw-)" = 'user::rw- user:1000:r-- group::r-- mask::rw- other::r--'
		test "$(extract user:stranger:---)" = 'user::rw- user:1000:r-- group::--- mask::rw- other::---'
		rm f
		test "$(extract group:stranger:-w-)" = 'user::rw- user:1000:r-- group::r-- mask::rw- other::---'`)
}

func TestTreeCommandsSayWhyTheyAreSlow(t *testing.T) {
	v := NewVolume(t).Mount()
	off := v.NewPeer("notreecalls").Mount()
	v.Trees(`many ../src 2 2
		once() { out=$("${@:2}" 2>&1); has "one file at a time.*$1" "$out"; test $(wc -l <<<"$out") = 1; }
		once no_new_privs setpriv --no-new-privs scoutfs cp -au ../src a
		once no_new_privs setpriv --no-new-privs scoutfs cp -a a b
		once 'user namespace' unshare -r scoutfs tar -cf ../t a b
		once notreecalls scoutfs rm -r ` + off.Mnt + `/{a,b}
		test -z "$(scoutfs cp -a ../src a 2>&1; scoutfs cp -a ../src ../out 2>&1; scoutfs rm -r a 2>&1)"`)
}
