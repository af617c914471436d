// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"scoutfs/client"
	"scoutfs/format"
)

// The calls that only [env.Env.Projects] has.

func (v mount) Parents(ino format.Ino) (dirs []format.Ino, _ error) {
	err := v.Names(ino, func(n client.Name) bool { dirs = append(dirs, n.Dir); return true })
	return dirs, err
}

func (v mount) AddQuotaRule(rule format.QuotaRule) error {
	return v.call("AddQuotaRule", 0, "", func(r *request) error { return r.AddQuotaRule(r.c, rule) })
}

func (v mount) DelQuotaRule(rule format.QuotaRule) error {
	return v.call("DelQuotaRule", 0, "", func(r *request) error { return r.DeleteQuotaRule(r.c, rule) })
}

func (v mount) ProjectUsage(id uint64) (use format.ProjectUse, err error) {
	err = v.call("ProjectUsage", 0, "", func(r *request) (err error) {
		use, err = r.ProjectUsage(r.c, id)
		return err
	})
	return use, err
}

func (v mount) CountProject(dir format.Ino, id, pos uint64) (dirs []format.Ino, next uint64, changed int, err error) {
	err = v.call("CountProject", dir, "", func(r *request) (err error) {
		dirs, next, changed, err = r.CountProject(r.c, dir, id, pos, 256)
		return err
	})
	return dirs, next, changed, err
}

func (v mount) CountInode(ino format.Ino, id uint64) error {
	return v.call("CountInode", ino, "", func(r *request) error {
		_, _, _, err := r.CountProject(r.c, ino, id, 0, 1)
		return err
	})
}
