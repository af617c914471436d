// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package nfsd reads the state of the kernel's NFS server, drops its dead clients, and closes its
// sockets.
package nfsd

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The files that list exports.
const (
	// ExportTable has all that exportfs has exported.
	ExportTable = "/var/lib/nfs/etab"
	// UsedExports has those that clients have used lately, without the options of rpc.mountd.
	UsedExports = "/proc/fs/nfs/exports"
)

// Export is a directory with its options for one group of clients.
type Export struct {
	Path    string
	Options []string
}

// Has reports whether the export has an option, with any value.
func (e *Export) Has(name string) bool {
	return slices.ContainsFunc(e.Options, func(o string) bool { return o == name || strings.HasPrefix(o, name+"=") })
}

var (
	exportLine  = regexp.MustCompile(`(?m)^(/\S*)\s+[^\s(]*\((.*)\)`)
	octalEscape = regexp.MustCompile(`\\[0-3][0-7][0-7]`)
)

// ReadExports reads a file that lists exports.
func ReadExports(path string) (exports []Export, err error) {
	text, err := os.ReadFile(path)
	for _, m := range exportLine.FindAllStringSubmatch(string(text), -1) {
		dir := octalEscape.ReplaceAllStringFunc(m[1], func(escape string) string {
			c, _ := strconv.ParseUint(escape[1:], 8, 8) // the pattern allows only bytes
			return string([]byte{byte(c)})
		})
		exports = append(exports, Export{Path: dir, Options: strings.Split(m[2], ",")})
	}
	return exports, err
}
