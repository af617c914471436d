// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package listing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/archive/objects"
	"scoutfs/archive/source"
	"scoutfs/base/spill"
	"scoutfs/tests/rig/testenv"
)

// found is the outcome of a listing of a source.
type found struct {
	source.Source
	items    map[string]*Item
	failures []string
}

func list(t *testing.T, q Request) *found {
	t.Helper()
	s, err := env.New(nil, nil).OpenSource(t.Context(), q.Address, objects.Options{})
	if err != nil {
		t.Fatal(err)
	}
	f := &found{Source: s, items: make(map[string]*Item)}
	q.Progress = func() {}
	l := Lister{
		Request: q, Env: env.New(nil, nil), Source: s, Space: spill.New(spill.Options{}),
	}
	defer l.Space.Close()
	if err := l.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, it := range l.Items {
		if !it.IsImplied() {
			f.items[string(it.Name)] = it
		}
	}
	for r := range l.Remarks {
		f.failures = append(f.failures, fmt.Sprint(r.Kind, " ", r.Name, ": ", r.Why))
	}
	return f
}

func (f *found) read(it *Item) (data []byte, stored int64, _ error) {
	r, c := source.Reader{Source: f.Source}, it.Copies[0]
	defer r.Close()
	data = make([]byte, it.Size)
	w := container.WriterFunc(func(b []byte, off int64) error { copy(data[off:], b); return nil })
	m, err := r.Read(context.Background(), w, &c, container.NewBlockHasher(c.Size))
	return data, m.Bytes(), err
}

func shell(t *testing.T, dir, script string) {
	t.Helper()
	c := exec.Command("sh", "-ec", script)
	c.Dir = dir
	if out, err := c.CombinedOutput(); c.ProcessState.ExitCode() == 127 {
		t.Skipf("%s", out)
	} else if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func TestTarPrograms(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	shell(t, dir, `long=$(printf %0120d 7); mkdir -p d/$long; seq 9999 > d/$long/f; : > empty; echo a > a; ln a hard
		for i in $(seq 30); do echo $i | dd of=d/$long/sparse bs=1 seek=${i}00700 status=none; done
		truncate -s 4000001 d/$long/sparse hole; ln -s d/$long soft; mkfifo fifo; chmod 2750 d
		setfattr -n 'user.a=b c' -v 0x00ff a; setfacl -m u:77:rw,g:0:r a; setfacl -d -m g:5:rx d`)
	tree := list(t, Request{Address: dir})
	for _, c := range []struct {
		command             string
		hasHoles, hasXattrs bool
	}{
		{"tar -cf", false, false}, {"tar -V label -Scf", true, false}, {"tar --hole-detection=raw -Scf", true, false},
		{"tar --acls --xattrs -Scf", true, true}, {"tar -H pax --sparse-version=0.0 -Scf", true, false},
		{"tar -H pax --sparse-version=0.1 --pax-option=comment=x -Scf", true, false}, {"bsdtar -cf", true, true},
		{"python3 -m tarfile -c", false, false},
	} {
		t.Run(c.command, func(t *testing.T) {
			file := t.TempDir() + "/x.tar"
			shell(t, dir, c.command+" '"+file+"' .")
			got := list(t, Request{Address: file, Tar: true})
			if len(got.items) != len(tree.items) || got.failures != nil || got.items["hard"].Group == "" {
				t.Fatalf("%d of %d items; %q", len(got.items), len(tree.items), got.failures)
			}
			for name, want := range tree.items {
				it := got.items[name]
				it.Mtime[1] = want.Mtime[1]
				if !c.hasXattrs {
					it.Xattrs = want.Xattrs
				}
				if Print(&it.Entry, "") != Print(&want.Entry, "") {
					t.Errorf("%s is %+v, want %+v", name, it, want)
				}
				if !it.HasData() {
					continue
				}
				content, _ := os.ReadFile(dir + "/" + name)
				for _, f := range []*found{got, tree} {
					data, stored, err := f.read(f.items[name])
					if err != nil || !bytes.Equal(data, content) || c.hasHoles && stored > 1<<20 {
						t.Errorf("%s has wrong bytes, or %d of them: %v", name, stored, err)
					}
				}
			}
		})
	}
}

func (f *found) expectFailures(t *testing.T, parts ...string) {
	t.Helper()
	isMissing := func(part string) bool { return !strings.Contains(strings.Join(f.failures, "\n"), part) }
	if len(f.failures) != len(parts) || slices.ContainsFunc(parts, isMissing) {
		t.Errorf("the failures are %q, want %q", f.failures, parts)
	}
}

func TestOddTars(t *testing.T) {
	dir := t.TempDir()
	shell(t, dir, `mkdir s; echo old > a; ln a b; seq 9999 > c; echo text > s/README; tar -cf s/1.tar a b
		rm a; echo newer > a; tar -H pax --pax-option=SCHILY.xattr.scoutfs.hide.x:=1 -c a >> s/1.tar
		tar -czf s/2.tgz a; tar -cf c.tar c; head -c 2000 c.tar > s/3.tar; tar -Pcf s/4.tar s/../c`)
	f := list(t, Request{Address: dir + "/s", Tar: true})
	f.expectFailures(t, "compressed", "cut off", `".."`, "skipped README", "hidden a")
	if len(f.items) != 2 || f.items["a"].Size != 6 || f.items["b"].Size != 4 || len(f.items["a"].Xattrs) > 0 {
		t.Errorf("the items are %+v", f.items)
	}
}

func TestChangedDirectory(t *testing.T) {
	dir := t.TempDir()
	shell(t, dir, `mkdir s; for f in same link fifo; do echo old > s/$f; done; cp -p s/same was; sleep 0.02`)
	f := list(t, Request{Address: dir + "/s"})
	shell(t, dir, `echo new > s/same; touch -r was s/same; ln -sf ../was s/link; rm s/fifo; mkfifo s/fifo`)
	for name, want := range map[string]error{"same": source.ErrChanged, "link": unix.ENOENT, "fifo": unix.ENOENT} {
		if _, _, err := f.read(f.items[name]); !errors.Is(err, want) {
			t.Errorf("%s gives %v, want %v", name, err, want)
		}
	}
}

func TestLists(t *testing.T) {
	dir := t.TempDir()
	shell(t, dir, `seq 9999 > k`)
	const plain = "path,key,offset,size,mtime,mode\na b,k,7,1234,2024-03-15T14:30:00Z,0640\n"
	want := list(t, Request{Address: dir, List: strings.NewReader(plain)}).items["a b"]
	if want.Size != 1234 || want.Mtime[0] != 1710513000 || want.Mode != 0o100640 || want.Copies[0].Offset != 7 {
		t.Fatalf("the item is %+v", want)
	}
	texts := []string{
		"\ufeffExport\r\n\r\nFile Name;KEY;Offset;Size (bytes);Last Modified;Permissions;\r\n" +
			"\"/a b\";k;7;1,234;15.03.2024 15:30 +0100;-rw-r-----;\r\n;;;\r\n",
		strings.ReplaceAll(plain, ",", "\t"),
		"\xff\xfe" + strings.Join(strings.Split(plain, ""), "\x00") + "\x00",
		`{"path":"a b","key":"k","offset":7,"size":"1234","mtime":1710513000000,"mode":416,"sha256":null}`,
		`{"path_base64":"YSBi","key":"` + dir + `/k","offset":7,"size":1234,"mtime":1710513000.0,"mode":640}`,
	}
	for _, date := range []string{
		"3/15/2024 2:30 PM UTC", `"Fri, 15 Mar 2024 14:30:00 GMT"`, "Fri Mar 15 14:30:00 UTC 2024", "20240315T143000Z",
		"2024-03-15 16:30:00+02",
	} {
		texts = append(texts, strings.Replace(plain, "2024-03-15T14:30:00Z", date, 1))
	}
	for _, text := range texts {
		f := list(t, Request{Address: dir, List: strings.NewReader(text)})
		if it := f.items["a b"]; it == nil || it.Print != want.Print || f.failures != nil {
			t.Errorf("%q gives %+v, %q", text, it, f.failures)
		}
	}
	f := list(t, Request{Address: dir, List: strings.NewReader(plain + `"open,k,0,1,,
c,k,0,1,01/02/2024,
c,k,0,1.234,,
c,k,48888,1,,
c,k,,1,,
c,missing,,,,
c,k
a b,k,0,1,,
"two
lines",k,,,,
` + strings.Repeat("x", 3*maxLine) + "\nlast,k,,,,")})
	f.expectFailures(t, "line 3: its quotes", "line 4: mtime", "line 5: size", "line 6: its size", "line 7: its size",
		`line 8: "missing"`, "line 9: it has 2", "line 13: it is longer", "a b: line 10: an earlier")
	if len(f.items) != 3 || f.items["two\nlines"] == nil {
		t.Errorf("the items are %+v", f.items)
	}
}

func TestUnreadableListNamesTheCause(t *testing.T) {
	for text, cause := range map[string]string{"path,size\ra,1\r": "CR without an LF", "a,b\n1,2\n": "CSV header"} {
		err := newRowReader(strings.NewReader(text), func(string) {}).start()
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q gives %v, want %q", text, err, cause)
		}
	}
	dir := t.TempDir()
	shell(t, dir, "touch k")
	f := list(t, Request{Address: dir, List: strings.NewReader("path,size\na\"b,0\n")})
	f.expectFailures(t, "line 2: its quotes")
}

func TestEndlessLineIsRefused(t *testing.T) {
	zeros, err := os.Open("/dev/zero")
	if err != nil {
		t.Fatal(err)
	}
	defer zeros.Close()
	for start, want := range map[string]string{"": "line 1 is larger", "path,size\na,1\n": "line 3 is larger"} {
		rows := newRowReader(io.MultiReader(strings.NewReader(start), zeros), func(string) {})
		err := rows.start()
		if err == nil {
			err = rows.each(func(int, row, error) error { return nil })
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %q", start, err, want)
		}
	}
}
