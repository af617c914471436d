// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package query

import (
	"maps"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"sync"
)

// Owners is the host's list of users or of groups. Many goroutines may use it at once.
//
// A static program reads only the files in /etc. So Owners asks getent(1) for the others, such as
// those in LDAP: otherwise their files would seem to have no owner.
type Owners struct {
	database string
	byID     func(id string) (name string, _ error)
	byName   func(name string) (id string, _ error)

	mu    sync.RWMutex
	names map[uint32]string
}

// The users and the groups of the host.
var (
	Users = &Owners{
		database: "passwd",
		byID:     field(user.LookupId, func(u *user.User) string { return u.Username }),
		byName:   field(user.Lookup, func(u *user.User) string { return u.Uid }),
	}
	Groups = &Owners{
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
func (o *Owners) Name(id uint32) string {
	o.mu.RLock()
	name, ok := o.names[id]
	o.mu.RUnlock()
	if ok {
		return name
	}
	number := strconv.FormatUint(uint64(id), 10)
	name, err := o.byID(number)
	if err != nil {
		name, _ = o.getent(number)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.names == nil || len(o.names) > cachedOwners {
		o.names = make(map[uint32]string)
	}
	o.names[id] = name
	return name
}

// Learn makes [Owners.Name] fast for some hundred numbers. It runs getent(1) only once for them.
func (o *Owners) Learn(ids []uint32) {
	names, args := make(map[uint32]string), []string{"--", o.database}
	for _, id := range ids {
		number := strconv.FormatUint(uint64(id), 10)
		if names[id], _ = o.byID(number); names[id] == "" {
			args = append(args, number)
		}
	}
	if len(args) > 2 {
		out, _ := exec.Command("getent", args...).Output() // it fails if it does not know one of them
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
func (o *Owners) ID(name string) (_ uint32, ok bool) {
	number, err := o.byName(name)
	if err != nil {
		_, number = o.getent(name)
	}
	id, err := strconv.ParseUint(number, 10, 32)
	return uint32(id), err == nil
}

func (o *Owners) getent(key string) (name, id string) {
	out, err := exec.Command("getent", "--", o.database, key).Output()
	if fields := strings.Split(string(out), ":"); err == nil && len(fields) > 2 {
		return fields[0], fields[2]
	}
	return "", ""
}
