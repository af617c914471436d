// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package process

import (
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if !IsChild() {
		os.Exit(m.Run())
	}
	os.Exit(AnswerParent(func(stdout, stderr io.Writer) int {
		fmt.Fprint(stdout, "out \xff")
		fmt.Fprint(stderr, os.Args[0])
		switch os.Args[1] {
		case "hang":
			time.Sleep(time.Hour)
		case "die":
			os.Exit(7)
		}
		return 2
	}))
}

func TestRun(t *testing.T) {
	r, err := RunChild([]string{"name", "answer"}, time.Hour)
	if err != nil || r.Code != 2 || string(r.Stdout) != "out \xff" || string(r.Stderr) != "name" {
		t.Errorf("%+v, %v", r, err)
	}
	if _, err := RunChild([]string{"name", "hang"}, time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a child that hangs: %v", err)
	}
	if _, err := RunChild([]string{"name", "die"}, time.Hour); !errors.Is(err, io.EOF) {
		t.Errorf("a child that dies: %v", err)
	}
}
