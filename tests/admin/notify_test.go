// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system

package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

func TestNotify(t *testing.T) {
	v := NewVolume(t).Mount()
	NewArchiver(v).Do(`
		cd ..; printf '#!/bin/sh\n{ echo "$1"; cat; } > "$0.out"\n' > tell; chmod 700 tell .
		says '^sent: Test: ScoutFS' scoutfs notify --test --program tell
		says '^Test: ScoutFS (WARNING|CRITICAL) on ' cat tell.out; says '^  run: ' cat tell.out
		printf '#!/bin/sh\necho no route; exit 1\n' > tell
		refuses 'no route' scoutfs notify --test --program tell`)
}

// The recipe of the guide posts the message as JSON, and fails if the server refuses it.
func TestNotifyWebhookRecipe(t *testing.T) {
	texts := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var post struct{ Text string }
		if r.URL.Path != "/hooks/KEY" || json.NewDecoder(r.Body).Decode(&post) != nil {
			http.Error(w, "no such hook", http.StatusNotFound)
			return
		}
		texts <- post.Text
	}))
	defer server.Close()
	t.Setenv("no_proxy", "*")
	NewArchiver(NewVolume(t).Mount()).Do(fmt.Sprintf(`
		cd ..; cat > tell <<'END'
%s
END
		chmod 700 tell .
		says '^sent: Test: ScoutFS' scoutfs notify --test --program tell
		sed -i s/KEY/OTHER/ tell; refuses 'error: 404' scoutfs notify --test --program tell`,
		webhookRecipe(t, server.URL)))
	if text := <-texts; !strings.HasPrefix(text, "Test: ScoutFS") || !strings.Contains(text, "\n  run: ") {
		t.Errorf("the server has got %q", text)
	}
}

// webhookRecipe returns the script of the guide, for another server.
func webhookRecipe(t *testing.T, url string) string {
	const example = "https://chat.example.com"
	page, err := os.ReadFile("../doc/guide/monitoring.md")
	NoError(t, "read the guide", err)
	for paragraph := range strings.SplitSeq(string(page), "\n\n") {
		if strings.Contains(paragraph, example) {
			return strings.Replace(strings.TrimSpace(paragraph), example, url, 1)
		}
	}
	t.Fatal("the guide has no recipe for a webhook")
	return ""
}
