// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package scsi

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const sysfs = "/sys/class/scsi_generic/"

// Found is a drive or changer of this host.
type Found struct {
	Kind   string `json:"kind"`
	Serial string `json:"serial"`
	Model  string `json:"model"`
	Name   string `json:"device"`
}

// Find lists the drives and changers from what Linux knows, so it disturbs no other software.
func Find() (list []Found) {
	entries, _ := os.ReadDir(sysfs) // missing without the module sg
	for _, e := range entries {
		read := func(name string) []byte {
			b, _ := os.ReadFile(sysfs + e.Name() + "/device/" + name)
			return bytes.TrimSuffix(b, []byte("\n"))
		}
		kind := map[string]string{"1": "drive", "8": "changer"}[string(read("type"))]
		if page := read("vpd_pg80"); kind != "" && len(page) > 4 {
			list = append(list, Found{kind, trim(page[4:]), trim(read("vendor")) + " " + trim(read("model")), e.Name()})
		}
	}
	return list
}

// generic is a device of the driver sg.
type generic struct {
	file *os.File
	// st is the same drive by the driver st, or nil. That driver allows one open file, so holding
	// it keeps mt and tar from moving the tape during a write.
	st *os.File
}

// Open opens the device with a serial number for this process alone.
func Open(serial string) (Device, error) {
	err := fmt.Errorf("this host has no device %s: load the module sg, and see 'scoutfs tape devices'", serial)
	for _, f := range Find() { // a device may have several paths
		if f.Serial == serial {
			g := new(generic)
			if err = g.open(f); err == nil {
				return g, nil
			}
			g.Close()
		}
	}
	return nil, err
}

func (g *generic) open(f Found) (err error) {
	if g.file, err = os.OpenFile("/dev/"+f.Name, os.O_RDWR|os.O_EXCL|unix.O_NONBLOCK, 0); err != nil {
		return err
	}
	if names, _ := filepath.Glob(sysfs + f.Name + "/device/scsi_tape/nst*[0-9]"); len(names) > 0 {
		if g.st, err = os.OpenFile("/dev/"+filepath.Base(names[0]), os.O_RDONLY|unix.O_NONBLOCK, 0); err != nil {
			return err
		}
	}
	serial, err := Serial(g)
	if err == nil && serial != f.Serial {
		return fmt.Errorf("/dev/%s is now %s instead of %s: rescan the SCSI bus", f.Name, serial, f.Serial)
	}
	return err
}

func (g *generic) Close() error {
	if g.st != nil {
		g.st.Close()
	}
	return g.file.Close()
}
