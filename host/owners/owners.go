// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

// Package owners looks up the names and numbers of users and groups.
package owners

import (
	"context"
	"maps"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"sync"
	"time"

	"scoutfs/host/process"
)

// List is the host's list of users or of groups. Many goroutines may use it at once.
//
// A static program reads only the files in /etc. So List asks getent(1) for the others, such as
// those in LDAP: otherwise their files would seem to have no owner.
type List struct {
	database string
	byID     func(id string) (name string, _ error)
	byName   func(name string) (id string, _ error)

	mu    sync.RWMutex
	names map[uint32]string
}

// The users and the groups of the host.
var (
	Users = &List{
		database: "passwd",
		byID:     field(user.LookupId, func(u *user.User) string { return u.Username }),
		byName:   field(user.Lookup, func(u *user.User) string { return u.Uid }),
	}
	Groups = &List{
		database: "group",
		byID:     field(user.LookupGroupId, func(g *user.Group) string { return g.Name }),
		byName:   field(user.LookupGroup, func(g *user.Group) string { return g.Gid }),
	}
)

func field[T any](lookup func(string) (T, error), of func(T) string) func(string) (string, error) {
	return func(key string) (string, error) {
		entry, err := lookup(key)
		if err != nil {
			return "", err
		}
		return of(entry), nil
	}
}

const cachedOwners = 1 << 18

// Name returns the name of a number, or "" if the host knows none.
func (o *List) Name(id uint32) string {
	o.mu.RLock()
	name, ok := o.names[id]
	o.mu.RUnlock()
	if ok {
		return name
	}
	number := strconv.FormatUint(uint64(id), 10)
	name, err := o.byID(number)
	if err != nil {
		name, _ = o.getent(context.Background(), number)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.names == nil || len(o.names) > cachedOwners {
		o.names = make(map[uint32]string)
	}
	o.names[id] = name
	return name
}

// Learn makes [List.Name] fast for some hundred numbers. It runs getent(1) only once for them.
func (o *List) Learn(ids []uint32) {
	names, args := make(map[uint32]string), []string{"--", o.database}
	for _, id := range ids {
		number := strconv.FormatUint(uint64(id), 10)
		if names[id], _ = o.byID(number); names[id] == "" {
			args = append(args, number)
		}
	}
	if len(args) > 2 {
		// getent fails if it does not know one of them.
		out, _ := process.Output(exec.Command("getent", args...))
		for line := range strings.Lines(string(out)) {
			if fields := strings.Split(line, ":"); len(fields) > 2 {
				if id, err := strconv.ParseUint(fields[2], 10, 32); err == nil {
					names[uint32(id)] = fields[0]
				}
			}
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.names == nil || len(o.names) > cachedOwners {
		o.names = make(map[uint32]string)
	}
	maps.Copy(o.names, names)
}

// ID returns the number of a name, and reports whether the host knows it.
func (o *List) ID(name string) (_ uint32, ok bool) { return o.IDWithin(context.Background(), name) }

// IDWithin is [List.ID] that waits for a directory only until ctx is done.
func (o *List) IDWithin(ctx context.Context, name string) (_ uint32, ok bool) {
	if id, ok := o.LocalID(name); ok {
		return id, true
	}
	_, number := o.getent(ctx, name)
	return parseID(number)
}

// LocalID is [List.ID] for the files in /etc. It starts no program.
func (o *List) LocalID(name string) (_ uint32, ok bool) {
	number, _ := o.byName(name) // it is empty after an error
	return parseID(number)
}

func parseID(number string) (_ uint32, ok bool) {
	id, err := strconv.ParseUint(number, 10, 32)
	return uint32(id), err == nil
}

func (o *List) getent(ctx context.Context, key string) (name, id string) {
	cmd := exec.CommandContext(ctx, "getent", "--", o.database, key)
	cmd.WaitDelay = time.Second
	out, err := process.Output(cmd)
	if fields := strings.Split(string(out), ":"); err == nil && len(fields) > 2 {
		return fields[0], fields[2]
	}
	return "", ""
}
