// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package txn

import (
	"context"
	"fmt"
	"syscall"
)

// openReadOnly takes the place of the first transaction. The engine admits no operation and runs
// no background work, so there is never anything to commit.
func (e *Engine) openReadOnly(ctx context.Context) (*Engine, error) {
	last, err := e.o.Service.GetLastSeq(ctx)
	if err != nil {
		e.cancel()
		return nil, fmt.Errorf("txn: open: %w", err)
	}
	e.seq.Store(last + 1)
	e.admission.mu.Lock()
	defer e.admission.mu.Unlock()
	e.admission.failed = syscall.EROFS
	return e, nil
}
