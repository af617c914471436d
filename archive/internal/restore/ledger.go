// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package restore

import (
	"fmt"
	"path"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sys/unix"

	"scoutfs/archive/container"
	"scoutfs/archive/internal/env"
	"scoutfs/format"
	"scoutfs/internal/base/spill"
)

// ledger has the print of each name that imports of one source into one directory have dealt with.
// So a later run does not bring back what users have removed or renamed, and passes over unchanged
// files without a request. It is in numbered xattrs of a file in the state directory. A record
// follows its inode, so no crash leaves the record alone.
type ledger struct {
	*Restorer
	file   string // empty until the directory exists
	ino    format.Ino
	parts  int
	prints *spill.Map // the fingerprints that earlier runs have recorded
	unsent []byte
}

const (
	ledgerKey    = 16 // bytes
	ledgerRecord = ledgerKey + 8
	ledgerPart   = 1024 * ledgerRecord
)

// keyOf keeps the names of a directory together.
func keyOf(name container.Name) string {
	dir, _ := path.Split(string(name))
	return spill.Key(xxhash.Sum64String(dir), xxhash.Sum64String(string(name)))
}

func (l *ledger) nextPart() string { return fmt.Sprint("scoutfs.hide.archive.ledger.", l.parts) }

func (l *ledger) open(source string, top format.Ino) error {
	l.file = fmt.Sprintf("imported.%s.%d", source, top)
	st, err := l.env.Volume.Lookup(l.state.Ino(), l.file)
	if err != nil {
		return env.Ignore(err, unix.ENOENT)
	}
	for l.ino = st.Ino; ; l.parts++ {
		b, err := l.env.Volume.GetXattr(l.ino, l.nextPart())
		if err != nil {
			return env.Wrap(env.Ignore(err, unix.ENODATA), "read %s", l.state.Path(l.file))
		}
		for ; len(b) >= ledgerRecord; b = b[ledgerRecord:] {
			l.prints.Put(string(b[:ledgerKey]), string(b[ledgerKey:ledgerRecord]))
		}
	}
}

// get returns 0 for a name that is new.
func (l *ledger) get(name container.Name) uint64 {
	if value, ok := l.prints.Get(keyOf(name)); ok {
		return spill.Number(value, 0)
	}
	return 0
}

func (l *ledger) add(name container.Name, print uint64) error {
	l.unsent = append(l.unsent, keyOf(name)+spill.Key(print)...)
	if len(l.unsent) < ledgerPart {
		return nil
	}
	return l.flush()
}

func (l *ledger) flush() (err error) {
	if len(l.unsent) == 0 {
		return nil
	}
	if l.ino == 0 {
		l.ino, err = l.env.Volume.Mknod(l.state.Ino(), l.file, unix.S_IFREG|0o600, 0)
	}
	if err == nil {
		err = l.env.Volume.SetHidden(l.ino, l.nextPart(), string(l.unsent), unix.XATTR_CREATE)
	}
	if err != nil {
		return env.Wrap(err, "write %s", l.state.Path(l.file))
	}
	l.parts++
	l.unsent = l.unsent[:0]
	return nil
}
