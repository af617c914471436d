// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"scoutfs/archive/policy"
	"scoutfs/archive/tape/scsi"
	"scoutfs/base/text"
	"scoutfs/host/hostdir"
)

// Config is the file /etc/scoutfs/tape.toml.
type Config struct {
	Changer   string
	Drives    []string
	Spool     string
	SpoolSize policy.Size `toml:"spool_size"`
	MinBlank  int         `toml:"min_blank"`
	Metrics   string
	Virtual   netip.AddrPort // where tgtd has the devices, for a trial

	WriteDrives int `toml:"write_drives"` // for each pool; 0 is 1
	Wait        policy.Duration
	VerifyEvery policy.Duration `toml:"verify_every"` // 0 is never

	path    string
	saved   []byte // the contents of the file
	unclear policy.UnclearValues
}

// Besides objects, the spool has these files.
const (
	catalogFile = "catalog"
	inForceFile = "config-in-force" // the configuration with which the server has last started
)

// ReadConfig reads and checks a configuration.
func ReadConfig(path string) (Config, error) {
	c := Config{Spool: "/var/lib/scoutfs-tape", SpoolSize: policy.Size{Bytes: 512 << 30}, MinBlank: 2,
		WriteDrives: 1, Wait: policy.Duration{Duration: 4 * time.Hour},
		VerifyEvery: policy.Duration{Duration: 365 * 24 * time.Hour}}
	b, err := text.ReadFile(path, text.MaxConfig)
	if err != nil {
		return c, err
	}
	c.path, c.saved = path, b
	c.unclear, err = policy.DecodeSettings(b, &c)
	if err == nil {
		err = c.check()
	}
	if err != nil {
		return c, fmt.Errorf("%s: %w: see 'scoutfs tape serve --help'", path, err)
	}
	return c, nil
}

// putInForce refuses a value with two readings, unless the server has already run with it.
func (c Config) putInForce(log *slog.Logger) error {
	path := filepath.Join(c.Spool, inForceFile)
	last, readErr := os.ReadFile(path)
	if readErr == nil && bytes.Equal(last, c.saved) {
		return nil
	}
	_, catalogErr := os.Stat(filepath.Join(c.Spool, catalogFile))
	if readErr != nil && catalogErr == nil { // the server has run, and it is not known with what
		last = c.saved
	}
	inForce, _ := policy.DecodeSettings(last, new(Config)) // a damaged copy has no values
	if err := c.unclear.RefuseNew(inForce); err != nil {
		return fmt.Errorf("%s: %w", c.path, err)
	}
	if err := hostdir.WriteDurable(path, c.saved, 0o600); err != nil { // a full disk must not stop the server
		log.Warn("cannot keep a copy of the configuration in the spool", "err", err)
	}
	return nil
}

func (c Config) check() error {
	serials := slices.Sorted(slices.Values(slices.Concat(c.Drives, []string{c.Changer})))
	switch info, err := os.Stat(c.Spool); {
	case len(c.Drives) == 0 || slices.Contains(c.Drives, ""):
		return errors.New("drives lacks a serial number")
	case len(slices.Compact(serials)) != len(c.Drives)+1:
		return errors.New("a serial number is given twice")
	case c.Changer == "" && len(c.Drives) > 1:
		return errors.New("several drives need a changer")
	case c.Virtual.IsValid() && !c.Virtual.Addr().IsLoopback():
		return errors.New("virtual is no loopback address")
	case c.WriteDrives < 1 || c.WriteDrives > len(c.Drives):
		return errors.New("write_drives is not between 1 and the number of drives")
	case c.Wait.Duration > 12*time.Hour:
		return errors.New("wait is more than 12h")
	case c.SpoolSize.Bytes < 64<<20:
		return errors.New("spool_size is less than 64M")
	case err != nil || !info.IsDir():
		return fmt.Errorf("the spool %s is no directory", c.Spool)
	}
	return nil
}

// Open opens a device of the library by its serial number.
func (c Config) Open(serial string) (scsi.Device, error) {
	if c.Virtual.IsValid() {
		return scsi.Virtual(c.Virtual.String())(serial)
	}
	return scsi.Open(serial)
}
