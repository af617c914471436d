// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package objects

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestMain keeps this host's settings for S3 away from the tests, and lets them fail sooner.
func TestMain(m *testing.M) {
	for _, e := range os.Environ() {
		if strings.HasPrefix(e, "AWS_") {
			name, _, _ := strings.Cut(e, "=")
			os.Unsetenv(name)
		}
	}
	os.Setenv("HOME", filepath.Join(os.TempDir(), "no-such-home"))
	os.Setenv("AWS_ACCESS_KEY_ID", "objects-test")
	os.Setenv("AWS_SECRET_ACCESS_KEY", "objects-test-secret")
	maxBackoff, partSize = 10*time.Millisecond, largeSize/2
	os.Exit(m.Run())
}

func TestFakeS3(t *testing.T) {
	testStore(t, func(t *testing.T) Store { return newFakeS3(t).open(t, "") })
}

// TestNoMetadataService: the module that asks a cloud's metadata address for credentials is not part of the program.
func TestNoMetadataService(t *testing.T) {
	mod, err := os.ReadFile("../../go.mod")
	if err != nil || !strings.Contains(string(mod), "aws-sdk-go-v2") || strings.Contains(string(mod), "imds") {
		t.Errorf("go.mod has an imds module, or none of AWS: %v", err)
	}
}
