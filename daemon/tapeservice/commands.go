// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tapeservice

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"scoutfs/archive/tape"
	"scoutfs/archive/tape/catalog"
)

// run does what a request says. A command for several cartridges goes on after one has failed.
func run(ctx context.Context, s *tape.Server, r Request, in io.Reader, out *bufio.Writer) error {
	show := func(value any, format string, args ...any) {
		if r.JSON {
			_ = json.NewEncoder(out).Encode(value)
		} else {
			fmt.Fprintln(out, strings.TrimSpace(fmt.Sprintf(format, args...)))
		}
		_ = out.Flush() // it keeps its error
	}
	report := func(name, result string) {
		show(map[string]string{"name": name, "result": result}, "%-8s %s", name, result)
	}
	switch r.Command {
	case "call":
		return s.Call(ctx, r.Pool, r.Args, in, out)
	case "rebuild":
		return s.Rebuild(ctx, r.Args, report)
	case "vault":
		return s.Vault(ctx, r.Pool, r.Closes, report)
	case "label", "erase":
		return label(ctx, s, r, report)
	}
	one := func(name string) (result string, _ error) {
		switch r.Command {
		case "eject":
			return "ejected", s.Eject(ctx, name)
		case "verify":
			return "verified", s.Verify(ctx, name)
		case "give-up":
			return "given up", s.GiveUp(name)
		case "test":
			return "passed", s.Test(ctx, name, r.Drive, r.Size, report)
		case "reclaim":
			if isErased, err := s.Reclaim(ctx, name); !isErased {
				return "emptied, and not erased since it has failed: eject it", err
			}
			return "emptied and erased", nil
		case "ls":
			return "", s.Objects(name, func(e catalog.Entry) {
				show(e, "%s %6d %13d %-10s %s", name, e.File, e.Size, stateOf(e), e.Key)
			})
		}
		return "", fmt.Errorf("the tape server lacks the command %q: restart it after an upgrade", r.Command)
	}
	var errs []error
	for _, name := range r.Args {
		if result, err := one(s.Name(name)); err != nil {
			errs = append(errs, err)
		} else if result != "" {
			report(name, result)
		}
	}
	return errors.Join(errs...)
}

func label(ctx context.Context, s *tape.Server, r Request, report func(name, result string)) error {
	do := s.Label
	if r.Command == "erase" {
		do = s.Erase
	}
	var errs []error
	for i, err := range s.OnAllDrives(r.Args, func(_ int, name string) error { return do(ctx, r.Pool, name) }) {
		if err == nil {
			report(r.Args[i], "labelled for pool "+r.Pool)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func stateOf(e catalog.Entry) string {
	switch {
	case e.Failures > 0:
		return "unreadable"
	case e.IsChecked:
		return "verified"
	}
	return "written"
}
