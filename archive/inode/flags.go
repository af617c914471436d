// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package inode

import (
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/policy"
	"scoutfs/client"
	"scoutfs/format"
)

// FlagsXattr has the [Flags] of a file as a decimal number. It is no mark, so copies and dumps keep
// it. See doc/reference/interfaces.md#s3-gateways.
const FlagsXattr = "scoutfs.hide.sam_flags"

// Flags are what an S3 gateway and the archiver tell each other about a file. The gateway only adds
// bits. The archiver keeps those that it does not know.
type Flags uint64

// The bits of [Flags].
const (
	RecallWanted Flags = 1 << iota
	RecallFailed
	NoCopies
)

// parseFlags takes a value that is not a number for no flags.
func parseFlags(value []byte) Flags {
	n, err := strconv.ParseUint(strings.Trim(string(value), " \t\n\x00"), 10, 64)
	if err != nil {
		return 0
	}
	return Flags(n)
}

// Flags returns the flags of a regular file.
func (f *File) Flags() Flags {
	for _, x := range f.Xattrs {
		if x.Name == FlagsXattr && f.Type() == unix.S_IFREG {
			return parseFlags(x.Value)
		}
	}
	return 0
}

// noCopiesRule takes the place of the policy's rules for a file with the flag [NoCopies].
var noCopiesRule = &policy.Rule{NoArchive: true}

// refusesCopies is false for a released file, whose copies are all that it has.
func (f *File) refusesCopies() bool {
	return f.Flags()&NoCopies != 0 && (f.Online > 0 || f.Offline == 0)
}

// RuleName says what decides about the file.
func (f *File) RuleName() string {
	if f.Rule == noCopiesRule {
		return "the flag 4 in " + FlagsXattr
	}
	return f.Rule.String()
}

// AwaitsRecall reports whether a gateway waits for the data of the file.
func (f *File) AwaitsRecall() bool { return f.Offline > 0 && f.Flags()&RecallWanted != 0 }

// hasStaleFlags reports whether an online file has flags that are about offline data.
func (f *File) hasStaleFlags() bool {
	return f.Offline == 0 && f.Flags()&(RecallWanted|RecallFailed) != 0
}

// ClearStaleFlags tells a gateway that its request for a file is done, if the file is online.
func (t *Table) ClearStaleFlags(f *File) error {
	if !f.hasStaleFlags() {
		return nil
	}
	v := t.env.Volume
	if now, err := v.Peek(f.Ino); err != nil || now.Offline > 0 {
		return env.IgnoreGone(err)
	}
	old, err := t.changeFlags(f.Ino, RecallWanted|RecallFailed, 0)
	if err != nil || old&RecallWanted == 0 {
		return err
	}
	// A new request after a release leaves the same value as the old one.
	if now, err := v.Peek(f.Ino); err != nil || now.Offline == 0 {
		return env.IgnoreGone(err)
	}
	_, err = t.changeFlags(f.Ino, 0, RecallWanted)
	return err
}

// RefuseRequest tells a gateway that waits for a file that its recall has failed. The gateway can
// then ask again.
func (t *Table) RefuseRequest(f *File) error {
	if !f.AwaitsRecall() {
		return nil
	}
	_, err := t.changeFlags(f.Ino, RecallWanted, RecallFailed)
	return err
}

// DropRequest takes back the request of a gateway for an inode.
func (t *Table) DropRequest(ino format.Ino) error {
	_, err := t.changeFlags(ino, RecallWanted, 0)
	return err
}

// changeFlags changes some bits, and returns the flags from before. It loses no bit that a gateway
// sets meanwhile. Without flags the file has no xattr, as before the gateway's first request.
func (t *Table) changeFlags(ino format.Ino, clear, set Flags) (old Flags, err error) {
	const tries = 10
	for range tries {
		var value []byte
		if value, err = t.flagsValue(ino); err != nil {
			break
		}
		old = parseFlags(value)
		flags, text := old&^clear|set, ""
		if flags == old {
			break
		}
		if flags != 0 {
			text = strconv.FormatUint(uint64(flags), 10)
		}
		if err = t.env.Volume.SwapHidden(ino, FlagsXattr, string(value), text); err != unix.EAGAIN {
			break
		}
	}
	return old, env.Wrap(env.IgnoreGone(err), "change the xattr %s", FlagsXattr)
}

// flagsValue does not open the file, for which an application may wait.
func (t *Table) flagsValue(ino format.Ino) (value []byte, _ error) {
	err := t.env.Volume.Xattrs(ino, false, func(x client.Xattr) bool {
		if x.Name == FlagsXattr {
			value = x.Value
		}
		return false
	})
	return value, err
}
