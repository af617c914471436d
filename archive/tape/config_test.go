// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package tape

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestConfigIsReadLikeThePolicy(t *testing.T) {
	dir := t.TempDir()
	for line, want := range map[string]string{
		`verify_every = "6 months"`: "",
		`spool_size = "1,5G"`:       "line 3: '1,5G' has a comma",
		`spool_size = 1G`:           "line 3: ",
		`min_blank = "2"`:           "line 3: the value must be a whole number",
		`drive = "D2"`:              "line 3: there is no setting drive",
	} {
		content := "\ufeffdrives = ['D1']\r\nspool = '" + dir + "'\r\n" + line + "\r\n"
		if err := os.WriteFile(dir+"/tape.toml", []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := ReadConfig(dir + "/tape.toml")
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

func TestUnclearValueStaysOnlyIfInForce(t *testing.T) {
	simulate(t, shape{drives: 1, cartridges: 1}, func(r *rig) {
		spool := r.config.Spool
		start := func(every string) (unclear []string, _ error) {
			content := fmt.Sprintf("drives = [%q]\nspool = %q\nverify_every = %q\n", r.config.Drives[0], spool, every)
			path := r.t.TempDir() + "/tape.toml"
			r.must(os.WriteFile(path, []byte(content), 0o600))
			c, err := ReadConfig(path)
			r.must(err)
			s, err := Start(c, r.open, r.log)
			if err != nil {
				return nil, err
			}
			return s.Status().Unclear, s.Close()
		}
		const refusal = "tape.toml: line 3: verify_every: '6m' can mean minutes or months"
		r.must(r.Close())
		defer r.start()
		r.refuses(refusal, second(start("6m")))

		r.must(os.Remove(spool + "/" + inForceFile)) // the spool is like that of release 0.7
		for range 2 {
			unclear, err := start("6m")
			r.must(err)
			r.equal("the unclear values", len(unclear), 1)
		}
		r.refuses("'3m' can mean", second(start("3m")))
		unclear, err := start("180d")
		r.must(err)
		r.equal("the unclear values", len(unclear), 0)
		r.refuses(refusal, second(start("6m")))

		r.must(errors.Join(os.RemoveAll(spool), os.Mkdir(spool, 0o700)))
		for range 2 {
			r.refuses(refusal, second(start("6m")))
		}
	})
}
