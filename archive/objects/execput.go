// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	// uploadsPrefix starts the keys of data that is not committed. No object has such a key.
	uploadsPrefix = ".uploads/"
	// uploadAge is the age at which an upload counts as left behind by a process that was killed.
	uploadAge = 7 * 24 * time.Hour
	// discardTime bounds the removal of an upload after a failure, when the program may hang.
	discardTime = time.Minute
)

// Put takes two calls, since a program cannot tell the end of its input from the death of its
// caller. Only commit makes an object.
func (p *program) Put(ctx context.Context, key string, body io.Reader, size int64, opts Options) error {
	err := checkKey(key)
	if err == nil {
		err = p.checkMarker(ctx, key, opts)
	}
	if err != nil {
		return errorOf(p, "put", key, err)
	}
	upload := uploadsPrefix + rand.Text()
	if size, err = p.upload(ctx, upload, key, withSize(body, size)); err == nil {
		err = p.commit(ctx, upload, key, size)
	}
	if err != nil {
		p.discard(ctx, upload)
	} else if isBulk(key) {
		p.sweep(ctx)
	}
	return errorOf(p, "put", key, err)
}

func (p *program) upload(ctx context.Context, upload, key string, body io.Reader) (size int64, _ error) {
	if isBulk(key) {
		if err := p.uploads.acquire(ctx, "", p.delay); err != nil {
			return 0, err
		}
		defer p.uploads.release()
	}
	r, err := p.start(ctx, p.delay, "put", p.root+upload)
	if err != nil {
		return 0, err
	}
	defer r.close()
	for buf := make([]byte, pipeSize); err != io.EOF; {
		var n int
		if n, err = body.Read(buf); err != nil && err != io.EOF {
			return 0, err
		}
		if n > 0 {
			if err := r.write(buf[:n]); err != nil {
				return 0, err
			}
		}
		size += int64(n)
	}
	answer, err := r.answer()
	if err != nil {
		return 0, err
	}
	return size, checkCount(answer, "received", size)
}

func (p *program) commit(ctx context.Context, upload, key string, size int64) error {
	if isBulk(key) {
		if err := p.medium.acquire(ctx, "", p.delay); err != nil {
			return err
		}
		defer p.medium.release()
	}
	// Only the program can settle a race, but a careless one must not replace an older object.
	if _, err := p.stat(ctx, key); err == nil {
		return syscall.EEXIST
	} else if err != syscall.ENOENT {
		return err
	}
	answer, err := p.call(ctx, p.delay, "commit", p.root+upload, p.root+key)
	if err != nil {
		return err
	}
	return checkCount(answer, "durable", size)
}

// checkCount fails unless an answer is a word and the size.
func checkCount(answer, word string, size int64) error {
	if f := strings.Fields(answer); len(f) != 2 || f[0] != word || f[1] != strconv.FormatInt(size, 10) {
		return badAnswer(answer, fmt.Sprintf(`"%s %d"`, word, size))
	}
	return nil
}

// discard needs no result: a later sweep removes what stays.
func (p *program) discard(ctx context.Context, upload string) {
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTime)
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(cleanupTime, cancel) })()
	_ = p.remove(limited, upload)
}

// sweep removes old uploads once a day. If a wrong clock makes it remove one that is in use, only
// that commit fails.
func (p *program) sweep(ctx context.Context) {
	now, last := time.Now(), p.swept.Load()
	if now.Sub(time.Unix(last, 0)) < 24*time.Hour || !p.swept.CompareAndSwap(last, now.Unix()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, discardTime)
	defer cancel()
	_ = p.removeUploads(ctx, now.Add(-uploadAge)) // the next sweep tries again
}

// removeUploads removes the uploads from before a time, or all if that is zero.
func (p *program) removeUploads(ctx context.Context, before time.Time) error {
	var old []string
	err := p.each(ctx, uploadsPrefix, func(o placed) {
		if checkKey(o.Key[len(uploadsPrefix):]) == nil && (before.IsZero() || o.Modified.Before(before)) {
			old = append(old, o.Key)
		}
	})
	if err != nil {
		return err
	}
	for _, key := range old {
		err = errors.Join(err, p.remove(ctx, key))
	}
	return err
}
