// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/testenv"
)

func manifest(h *Node, name string) (text string, r Report) {
	h.T.Helper()
	r, err := h.Attempt(func(ctx context.Context, a *Archive) (Report, error) {
		return a.Manifest(ctx, []string{Mounted(name)}, func(e ManifestEntry) error {
			text += e.String() + "\n"
			return nil
		})
	})
	if err != nil {
		h.T.Fatal(err)
	}
	return text, r
}

func expectManifest(h *Node, want string, missing int64) {
	h.T.Helper()
	if got, r := manifest(h, "d"); got != want || r.Failed != missing {
		h.T.Fatalf("got\n%swant\n%sand %d files are missing instead of %d: %s", got, want, r.Failed, missing, r.Error)
	}
}

func askForFixity(h *Node) { h.EditPolicy("\ncopies = ", "\nfixity = \"sha256\"\ncopies = ") }

// writeManifestFiles returns the manifest of the files that it makes in "d".
func writeManifestFiles(h *Node) (want string) {
	for _, name := range []string{"a\\b\nc\r", "empty", "large", "link", "sparse", "zeros"} {
		path, data := "d/"+name, Contents(name, 100)
		switch name {
		case "empty":
			data = nil
			h.Write(path, data)
		case "large":
			data = Contents(name, 300_000) // the size of its object is announced
			h.Write(path, data)
		case "link":
			data = h.Read("d/large")
			h.Link("d/large", path)
		case "sparse":
			h.WriteAt(path, data, 200_000)
			h.Truncate(path, 400_000)
			data = h.Read(path)
		case "zeros":
			data = make([]byte, 5000)
			h.Truncate(path, 5000)
		default:
			h.Write(path, data)
			want, path = `\`, `d/a\\b\nc\r`
		}
		want += fmt.Sprintf("%x  %s\n", sha256.Sum256(data), Mounted(path))
	}
	return want
}

func TestManifest(t *testing.T) {
	testenv.Slow(t)
	for name, prepare := range map[string]func(w *World){
		"with the copy":       func(w *World) { askForFixity(w.Node); w.Run(RunNow, Release("d")) },
		"later, while online": func(w *World) { w.Run(RunNow); askForFixity(w.Node); w.Run(RunNow, Release("d")) },
		"later, from a copy":  func(w *World) { w.Run(RunNow, Release("d")); askForFixity(w.Node); w.Run(RunNow) },
	} {
		t.Run(name, func(t *testing.T) {
			Simulate(t, func(t *testing.T, w *World) {
				w.Site.PieceSize = Piece
				w.EditPolicy(`size = "256M"`, `size = "100K"`)
				want := writeManifestFiles(w.Node)
				prepare(w)
				expectManifest(w.Node, want, 0)
				w.ExpectState(Released, "d/large", "d/sparse")
				if r := w.Run(RunNow); r.Objects != 0 {
					t.Errorf("%d more objects", r.Objects)
				}
				expectManifest(w.Restore(false, Store2), want, 0) // from the indexes
				w.Run(Task("dump"))
				w.Remove("d")
				w.Run(Undelete("d"))
				expectManifest(w.Node, want, 0)
			})
		})
	}
}

func TestManifestNamesWhatItLacks(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		expectMissing := func(why error) {
			t.Helper()
			if text, r := manifest(w.Node, "d"); text != "" || r.Failed != 1 ||
				!strings.Contains(r.Error, why.Error()) {
				t.Fatalf("%q, %+v, want %v", text, r, why)
			}
		}
		w.Write("d/f", []byte("old"))
		w.Run(RunNow)
		expectMissing(ErrNoFixity)
		askForFixity(w.Node)
		w.Run(RunNow)
		w.WriteAt("d/f", []byte("new"), 0)
		expectMissing(ErrNoDigest)
		w.Truncate("d/f", 1<<50)
		w.Run(RunNow)
		expectMissing(ErrManyHoles)
	})
}

func TestDigestIsNotOfRottenData(t *testing.T) {
	Simulate(t, func(t *testing.T, w *World) {
		data := Contents("f", 5000)
		w.Write("d/f", data)
		w.Run(RunNow)
		w.Rot("d/f", 10)
		askForFixity(w.Node)
		w.ExpectFailure(RunNow, "differs")
		expectManifest(w.Node, fmt.Sprintf("%x  %s\n", sha256.Sum256(data), Mounted("d/f")), 0)
	})
}
