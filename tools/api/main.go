// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Command api guards the exported Go API of a module. scripts/api runs it.
//
//	api RELEASE SOURCE
//
// It compares the module in the directory SOURCE with that in RELEASE. It fails if a program that
// was written for the release would no longer build. Methods and fields also count if a program
// reaches them through an embedded, aliased, unexported or internal type. So it fails too if there
// is a new public package, or if programs can reach another internal type.
package main

import (
	"errors"
	"fmt"
	"go/types"
	"log"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: api RELEASE SOURCE")
	}
	if err := check(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func check(releaseDir, sourceDir string) error {
	release, err := load(releaseDir)
	if err != nil {
		return err
	}
	now, err := load(sourceDir)
	if err != nil {
		return err
	}
	f := compare(release, now)
	return errors.Join(
		explain("These changes break programs that were written for the release:", f.broken,
			`Keep the old name as a thin wrapper, and end its comment with "Deprecated: use NEW."`),
		explain("These public packages are new:", f.added,
			"Every later release would have to keep them: move them to the folder of their layer in internal."),
		explain("Programs can now reach these internal types:", f.exposed,
			"Every later release would have to keep their members: unexport the name, or give it a public type."))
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

// find returns a public package, or nil.
func (m *module) find(path string) *types.Package {
	for _, p := range m.public {
		if p.Path() == path {
			return p
		}
	}
	return nil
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
