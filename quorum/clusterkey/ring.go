// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package clusterkey

import (
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"scoutfs/base/stats"
	"scoutfs/base/syncs"
)

// Ring has the keys of one mount, as it has last read them from the device. It closes the
// connections that a new state outdates. All methods are safe for concurrent use.
type Ring struct {
	blocks   Blocks
	rare     *stats.RateLog
	now      atomic.Pointer[snapshot]
	refusals atomic.Uint64
	damaged  atomic.Bool
	doubts   chan struct{} // see [Ring.Doubts]; capacity 1
	keyless  atomic.Pointer[attempt]

	io syncs.Mutex // held during I/O, so that an older read never replaces a newer one

	mu      sync.Mutex           // taken after io
	streams map[*Stream]struct{} // guarded by mu
}

// snapshot is a state with what is derived from its keys.
type snapshot struct {
	State
	forms    []*form       // one for each key of State.accepted
	replaced chan struct{} // closed when there is a newer snapshot
}

// form is a way to send messages: with one key, or plain.
type form struct {
	key
	name   string // the server name in a TLS handshake; it cannot be guessed without the secret
	macKey []byte
	config func() (*tls.Config, error)
}

// attempt is a greeting of a mount without the key.
type attempt struct {
	addr netip.Addr
	at   time.Time
}

// NewRing returns a ring that starts with a state of the blocks.
func NewRing(b Blocks, s State, log *slog.Logger) *Ring {
	r := &Ring{blocks: b, rare: stats.NewRateLog(log), doubts: make(chan struct{}, 1), streams: map[*Stream]struct{}{}}
	r.now.Store(r.derive(s))
	return r
}

func (r *Ring) derive(s State) *snapshot {
	snap := &snapshot{State: s, replaced: make(chan struct{})}
	for _, k := range s.accepted() {
		f := &form{key: k}
		if !k.isPlain() {
			expand := func(purpose string) []byte {
				b, _ := hkdf.Key(sha256.New, k.Secret[:], r.blocks.UUID[:], purpose, 32) // fails only for a long result
				return b
			}
			f.name, f.macKey = "k"+hex.EncodeToString(expand("name")[:16]), expand("udp")
			f.config = sync.OnceValues(func() (*tls.Config, error) { return tlsConfig(expand("tcp"), f.name) })
		}
		snap.forms = append(snap.forms, f)
	}
	return snap
}

func (s *snapshot) accepts(k key) bool {
	return slices.ContainsFunc(s.forms, func(f *form) bool { return f.key == k })
}

// State returns the last known state.
func (r *Ring) State() State { return r.now.Load().State }

// Watch returns the state, and a channel that is closed when the ring has another one.
func (r *Ring) Watch() (State, <-chan struct{}) {
	s := r.now.Load()
	return s.State, s.replaced
}

// Blocks returns the blocks that the ring reads.
func (r *Ring) Blocks() Blocks { return r.blocks }

// Reload reads the device. After an error the ring keeps its state.
func (r *Ring) Reload() error {
	r.io.Lock()
	defer r.io.Unlock()
	_, err := r.reloadLocked()
	return err
}

func (r *Ring) reloadLocked() (Copies, error) {
	c := r.blocks.Read()
	s, err := c.State()
	if err == nil && s.generation == 0 && r.State().Mode() != Off {
		err = ErrDamaged // turning the key off leaves valid blocks
	}
	r.damaged.Store(errors.Is(err, ErrDamaged))
	if errors.Is(err, ErrDamaged) {
		r.rare.Error("damaged", "both blocks of the cluster key are damaged, so no mount can start: "+
			"run scoutfs cluster-key rotate", "device", r.blocks.Dev.Name())
	}
	if err == nil {
		r.install(s)
	}
	return c, err
}

// Sync is Reload for the server, which alone may write. It also rewrites a block that a crash has
// left behind the other, or that is damaged. mayWrite is called before that.
func (r *Ring) Sync(mayWrite func() error) error {
	r.io.Lock()
	defer r.io.Unlock()
	c, err := r.reloadLocked()
	if err != nil || c[0].State == c[1].State {
		return err
	}
	if err := mayWrite(); err != nil {
		return err
	}
	return r.blocks.write(r.State())
}

// Write makes s the state of the device and of the ring. Only the server may call it. After an
// error the device may have either state.
func (r *Ring) Write(s State) error {
	r.io.Lock()
	defer r.io.Unlock()
	if err := r.blocks.write(s); err != nil {
		return err
	}
	r.damaged.Store(false)
	r.install(s)
	return nil
}

func (r *Ring) install(s State) {
	old := r.now.Load()
	if s == old.State {
		return
	}
	snap := r.derive(s)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.now.Store(snap)
	close(old.replaced)
	for st := range r.streams {
		if st.dialed && st.key != s.current || !snap.accepts(st.key) {
			_ = st.socket.Close()
		}
	}
}

// Doubts receives a value after a refusal. The sender may have read a newer state than this ring.
func (r *Ring) Doubts() <-chan struct{} { return r.doubts }

func (r *Ring) doubt() {
	syncs.Wake(r.doubts)
}

// refuse counts a refusal. The log gets at most one line a minute for each message.
func (r *Ring) refuse(message string, from any) {
	r.refusals.Add(1)
	r.doubt()
	r.rare.Warn(message, message, "from", from)
}

// Refusals counts the connections and datagrams that lacked the key.
func (r *Ring) Refusals() uint64 { return r.refusals.Load() }

// IsDamaged reports whether the last read has found both blocks damaged.
func (r *Ring) IsDamaged() bool { return r.damaged.Load() }

// keylessMemory is how long a refused greeting is reported. A mount repeats it ten times a second.
const keylessMemory = time.Minute

// RefuseKeyless records that a mount of this volume has greeted without the key.
func (r *Ring) RefuseKeyless(from netip.AddrPort) {
	r.keyless.Store(&attempt{from.Addr(), time.Now()})
	r.refuse("refused a mount without the cluster key: if it is yours, upgrade its program, "+
		"or admit it with scoutfs cluster-key off", from)
}

// Keyless returns the address of a mount that was refused a moment ago, or the zero address.
func (r *Ring) Keyless() netip.Addr {
	if a := r.keyless.Load(); a != nil && time.Since(a.at) < keylessMemory && r.State().Number() != 0 {
		return a.addr
	}
	return netip.Addr{}
}
