// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package smbconf reads the shares from the configuration of Samba. It does not run testparm, which
// may wait for CTDB.
package smbconf

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Path is the main file of the configuration.
const Path = "/etc/samba/smb.conf"

const (
	global      = "global"
	maxIncludes = 100 // files may include each other
)

// Share is a section with the settings that it inherits, and with those of the whole server.
type Share struct {
	Name     string
	settings map[string]string // keyed by the result of keyOf
	global   map[string]string // the settings of the section [global] alone
}

// synonyms has the other names of the settings that concern a file system.
var synonyms = map[string]string{"directory": "path", "vfsobject": "vfsobjects", "printok": "printable"}

// oppositesOfReadOnly are further synonyms.
var oppositesOfReadOnly = []string{"writable", "writeable", "writeok"}

// keyOf drops what Samba ignores in a name.
func keyOf(name string) string { return strings.ToLower(strings.Join(strings.Fields(name), "")) }

// Get returns a setting, or "".
func (s Share) Get(name string) string { return s.settings[keyOf(name)] }

// Is returns a boolean setting, or its default.
func (s Share) Is(name string, byDefault bool) bool {
	switch strings.ToLower(s.Get(name)) {
	case "yes", "true", "on", "1":
		return true
	case "no", "false", "off", "0":
		return false
	}
	return byDefault
}

// LeasesDirectories reports whether Samba 4.22 and later let clients cache directories. The
// settings of the share have no effect on that.
func (s Share) LeasesDirectories() bool {
	server := Share{settings: s.global}
	hasLeases := server.Is("oplocks", true) && server.Is("smb2 leases", true) && !server.Is("kernel oplocks", false)
	return hasLeases && server.Is("smb3 directory leases", !server.Is("clustering", false))
}

// HasModule reports whether the share loads a module.
func (s Share) HasModule(name string) bool {
	return slices.Contains(strings.Fields(strings.ReplaceAll(s.Get("vfs objects"), ",", " ")), name)
}

// IsWritable reports whether any user can write.
func (s Share) IsWritable() bool { return !s.Is("read only", true) || s.Get("write list") != "" }

// parser has the sections in their order, and the global one first.
type parser struct {
	root     string
	sections []Share
	current  Share
	files    int
}

// Read returns the shares of files. root is empty except in tests. Like Samba, Read ignores a file
// that it cannot read.
func Read(root string) (shares []Share) {
	p := &parser{root: root}
	p.enter(global)
	p.read(Path)
	for _, s := range p.sections[1:] {
		settings := maps.Clone(p.sections[0].settings)
		maps.Copy(settings, s.settings)
		s.settings = settings
		s.global = p.sections[0].settings
		if s.Is("available", true) && !s.Is("printable", false) {
			shares = append(shares, s)
		}
	}
	return shares
}

func (p *parser) find(name string) int {
	return slices.IndexFunc(p.sections, func(s Share) bool { return strings.EqualFold(s.Name, name) })
}

func (p *parser) enter(name string) {
	i := p.find(name)
	if i < 0 {
		i = len(p.sections)
		p.sections = append(p.sections, Share{Name: name, settings: make(map[string]string)})
	}
	p.current = p.sections[i]
}

func (p *parser) read(path string) {
	p.files++
	if p.files > maxIncludes {
		return
	}
	text, _ := os.ReadFile(filepath.Join(p.root, path))
	continued := ""
	for line := range strings.Lines(string(text) + "\n") {
		line = continued + strings.TrimSpace(line)
		continued = ""
		name, value, isSetting := strings.Cut(line, "=")
		switch {
		case strings.HasPrefix(line, "#") || strings.HasPrefix(line, ";"):
		case strings.HasSuffix(line, `\`):
			continued = strings.TrimSuffix(line, `\`)
		case strings.HasPrefix(line, "["):
			name, _, _ = strings.Cut(line[1:], "]")
			p.enter(strings.TrimSpace(name))
		case isSetting:
			p.set(keyOf(name), strings.Trim(strings.TrimSpace(value), `"`))
		}
	}
}

func (p *parser) set(key, value string) {
	settings := p.current.settings
	switch {
	case key == "include":
		p.read(value)
	case key == "copy":
		if i := p.find(value); i >= 0 {
			maps.Copy(settings, p.sections[i].settings)
		}
	case slices.Contains(oppositesOfReadOnly, key):
		settings["readonly"] = value
		if p.current.Is("read only", false) {
			settings["readonly"] = "no"
		} else {
			settings["readonly"] = "yes"
		}
	case synonyms[key] != "":
		settings[synonyms[key]] = value
	default:
		settings[key] = value
	}
}
