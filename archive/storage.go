// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/destination"
	"scoutfs/archive/env"
	"scoutfs/archive/policy"
	"scoutfs/archive/sealed"
	"scoutfs/archive/state"
	"scoutfs/base/text"
)

// Storage says how [InitWith] makes destinations store their objects. The zero value leaves that to
// the policy.
type Storage struct {
	Compress, Encrypt bool   // both apply to the destinations of a new archive
	SaveKey           string // a new file outside of the volume that gets all keys; a new key needs it
	RotateKey         bool   // add a key, which new objects then use
}

func (s Storage) form() sealed.Form { return sealed.Form{Compress: s.Compress, Encrypt: s.Encrypt} }

func invalidf(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, text.Explained(unix.EINVAL))...)
}

// readKeyFile returns nil for no path.
func readKeyFile(path string) (*sealed.Ring, error) {
	if path == "" {
		return nil, nil
	}
	return sealed.ReadRing(path)
}

func storageLine(name string, form sealed.Form) string {
	return fmt.Sprintf("%s = { compress = %t, encrypt = %t }", name, form.Compress, form.Encrypt)
}

// withStorage gives all destinations of a new policy a form.
func withStorage(p *policy.Policy, form sealed.Form) (*policy.Policy, error) {
	if form == (sealed.Form{}) {
		return p, nil
	}
	const rules = "\n# The first rule "
	section := "\n# A destination keeps the form that it had when 'scoutfs archive init' first saw it.\n[storage]\n"
	for _, name := range p.Names() {
		section += storageLine(name, form) + "\n"
	}
	return policy.Parse([]byte(strings.Replace(p.Text, rules, section+rules, 1)))
}

func anyEncrypted(stores map[string]destination.Store) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(stores)), func(s destination.Store) bool {
		return s.Form().Encrypt
	})
}

// namesEncryption reports whether a policy says if a destination is encrypted. The parsed policy
// cannot tell false from a missing setting.
func namesEncryption(p *policy.Policy, name string) bool {
	var file struct {
		Storage map[string]struct{ Encrypt *bool }
	}
	return toml.Unmarshal([]byte(p.Text), &file) == nil && file.Storage[name].Encrypt != nil
}

func wantsEncryption(p *policy.Policy) bool {
	return slices.ContainsFunc(p.Names(), func(name string) bool { return p.Storage[name].Encrypt })
}

// checkClearText refuses an empty destination that would get the files of an encrypted archive in
// clear text only because the policy is silent.
func (a *Archive) checkClearText(p *policy.Policy, name string) error {
	if a.Dir.ID == "" || namesEncryption(p, name) {
		return nil
	}
	keys, err := a.Dir.Keys()
	if err != nil || keys == nil && !wantsEncryption(p) {
		return err
	}
	counts, err := a.Destinations.Verifications()
	if err != nil {
		return err
	}
	for _, c := range counts {
		if c.Destination == name && c.Copies > 0 && wantsEncryption(p) {
			return nil // a plain destination beside encrypted ones is filled again
		}
	}
	return invalidf("the archive is encrypted, but destination %s would get clear text: add "+
		"'%[1]s = { encrypt = true }' or '%[1]s = { encrypt = false }' to the section [storage] of %s",
		name, a.PolicyFile())
}

// reviewClearText finds such destinations, also those that release 0.3 has added.
func reviewClearText(p *policy.Policy) (list []policy.Finding) {
	for _, name := range p.Names() {
		if wantsEncryption(p) && !namesEncryption(p, name) {
			list = append(list, policy.Finding{Warning: true, Text: fmt.Sprintf("other destinations are encrypted, "+
				"but %s may get clear text: give it encrypt = true or encrypt = false in [storage]", name)})
		}
	}
	return list
}

// prepareKeys returns the keys that the volume is to have after an init, or nil if none is needed.
// It saves a new key before anything can be encrypted with it.
func (a *Archive) prepareKeys(s *setup, stores map[string]destination.Store, o Storage) (*sealed.Ring, error) {
	for _, name := range s.names {
		if has := stores[name].Form(); o.Compress && !has.Compress || o.Encrypt && !has.Encrypt {
			return nil, invalidf("destination %s is %v: --compress and --encrypt are for a new archive; give a new "+
				"destination a line such as '%s' in the section [storage] of the policy", name, has,
				storageLine("NAME", o.form()))
		}
	}
	if !anyEncrypted(stores) {
		if a.Env.Keys != nil || o.SaveKey != "" || o.RotateKey {
			return nil, invalidf("no destination is encrypted: add --encrypt, or leave out the options for keys")
		}
		return nil, nil
	}
	ring, err := a.Dir.Keys()
	if err != nil {
		return nil, err
	}
	if a.Env.Keys != nil {
		if err := a.checkSaved(ring); err != nil {
			return nil, err
		}
		ring = a.Env.Keys
	}
	isNew := ring == nil || o.RotateKey
	if isNew && o.SaveKey == "" {
		return nil, invalidf("a lost key is a lost archive: name a file outside of the volume with --save-key FILE")
	}
	if isNew {
		if ring, err = ring.WithNew(); err != nil {
			return nil, err
		}
	}
	if o.SaveKey == "" {
		return ring, nil
	}
	if err := a.saveKeys(ring, o.SaveKey, s.policy); err != nil {
		return nil, err
	}
	a.Env.Log.Warn("a lost key is a lost archive: keep a copy of this file away from this host, and test that copy "+
		"with 'scoutfs archive drill --key FILE'", "file", o.SaveKey, "key", ring.Newest())
	return ring, nil
}

func (a *Archive) saveKeys(ring *sealed.Ring, path string, p *policy.Policy) error {
	resolved := func(path string) string {
		if real, err := filepath.EvalSymlinks(path); err == nil {
			return real
		}
		return path
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	dir := resolved(filepath.Dir(resolved(path)))
	if a.Env.Volume.Contains(dir) {
		return invalidf("%s is in the volume, and would be lost with it: save the key on another disk", path)
	}
	if a.Env.FileSystemOf(dir).IsInMemory {
		return invalidf("%s is in memory, and would be lost at a reboot: save the key on a disk", path)
	}
	for _, address := range p.Destinations {
		if rel, err := filepath.Rel(resolved(address), dir); err == nil && filepath.IsLocal(rel) {
			return invalidf("%s is in the destination %s, whose readers must not have it: save the key elsewhere",
				path, address)
		}
	}
	return ring.Save(path)
}

// useKeys gives the volume some saved keys.
func (a *Archive) useKeys(saved *sealed.Ring) error {
	if saved == nil {
		return nil
	}
	if err := a.Dir.AddKeys(saved); err != nil {
		return err
	}
	now, err := a.Dir.Keys()
	if id := saved.Lacks(now.IDs()...); id != "" {
		return invalidf("another command has added key %s meanwhile: save all keys with "+
			"'scoutfs archive init --save-key FILE'", id)
	}
	return err
}

// checkSaved fails if the volume has a key that the administrator's file lacks.
func (a *Archive) checkSaved(own *sealed.Ring) error {
	if id := a.Env.Keys.Lacks(own.IDs()...); id != "" {
		return fmt.Errorf("the file lacks key %s of %s: name the newest saved key of this archive, or save the "+
			"keys again with 'scoutfs archive init --save-key FILE': %w", id, a.Dir.Path(state.KeysDir),
			text.Explained(unix.ENOKEY))
	}
	return nil
}

// checkNamedKeys fails unless the administrator's file can stand in for the keys of the volume.
func (a *Archive) checkNamedKeys() error {
	own, err := a.Dir.Keys()
	if err != nil {
		return err
	}
	if own == nil && !wantsEncryption(a.Dir.Policy()) {
		return invalidf("no destination is encrypted: leave out --key")
	}
	return a.checkSaved(own)
}

// checkEncrypted refuses a destination that should be encrypted and is not. Any writer of a store
// can replace its marker, and a restore would then take root's policy and files from that writer.
func (a *Archive) checkEncrypted(
	ctx context.Context, stores map[string]destination.Store, addresses map[string]string,
) error {
	if a.Env.Keys != nil && !anyEncrypted(stores) {
		return invalidf("none of the destinations is encrypted: if one should be, do not trust it; " +
			"otherwise leave out --key")
	}
	for _, s := range stores {
		if !s.Form().Encrypt {
			continue
		}
		o, _, err := s.Owner(ctx)
		if env.Ignore(err, container.ErrDamaged) != nil {
			return err
		}
		p, err := policy.Parse([]byte(o.Policy))
		if err != nil {
			continue // a later release has written it, or the store has no owner
		}
		for name, other := range stores {
			for known, form := range p.Storage {
				if form.Encrypt && !other.Form().
					Encrypt && (known == name || p.Destinations[known] == addresses[name]) {
					return invalidf("%v should be encrypted, but its marker says %v: do not trust it, and leave it out",
						other, other.Form())
				}
			}
		}
	}
	return nil
}
