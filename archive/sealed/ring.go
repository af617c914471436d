// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package sealed

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"filippo.io/age"

	"scoutfs/base/text"
)

// ErrKey says that an object needs a key which this process does not have. It says nothing about
// the object.
var ErrKey = fmt.Errorf("the key is missing or wrong: name the newest saved key with --key FILE, "+
	"which 'scoutfs archive init' also gives to the agents: %w", text.Explained(syscall.ENOKEY))

// idSize is the length of the ID of a key.
const idSize = 16

// Key is an X25519 identity of age. Its public half is as secret as the other one, since it
// suffices to make an object that a restore trusts.
type Key struct {
	// ID names the key in messages and objects, and tells nothing about it.
	ID string
	// secret is a function so that no printer or logger can reach the identity.
	secret func() *age.X25519Identity
}

func keyOf(identity *age.X25519Identity) Key {
	sum := sha256.Sum256([]byte("the ID of a key of a ScoutFS archive: " + identity.String()))
	return Key{hex.EncodeToString(sum[:idSize/2]), func() *age.X25519Identity { return identity }}
}

// Encode returns the lines that the key has in an identity file of age.
func (k Key) Encode() string {
	return "# ScoutFS archive key " + k.ID + "\n" + k.secret().String() + "\n"
}

// Ring is the keys of an archive. It does not change. nil is a ring without keys.
type Ring struct{ keys []Key }

// Keys returns the keys, the oldest first.
func (r *Ring) Keys() []Key {
	if r == nil {
		return nil
	}
	return r.keys
}

// IDs returns the IDs of [Ring.Keys].
func (r *Ring) IDs() (ids []string) {
	for _, k := range r.Keys() {
		ids = append(ids, k.ID)
	}
	return ids
}

// Newest returns the ID of the key for new objects, or "".
func (r *Ring) Newest() string {
	if keys := r.Keys(); len(keys) > 0 {
		return keys[len(keys)-1].ID
	}
	return ""
}

// Lacks returns the first of some IDs whose key the ring does not have, or "".
func (r *Ring) Lacks(ids ...string) string {
	for _, id := range ids {
		if _, ok := r.find(id); !ok {
			return id
		}
	}
	return ""
}

func (r *Ring) find(id string) (Key, bool) {
	i := slices.IndexFunc(r.Keys(), func(k Key) bool { return k.ID == id })
	if i < 0 {
		return Key{}, false
	}
	return r.keys[i], true
}

// With returns a ring that also has some keys. Those that are new to it become the newest.
func (r *Ring) With(keys ...Key) *Ring {
	grown := &Ring{slices.Clone(r.Keys())}
	for _, k := range keys {
		if _, ok := grown.find(k.ID); !ok {
			grown.keys = append(grown.keys, k)
		}
	}
	return grown
}

// WithNew returns a ring that also has a new key.
func (r *Ring) WithNew() (*Ring, error) {
	//lint:ignore SA1019 Release 0.7 and the age of Debian 12 read no post-quantum keys.
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, err
	}
	return r.With(keyOf(identity)), nil
}

// Encode returns the ring as an identity file of age.
func (r *Ring) Encode() string {
	var text strings.Builder
	for _, k := range r.Keys() {
		text.WriteString(k.Encode())
	}
	return text.String()
}

// MaxRingSize is the length of the longest identity file.
const MaxRingSize = 1 << 20

// ParseRing reads an identity file of age. Its errors repeat nothing of the text.
func ParseRing(content []byte) (*Ring, error) {
	content, err := text.Decode(content)
	if err != nil {
		return nil, err
	}
	var keys []Key
	for i, line := range strings.Split(string(content), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		identity, err := age.ParseX25519Identity(line)
		if err != nil {
			return nil, fmt.Errorf("line %d is not an X25519 key of age", i+1)
		}
		keys = append(keys, keyOf(identity))
	}
	if keys == nil {
		return nil, errors.New("it has no key")
	}
	return new(Ring).With(keys...), nil
}
