// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package objects keeps the objects of an archive: in a directory, on whatever disk or file server
// is mounted there, in an S3 bucket, or through a program. It knows nothing of what objects
// contain.
//
// A store is in use from the moment that it has the object Marker, which `scoutfs archive init`
// puts there. Without it all other calls fail with ErrNoMarker. So an empty mount point of a disk
// that is not mounted is never written to, and never taken for an archive that lost its objects.
package objects

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"strings"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"
)

// Store keeps objects: whole files with a key such as "objects/3f/3f9a….tar" that are written once
// and never changed. Its methods may be called at the same time. Errors wrap syscall.Errno values
// where one fits, and name the store and the key. A call returns within a second or two of the end
// of its context. It has no limit on its time as long as bytes move, however slowly.
type Store interface {
	// Put stores what body has, which must be size bytes; size -1 means not known yet. When it
	// returns nil the object is durable and whole. Otherwise no object is there, unless the store
	// stopped responding in the last step: then a whole one may appear, and the next Put says so.
	// If there is an object with this key, that one stays and the error is EEXIST.
	Put(ctx context.Context, key string, body io.Reader, size int64, opts Options) error
	// Open reads n bytes from offset off on; n -1 means to the end. What is past the end is left
	// out. The context ends the reading too. ENOENT: no such object. ErrCold: call Warm and try
	// later.
	Open(ctx context.Context, key string, off, n int64, opts Options) (io.ReadCloser, error)
	// Stat describes an object. ENOENT: no such object.
	Stat(ctx context.Context, key string, opts Options) (Info, error)
	// List returns the objects whose keys start with prefix, sorted by key. It ends after an error.
	List(ctx context.Context, prefix string, opts Options) iter.Seq2[Info, error]
	// Delete removes an object for good. It returns nil if there is none.
	Delete(ctx context.Context, key string, opts Options) error
	// Warm asks for an object in a cold storage class, from which Open returns ErrCold until the
	// store has fetched it: minutes to days. It does nothing for other objects, or if asked before.
	Warm(ctx context.Context, key string, opts Options) error
	// Retain keeps an object from being deleted before a time. It never shortens a lock.
	Retain(ctx context.Context, key string, until time.Time) error
	// Positions returns texts by which the objects with some keys sort in the order in which their
	// medium is read best. All keys start with prefix. What precedes the first colon of a text
	// names the medium. The result is empty if the store has no such order.
	Positions(ctx context.Context, prefix string, keys []string) (map[string]string, error)
	// IsReadBack is for a store with [Traits.VerifiesLater]. It reports whether the store has read
	// an object back, and otherwise has that done soon.
	IsReadBack(ctx context.Context, key string) (bool, error)
	// Traits say how the archiver should use the store.
	Traits() Traits
	// String returns the address, without secrets.
	String() string
}

// Info describes an object.
type Info struct {
	Key      string
	Size     int64
	Modified time.Time
	Cold     bool // the object cannot be read before Warm has asked for it
}

// Marker is the key of the object that says that a store is in use. The caller decides what is in
// it.
const Marker = "scoutfs-archive"

// Readable starts the keys of objects that never go to a cold storage class.
const Readable = "meta/"

var (
	// ErrCold is returned by Open for an object in a cold storage class. It is an EAGAIN.
	ErrCold = fmt.Errorf("the object is in a cold storage class and must be fetched first: %w", syscall.EAGAIN)
	// ErrNoMarker is returned if the store does not have the object Marker.
	ErrNoMarker = errors.New("no object " + Marker +
		" there: if this is a mount point, mount its disk; a new archive needs 'scoutfs archive init'")
)

// Open returns the store at an address: the path of a directory, or s3://BUCKET/PREFIX with these
// options, as in ?endpoint=http://127.0.0.1:7070&region=us-east-1
//
//	endpoint    URL of a server other than AWS
//	region      of the bucket
//	profile     section of ~/.aws/config and ~/.aws/credentials
//	class       storage class of new objects, such as DEEP_ARCHIVE
//	path-style  the bucket is in the path, not in the host name; the default with an endpoint
//	checksum    crc32c or md5, without effect: each upload has an MD5
//	tier        of the fetches that Warm orders: bulk, standard or expedited
//	verify      read, or upload if the archiver need not read a new object back
//	indexes     warm if the archiver should keep a readable copy of each index, or inside
//	versions    free, keep, or first to ignore delete markers and later versions of a key
//	lock        time for which Object Lock protects a new object, such as 90d
//	lock-mode   compliance or governance
//	identity    source of temporary credentials: profile, web, container or instance
//	sse         encryption by the server: aes256, aws:kms or aws:kms:dsse
//	kms         ID, alias or ARN of the key for that; the default of sse is then aws:kms
//
// What is not given comes from the environment variables and files of AWS, credentials always.
//
// The address exec:NAME is the program NAME in /etc/scoutfs/destinations: see
// doc/guide/destinations.md#use-a-program. opts are only for the requests of this call.
func Open(ctx context.Context, address string, opts Options) (Store, error) {
	switch scheme, _, ok := strings.Cut(address, "://"); {
	case strings.HasPrefix(address, execScheme):
		p, err := openProgram(ctx, address)
		if err != nil {
			return nil, err
		}
		return p, nil
	case !ok:
		return openDir(ctx, address)
	case scheme == "s3":
		return openBucket(ctx, address, opts)
	}
	return nil, errors.New("the address of a store must be a directory, s3://BUCKET/PREFIX or exec:NAME")
}

// cleanupTime is how long a call whose context has ended waits for the removal of what it has left.
const cleanupTime = time.Second

// ended is ctx.Err with the text of the cause. It does not wrap the cause, whose errno would seem
// to be about the object.
func ended(ctx context.Context) error {
	err := ctx.Err()
	if cause := context.Cause(ctx); err != nil && cause != err {
		return fmt.Errorf("%v: %w", cause, err)
	}
	return err
}

const maxKey = 900 // S3 allows 1024 bytes, with the prefix of the address

// checkKey accepts keys that are valid in each kind of store: relative paths without hidden names.
func checkKey(key string) error {
	bad := !fs.ValidPath(key) || len(key) > maxKey || !utf8.ValidString(key) ||
		strings.ContainsFunc(key, unicode.IsControl)
	for name := range strings.SplitSeq(key, "/") {
		bad = bad || strings.HasPrefix(name, ".") || len(name) > 255
	}
	if bad {
		return fmt.Errorf("the key is not valid: %w", syscall.EINVAL)
	}
	return nil
}

func checkRange(key string, off, n int64) error {
	if off < 0 || n < -1 {
		return fmt.Errorf("no such range: %w", syscall.EINVAL)
	}
	return checkKey(key)
}

// sized returns an error from Read if the body does not have the size that was announced.
type sized struct {
	body io.Reader
	left int64
}

func (s *sized) Read(p []byte) (int, error) {
	n, err := s.body.Read(p)
	s.left -= int64(n)
	if s.left < 0 {
		return 0, errors.New("the body is longer than announced")
	}
	if err == io.EOF && s.left > 0 {
		return n, fmt.Errorf("the body ends %d bytes early: %w", s.left, io.ErrUnexpectedEOF)
	}
	return n, err
}

func withSize(body io.Reader, size int64) io.Reader {
	if size < 0 {
		return body
	}
	return &sized{body, size}
}
