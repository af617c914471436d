// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package envfile

import (
	"errors"
	"maps"
	"os"
	"syscall"
	"testing"
)

func TestRead(t *testing.T) {
	path := t.TempDir() + "/env"
	const text = "CRLF=a\r\n" + `# COMMENT="a
 ; OTHER=b
export IGNORED=c
no assignment
PLAIN=first
  PLAIN = a+b/c= "d" #e
EMPTY=
SINGLE='a \" $b
c'
DOUBLE="a \" \n \
b" 'c' d
LONG=a\
b\\\ ` + `
OPEN="a`
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"CRLF": "a", "PLAIN": `a+b/c= "d" #e`, "EMPTY": "", "SINGLE": "a \\\" $b\nc", "DOUBLE": `a " \n bcd`,
		"LONG": `ab\ `, "OPEN": "a",
	}
	if got, err := Read(path); err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
	if err := os.Chmod(path, 0o602); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(path); got != nil || !errors.Is(err, syscall.EPERM) {
		t.Errorf("a file that all can write gives %q, %v", got, err)
	}
}

func TestSetMissing(t *testing.T) {
	file := make(map[string]string)
	for _, name := range []string{"T_KEY", "T_TOKEN", "T_EMPTY", "T_ONE", "T_TWO"} {
		t.Setenv(name, "") // restores the variable
		os.Unsetenv(name)
		file[name] = "file"
	}
	t.Setenv("T_KEY", "own")
	t.Setenv("T_EMPTY", "")
	SetMissing(file, [][]string{{"T_KEY", "T_TOKEN"}, {"T_ONE", "T_TWO"}})
	if got := os.ExpandEnv("$T_KEY,$T_TOKEN,$T_EMPTY,$T_ONE,$T_TWO"); got != "own,,,file,file" {
		t.Errorf("the variables are %s", got)
	}
}
