// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package export

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/parquet-go/parquet-go"

	"scoutfs/btree/view"
	"scoutfs/format"
	"scoutfs/query"
	"scoutfs/tests/rig/testvolume"
	"scoutfs/volume"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// record has the columns that the tests compare.
type record struct {
	Path         string    `json:"path" parquet:"path"`
	PathBase64   *string   `json:"path_base64" parquet:"path_base64"`
	Type         string    `json:"type" parquet:"type,optional"`
	FirstLink    bool      `json:"first_link" parquet:"first_link"`
	Project      uint64    `json:"project" parquet:"project"`
	Size         uint64    `json:"size" parquet:"size"`
	Online       uint64    `json:"online_bytes" parquet:"online_bytes"`
	Target       *string   `json:"target" parquet:"target"`
	State        *string   `json:"state" parquet:"state"`
	Destinations []string  `json:"destinations" parquet:"destinations,list"`
	Mtime        time.Time `json:"mtime" parquet:"-"`
	Micros       int64     `json:"-" parquet:"mtime"`
}

const (
	oddName   = "a\xff\n\"\\\u009bé"
	plainRows = 600 // more than a batch
)

// tables returns both formats of a volume with an archive, odd files, and many plain ones.
func tables(t *testing.T) (asJSON, asParquet []byte) {
	synctest.Test(t, func(t *testing.T) {
		disk, root := testvolume.New(t, testvolume.Options{}), &volume.Caller{}
		root.Capable = func(*volume.Caller, int) bool { return true }
		must(t, disk.Mount().Use(func(v *volume.Volume) error {
			made := func(a volume.Attr, err error) format.Ino {
				must(t, err)
				return a.Ino
			}
			set := func(ino format.Ino, name, value string) { must(t, v.Setxattr(root, ino, name, []byte(value), 0)) }
			state := made(v.Mkdir(root, format.RootIno, ".scoutfs-archive", 0o700))
			set(state, "trusted.archive.id", `"id"`)
			set(state, "trusted.archive.policy",
				"[destinations]\nnas = \"/nas\"\n[[rule]]\ncopies = [{ to = \"nas\" }]")
			for i := range plainRows {
				made(v.Mknod(root, state, fmt.Sprint(i), syscall.S_IFREG, 0))
			}
			file := made(v.Mknod(root, format.RootIno, oddName, syscall.S_IFREG, 0))
			_, a, err := v.Write(root, file, 0, []byte("data"), 0)
			must(t, err)
			for _, to := range []string{"tape", "nas"} {
				set(file, fmt.Sprintf("scoutfs.hide.archive.copy.%d.%s.object", a.DataVersion, to),
					"offset=0 size=4 xxh64=0000000000000001 verified=1 metadata=0000000000000001 data_seq=1")
			}
			must(t, v.SetAttrX(root, file, &format.IocAttrX{Mask: format.IocAttrProjectID, ProjectID: math.MaxUint64}))
			made(v.Setattr(root, file, &volume.SetAttr{Valid: volume.SetMtime, Mtime: format.Timespec{Sec: 1 << 62}}))
			made(v.Link(root, file, format.RootIno, "link"))
			made(v.Symlink(root, format.RootIno, "symlink", "to"))
			return v.Commit(root)
		}))
		v, err := view.Newest(disk.Meta)
		must(t, err)
		for table, write := range map[*[]byte]Format{&asJSON: JSON, &asParquet: Parquet} {
			q, err := query.OfView(v, query.Options{})
			must(t, err)
			var out bytes.Buffer
			must(t, errors.Join(write(t.Context(), q, &out), q.Err()))
			*table = out.Bytes()
			if err := write(t.Context(), q, full{}); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("on a full device: %v", err)
			}
		}
	})
	return asJSON, asParquet
}

type full struct{}

func (full) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestBothFormats(t *testing.T) {
	asJSON, asParquet := tables(t)
	if bytes.ContainsRune(asJSON, '\u009b') {
		t.Error("the JSON has a control character")
	}
	var lines []record
	byPath := map[string]record{}
	for line := range bytes.Lines(asJSON) {
		var r record
		must(t, json.Unmarshal(line, &r))
		r.Micros, r.Mtime = r.Mtime.UnixMicro(), time.Time{}
		lines, byPath[r.Path] = append(lines, r), r
	}
	rows, err := parquet.Read[record](bytes.NewReader(asParquet), int64(len(asParquet)))
	must(t, err)
	if diff := cmp.Diff(lines, rows, cmpopts.EquateEmpty()); diff != "" || len(rows) != plainRows+5 {
		t.Errorf("%d rows, -JSON +Parquet:\n%.2000s", len(rows), diff)
	}

	file := record{
		Path: "./" + strings.ToValidUTF8(oddName, "\ufffd"), PathBase64: new("Li9h/woiXMKbw6k="), Type: "file",
		FirstLink: true, Project: math.MaxUint64, Size: 4, Online: 4096, State: new("releasable"),
		Destinations: []string{"nas", "tape"}, Micros: lastSecond * 1e6,
	}
	link := file
	link.Path, link.PathBase64, link.FirstLink = "./link", nil, false
	for _, want := range []record{
		file, link, {Path: "./symlink", Type: "symlink", FirstLink: true, Size: 2, Target: new("to")},
		{Path: "./.scoutfs-archive/0", Type: "file", FirstLink: true},
	} {
		got := byPath[want.Path]
		if want.Micros == 0 {
			got.Micros = 0
		}
		if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("-want +got:\n%s", diff)
		}
	}
}

func TestHelpNamesAllColumns(t *testing.T) {
	page, err := os.ReadFile("../../doc/guide/query.md")
	must(t, err)
	for _, c := range columns {
		if !strings.Contains(Help, " "+c.name) || !bytes.Contains(page, []byte("`"+c.name+"`")) {
			t.Errorf("the help or doc/guide/query.md lacks %s", c.name)
		}
	}
}

func TestFileAppearsWhole(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "table")
	must(t, os.WriteFile(path, []byte("old"), 0o644))
	for _, c := range []struct {
		err  error
		want string
	}{{syscall.EIO, "old"}, {nil, "new"}} {
		err := ToFile(path, func(w io.Writer) error {
			_, err := io.WriteString(w, "new")
			if text, _ := os.ReadFile(path); string(text) != "old" {
				t.Errorf("meanwhile the file has %q", text)
			}
			return errors.Join(err, c.err)
		})
		text, _ := os.ReadFile(path)
		left, _ := os.ReadDir(dir)
		if !errors.Is(err, c.err) || string(text) != c.want || len(left) != 1 {
			t.Errorf("after %v: %v, the file has %q, and the directory %v", c.err, err, text, left)
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}
