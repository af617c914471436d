// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/objects"
	"scoutfs/archive/policy"
)

// Init gives the volume at path an archive that copies all files to each address, and returns its policy file. Without addresses
// it prepares the destinations that were added to the policy. takeOver makes this volume the owner of destinations that it was
// restored from. Init can be repeated.
func Init(ctx context.Context, path string, addresses []string, takeOver bool, o Options) (string, error) {
	a, err := newArchive(path, o)
	if err != nil {
		return "", err
	}
	defer a.Close()
	p, err := readPolicy(a.PolicyFile())
	if len(addresses) > 0 {
		old := p
		if p, err = policy.Parse([]byte(policy.New(absolute(addresses)))); err == nil && a.id != "" && (old == nil || old.Text != p.Text) {
			err = fmt.Errorf("the volume has an archive: add destinations to %s, then run init without --to: %w", a.PolicyFile(), unix.EEXIST)
		}
	} else if errors.Is(err, unix.ENOENT) {
		err = ErrNoArchive
	}
	if err != nil {
		return "", err
	}
	a.id = cmp.Or(a.id, randomName())
	stores := make(map[string]store)
	for name, address := range p.Destinations { // all are checked before anything is written
		if stores[name], err = a.checkAddress(ctx, name, address); err != nil {
			return "", err
		}
	}
	if err := a.setUp(p.Text); err != nil {
		return "", err
	}
	for _, name := range p.Names() {
		if err := a.claim(ctx, name, stores[name], false); err != nil && !(takeOver && errors.Is(err, unix.EPERM)) {
			return "", err
		}
	}
	if takeOver {
		err = a.as(ctx, "init", func() error { return a.takeOver(ctx, stores) })
	}
	return a.PolicyFile(), err
}

func absolute(addresses []string) (list []string) {
	for _, address := range addresses {
		if abs, err := filepath.Abs(address); err == nil && !strings.Contains(address, "://") {
			address = abs
		}
		list = append(list, address)
	}
	return list
}

func (a *Archive) checkAddress(ctx context.Context, name, address string) (store, error) {
	s, m, err := openStore(ctx, address)
	if err != nil {
		return s, err
	}
	if filepath.IsAbs(address) {
		if there, err := openMount(address); err == nil {
			unix.Close(there.fd)
			if there.fsid == a.m.fsid {
				return s, fmt.Errorf("%s is in the volume itself: choose another disk: %w", address, unix.EINVAL)
			}
		}
	}
	return s, ignore(a.checkMarker(s, m, name), objects.ErrNoMarker)
}

// setUp makes the state directory. A policy file that is there stays.
func (a *Archive) setUp(text string) error {
	if err := ignore(os.Mkdir(a.path(), 0o700), unix.EEXIST); err != nil {
		return err
	}
	_ = unix.Removexattr(a.path(), "system.posix_acl_default") // restored files are made here, and must inherit none
	for _, dir := range []string{queueDir, membersDir, intentsDir} {
		if err := os.MkdirAll(a.path(dir), 0o700); err != nil {
			return err
		}
	}
	if old, _ := os.ReadFile(a.PolicyFile()); len(old) == 0 {
		if err := cmp.Or(writeNote(a.path(), "since", time.Now()), os.WriteFile(a.PolicyFile(), []byte(text), 0o600)); err != nil {
			return err
		}
	}
	return cmp.Or(unix.Setxattr(a.path(), notePrefix+"policy", []byte(text), 0), writeNote(a.path(), "id", a.id), a.loadPolicy(), a.m.commit())
}

// claim marks a store as a destination that this volume owns.
func (a *Archive) claim(ctx context.Context, name string, s store, takeOver bool) error {
	if err := ignore(s.putJSON(ctx, objects.Marker, marker{a.id, name}), unix.EEXIST); err != nil {
		return err
	}
	o, nr, err := s.owner(ctx)
	if err == nil && uint64(o.Fsid) != a.m.fsid && (nr == 0 || takeOver) {
		err = s.putJSON(ctx, fmt.Sprintf("%s%06d", ownersPrefix, nr+1), owner{container.Sum(a.m.fsid), time.Now(), a.policy.Load().Text})
	}
	if err == nil {
		_, err = a.ownStore(ctx, name)
	}
	return err
}
