// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package recall

import (
	"fmt"

	"golang.org/x/sys/unix"

	"scoutfs/archive/env"
	"scoutfs/archive/inode"
	"scoutfs/archive/state"
)

// Cancel ends a bulk recall, or each if request is "all". Files that are back stay.
func Cancel(e *env.Env, q *state.Queue, inodes *inode.Table, request string) (env.Report, error) {
	r, err := removeJobs(e, q, inodes, func(group string) bool { return request == "all" || request == group })
	if err != nil {
		return r, err
	}
	if r.Objects == 0 && request != "all" {
		return r, fmt.Errorf("there is no request %s, 'scoutfs archive status' lists them: %w", request, unix.ENOENT)
	}
	return r, e.Volume.Commit()
}

// CancelOf is [Cancel] for the requests of one user. That of another user counts as missing.
func CancelOf(e *env.Env, q *state.Queue, inodes *inode.Table, uid uint32, request string) (env.Report, error) {
	r, err := removeJobs(e, q, inodes, func(group string) bool {
		return IsRequestOf(uid, group) && (request == "all" || request == group)
	})
	if err != nil {
		return r, err
	}
	if r.Objects == 0 && request != "all" {
		return r, fmt.Errorf("you have no request %.100s, 'all' cancels each of yours: %w", request, unix.ENOENT)
	}
	return r, e.Volume.Commit()
}

// removeJobs removes and counts the recall jobs of some requests.
func removeJobs(e *env.Env, q *state.Queue, inodes *inode.Table, wanted func(request string) bool) (env.Report, error) {
	r := env.Report{Time: e.Now()}
	for idle := 0; idle < 2; { // one look may miss a job that moves
		jobs, err := q.All(state.RecallJob)
		if err != nil {
			return r, err
		}
		idle++
		for _, j := range jobs {
			if !wanted(j.Group) {
				continue
			}
			isRemoved, err := removeJob(q, inodes, j)
			if err != nil {
				return r, err
			}
			if idle = 0; isRemoved {
				r.Files, r.Objects = r.Files+j.Files, r.Objects+j.Length()
			}
		}
	}
	return r, nil
}

// removeJob also takes back the requests of a gateway, which would otherwise wait for ever. It does
// so before the job goes, in case of a crash, and afterwards, for a request that has relied on the
// job meanwhile.
func removeJob(q *state.Queue, inodes *inode.Table, j *state.Job) (isRemoved bool, _ error) {
	if j.Group != state.GatewayGroup {
		return q.TryRemove(j)
	}
	inos, err := q.Inodes(j)
	if err != nil {
		return false, env.IgnoreGone(err)
	}
	dropRequests := func() error {
		for _, ino := range inos {
			if err := inodes.DropRequest(ino); err != nil {
				return err
			}
		}
		return nil
	}
	if err := dropRequests(); err != nil {
		return false, err
	}
	if isRemoved, err = q.TryRemove(j); !isRemoved {
		return false, err
	}
	return true, dropRequests()
}
