// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"syscall"

	"scoutfs/cluster/messages"
	"scoutfs/format"
)

var errNotAsked = errors.New("server: a mount was not asked for the sizes of its devices")

// resize grows the volume once all other mounts have reported the new sizes. The mount that sends
// the request answers for itself, and for the mounts that cannot report. A mount that joins after
// the change finds the new sizes in the super block.
func (s *Server) resize(ctx context.Context, from format.Rid, r *format.NetResize) error {
	survey := messages.SizeSurvey{
		Want: *r,
		List: func() (messages.Mounts, error) {
			s.store.Lock()
			defer s.store.Unlock()
			return s.otherMountsLocked(from), nil
		},
		Ask:    func(rid format.Rid, answer openMapFunc) { s.passInfoRequest(messages.SizesRequest(rid), answer) },
		Trusts: func(format.Rid) bool { return true },
	}
	var seeing messages.Mounts
	for {
		err := s.volume.resize(ctx, r, func() bool { return maps.Equal(seeing, s.otherMountsLocked(from)) })
		if !errors.Is(err, errNotAsked) {
			return err
		}
		if seeing, err = survey.Run(ctx); err != nil {
			s.o.Log.Warn("refused to grow the volume: fix the cause, then try again", "err", err)
			return fmt.Errorf("server: resize: %v: %w", err, syscall.EINVAL)
		}
	}
}

func (s *Server) otherMountsLocked(rid format.Rid) messages.Mounts {
	mounts := maps.Clone(s.mounted)
	delete(mounts, rid)
	return mounts
}
