// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package devices

import (
	"context"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"

	"scoutfs/block"
	"scoutfs/block/reserve"
	"scoutfs/client/rundir"
	"scoutfs/format"
	"scoutfs/offline/mkfs"
)

// openDisk opens the reservations of a device. Tests replace it.
var openDisk = reserve.Open

// admit lets this host write to a device if that is reserved. The caller has exclusive use of the
// device. The lock shows that the last I/O of a killed mount has ended too.
func admit(dev *block.File) error {
	disk := openDisk(dev.Name(), dev.Name())
	defer disk.Close()
	if s, _ := disk.State(); !s.IsReserved() { // if the disk does not tell, a write says what is wrong
		return nil
	}
	if err := block.LockSoon(dev.LockWhole); err != nil {
		return err
	}
	if err := reserve.Admit(disk); err != nil {
		return fmt.Errorf("'%s' is reserved, and this host cannot register (check its paths): %w",
			dev.Name(), err)
	}
	return nil
}

// ForWriting prepares the devices from [OpenUnused] for a repair: it takes exclusive use of them,
// and registers if they are reserved.
func ForWriting(devs ...*block.File) (release func(), err error) {
	var frees []func() error
	release = func() {
		for _, free := range frees {
			_ = free() // nothing was written through it
		}
	}
	for _, d := range devs {
		free, err := Exclusive(d.Name())
		if err == nil {
			frees, err = append(frees, free), admit(d)
		}
		if err != nil {
			release()
			return nil, err
		}
	}
	return release, nil
}

// Reservation is a run of the command reserve.
type Reservation struct {
	RunDir     rundir.Dir
	Meta, Data string
	Out        io.Writer
	Warnings   io.Writer
}

// withDisks calls fn if both devices can be reserved.
func (r Reservation) withDisks(fn func(disks reserve.Pair, reserved bool) error) error {
	if err := differ(r.Meta, r.Data); err != nil {
		return err
	}
	disks := reserve.Pair{openDisk(r.Meta, r.Meta), openDisk(r.Data, r.Data)}
	defer disks.Close()
	_, reserved, err := disks.Describe()
	if err != nil {
		return err
	}
	return fn(disks, reserved)
}

// whileAlone calls fn while no mount of this host can use the devices. With a proof by the volume,
// they must be those of one volume that no host has mounted.
func (r Reservation) whileAlone(proof mkfs.Proof, fn func(devs []*block.File) error) error {
	return withAlone(r.RunDir, func(devs []*block.File) error {
		for _, d := range devs {
			if err := block.LockSoon(d.LockWhole); err != nil {
				return err
			}
		}
		if proof == mkfs.ByVolume {
			if _, _, err := block.ReadSupers(devs[0], devs[1]); err != nil {
				return err
			}
		}
		if err := proof.Check(devs[0]); err != nil {
			return err
		}
		return fn(devs)
	}, r.Meta, r.Data)
}

func (r Reservation) print(disks reserve.Pair) error {
	text, reserved, err := disks.Describe()
	if err == nil {
		_, err = io.WriteString(r.Out, text)
	}
	if reserved {
		r.warnOfMultipath(disks)
	}
	return err
}

func (r Reservation) warnOfMultipath(disks reserve.Pair) {
	if warning := disks.CheckMultipath(); warning != "" {
		fmt.Fprintln(r.Warnings, "warning:", warning)
	}
}

// CheckMultipath is [reserve.Pair.CheckMultipath] for devices that are reserved or may be.
func CheckMultipath(meta, data string) (warning string) {
	disks := reserve.Pair{openDisk(meta, meta), openDisk(data, data)}
	defer disks.Close()
	_, reserved, err := disks.Describe()
	isUnknown := err != nil && !errors.Is(err, reserve.ErrUnsupported)
	if !reserved && !isUnknown {
		return ""
	}
	return disks.CheckMultipath()
}

// Enable reserves the devices of an unmounted volume, and prints their keys. If they are reserved
// already it changes nothing, and the volume may be mounted.
func (r Reservation) Enable() error {
	return r.withDisks(func(disks reserve.Pair, reserved bool) error {
		if reserved {
			return r.print(disks)
		}
		return r.whileAlone(mkfs.ByVolume, func(devs []*block.File) error {
			if err := disks.Enable(); err != nil {
				return err
			}
			if err := mkfs.CheckUnused(devs[0], nil); err != nil {
				return fmt.Errorf("the devices are reserved, but a mount that has just started cannot write: %w", err)
			}
			return r.print(disks)
		})
	})
}

// Clear removes the reservations. With force the volume may be damaged, or in use on other hosts.
func (r Reservation) Clear(force bool) error {
	proof := mkfs.ByVolume
	if force {
		proof = mkfs.ByCaller
	}
	return r.withDisks(func(disks reserve.Pair, _ bool) error {
		return r.whileAlone(proof, func([]*block.File) error {
			if err := disks.Disable(); err != nil {
				return err
			}
			return r.print(disks)
		})
	})
}

// unusedOff is a block that holds nothing on either device.
const unusedOff = format.SmallSize

// Test is [reserve.Pair.Test] on the devices of an unmounted volume.
func (r Reservation) Test(ctx context.Context) error {
	return r.withDisks(func(disks reserve.Pair, _ bool) error {
		return r.whileAlone(mkfs.ByVolume, func(devs []*block.File) error {
			r.warnOfMultipath(disks)
			buf := block.AlignedBuf(format.SmallSize)
			defer block.FreeBuf(buf)
			rewrite := func(disk int) error {
				if err := block.ReadAt(devs[disk], buf, unusedOff); err != nil {
					return fmt.Errorf("%v: %w", err, unix.EIO) // a refused read is no proof
				}
				return block.WriteAt(devs[disk], buf, unusedOff)
			}
			err := disks.Test(ctx, rewrite, func(line string) { fmt.Fprintln(r.Out, line) })
			if errors.Is(err, context.DeadlineExceeded) {
				return fmt.Errorf("%w (run the command on two hosts at once, or raise --timeout)", err)
			}
			return err
		})
	})
}
