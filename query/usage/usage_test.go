// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package usage

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/query"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

var root = &volume.Caller{Capable: func(*volume.Caller, int) bool { return true }}

// world is a mounted volume.
type world struct {
	*volume.Volume
	t    *testing.T
	disk *testvolume.Volume
}

func inWorld(t *testing.T, fn func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, disk: testvolume.New(t, testvolume.Options{})}
		w.must(w.disk.Mount().Use(func(v *volume.Volume) error { w.Volume = v; fn(w); return nil }))
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) made(a volume.Attr, err error) format.Ino {
	w.t.Helper()
	w.must(err)
	w.Forget(a.Ino, 1)
	return a.Ino
}

func (w *world) file(dir format.Ino, name string, size int) format.Ino {
	ino := w.made(w.Mknod(root, dir, name, syscall.S_IFREG|0o644, 0))
	_, _, err := w.Write(root, ino, 0, make([]byte, size), 0)
	w.must(err)
	return ino
}

func (w *world) set(ino format.Ino, s volume.SetAttr) {
	_, err := w.Setattr(root, ino, &s)
	w.must(err)
}

func (w *world) release(ino format.Ino, bytes int64) {
	a, err := w.GetVersion(root, ino)
	w.must(err)
	w.must(w.Release(root, ino, 0, uint64(bytes), a.DataVersion))
}

func (w *world) query(paths ...string) *query.Query {
	w.must(w.Commit(root))
	v, err := view.Newest(w.disk.Meta)
	w.must(err)
	q, err := query.OfView(v, query.Options{}, paths...)
	w.must(err)
	return q
}

func (w *world) print(o Options, paths ...string) string {
	var b strings.Builder
	q := w.query(paths...)
	w.must(Print(w.t.Context(), &b, q, o))
	w.must(q.Err())
	return b.String()
}

// sum is a line of --json.
type sum struct {
	Name, Path   string
	Raw          []byte `json:"path_base64"`
	Online       uint64 `json:"online_bytes"`
	Offline      uint64 `json:"offline_bytes"`
	Inodes, Size uint64
}

func (w *world) sums(o Options, paths ...string) map[string]sum {
	o.JSON = true
	all := map[string]sum{}
	for d := json.NewDecoder(strings.NewReader(w.print(o, paths...))); d.More(); {
		var s sum
		w.must(d.Decode(&s))
		if s.Raw != nil {
			s.Path = string(s.Raw)
		}
		if _, ok := all[s.Name+s.Path]; ok {
			w.t.Errorf("%q is listed twice", s.Name+s.Path)
		}
		all[s.Name+s.Path] = sum{Inodes: s.Inodes, Online: s.Online, Offline: s.Offline, Size: s.Size}
	}
	return all
}

func (s sum) plus(o sum) sum {
	s.Inodes, s.Online, s.Offline, s.Size = s.Inodes+o.Inodes, s.Online+o.Online, s.Offline+o.Offline, s.Size+o.Size
	return s
}

// walker adds up through the mount, as du(1) does.
type walker struct {
	*world
	depth        int
	seen         map[format.Ino]bool
	dirs, owners map[string]sum
	files        []walked
}

type walked struct {
	sum
	path string
	attr volume.Attr
}

func (k *walker) walk(ino format.Ino, path string, depth int) sum {
	if k.seen[ino] {
		return sum{}
	}
	k.seen[ino] = true
	a, err := k.Getattr(root, ino)
	k.must(err)
	s := sum{Inodes: 1, Offline: a.OfflineBlocks * 4096, Size: a.Length()}
	if a.Mode&syscall.S_IFMT == syscall.S_IFREG {
		extents, err := k.Extents(root, ino, 0, 1000)
		k.must(err)
		for _, e := range extents {
			if e.Blkno != 0 {
				s.Online += e.Blocks * 4096
			}
		}
	}
	k.owners[fmt.Sprint(a.Proj)] = k.owners[fmt.Sprint(a.Proj)].plus(s)
	k.files = append(k.files, walked{s, path, a})
	isDir := a.Mode&syscall.S_IFMT == syscall.S_IFDIR
	if isDir {
		var entries []volume.DirEntry
		k.must(k.ReadDir(root, ino, 2, func(e *volume.DirEntry) bool {
			entries = append(entries, volume.DirEntry{Ino: e.Ino, Name: bytes.Clone(e.Name)})
			return true
		}))
		for _, e := range entries {
			s = s.plus(k.walk(e.Ino, path+"/"+string(e.Name), depth+1))
		}
	}
	if depth == 0 || isDir && depth <= k.depth {
		k.dirs[path] = s
	}
	return s
}

// grow makes n random changes.
func (w *world) grow(rng *rand.Rand, n int, dirs map[string]format.Ino, files *[]format.Ino) {
	paths := slices.Sorted(maps.Keys(dirs))
	for range n {
		parent := paths[rng.IntN(len(paths))]
		odd := []string{"a", "a-", "a\x01", "\xff\n"}[rng.IntN(4)]
		dir, name := dirs[parent], fmt.Sprintf("%s%x", odd, rng.Uint32())
		switch kind := rng.IntN(12); {
		case kind < 3:
			name = parent + "/" + name
			dirs[name], paths = w.made(w.Mkdir(root, dir, path.Base(name), 0o755)), append(paths, name)
		case kind < 6:
			w.made(w.Link(root, (*files)[rng.IntN(len(*files))], dir, name))
		case kind == 6:
			w.made(w.Symlink(root, dir, name, name))
		default:
			ino := w.file(dir, name, 1+rng.IntN(9000))
			*files = append(*files, ino)
			project := format.IocAttrX{Mask: format.IocAttrProjectID, ProjectID: rng.Uint64N(40) << 58}
			w.must(w.SetAttrX(root, ino, &project))
			switch kind {
			case 7:
				w.set(ino, volume.SetAttr{Valid: volume.SetSize, Size: 1 << 40})
			case 8:
				w.must(w.Fallocate(root, ino, uint32(rng.IntN(2)), 1<<20, 1<<16))
			case 9:
				w.release(ino, 4096)
			}
		}
	}
}

func TestSumsEqualThoseOfAWalk(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	inWorld(t, func(w *world) {
		rng := rand.New(rand.NewPCG(1, 0))
		dirs := map[string]format.Ino{".": format.RootIno}
		for _, p := range []string{"./b", "./a", "./a/c"} {
			dirs[p] = w.made(w.Mkdir(root, dirs[p[:strings.LastIndex(p, "/")]], path.Base(p), 0o755))
		}
		files := []format.Ino{w.file(dirs["./a"], "f", 5000)}
		roots := map[string]format.Ino{"./a/f": files[0]}
		maps.Copy(roots, dirs)
		_, err := w.Tmpfile(root, format.RootIno, 0o600) // has no name, so it does not count
		w.must(err)
		w.grow(rng, 200, dirs, &files)
		w.disk.ForceMerge()
		w.query()
		time.Sleep(3 * time.Minute)
		w.must(w.Rename(root, format.RootIno, "b", format.RootIno, "x", 0))
		w.must(w.Rename(root, format.RootIno, "x", format.RootIno, "b", 0)) // now it follows a
		w.grow(rng, 100, dirs, &files)
		for i, paths := range [][]string{
			{"."}, {"."}, {"."}, {"./a"}, {"./b", "./a"}, {"./a/c", ".", "./a"}, {"./a/f", "./a", "./a"},
		} {
			o := Options{By: Dir, Depth: []int{100, 0, 1, 2}[i%4], memory: 1000 * ((i + 1) % 2)}
			k := walker{w, o.Depth, map[format.Ino]bool{}, map[string]sum{}, map[string]sum{}, nil}
			for _, p := range paths {
				k.walk(roots[p], p, 0)
			}
			if diff := cmp.Diff(k.dirs, w.sums(o, paths...)); diff != "" {
				t.Errorf("%q to depth %d, -want +got:\n%s", paths, o.Depth, diff)
			}
			o.By = Project
			if diff := cmp.Diff(k.owners, w.sums(o, paths...)); diff != "" {
				t.Errorf("%q by project, -want +got:\n%s", paths, diff)
			}
		}
	})
}

func TestTables(t *testing.T) {
	inWorld(t, func(w *world) {
		now := uint64(time.Now().Unix())
		dir := w.made(w.Mkdir(root, format.RootIno, "d\n", 0o755))
		for i, ago := range []uint64{day - 1, day, now + 1<<63, math.MaxUint64 - day} {
			ino := w.file(dir, fmt.Sprint(i), 4095+i)
			w.set(ino, volume.SetAttr{
				Valid: volume.SetUID | volume.SetGID | volume.SetMtime, UID: 4e9 + uint32(i%2), GID: 4e9 + 2,
				Mtime: format.Timespec{Sec: now - ago},
			})
			if i%2 == 1 {
				w.release(ino, 4096)
			}
		}
		for _, c := range []struct {
			o    Options
			want string
		}{
			{Options{By: User}, "USER|0 0 4 1 root|12288 0 8192 2 4000000000|4096 8192 8194 2 4000000001|"},
			{Options{By: Group}, "GROUP|0 0 4 1 root|16384 8192 16386 4 4000000002|"},
			{Options{By: Age}, "AGE|8192 4096 8197 3 0-1d|0 4096 4096 1 1d-7d|8192 0 4097 1 10y-|"},
			{Options{By: Age, Time: Ctime}, "AGE|16384 8192 16390 5 0-1d|"},
			{Options{By: Size}, "SIZE|4096 0 4095 1 1-4K|12288 8192 12291 3 4K-64K|0 0 4 1 other|"},
			{Options{By: State}, "STATE|0 4096 4096 1 offline|12288 0 8192 2 online|0 0 4 1 other|" +
				"4096 4096 4098 1 partial|"},
		} {
			want := "ONLINE OFFLINE SIZE INODES " + c.want + "16384 8192 16390 5 total|"
			if got := squeeze(w.print(c.o, "d\n")); got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		}
		want := `   ONLINE   OFFLINE      SIZE      INODES  DIR
  16.0KiB   8.00KiB   16.0KiB           5  "./d\n"
  16.0KiB   8.00KiB   16.0KiB           6  ./
`
		if got := w.print(Options{By: Dir, Depth: 1, Human: true}, "./"); got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
	})
}

func squeeze(table string) string {
	var b strings.Builder
	for line := range strings.Lines(table) {
		b.WriteString(strings.Join(strings.Fields(line), " ") + "|")
	}
	return b.String()
}

func TestSumsDoNotWrap(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	inWorld(t, func(w *world) {
		for i := range 5 {
			w.set(w.file(format.RootIno, fmt.Sprint(i), 1), volume.SetAttr{Valid: volume.SetSize, Size: math.MaxInt64})
		}
		want := `{"path":".","depth":0,"inodes":6,"online_bytes":20480,"offline_bytes":0,` +
			`"size":46116860184273879040,"dir_size":5,"held_bytes":0}`
		if got := w.print(Options{By: Dir, JSON: true, memory: 1}); got != want+"\n" {
			t.Errorf("got  %swant %s", got, want)
		}
		if got := w.print(Options{By: User, Human: true}); !strings.Contains(got, " 40.0EiB ") {
			t.Error(got)
		}
	})
}

func TestNamesStayTextOnThePage(t *testing.T) {
	inWorld(t, func(w *world) {
		dir := w.made(w.Mkdir(root, format.RootIno, `<b a='">{{data}}`, 0o755))
		top := dir
		for _, name := range []string{"<!--<script>", "<", "script><img src=x>", "\xff\u202egpj\u2028"} {
			w.file(dir, "f."+name, 5000)
			dir = w.made(w.Mkdir(root, dir, name, 0o755))
		}
		for i := range uint32(pageRows + 2) {
			w.set(w.file(top, fmt.Sprint(i), 1), volume.SetAttr{Valid: volume.SetUID, UID: 4e9 + i})
		}
		var b bytes.Buffer
		w.must(WritePage(t.Context(), &b, w.query(`<b a='">{{data}}`), Options{Depth: PageDepth}))
		page := b.String()
		for part, want := range map[string]int{
			"<script": 2, "</script>": 2, "<!--": 0, "<img": 0, "<b ": 0, "\xff": 0, "\u202e": 0, "\u2028": 0,
			"://": 0, "&lt;b a=&#39;&#34;&gt;{{data}}": 2, "<bdi>3 more</bdi>": 1, "incomplete": 0,
			"{{":                                3 + pageRows, // also in the paths of the largest files
			"<bdi>.&lt;!--&lt;script&gt;</bdi>": 1, "/&lt;/f.script&gt;&lt;img src=x&gt;</bdi>": 1,
		} {
			if got := strings.Count(page, part); got != want {
				t.Errorf("the page has %q %d times, want %d", part, got, want)
			}
		}
		_, data, _ := strings.Cut(page, `type="application/json">`)
		var tree [][]any
		w.must(json.NewDecoder(strings.NewReader(data)).Decode(&tree))
		if got, want := fmt.Sprint(tree[1][:8], tree[5][:8]),
			`[0 <b a='">{{data}} 90112 0 23 65536 0 16] [4 "\xff\u202egpj\u2028" 0 0 1 0 0 1]`; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}

func TestPageKeepsATreeOfTheLargest(t *testing.T) {
	p, top := &page{counter: &counter{}}, &directory{name: "top"}
	for i := range uint64(3 * pageDirs) {
		// The sums are so large that a float64 cannot tell a parent from its child.
		u := Usage{Inodes: 1, Offline: Bytes{hi: 1 + i*7919%(3*pageDirs)}}
		parent := &directory{parent: top, depth: 1, name: fmt.Sprint(u.Offline.hi), Usage: u}
		parent.Inodes++
		top.add(&parent.Usage)
		_ = p.addDir(&directory{parent: parent, depth: 2, name: "child", Usage: u})
		_ = p.addDir(parent)
		if len(p.dirs.list) > pageDirs {
			t.Fatalf("%d directories are in memory", len(p.dirs.list))
		}
	}
	_ = p.addDir(top)
	p.makeNodes()
	tree := p.nodes
	if len(tree) != 1+pageDirs {
		t.Fatalf("%d directories", len(tree))
	}
	for i := 2; i < len(tree); i++ {
		want := fmt.Sprint([]any{1, 3*pageDirs - (i-2)/2})
		if i%2 == 1 {
			want = fmt.Sprint([]any{i - 1, "child"})
		}
		if got := fmt.Sprint([]any{tree[i].parent.index, tree[i].name}); got != want {
			t.Fatalf("directory %d is %s, want %s", i, got, want)
		}
	}
}

func TestProjectPaths(t *testing.T) {
	inWorld(t, func(w *world) {
		project := func(dir format.Ino, name string, id uint64, isTop bool) format.Ino {
			ino := w.made(w.Mkdir(root, dir, name, 0o755))
			w.must(w.SetAttrX(root, ino, &format.IocAttrX{Mask: format.IocAttrProjectID, ProjectID: id}))
			if isTop {
				w.must(w.Setxattr(root, ino, format.ProjectTopXattr, fmt.Append(nil, id), 0))
			}
			return ino
		}
		sub := project(project(format.RootIno, "physics", 5, true), "sub", 5, false)
		w.file(sub, "f", 1)
		project(sub, "in\nner", 6, true)
		project(format.RootIno, "numbered", 7, false)
		project(format.RootIno, "undeleted", 5, true)
		for path, want := range map[string]string{
			".":             `PROJECT|0|5 physics|6 "physics/sub/in\nner"|7|total|`,
			"physics/sub":   `PROJECT|5 physics|6 "physics/sub/in\nner"|total|`,
			"physics/sub/f": `PROJECT|5 physics|total|`,
			"numbered":      `PROJECT|7|total|`,
		} {
			got := ""
			for line := range strings.Lines(w.print(Options{By: Project}, path)) {
				got += strings.Join(strings.Fields(line)[4:], " ") + "|"
			}
			if got != want {
				w.t.Errorf("%s: %s, want %s", path, got, want)
			}
		}
		if out := w.print(Options{By: Project, JSON: true}); !strings.Contains(out, `"name":"5","path":"physics",`) {
			w.t.Errorf("JSON:\n%s", out)
		}
		var page strings.Builder
		w.must(WritePage(w.t.Context(), &page, w.query(), Options{}))
		if !strings.Contains(page.String(), "<bdi>physics</bdi>") {
			w.t.Error("the page does not name the project")
		}
	})
}
