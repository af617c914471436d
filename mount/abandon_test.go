// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package mount_test

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"scoutfs/block"
	"scoutfs/mount"
	"scoutfs/tests/rig/testenv"
)

// hungDevice is a device that does not answer while hang is locked.
type hungDevice struct {
	mount.Device
	hang  *sync.RWMutex
	waits *atomic.Int64 // requests
}

func (d hungDevice) wait() {
	d.waits.Add(1)
	d.hang.RLock()
	defer d.hang.RUnlock()
	d.waits.Add(-1)
}

func (d hungDevice) Do(ops []block.Op) error {
	d.wait()
	return d.Device.Do(ops)
}

func (d hungDevice) Flush() error {
	d.wait()
	return d.Device.Flush()
}

// Close waits for pending requests, like that of a real device.
func (d hungDevice) Close() error {
	d.wait()
	return d.Device.Close()
}

// TestMountOnHungDevice: a mount whose device never answers fails, names the device, and leaves
// nothing behind once the device answers.
func TestMountOnHungDevice(t *testing.T) {
	testenv.Slow(t)
	v := newVol(t, 1)
	for _, name := range []string{v.meta, v.data} {
		var hang sync.RWMutex
		hang.Lock()
		o := v.options(0)
		o.Host.Open = func(path string, o block.OpenOptions) (mount.Device, error) {
			f, err := block.Open(path, o)
			if err != nil || path != name {
				return f, err
			}
			return hungDevice{f, &hang, new(atomic.Int64)}, nil
		}
		restore := mount.SetDeviceWait(time.Second)
		_, err := v.tryOpen(o)
		restore() // the next mount may take as long as a busy disk needs
		var refused *block.DeviceError
		if !errors.Is(err, syscall.ETIMEDOUT) || !errors.As(err, &refused) ||
			!strings.Contains(err.Error(), name+" does not answer") {
			t.Errorf("mount on a device that hangs: %v", err)
		}
		hang.Unlock()
		v.close(v.open(v.options(0)))
	}
	v.check()
}

// TestAbortOnHungDevice: a forced unmount returns although a device does not answer. Its death is
// proven only when the device has answered.
func TestAbortOnHungDevice(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	v := newVol(t, 1)
	var hang sync.RWMutex
	var waits atomic.Int64
	o := v.options(0)
	o.Host.Open = func(path string, o block.OpenOptions) (mount.Device, error) {
		f, err := block.Open(path, o)
		return hungDevice{f, &hang, &waits}, err
	}
	m := v.open(o)
	mkfile(t, m, "lost")
	hang.Lock()
	go m.Volume().Fsync(&root, 1)
	for waits.Load() == 0 {
		time.Sleep(time.Millisecond)
	}
	m.Abort()
	select {
	case <-m.Done():
		t.Error("down while a device has not answered")
	default:
	}
	hang.Unlock()
	<-m.Done()
	v.close(v.open(v.options(0)))
	v.check()
}
