// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"bufio"
	"context"
	"errors"
	"io"
	"iter"
	"strings"
	"sync/atomic"
	"syscall"
)

// program is a Store whose calls run a program of the host. doc/reference/exec.md has the
// protocol. The store checks keys, markers and sizes itself, so that a program can be simple.
type program struct {
	Basic
	name string
	root string // the prefix of each key; empty except in [Test]
	declaration
	isSource bool

	// medium is for get and commit, and uploads for put. A repack reads objects while it writes
	// one, so it would wait for itself if put took a stream of the medium.
	medium, uploads *streams
	swept           atomic.Int64 // when leftovers were last looked for, Unix seconds
}

func openProgram(ctx context.Context, address string) (*program, error) {
	p := &program{name: strings.TrimPrefix(address, execScheme), declaration: defaultDeclaration}
	if !programName.MatchString(p.name) { // the address may have a secret, so it is not repeated
		return nil, errors.New("exec: takes only the name of a program in " + programDir + ", no path or arguments")
	}
	text, err := p.call(ctx, 0, "info")
	if err == nil {
		p.declaration, err = parseDeclaration(text)
	}
	if err != nil {
		return nil, errorOf(p, "open", "", err)
	}
	p.askForHints(ctx)
	p.medium, p.uploads = &streams{free: p.streams}, &streams{free: p.streams}
	return p, nil
}

func (p *program) String() string { return execScheme + p.name }

// isBulk reports whether an object may be on a slow medium. Others need no stream.
func isBulk(key string) bool { return key != Marker && !strings.HasPrefix(key, Readable) }

func (p *program) stat(ctx context.Context, key string) (placed, error) {
	line, err := p.call(ctx, 0, "stat", p.root+key)
	if err != nil {
		return placed{}, err
	}
	o, err := p.parse(line)
	if err == nil && o.Key != p.root+key {
		err = badAnswer(line, "the line of this key")
	}
	o.Key = key
	return o, err
}

// checkMarker fails unless the store is in use, or the key is that of the marker.
func (p *program) checkMarker(ctx context.Context, key string, opts Options) error {
	if key == Marker || opts.IsUnmarked {
		return nil
	}
	_, err := p.stat(ctx, Marker)
	if err == syscall.ENOENT {
		return ErrNoMarker
	}
	return err
}

// confirmed lets an object count as missing only if the marker is there.
func (p *program) confirmed(ctx context.Context, key string, err error, opts Options) error {
	if err == syscall.ENOENT {
		if err := p.checkMarker(ctx, key, opts); err != nil {
			return err
		}
	}
	return err
}

func (p *program) find(ctx context.Context, key string, opts Options) (placed, error) {
	if err := checkKey(key); err != nil {
		return placed{}, err
	}
	o, err := p.stat(ctx, key)
	return o, p.confirmed(ctx, key, err, opts)
}

func (p *program) Stat(ctx context.Context, key string, opts Options) (Info, error) {
	o, err := p.find(ctx, key, opts)
	if err != nil {
		return Info{}, errorOf(p, "stat", key, err)
	}
	return o.Info, nil
}

func (p *program) Warm(ctx context.Context, key string, opts Options) error {
	_, err := p.find(ctx, key, opts)
	if err == nil { // also if it seems ready: get may know better than stat
		_, err = p.call(ctx, 0, "warm", p.root+key)
		err = p.confirmed(ctx, key, err, opts)
	}
	return errorOf(p, "warm", key, err)
}

func (p *program) IsReadBack(ctx context.Context, key string) (bool, error) {
	_, err := p.call(ctx, 0, "verified", p.root+key)
	if err == ErrCold {
		return false, nil
	}
	return err == nil, errorOf(p, "verified", key, p.confirmed(ctx, key, err, Options{}))
}

func (p *program) Delete(ctx context.Context, key string, opts Options) error {
	err := checkKey(key)
	if err == nil {
		err = p.checkMarker(ctx, key, opts)
	}
	if err == nil {
		err = p.remove(ctx, key)
	}
	return errorOf(p, "delete", key, err)
}

func (p *program) remove(ctx context.Context, key string) error {
	if _, err := p.call(ctx, 0, "delete", p.root+key); err != syscall.ENOENT {
		return err
	}
	return nil
}

// each calls fn for all that the program has with a prefix. The last line shows that the
// listing is whole: a restore or a repack must not act on a part.
func (p *program) each(ctx context.Context, prefix string, fn func(placed)) error {
	prefix = p.root + prefix
	r, err := p.start(ctx, 0, "list", prefix[:strings.LastIndexByte(prefix, '/')+1])
	if err != nil {
		return err
	}
	defer r.close()
	r.stdin.Close()
	lines := bufio.NewReaderSize(r, maxLine)
	for isWhole := false; ; {
		line, err := lines.ReadSlice('\n')
		switch {
		case err == io.EOF && isWhole && len(line) == 0:
			return nil
		case err == io.EOF || err == bufio.ErrBufferFull || err == nil && isWhole:
			return badAnswer(string(line), "a listing whose last line is end")
		case err != nil:
			return err
		}
		if isWhole = string(line) == "end\n"; isWhole {
			continue
		}
		o, err := p.parse(string(line[:len(line)-1]))
		if err != nil {
			return err
		}
		if strings.HasPrefix(o.Key, prefix) {
			o.Key = o.Key[len(p.root):]
			fn(o)
		}
	}
}

func (p *program) List(ctx context.Context, prefix string, opts Options) iter.Seq2[Info, error] {
	return sorted(p, prefix, func(add func(Info)) error {
		if dir := prefix[:max(strings.LastIndexByte(prefix, '/'), 0)]; dir == "" || checkKey(dir) == nil {
			err := p.each(ctx, prefix, func(o placed) {
				if checkKey(o.Key) == nil {
					add(o.Info)
				}
			})
			if err != nil {
				return err
			}
		}
		return p.checkMarker(ctx, "", opts)
	})
}

// maxStats is the number of objects beyond which one listing replaces a call for each.
const maxStats = 16

func (p *program) Positions(ctx context.Context, prefix string, keys []string) (map[string]string, error) {
	if !p.ordered {
		return nil, nil
	}
	positions := make(map[string]string, len(keys))
	for _, key := range keys {
		positions[key] = ""
	}
	if len(keys) > maxStats {
		err := p.each(ctx, prefix, func(o placed) {
			if _, isWanted := positions[o.Key]; isWanted {
				positions[o.Key] = o.position
			}
		})
		if err != nil {
			return nil, errorOf(p, "list", prefix, err)
		}
		return positions, nil
	}
	for _, key := range keys {
		o, err := p.stat(ctx, key)
		if err != nil && err != syscall.ENOENT {
			return nil, errorOf(p, "stat", key, err)
		}
		positions[key] = o.position
	}
	return positions, nil
}
