// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package policy

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"
)

const oneRule = "\n[[rule]]\ncopies = [{ to = 'a' }]\n"

// secrets are addresses with credentials, and what is left of them.
var secrets = map[string]string{
	"s3://HIDDEN:HIDDEN@b/p":                                  "s3://b/p",
	"s3://HIDDEN@b":                                           "s3://b",
	"s3://HIDDEN:HID/DEN+?#@HIDDEN@b/p?region=r":              "s3://b/p?region=r",
	"s3://HIDDEN:123/HIDDEN@b":                                "s3://b",
	"s3://HIDDEN%3aHIDDEN%40b":                                "s3://b",
	"s3://b:HIDDEN":                                           "s3://b",
	"s3://b?endpoint=http://HIDDEN:HID&DEN@h:1&profile=a@b":   "s3://b?endpoint=http://h:1&profile=a@b",
	"s3://b?endpoint=https%3A%2F%2FHIDDEN%3AHIDDEN%40h":       "s3://b?endpoint=https://h",
	"s3://b?endpoint=http://HIDDEN%253AHIDDEN%2540h":          "s3://b?endpoint=http://h",
	"s3://b?%65ndpoint=http://HIDDEN:HIDDEN@h":                "s3://b?endpoint=http://h",
	"s3://b?Endpoint=HIDDEN:HIDDEN@h":                         "s3://b?Endpoint=h",
	"s3://b?endpoint=http://h?token=HIDDEN":                   "s3://b?endpoint=http://h",
	"s3://b?accessKeyId=HIDDEN&SECRET=HID&DEN&region=r":       "s3://b?region=r",
	"s3://b?region=r&aws_secret_access_key=HIDDEN&class=COLD": "s3://b?region=r&class=COLD",
	"s3://b?%70assword=HIDDEN":                                "s3://b",
}

func TestCredentials(t *testing.T) {
	for address, want := range secrets {
		for _, quoted := range []string{`"` + address + `"`, "'''\n" + address + "'''", `"\u0073` + address[1:] + `"`} {
			text := "[destinations]\na = " + quoted + " # was '" + address + "'" + oneRule
			if _, err := Parse([]byte(text)); !errors.Is(err, syscall.EINVAL) || strings.Contains(err.Error(), "HID") {
				t.Errorf("%s: %v", quoted, err)
			}
			p, err := Parse([]byte(Redacted(text)))
			if err != nil || p.Destinations["a"] != want || !strings.Contains(p.Text, "# was '"+want+"'\n") {
				t.Errorf("%s becomes %s: %v", quoted, Redacted(text), err)
			}
		}
		p, err := Parse([]byte("[destinations]\na = '/a'\n# b = \"" + address + `"` + oneRule))
		if err != nil || strings.Contains(p.Text, "HID") {
			t.Errorf("%s in a comment: %+v, %v", address, p, err)
		}
	}
	for _, address := range []string{
		"/a:b@c?key=1", "s3://keys/user@host/a%40b", "s3://b?profile=secret-key@x&endpoint=http%3A%2F%2F[::1]:9000",
		"s3://b?typo=1", "s3://b/a@b?endpoint=https://auth.example:443/",
	} {
		text := New([]string{address})
		if p, err := Parse([]byte(text)); err != nil || p.Text != text {
			t.Errorf("%s: %v, %s", address, err, Redacted(text))
		}
	}
}

// TestMisplacedCredentials: no error repeats an address, wherever it stands.
func TestMisplacedCredentials(t *testing.T) {
	const address = "s3://KEY:HIDDEN@b"
	for _, form := range []string{
		"b = %s", `b = "%s`, `"%s" = "/b"`, `"%[1]s" = "/b"` + "\n" + `"%[1]s" = "/b"`,
		`b = ["%s"]`, `b = " %s"`, `["%s"]`,
		"[objects]\nsize = '%s'", "[objects]\nwait = '%s'", "[objects]\n'%s' = 1", "[quota]\nby = ['%s']",
		"[[rule]]\ncopies = [{ to = '%s' }]", "[[rule]]\nno_archive = true\nuser = '%s'",
	} {
		_, err := load("[destinations]\na = '/a'\n" + fmt.Sprintf(form, address) + oneRule)
		if err == nil || strings.Contains(err.Error(), "HID") {
			t.Errorf("%s: %v", form, err)
		}
	}
}

// spellings all have the destinations a = /x and ba = /x.
var spellings = []string{
	"[destinations]\na = '/x'\nba = \"/x\"",
	"\ufeff  [ \"Destinations\" ] # a = '/x'\r\n'a'='''/x'''\r\n\"b\\u0061\" = \"\"\"\n\\u002fx\"\"\"",
	"destinations = { a = '/x', ba = '/x' }",
	"# top\ndestinations . a = '/x'\ndestinations.\"ba\" = '/x'",
	"[destinations]\nba = '/x'\n[DESTINATIONS]\na = '/x'",
	"[destinations]\nba = '/x'\na = 's3://KEY:HIDDEN@b'",
}

func TestWithAddresses(t *testing.T) {
	given := map[string]string{"a": "/$1 \"\\\a\n", "c": "s3://b?region=r"}
	want := map[string]string{"ba": "/x"}
	maps.Copy(want, given)
	for _, spelling := range spellings {
		text, err := WithAddresses(spelling+oneRule+"# stays", given)
		if err != nil {
			t.Fatal(spelling, err)
		}
		p, err := Parse([]byte(text))
		if err != nil || !maps.Equal(p.Destinations, want) || !strings.HasSuffix(text, "# stays") {
			t.Errorf("%s\nbecomes\n%s\n%v", spelling, text, err)
		}
	}
	for name, address := range map[string]string{
		"a": "relative", "b": "/\xff", "c": "s3://KEY:HIDDEN@b", "d = '/d'\ne": "/e",
	} {
		_, err := WithAddresses(spellings[0]+oneRule, map[string]string{name: address})
		if !errors.Is(err, syscall.EINVAL) || strings.Contains(err.Error(), "HID") {
			t.Errorf("%q = %q: %v", name, address, err)
		}
	}
}

func TestBounds(t *testing.T) {
	var unknown strings.Builder
	for i := range 6000 {
		fmt.Fprintf(&unknown, "k%d=1\n", i)
	}
	for text, want := range map[string]string{
		strings.Repeat("[", MaxSize+1):                                    "longer than",
		strings.Repeat("[", 1<<20):                                        "longer than",
		unknown.String():                                                  "line 1: there is no setting k0",
		"rule = " + strings.Repeat("[", 50_000):                           "nested",
		"\nrule = " + strings.Repeat("[", 100) + strings.Repeat("]", 100): "line 2: no setting is nested",
		"[destinations" + strings.Repeat(".a", 20_000) + "]":              "line 1: no setting is nested",
	} {
		var err error
		allocations := testing.AllocsPerRun(1, func() { _, err = Parse([]byte(text)) })
		if !errors.Is(err, syscall.EINVAL) || !strings.Contains(err.Error(), want) || allocations > 5000 {
			t.Errorf("%.30q: %.100v after %v allocations, want %s", text, err, allocations, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(New([]string{"/a", "s3://b/p?endpoint=http://h:1"}))
	for _, spelling := range spellings {
		f.Add(spelling + oneRule + "path = 'a/**/{b,[c-d]*}'\nname = '*.o'\n" +
			"min_size = '1k'\ncopy_within = '1d'" + oneRule)
	}
	for address := range secrets {
		f.Add("destinations.a = '" + address + "' # " + address + oneRule)
	}
	f.Fuzz(func(t *testing.T, text string) {
		Redacted(text)
		p, err := Parse([]byte(text))
		if err != nil {
			if !errors.Is(err, syscall.EINVAL) || strings.Contains(err.Error(), "\n") {
				t.Fatalf("the error is %q", err)
			}
			return
		}
		if again, err := Parse([]byte(p.Text)); err != nil || !maps.Equal(again.Destinations, p.Destinations) {
			t.Fatalf("the text that is stored reads as %+v, %v", again, err)
		}
		for _, finding := range p.Review("/mnt") {
			if strings.Contains(finding.Text, "\n") {
				t.Fatalf("a finding has several lines: %q", finding.Text)
			}
		}
		for _, r := range p.Rules {
			if top := r.Top(); len(top) > len(r.Path) {
				t.Fatalf("%q has the top %q", r.Path, top)
			}
		}
		_, err = WithAddresses(text, map[string]string{p.Names()[0]: "/new", "added": "/added"})
		if err != nil && len(text) < MaxSize/2 {
			t.Fatal(err)
		}
	})
}

func TestNameOfKMSKeyIsNoSecret(t *testing.T) {
	const text = `a = "s3://bucket?endpoint=https://host&sse=aws:kms&kms=arn:aws:kms:eu-west-1:1:key/2"`
	if got := Redacted(text); got != text {
		t.Error(got)
	}
}
