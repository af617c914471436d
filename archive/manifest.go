// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"scoutfs/archive/inode"
)

// ManifestEntry is a name of a regular file, with the digest of its present contents.
type ManifestEntry struct {
	Path    string `json:"path"`
	RawPath []byte `json:"raw_path,omitempty"` // is set if the path is not UTF-8
	SHA256  string `json:"sha256"`
}

var manifestEscapes = strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`)

// String returns the line that sha256sum prints.
func (e ManifestEntry) String() string {
	mark, name := "", manifestEscapes.Replace(e.Path)
	if name != e.Path {
		mark = `\`
	}
	if name == "-" { // that would be the standard input
		name = "./-"
	}
	return mark + e.SHA256 + "  " + name
}

var (
	errNoFixity  = errors.New(`its rule does not have fixity = "sha256"`)
	errNoDigest  = errors.New("its present contents have no digest yet")
	errManyHoles = errors.New("it has more than 64 GiB of holes")
)

// Manifest calls fn for each name of the regular files at and below the paths, and reads no data.
// The names begin with the paths as they are given. A file without a digest counts as failed.
func (a *Archive) Manifest(ctx context.Context, paths []string, fn func(ManifestEntry) error) (r Report, _ error) {
	if err := a.Env.FlushPages(); err != nil { // stores to a mapping make a new version
		return r, err
	}
	for _, top := range paths {
		rel, err := a.Env.Volume.Relative(top)
		if err != nil {
			return r, err
		}
		walked := filepath.Join(a.Env.Volume.Dir(), rel)
		err = a.Inodes.WalkNames(ctx, top, &r, func(path string, f *inode.File) error {
			e := ManifestEntry{Path: pathBelow(top, strings.TrimPrefix(path, walked))}
			if !utf8.ValidString(e.Path) {
				e.RawPath = []byte(e.Path)
			}
			var why error
			if e.SHA256, why = digestOf(f); why != nil {
				a.Env.Fail(&r, "a file is not in the manifest", e.Path, why)
				return nil
			}
			a.Env.Count(&r, f.Size)
			return fn(e)
		})
		if err != nil {
			return r, err
		}
	}
	r.Time = a.Env.Now()
	return r, nil
}

// pathBelow does not clean top: ".." after a symbolic link would lead elsewhere.
func pathBelow(top, rest string) string {
	rest = strings.TrimPrefix(rest, "/")
	switch {
	case rest == "":
		return top
	case top == ".":
		return rest
	}
	return strings.TrimSuffix(top, "/") + "/" + rest
}

func digestOf(f *inode.File) (string, error) {
	switch digest := f.Digest(); {
	case digest != "":
		return digest, nil
	case f.Size-f.Online-f.Offline > inode.MaxDigestHoles:
		return "", errManyHoles
	case !f.HasData(): // it is empty, or only zeros
		return inode.NewDigester(f.Size).Finish(), nil
	case f.Rule == nil || f.Rule.Fixity == "":
		return "", errNoFixity
	}
	return "", errNoDigest
}
