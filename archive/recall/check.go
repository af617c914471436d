// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/objects"
	"scoutfs/archive/state"
)

// This file asks the destinations what [inode.File.CheckRelease] needs to know, and reads the
// copies that it demands.

// inspection is the [inode.Evidence] for one file.
type inspection struct {
	*pass
	ctx  context.Context
	file *inode.File
	// hasGuessed says that a dry run has assumed a read-back, since the question would start one.
	hasGuessed bool
}

func (e *inspection) Medium(c *container.Copy) (destination.Medium, error) {
	o, err := e.object(e.ctx, destination.PlaceOf(c))
	if err == nil && o.Size-c.Offset < max(destination.StoredBytes(c), 1) {
		err = fmt.Errorf("its object in %s is gone or too short: %w", c.Destination, unix.EIO)
		if !e.isDry {
			e.inodes.MarkDamaged(e.file, c, err)
		}
	}
	m := e.from.Medium(c.Destination)
	m.IsCold = m.IsCold || o.Cold
	return m, err
}

func (e *inspection) IsReadBack(c *container.Copy) (bool, error) {
	if e.isDry {
		e.hasGuessed = true
		return true, nil
	}
	isRead, err := e.readBacks.Of(e.ctx, e.stores[c.Destination], c)
	if env.Is(err, unix.ENOENT) { // the read-back has failed
		e.inodes.MarkDamaged(e.file, c, err)
	}
	return isRead, err
}

func (p *pass) HasLostDevice() bool {
	if p.hasLostDevice == nil {
		p.hasLostDevice = new(p.dir.CheckWitness() == state.ErrDataLost)
	}
	return *p.hasLostDevice
}

// object describes an object. One that is gone has the size 0.
func (p *pass) object(ctx context.Context, at destination.Place) (objects.Info, error) {
	name := at.Destination
	if _, ok := p.stores[name]; !ok {
		s, v := p.from.Ask(ctx, name, destination.Question{IsDry: p.isDry})
		p.stores[name] = s
		p.errs[name] = v.Refusal
	}
	if o, ok := p.objects[at]; ok || p.errs[name] != nil {
		return o, p.errs[name]
	}
	o, err := p.stores[name].StatData(ctx, at.Object)
	if env.Is(err, destination.ErrStalled) {
		p.errs[name] = err
	}
	if err = env.Ignore(err, unix.ENOENT); err == nil {
		p.objects[at] = o
	}
	return o, err
}

// check returns for each file why it must stay online, or nil. It reads the copies of all files
// together, so that those in one object share a request.
func (p *pass) check(ctx context.Context, files []*inode.File) []error {
	var plain, fetching []inode.Check
	reasons, refusals := make(map[*container.Copy]inode.Reason), make(map[*inode.File]error)
	for _, f := range files {
		e := &inspection{pass: p, ctx: ctx, file: f}
		readings, err := f.CheckRelease(p.dir.Policy(), p.env.Now(), e)
		refusals[f] = err
		if p.isDry {
			if err == nil && (len(readings) > 0 || e.hasGuessed) {
				p.unchecked++
			}
			continue
		}
		for _, r := range readings {
			reasons[r.Copy] = r.Why
			if r.Why == inode.AskedByRule {
				fetching = append(fetching, inode.Check{File: f, Copy: r.Copy})
			} else {
				plain = append(plain, inode.Check{File: f, Copy: r.Copy})
			}
		}
	}
	done := func(c inode.Check, err error) {
		if reasons[c.Copy] == inode.OnlyCopy {
			err = env.Ignore(err, objects.ErrCold)
		}
		refusals[c.File] = cmp.Or(refusals[c.File], env.Wrap(err, "verify its copy in %s", c.Copy.Destination))
	}
	p.read(ctx, p.from.WithoutFetches(), plain, done)
	p.read(ctx, p.from, fetching, done)
	errs := make([]error, len(files))
	for i, f := range files {
		errs[i] = cmp.Or(refusals[f], ctx.Err())
	}
	return errs
}

// read verifies copies, and calls done for each of them. It gives up a destination that hangs.
func (p *pass) read(ctx context.Context, from *destination.Set, list []inode.Check, done func(inode.Check, error)) {
	unread := make(map[string]map[inode.Check]bool) // keyed by destination
	for _, c := range list {
		if unread[c.Copy.Destination] == nil {
			unread[c.Copy.Destination] = make(map[inode.Check]bool)
		}
		unread[c.Copy.Destination][c] = true
	}
	for _, name := range slices.Sorted(maps.Keys(unread)) {
		ctx, stop := context.WithCancelCause(ctx)
		checks := slices.DeleteFunc(slices.Clone(list), func(c inode.Check) bool { return !unread[name][c] })
		p.inodes.Verify(ctx, from, checks, nil, func(c inode.Check, err error) {
			if env.Is(err, destination.ErrStalled) {
				p.errs[name] = err
				stop(err)
			}
			delete(unread[name], c)
			done(c, err)
		})
		stop(nil)
		for c := range unread[name] {
			done(c, context.Cause(ctx))
		}
	}
}
