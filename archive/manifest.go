// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"scoutfs/archive/inode"
	"scoutfs/archive/users"
	"scoutfs/client"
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

const notInManifest = "a file is not in the manifest"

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
			path = pathBelow(top, strings.TrimPrefix(path, walked))
			digest, why := digestOf(f)
			if why != nil {
				a.Env.Fail(&r, notInManifest, path, why)
				return nil
			}
			a.Env.Count(&r, f.Size)
			return fn(newManifestEntry(path, digest, f.Size))
		})
		if err != nil {
			return r, err
		}
	}
	r.Time = a.Env.Now()
	return r, nil
}

// Manifest is [Archive.Manifest] for the files that the user may read. Others count as failed.
func (u *User) Manifest(ctx context.Context, paths []string, fn func(ManifestEntry) error) (r Report, _ error) {
	for _, top := range paths {
		walked, _ := client.Resolve(top) // the walk reports a failure
		err := u.walk(ctx, opManifest, []string{top}, &r, func(f users.File, s *FileStatus) error {
			u.env.Count(&r, s.Size)
			return fn(newManifestEntry(pathBelow(top, strings.TrimPrefix(f.Path, walked)), s.SHA256, s.Size))
		})
		if err != nil {
			return r, err
		}
	}
	r.Time = u.env.Now()
	return r, nil
}

// digests answers a message of [User.Manifest].
func (u *userSession) digests(q *userRequest, r *userReply) error {
	if err := u.flushOnce(); err != nil {
		return err
	}
	u.eachReadable(q, inode.Brief, r, func(f *inode.File) {
		if digest, why := digestOf(f); why != nil {
			r.Failures[f.Ino] = why.Error()
		} else {
			r.Files[f.Ino] = &FileStatus{Size: f.Size, SHA256: digest}
		}
	})
	return nil
}

// newManifestEntry takes a result of [digestOf].
func newManifestEntry(path, digest string, size int64) ManifestEntry {
	e := ManifestEntry{Path: path, SHA256: digest}
	if digest == "" {
		e.SHA256 = inode.NewDigester(size).Finish()
	}
	if !utf8.ValidString(path) {
		e.RawPath = []byte(path)
	}
	return e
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

// digestOf returns "" for a file that is empty or has only holes. The command hashes these zeros
// itself, so that a user cannot keep an agent busy with them.
func digestOf(f *inode.File) (string, error) {
	switch digest := f.Digest(); {
	case digest != "":
		return digest, nil
	case f.Size-f.Online-f.Offline > inode.MaxDigestHoles:
		return "", errManyHoles
	case !f.HasData():
		return "", nil
	case f.Rule == nil || f.Rule.Fixity == "":
		return "", errNoFixity
	}
	return "", errNoDigest
}
