// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/past"
	"scoutfs/archive/policy"
)

// MountOptions are the settings of [Mount].
type MountOptions struct {
	Options
	Fetch      bool   // a read orders a cold object, which may cost money, and waits for it
	AllowOther bool   // all users are admitted, with the rights that they had at each time
	Ready      func() // is called when the file system can be used; may be nil
}

// Mount shows the archive at some addresses as a read-only file system, with a directory for each
// time. It needs no volume, and never writes to a destination. It returns after an unmount, or
// detaches the file system when ctx ends.
func Mount(ctx context.Context, dir string, addresses []string, o MountOptions) error {
	keys, err := readKeyFile(o.KeyFile)
	if err != nil {
		return err
	}
	if len(addresses) == 0 {
		return invalidf("name at least one destination")
	}
	if dir, err = checkMountPoint(dir, addresses); err != nil {
		return err
	}
	e := env.New(nil, o.Log)
	e.Keys = keys
	if e.Dates, err = o.dates(); err != nil {
		return err
	}
	working, stop := context.WithCancel(ctx)
	defer stop()
	library, err := OpenPast(working, e, absolute(addresses), o.Fetch)
	if err != nil {
		return err
	}
	server, err := past.Mount(e, library, policy.Redacted(absolute(addresses)[0]), dir, o.AllowOther)
	if err != nil {
		return fmt.Errorf("mount on %s, for which users other than root need fusermount3 and their own directory: %w",
			dir, err)
	}
	if o.Ready != nil {
		o.Ready()
	}
	go func() {
		server.Wait()
		stop()
	}()
	if <-working.Done(); ctx.Err() == nil {
		return nil
	}
	if err = unix.Unmount(dir, unix.MNT_DETACH); err == unix.EPERM {
		err = exec.Command("fusermount3", "-uz", dir).Run()
	}
	return env.Wrap(err, "unmount %s", dir)
}

// checkMountPoint returns the real path of a directory. The mount would wait for itself if it hid
// a destination.
func checkMountPoint(dir string, addresses []string) (string, error) {
	resolve := func(path string) (string, error) {
		abs, err := filepath.Abs(path)
		if err != nil {
			return "", err
		}
		return filepath.EvalSymlinks(abs + "/")
	}
	place, err := resolve(dir)
	if err != nil {
		return "", fmt.Errorf("name a directory to mount on, or make %s: %w", dir, err)
	}
	for _, address := range absolute(addresses) {
		other, err := resolve(address)
		if err == nil && strings.HasPrefix(other+"/", strings.TrimSuffix(place, "/")+"/") {
			return "", invalidf("a mount on %s would hide the destination %s: choose another directory", dir, address)
		}
	}
	return place, nil
}

// OpenPast returns what a mounted archive shows.
func OpenPast(ctx context.Context, e *env.Env, addresses []string, mayFetch bool) (*past.Library, error) {
	return past.Open(ctx, e, past.Options{
		Addresses: addresses, MayFetch: mayFetch, Check: (&Archive{Env: e}).checkEncrypted,
	})
}
