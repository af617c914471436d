// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"
)

// WithSource returns the text of a policy with another source of imported files.
func WithSource(text, name, address string) string {
	if edited := withAddress(text, "sources", name, quote(address)); edited != text {
		return edited
	}
	return text + "\n# Imported files are read from here until they have their copies.\n[sources]\n" +
		name + " = " + quote(address) + "\n"
}

// Sources returns the addresses from which files were imported, keyed by the name of the source.
// The caller must not change the result.
func (p *Policy) Sources() map[string]string { return p.sources }

func (p *Policy) validateSources() error {
	for _, name := range slices.Sorted(maps.Keys(p.sources)) {
		if err := checkAddress("source", name, p.sources[name]); err != nil {
			return err
		}
		for _, to := range p.Names() {
			x, y := extentOf(p.sources[name]), extentOf(p.Destinations[to])
			if strings.HasPrefix(x, y) || strings.HasPrefix(y, x) {
				return fmt.Errorf("source %s overlaps destination %s, where the archiver writes and deletes: "+
					"choose another place for one of them", name, to)
			}
		}
	}
	return nil
}

// extentOf returns a text that starts those of all addresses within an address.
func extentOf(address string) string {
	if u, err := url.Parse(address); err == nil && u.Scheme == "s3" {
		address = "s3:" + u.Query().Get("endpoint") + "/" + u.Host + u.Path
	}
	return strings.TrimSuffix(path.Clean(address), "/") + "/"
}
