// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
)

func (h *host) manifest(name string) (text string, r Report) {
	h.t.Helper()
	r, err := h.try(func(ctx context.Context, a *Archive) (Report, error) {
		return a.Manifest(ctx, []string{mounted(name)}, func(e ManifestEntry) error {
			text += e.String() + "\n"
			return nil
		})
	})
	if err != nil {
		h.t.Fatal(err)
	}
	return text, r
}

func (h *host) expectManifest(want string, missing int64) {
	h.t.Helper()
	if got, r := h.manifest("d"); got != want || r.Failed != missing {
		h.t.Fatalf("got\n%swant\n%sand %d files are missing instead of %d: %s", got, want, r.Failed, missing, r.Error)
	}
}

func (h *host) askForFixity() { h.EditPolicy("\ncopies = ", "\nfixity = \"sha256\"\ncopies = ") }

// writeManifestFiles returns the manifest of the files that it makes in "d".
func (h *host) writeManifestFiles() (want string) {
	for _, name := range []string{"a\\b\nc\r", "empty", "large", "link", "sparse", "zeros"} {
		path, data := "d/"+name, contents(name, 100)
		switch name {
		case "empty":
			data = nil
			h.Write(path, data)
		case "large":
			data = contents(name, 300_000) // the size of its object is announced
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
		want += fmt.Sprintf("%x  %s\n", sha256.Sum256(data), mounted(path))
	}
	return want
}

func TestManifest(t *testing.T) {
	for name, prepare := range map[string]func(w *world){
		"with the copy":       func(w *world) { w.askForFixity(); w.run(runNow, release("d")) },
		"later, while online": func(w *world) { w.run(runNow); w.askForFixity(); w.run(runNow, release("d")) },
		"later, from a copy":  func(w *world) { w.run(runNow, release("d")); w.askForFixity(); w.run(runNow) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, w *world) {
				w.site.PieceSize = piece
				w.EditPolicy(`size = "256M"`, `size = "100K"`)
				want := w.writeManifestFiles()
				prepare(w)
				w.expectManifest(want, 0)
				w.expectState(Released, "d/large", "d/sparse")
				if r := w.run(runNow); r.Objects != 0 {
					t.Errorf("%d more objects", r.Objects)
				}
				w.restore(false, store2).expectManifest(want, 0) // from the indexes
				w.run(task("dump"))
				w.Remove("d")
				w.run(undelete("d"))
				w.expectManifest(want, 0)
			})
		})
	}
}

func TestManifestNamesWhatItLacks(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		expectMissing := func(why error) {
			t.Helper()
			if text, r := w.manifest("d"); text != "" || r.Failed != 1 || !strings.Contains(r.Error, why.Error()) {
				t.Fatalf("%q, %+v, want %v", text, r, why)
			}
		}
		w.Write("d/f", []byte("old"))
		w.run(runNow)
		expectMissing(errNoFixity)
		w.askForFixity()
		w.run(runNow)
		w.WriteAt("d/f", []byte("new"), 0)
		expectMissing(errNoDigest)
		w.Truncate("d/f", 1<<50)
		w.run(runNow)
		expectMissing(errManyHoles)
	})
}

func TestDigestIsNotOfRottenData(t *testing.T) {
	simulate(t, func(t *testing.T, w *world) {
		data := contents("f", 5000)
		w.Write("d/f", data)
		w.run(runNow)
		w.Rot("d/f", 10)
		w.askForFixity()
		w.expectFailure(runNow, "differs")
		w.expectManifest(fmt.Sprintf("%x  %s\n", sha256.Sum256(data), mounted("d/f")), 0)
	})
}
