// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	. "scoutfs/tests/harness"
)

func TestAllCanFail(t *testing.T) {
	ExpectVerdicts(t, ArchiveShorthands+`A() {
		case $2 in
		good) echo 'released a'; echo 'released b' ;;
		mixed) echo 'released a'; echo 'pending b'; echo 'released c' ;;
		failing) echo 'released a'; return 1 ;;
		empty) ;;
		esac
	}
	`, map[string]bool{
		"all released good good":          true,
		"all pending good":                false,
		"all release good":                false,
		"all released mixed":              false,
		"all released failing":            false,
		"all released empty":              false,
		"all released empty good":         false,
		"refuses '' all released failing": true, // as a condition, which is how soon calls it
	})
}

func TestArchiverRoundTrip(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(SampleTree + `
		refuses 'it is pending' A release t
		says 'copied 33 files.* 4 objects' A run --once .
		says 'copied 0 files.* 0 objects' A run --once .
		mkdir ../plain; cat ../one/objects/*/*.tar | tar -C ../plain --xattrs --xattrs-include='*' --acls --delay-directory-restore -ixp
		(cd ../plain; grep -hav '^\\' .scoutfs-archive/*.xxh64 | xxhsum -c --quiet; rm -r .scoutfs-archive)
		diff -r ../want ../plain/t; diff <(describe t) <(cd ../plain; describe t)
		says 'released 33 files' A release t; all released t/d
		says '33 released files.* in 2 objects' A stage -n t; all released t/d
		says 'staged 30 files' A stage t/d; all releasable t/d
		A stage --no-wait t; says '3 files left' A status
		# Their two objects were written at the same time, so either can be the first.
		says 'position 1' A ls t/big t/sparse; says 'position 2' A ls t/big t/sparse
		says 'cancelled 3 files' A cancel . all; refuses 'no request' A cancel . none
		fallocate -l 10M t/big; fallocate -l 10M ../want/big`)
	a.Agent()
	a.Do(`
		diff -r ../want t; test $(scoutfs stat -s online_blocks t/sparse) = 4
		A release t/d; { rm t/d/f9; cmp - ../want/d/f9; } < t/d/f9
		echo more >> t/d/f8; cmp t/d/f8 <(cat ../want/d/f8; echo more)
		soon says 'releasable .* copy1,copy2 ' A ls t/d/f8
		setting on_access false; read7() { A release t/d/f7; cat t/d/f7 >/dev/null; }; soon refuses 'No data available' read7
		A stage t; cmp t/d/f7 ../want/d/f7
		soon says 'releasable +32 files' A status`)
}

func TestArchiverRestore(t *testing.T) {
	for name, dump := range map[string]string{
		"objects": "rm ../two/meta/{dumps,guides}/*", "dump": "echo gone > t/gone; A run --once .; rm t/gone; A dump .",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := NewArchiver(NewVolume(t).Mount())
			a.Do(SampleTree + `
				mkfifo t/fifo; mknod t/null c 1 3; scoutfs set-attr-x --project_id 5 --retention 1 t/d/f10
				A run --once .
				` + dump + `
				mv t/d t/e; mv t/e/f11 t/moved; chmod 600 t/e/f12; echo changed > t/e/f13; echo new > t/new; mv t/new t/e/f14
				says 'copied 2 files' A run --once .
				describe t > ../described; rm -r ../want; cp -a t ../want
				refuses 'has files' A restore --from ../one .
				mv ../two ../moved; rm -r ../one`)
			for range 2 { // the second time from what the first has left
				a.ReplaceVolume()
				a.Do(`
					refuses 'restore from it' A init --to ../moved .
					timeout -s KILL 0.05 scoutfs archive restore --read-only --from ../moved . || true
					A restore --read-only --from ../moved .; refuses 'belongs to volume' A repack .
					A restore --from ../moved .
					diff -a ../described <(describe t); test $(scoutfs stat -s online_blocks t/big) = 0
					A stage .; diff -r --no-dereference -x fifo -x null ../want t; test -s lost+found/*/f14
					says 'project_id: 5' scoutfs get-attr-x t/e/f10; refuses 'not permitted' rm t/e/f10`)
			}
			a.Do(`mkdir ../one; A init .; A verify . || true; A run --now .; A verify .; A release t`)
		})
	}
}

func TestArchiverDamage(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(SampleTree + `
		A run --once .; says 'compared 33 files' A drill .
		says '"files":66,.*"distinct_files":33' A drill --json .; A release t
		damage copy1 t/big; damage copy1 t/d/f2; damage copy2 t/d/f3; damage copy1 t/d/f4; damage copy2 t/d/f4
		refuses '5 failures' A drill .; says 'drill +FAILED' A status
		A stage t/big t/d/f2; cmp t/big ../want/big; cmp t/d/f2 ../want/d/f2; says 'damaged .*copy1\(damaged\),copy2' A ls t/big
		refuses 'it is damaged' A release t/big
		refuses '5 failures' A verify --rate 1G .
		refuses 'f4: .*the file is released and has no good copy' A run --once .
		A verify . t/big t/d/f2 t/d/f3; all released t/d/f3
		rm $(object copy1 t/big); refuses 'is gone' A release t/big
		mv ../one ../away; mkdir ../one; echo new > new; refuses 'mount its disk' A run --once .; says 'pending .* copy2 ' A ls new`)
	a.Agent()
	a.Do(`
		refuses 'Input/output error' cat t/d/f4; says 'last recall' A ls t/d/f4
		cmp t/d/f5 ../want/d/f5; says ' copy1,copy2 ' A ls t/d/f5
		rmdir ../one; mv ../away ../one; soon all releasable new t/big`)
}

func TestArchiverUndeleteAndRepack(t *testing.T) {
	NewArchiver(NewVolume(t).Mount()).Do(SampleTree + `
		A run --once .; describe t | sed 's/ f 4750 / f 750 /' > ../described; rm -r t
		says 'deleted 0 objects' A repack .
		says 't/soft' A undelete -n t; test ! -e t
		says 't/d/f3: .*without its set-user-id' A undelete t
		diff -a ../described <(describe t); refuses 'nothing deleted' A undelete t
		A stage t; diff -r ../want t; A run --once .; A release t/d
		rm t/d/f2; mv t/d t/e; A run --once .; A undelete t/e/f2; mv t/e t/d
		A dump .; old=$(object copy1 t/big); rm {t,../want}/{big,sparse}
		says 'moved 62 files; deleted 0 objects' A repack .; says 'moved 0 files; deleted 0 objects' A repack .; test -e $old
		setting keep_deleted '"0"'; A repack .; test ! -e $old; test $(ls ../one/meta/dumps | wc -l) = 2
		refuses 'nothing deleted' A undelete t/big
		A verify .; A drill .; A stage t; diff -r ../want t

		echo good > v; A run --now .; echo bad > v; A run --now .; says 'current +4 bytes' A versions v
		says 'old/v' A undelete --at "$(A versions v | awk '/earlier/ {print $1}')" --to old v; A stage old
		test $(cat old/v) = good; refuses 'not a time' A undelete --at soon v; refuses 'needs.*--at' A undelete --to old v`)
}

func TestArchiverPolicy(t *testing.T) {
	v := NewVolume(t).Mount()
	Archiver{Volume: v}.Do(
		`refuses 'has no archive' A status; refuses 'not in a mount' A status /; refuses 'volume itself' A init --to . .; test -z "$(ls -A)"`)
	NewArchiver(v).Do(`
		mkdir scratch; for f in scratch/a b.keep young; do echo $f > $f; done
		rule 'path = "scratch"\nno_archive = true'; rule 'name = "*.keep"\nno_release = true\ncopies = [{to = "copy2"}]'
		rule 'name = "young"\ncopies = [{to = "copy1"}, {to = "copy2", age = "1h"}]'
		says 'noarchive by rule 1 \(path = scratch\): never' A check scratch
		says 'copy to copy1, but no agent runs; copy to copy2 in ' A check young
		says '^warning: rule [0-9]: .*"scratc".*matches nothing' A check --policy <(sed 's/"scratch"$/"scratc"/' $policy) young
		refuses '"path":.*"findings":.*"severity":"mistake"' A check --json --policy <(sed s/copy2/other/ $policy) young
		cp $policy ../good; echo 'colour = 1' >> $policy
		refuses 'line [0-9]+: there is no setting' A check; says FAULTY A status
		says 'copied 2 files' A run --once .; all noarchive scratch; all pinned b.keep; all pending young
		cp ../good $policy; says 'copied 1 file,' A run --now .; says 'released 1 file,' A release .
		A run --once .; mv scratch kept; A dump .; A run --once .; all releasable kept

		setting by '["user"]'; mkdir q; for i in 1 2 3; do random 100k q/$i; done; chown -R 500 q; A run --once .; A release q
		scoutfs quota-add -p . -r '1 7701,L,- 2,L,- 0,U,- D 250000 -'
		soon says 'user 500 +300KiB in files, whose online blocks take 0B' A status
		refuses '^error: q/.*user 500 would have more than 250000 bytes online' A stage q`)
}

// What users do with their files must neither cost data nor hold up other files.
func TestArchiverOddFiles(t *testing.T) {
	a := NewArchiver(NewVolume(t).Mount())
	a.Do(`
		rule 'path = "scratch"\nno_archive = true'; mkdir scratch; echo linked > scratch/f; ln scratch/f linked; ln scratch/f scratch/g
		truncate -s 1P huge; for f in grown cut leased; do random 5000 $f; cp $f ..; done
		A run --once .; all releasable linked grown huge; test $(du -sm ../one | cut -f1) = 1; rm huge

		A release grown cut; damage copy1 grown; for f in {.,..}/{grown,cut}; do fallocate -l 9000 $f; done; truncate -s 9000 cut
		refuses '^error: ' A verify .; A run --once .; A run --once .; rm $(object copy2 grown); A verify . || true; A run --once .
		all released grown cut; A stage grown cut; cmp grown ../grown; cmp cut ../cut; A run --once .`)

	NoError(t, "a lease", WithFile(a.On("leased"), unix.O_RDONLY, func(fd int) error {
		if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
			return err
		}
		a.Do(`A dump .`)
		if kind, err := unix.FcntlInt(uintptr(fd), unix.F_GETLEASE, 0); kind != unix.F_WRLCK {
			t.Errorf("the dump has broken the lease: %d, %v", kind, err)
		}
		return nil
	}))

	dir, err := os.OpenRoot(a.Mnt)
	for range 260 { // a path of more than 64 KiB
		if name := strings.Repeat("d", 255); NoError(t, "open", err) && NoError(t, "mkdir", dir.Mkdir(name, 0o755)) {
			parent := dir
			dir, err = parent.OpenRoot(name)
			parent.Close()
		}
	}
	NoError(t, "write", errors.Join(dir.WriteFile("deep", []byte("deep\n"), 0o644), dir.Close()))

	// A dump takes time, so two of its files may have one name.
	a.Do(`rm ../one/meta/dumps/*; says 'copied 1 file,' A run --once .; A dump .`)
	dumps, _ := filepath.Glob(a.Mnt + "/../one/meta/dumps/*.zst")
	packed, err := os.ReadFile(dumps[0])
	NoError(t, "read the dump", err)
	text, err := zstd.DecodeTo(nil, packed)
	NoError(t, "unpack the dump", err)
	NoError(t, "write the dump", os.WriteFile(dumps[0],
		zstd.EncodeTo(nil, bytes.Replace(text, []byte(`"path":"cut"`), []byte(`"path":"grown"`), 1)), 0o600))
	a.Do(`touch -d '2 days ago' ../one/objects/*/*`)
	a.ReplaceVolume()
	a.Do(`A restore --read-only --from ../one .; A restore --from ../one .; A stage grown lost+found
		cmp grown ../grown; cmp lost+found/*/grown ../cut; test "$(find ddd* -name deep -printf '%d %s')" = '260 5'`)
}

// The volume is full of files that have no copies yet.
func TestArchiverFullVolume(t *testing.T) {
	v := NewVolume(t, 32<<30, 64<<20)
	v.Options = "data_prealloc_blocks=1"
	a := NewArchiver(v.Mount())
	a.Do(`setting high 70; setting low 50; random 8M ../want; echo small > small; touch -d 2001-01-01 small
		for i in $(seq 7); do cp ../want f$i; done; touch -d 2010-01-01 f7; refuses 'No space' dd if=/dev/zero of=rest bs=1M
		A run --once .; all released f7; all releasable small; says ' used, ([34][0-9]|50)%' A status; setting high 100`)
	a.Agent()
	a.Do(`cp ../want f10; cp ../want f11; for f in f*; do cmp $f ../want; done`)
}

// Agents of two mounts, repacks and a daemon are killed while files change and are released.
func TestArchiverKills(t *testing.T) {
	nodes := NewCluster(t, 3)
	a, b := NewArchiver(nodes[0]), Archiver{Volume: nodes[1]}
	a.Do(`setting files 7; setting keep_deleted '"0"'; mkdir t ../want`)
	_, rng := Seeded(t)
	for round := range 4 {
		kills := []func(){a.Agent(), b.Agent()}
		a.Do(fmt.Sprint("RANDOM=", rng.IntN(32768)) +
			`; for i in $(seq 40); do f=f$((RANDOM % 60)); random $((RANDOM * 20 + 1)) ../want/$f; cp ../want/$f t/$f; done`)
		for _, command := range []string{"run --once .", "release t", "repack .", "stage t/f1*"} {
			c := exec.Command("sh", "-c", "exec "+Bin+" archive "+command)
			c.Dir = a.Mnt
			NoError(t, "start", c.Start())
			for range 1 + rng.IntN(8) {
				commitAll(nodes)
				time.Sleep(20 * time.Millisecond)
			}
			_ = c.Process.Kill()
			_ = c.Wait()
		}
		if round == 2 {
			b.Kill()
		}
		for _, kill := range kills {
			kill()
		}
		if round == 2 {
			b.Mount()
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			commitAll(nodes)
		}
	})
	a.Do(
		`A run --now .; A run --now .; A release t; A verify --rate 1G .; A repack .; A repack .; test -z "$(ls .scoutfs-archive/writing)"
		alike <(A ls --json t | grep -o '"object":"[^"]*' | cut -d'"' -f4 | sort -u) <(basename -s .tar ../{one,two}/objects/*/* | grep -v -e -tree | sort)
		A stage t; diff -r ../want t`)
}

// commitAll spares the wait for idle mounts, which hold the stable sequence number back for 10 s.
func commitAll(nodes []*Volume) {
	for _, v := range nodes {
		if f, err := os.Open(v.Mnt); err == nil {
			_, _ = f.Chmod(0o755), f.Sync() // a failure only delays
			f.Close()
		}
	}
}
