// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package layout

import (
	"encoding/json"

	fastjson "github.com/goccy/go-json"
)

// DecodeLine is a faster [json.Unmarshal] for the lines of indexes and dumps.
func DecodeLine(line []byte, v any) error {
	if len(line) > 1<<20 { // the fast decoder would keep a copy
		return json.Unmarshal(line, v)
	}
	return fastjson.Unmarshal(line, v)
}
