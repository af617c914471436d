// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package catalog

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"scoutfs/archive/container"
	"scoutfs/archive/env"
	"scoutfs/format"
)

func FuzzHead(f *testing.F) {
	for _, path := range []string{"", "a/b", `"},{"dir":5,"path":"x`, "a%\xff<\\", "ä/ö"} {
		f.Add(uint64(7), int64(1e18), path, uint8(2))
	}
	f.Add(uint64(1<<64-1), int64(-1), "a", uint8(0))
	f.Fuzz(func(t *testing.T, ino uint64, seen int64, path string, links uint8) {
		e := &container.Entry{Ino: format.Ino(max(ino, 1)), Seen: seen, Mode: 0o40755}
		for i := range format.Ino(links % 4) {
			e.Links = append(e.Links, container.Link{Dir: i, Path: container.Name(path)})
		}
		line, _ := json.Marshal(e)
		var got, want head
		want.set(e)
		if got.parse(line, true) != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s gives %v", line, got)
		}
		if path == "a/b" && ino == 7 && seen > 0 && !got.parsePlain(line) {
			t.Errorf("%s takes the slow way", line)
		}
		got.parsePlain(line[:int(links)%len(line)])
	})
}

func TestFramesHaveWholeLines(t *testing.T) {
	text := strings.Repeat("a line of a dump\n", 20_000) + strings.Repeat("x", 2*FrameBytes) + "\nlast\n"
	var packed, got bytes.Buffer
	w, err := NewFrameWriter(&packed)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.CopyBuffer(w, struct{ io.Reader }{strings.NewReader(text)}, make([]byte, 1000))
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	s, in, frames := NewTimeline(new(env.Env), 1, nil), bufio.NewReader(&packed), 0
	defer s.Close()
	for ; err == nil; frames++ {
		var frame []byte
		if frame, err = readFrame(in, nil); err == nil {
			err = s.eachLineOfFrame(t.Context(), frame, func(b []byte, _ bool) error { got.Write(b); return nil })
		}
	}
	if err != io.EOF || frames != 4 || got.String() != text {
		t.Errorf("%d bytes in %d frames: %v", got.Len(), frames-1, err)
	}
}
