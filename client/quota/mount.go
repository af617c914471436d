// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package quota

import (
	"errors"
	"fmt"
	"syscall"

	"scoutfs/base/text"
	"scoutfs/client"
	"scoutfs/format"
)

// mount is the [Volume] of a real mount.
type mount struct{ *client.Mount }

// OfMount returns the volume of a mount.
func OfMount(m *client.Mount) Volume { return mount{m} }

func (m mount) AddQuotaRule(r format.QuotaRule) error { return m.Root().AddQuotaRule(r) }
func (m mount) DelQuotaRule(r format.QuotaRule) error { return m.Root().DelQuotaRule(r) }

func (m mount) Parents(ino format.Ino) (dirs []format.Ino, _ error) {
	for e, err := range m.Root().ReferringEntries(ino) {
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, e.DirIno)
	}
	return dirs, nil
}

// WithVolume calls fn with the tree of a directory, if its mount can have projects with limits.
func WithVolume(path string, fn func(*Tree) error) error {
	var dir syscall.Stat_t
	if err := syscall.Stat(path+"/.", &dir); err != nil {
		return fmt.Errorf("'%s': %w", path, err)
	}
	m, err := client.Open(path)
	if err != nil {
		return err
	}
	defer m.Close()
	var root syscall.Stat_t
	if err := syscall.Fstat(m.Root().Fd, &root); err != nil {
		return fmt.Errorf("'%s': %w", m.Dir(), err)
	}
	t := &Tree{Volume: mount{m}, Dir: format.Ino(dir.Ino)}
	switch _, err = m.ProjectUsage(0); {
	case m.AttrMask()&format.IocAttrProjectID == 0:
		err = refusal(syscall.EOPNOTSUPP,
			"projects need format version 2: unmount the volume and run `scoutfs change-format-version -V 2`")
	case errors.Is(err, syscall.EPERM):
		err = refusal(err, "run the command as root; df shows a limit to every user")
	case errors.Is(err, syscall.ENOTTY):
		err = refusal(err, "the daemon of this mount cannot count projects: run `scoutfs upgrade` for all mounts")
	case err != nil:
	case dir.Dev != root.Dev:
		err = refusal(syscall.EXDEV, "it is in another file system than "+m.Dir())
	}
	if err == nil {
		err = fn(t)
	}
	if err != nil {
		return fmt.Errorf("'%s': %w", path, err)
	}
	return nil
}

func refusal(class error, message string) error {
	return fmt.Errorf("%s: %w", message, text.Explained(class))
}
