// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package reserve

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// fakeMultipathd returns the place for the answer to all commands. An empty answer is a failure.
func fakeMultipathd(t *testing.T) *atomic.Value {
	before := multipathd
	t.Cleanup(func() { multipathd = before })
	answer := new(atomic.Value)
	answer.Store("")
	multipathd = func(...string) (string, error) {
		if text := answer.Load().(string); text != "" {
			return text, nil
		}
		return "", errors.New("no answer")
	}
	return answer
}

// mappedPair has two multipath maps with such a path. The data device is a further map on its one.
func mappedPair(t *testing.T, path string) Pair {
	meta := fakeSysfs(t, "dm/uuid=mpath-1 slaves/"+path+"/size=1")
	data := fakeSysfs(t, "slaves/dm-0/dm/uuid=mpath-2 slaves/dm-0/slaves/"+path+"/size=1")
	return Pair{
		&device{name: "meta", mapDir: meta, unfit: ErrUnsupported},
		&device{name: "data", mapDir: data, unfit: ErrUnsupported},
	}
}

func expectWarning(t *testing.T, answer, warning, want string) {
	t.Helper()
	isRight := warning == ""
	if want != "" {
		isRight = strings.Contains(warning, want) && strings.Contains(warning, "reservation_key file")
	}
	if !isRight {
		t.Errorf("the warning for %q is %q, want %q", answer, warning, want)
	}
}

func TestMissingSettingIsNamed(t *testing.T) {
	const file, fixed = `reservation_key "file"`, "reservation_key 0x12"
	config := func(defaults, ofData string) string {
		return fmt.Sprintf("defaults {\n\t%s\n}\nmultipaths {\n\tmultipath {\n\t\t%s\n\t\twwid \"2\"\n\t}\n}",
			defaults, ofData)
	}
	answer := fakeMultipathd(t)
	for text, want := range map[string]string{
		config(file, ""):    "",
		config("", ""):      "of meta or data would stop",
		config("", file):    "of meta would stop",
		config(file, fixed): "of data would stop",
		"":                  "cannot tell",
	} {
		answer.Store(text)
		expectWarning(t, text, mappedPair(t, "sda").CheckMultipath(), want)
		expectWarning(t, text, mappedPair(t, "nvme0n1").CheckMultipath(), "")
		expectWarning(t, text, Pair{&device{}, &device{}}.CheckMultipath(), "")
	}
}

func TestStatusFollowsMultipathd(t *testing.T) {
	answer := fakeMultipathd(t)
	synctest.Test(t, func(t *testing.T) {
		k := NewKeeper(KeeperOptions{Disks: mappedPair(t, "sda"), Key: 0x15c07f5, Log: slog.New(slog.DiscardHandler)})
		go k.Watch(t.Context())
		for _, step := range []struct{ answer, want string }{
			{"none", "would stop"},
			{"0x15c07f5:aptpl", ""},
			{"", "cannot tell"},
			{"0x15c07f5", ""},
			{"0x25c07f5:aptpl", "would stop"},
		} {
			answer.Store(step.answer)
			time.Sleep(multipathPoll + time.Second)
			expectWarning(t, step.answer, k.Status().MultipathWarning, step.want)
		}
	})
}
