// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	. "scoutfs/archive"
	. "scoutfs/tests/rig/archiverig"
	"scoutfs/tests/rig/simtest"
)

// newFile writes a file of 10 bytes for a user.
func (o office) newFile(name string, uid uint32) {
	o.Write(name, Contents(name, 10))
	o.Chown(name, uid, 100)
	o.Chmod(name, 0o600)
}

func TestUserCopiesOwnFilesNow(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		o.newFile("mine", 1)
		o.newFile("theirs", 2)
		o.newFile("unnamed", 1)
		o.Chmod("theirs", 0o666)
		o.serve(MaxUserFiles)
		r, err := o.user(1).CopyNow(t.Context(), []string{"mine", "theirs"})
		if err != nil || r.Files != 1 || r.Bytes != 10 || r.Objects != 2 || r.Failed != 1 ||
			!strings.Contains(r.Error, "theirs: only its owner") {
			t.Errorf("first: %+v, %v", r, err)
		}
		o.ExpectState(Releasable, "mine")
		o.ExpectState(Pending, "theirs", "unnamed")
		if r, err := o.user(1).CopyNow(t.Context(), []string{"mine"}); err != nil || r.Files+r.Objects+r.Failed != 0 {
			t.Errorf("again: %+v, %v", r, err)
		}
		o.Restore(false, Store2).ExpectTexts("mine", string(Contents("mine", 10)))
	})
}

// TestUserLearnsOfMissingCopy: the command fails, and the file stays in the queue.
func TestUserLearnsOfMissingCopy(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		o.newFile("a", 1)
		o.newFile("b", 1)
		FillUp(o.Store2, 0)
		_, stop := o.serve(1)
		_, err := o.user(1).CopyNow(t.Context(), []string{"a", "b"})
		if !strings.Contains(fmt.Sprint(err), "at most 1") {
			t.Errorf("too many files: %v", err)
		}
		r, err := o.user(1).CopyNow(t.Context(), []string{"a"})
		if err != nil || r.Files != 0 || r.Failed != 1 || !strings.Contains(r.Error, "lacks its copy in copy2:") {
			t.Errorf("%+v, %v", r, err)
		}
		stop()
		o.Store2.Set(simtest.Condition{})
		o.Run(RunNow)
		o.ExpectState(Releasable, "a", "b")
	})
}

func TestUserManifestNeedsRightToRead(t *testing.T) {
	inOffice(t, func(t *testing.T, o office) {
		askForFixity(o.Node)
		o.newFile("mine", 1)
		o.newFile("secret", 2)
		o.Run(RunNow)
		o.newFile("new", 1)
		o.serve(MaxUserFiles)
		for _, forge := range []bool{false, true} {
			var got []string
			r, err := desk{o, 1, forge}.open().Manifest(t.Context(), []string{"mine", "secret", "new"},
				func(e ManifestEntry) error { got = append(got, e.SHA256); return nil })
			if want := fmt.Sprintf("[%x]", sha256.Sum256(Contents("mine", 10))); fmt.Sprint(got) != want ||
				err != nil || r.Files != 1 || r.Failed != 2 {
				t.Errorf("%v, %+v, %v; want %s", got, r, err, want)
			}
		}
	})
}
