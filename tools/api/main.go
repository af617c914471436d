// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Command api guards the exported Go API of a module. scripts/api runs it; see
// tools/api/testdata/release/README.md.
//
//	api write SOURCE DIR
//	api check RELEASE SOURCE LIST
//
// write puts the exported declarations of the module in the directory SOURCE below DIR, one file
// for each package. check compares the module in SOURCE with the module in RELEASE. It fails if a
// program that was written for the release would no longer build, or if there is a new exported
// name that the file LIST does not give with a reason.
package main

import (
	"errors"
	"fmt"
	"go/types"
	"log"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	var err error
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "write":
		err = write(args[1], args[2])
	case len(args) == 4 && args[0] == "check":
		err = check(args[1], args[2], args[3])
	default:
		err = errors.New("usage: api write SOURCE DIR, or api check RELEASE SOURCE LIST")
	}
	if err != nil {
		log.Fatal(err)
	}
}

func write(source, dir string) error {
	m, err := load(source)
	if err != nil {
		return err
	}
	files, err := declarations(m)
	if err != nil {
		return err
	}
	for path, src := range files {
		to := filepath.Join(dir, strings.TrimPrefix(path, m.path))
		if err := os.MkdirAll(to, 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(to, "api.go"), src, 0o644); err != nil {
			return err
		}
	}
	return nil
}

func check(releaseDir, sourceDir, listFile string) error {
	list, err := os.ReadFile(listFile)
	if err != nil {
		return err
	}
	release, err := load(releaseDir)
	if err != nil {
		return err
	}
	now, err := load(sourceDir)
	if err != nil {
		return err
	}
	f := compare(release, now, string(list))
	return errors.Join(
		explain("These changes break programs that were written for the release:", f.broken,
			`Keep the old name as a thin wrapper, and end its comment with "Deprecated: use NEW."`),
		explain("These exported names are new:", f.added,
			"Unexport them or move them to an internal package. If programs of other modules need\n"+
				"them, add each to "+listFile+" with the reason."),
		explain("These lines of "+listFile+" are wrong:", f.badLines,
			"Each line gives a new exported name, a colon and the reason."))
}

// explain returns nil if there are no findings.
func explain(heading string, findings []string, advice string) error {
	if len(findings) == 0 {
		return nil
	}
	return fmt.Errorf("%s\n  %s\n%s", heading, strings.Join(findings, "\n  "), advice)
}

// module is the part of a module that other modules can import.
type module struct {
	path   string
	public []*types.Package
}

func (m *module) add(p *types.Package) {
	if p.Name() != "main" && !isInternal(p.Path()) {
		m.public = append(m.public, p)
	}
}

// load reads the types from the compiler's output, so it costs little after a build.
func load(dir string) (m module, err error) {
	const mode = packages.NeedName | packages.NeedTypes | packages.NeedModule
	pkgs, err := packages.Load(&packages.Config{Dir: dir, Mode: mode}, "./...")
	if err != nil {
		return m, err
	}
	if len(pkgs) == 0 {
		return m, fmt.Errorf("%s has no packages", dir)
	}
	for _, p := range pkgs {
		if len(p.Errors) > 0 {
			return m, fmt.Errorf("%s does not build: %v", p.PkgPath, p.Errors)
		}
		m.path = p.Module.Path
		m.add(p.Types)
	}
	return m, nil
}

func isInternal(path string) bool { return strings.Contains("/"+path+"/", "/internal/") }

func inModule(module string, o types.Object) bool {
	return o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path()+"/", module+"/")
}
