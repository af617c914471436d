// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package container

import (
	fastjson "github.com/goccy/go-json"
)

// DecodeLine is a faster json.Unmarshal for the lines of indexes and dumps.
func DecodeLine(line []byte, v any) error { return fastjson.Unmarshal(line, v) }
