// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package block

import (
	"errors"
	"fmt"
	"sync"
	"syscall"

	"scoutfs/block/reserve"
	"scoutfs/format"
	"scoutfs/iouring"
)

// Op is one read or write of a batch: Write says which, Off is the offset on
// the device in bytes and a multiple of 4096, Buf has an address and a length
// that are multiples of 4096, Err is set by [Device.Do]. Buf belongs to the
// device until Do returns.
type Op = iouring.Op

// Device is a block device or behaves like one. Its methods may be called by many
// goroutines at once, Close last.
type Device interface {
	// Do performs all operations, in no particular order, and returns when all
	// are complete. It sets every Err and returns the first of them. It continues
	// after a failed operation, and after short transfers. Written data is durable
	// only after a Flush.
	Do(ops []Op) error
	// Flush makes every write that has returned durable, by a real flush of
	// the device's cache. After an error any write since the last flush may be lost, also one of
	// another caller, and a later flush may succeed. So no caller may go on using the device.
	Flush() error
	// Size is the number of bytes that can be addressed.
	Size() int64
	// Name is the device's path, for messages.
	Name() string
	// Close gives back what the device holds. It waits for running operations.
	Close() error
}

// Resizer is a device that can look how large it is now: it may have grown
// since Size was taken.
type Resizer interface {
	Resize() (int64, error)
}

// Reaches reports whether d has end bytes. If it seems too small, Reaches determines
// its size again: it may have grown, and another mount may use the new blocks already.
func Reaches(d Device, end int64) bool {
	if end <= d.Size() {
		return true
	}
	r, ok := d.(Resizer)
	if !ok {
		return false
	}
	size, err := r.Resize()
	return err == nil && end <= size
}

// ErrBusy is the error when another opener holds a conflicting lock on the device. It
// matches syscall.EBUSY.
var ErrBusy = fmt.Errorf("block: device is in use: %w", syscall.EBUSY)

// ErrShut is the error of a device that a forced unmount has shut off. It matches
// syscall.ENOLINK, which programs get then. Compare with this value, not with the number:
// a disk that lost its path reports ENOLINK too.
var ErrShut = fmt.Errorf("block: shut off by a forced unmount: %w", syscall.ENOLINK)

// errAlign matches syscall.EINVAL.
var errAlign = fmt.Errorf("not aligned to 4096: %w", syscall.EINVAL)

// errRange matches syscall.EINVAL.
var errRange = fmt.Errorf("outside of the device: %w", syscall.EINVAL)

// oneOp recycles the batches of ReadAt and WriteAt, since a batch that goes
// through an interface cannot live on the stack.
var oneOp = sync.Pool{New: func() any { return new([1]Op) }}

// ReadAt reads len(buf) bytes at offset off. It has the rules of [Device.Do].
func ReadAt(d Device, buf []byte, off int64) error { return doOne(d, false, buf, off) }

// WriteAt writes buf at offset off. It has the rules of [Device.Do].
func WriteAt(d Device, buf []byte, off int64) error { return doOne(d, true, buf, off) }

// WriteFlushAt is [WriteAt] with a flush after it.
func WriteFlushAt(d Device, buf []byte, off int64) error {
	if err := WriteAt(d, buf, off); err != nil {
		return err
	}
	return d.Flush()
}

func doOne(d Device, write bool, buf []byte, off int64) error {
	ops := oneOp.Get().(*[1]Op)
	ops[0] = Op{Write: write, Off: off, Buf: buf}
	err := d.Do(ops[:])
	ops[0] = Op{}
	oneOp.Put(ops)
	return err
}

// CheckOp checks offset, length and alignment of op on a device of the given size. The
// error matches syscall.EINVAL. Every Device calls it, so that a simulated one refuses the
// same operations as a file with O_DIRECT.
func CheckOp(op *Op, size int64) error {
	n := int64(len(op.Buf))
	if n == 0 || n%format.SmallSize != 0 || op.Off%format.SmallSize != 0 || !aligned(op.Buf) {
		return errAlign
	}
	if op.Off < 0 || op.Off > size-n {
		return errRange
	}
	return nil
}

// OpError adds kind, offset and length of a failed operation to its error. It replaces the
// error number of the device by EIO, because programs and the code above would
// misunderstand it, such as ENODATA for a bad sector and ENOLINK for a lost path. Only a
// write without space keeps ENOSPC.
func OpError(device string, op *Op, err error) error {
	verb := "read"
	if op.Write {
		verb = "write"
	}
	return fmt.Errorf("block: %s %s offset %d length %d: %w", verb, device, op.Off, len(op.Buf),
		deviceError(err, op.Write))
}

// FlushError is [OpError] for a flush.
func FlushError(device string, err error) error {
	return fmt.Errorf("block: flush %s: %w", device, deviceError(err, true))
}

// deviceError makes err match syscall.EIO, unless the error does not come from the device:
// the request was wrong, or the device was shut off.
func deviceError(err error, write bool) error {
	var errno syscall.Errno
	switch {
	case errors.Is(err, ErrShut), errors.Is(err, errAlign), errors.Is(err, errRange), errors.Is(err, syscall.EIO):
		return err
	case write && errors.Is(err, syscall.ENOSPC):
		return err
	case errors.Is(err, syscall.EBADE):
		return fmt.Errorf("%w: %v: %w", syscall.EIO, err, reserve.ErrRefused)
	case errors.As(err, &errno):
		return fmt.Errorf("%w: %v", syscall.EIO, err)
	}
	return fmt.Errorf("%w: %w", syscall.EIO, err)
}

// firstError is the error of the first failed operation.
func firstError(ops []Op) error {
	for i := range ops {
		if ops[i].Err != nil {
			return ops[i].Err
		}
	}
	return nil
}
