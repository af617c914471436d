// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bugreport

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/sys/unix"

	"scoutfs/base/text"
)

// hidden stands for what a filter has left out.
const hidden = "[...]"

// filter hides secrets and the names of users' files, and keeps the rest. It knows them by their
// place in a text, and by their value once it has met them in such a place.
type filter struct {
	keepsNames bool
	mounts     []string // all names below these directories belong to users
	devices    []string
	secrets    values
	names      values
}

// values are texts that are hidden wherever they begin or end a word.
type values struct {
	byStart map[string][]string // keyed by their first minValue bytes, the longest first
}

// minValue is the length of the shortest value. Shorter ones would match numbers and plain words.
const minValue = 4

func (v *values) add(value string) {
	if v.byStart == nil {
		v.byStart = make(map[string][]string)
	}
	if len(value) < minValue {
		return
	}
	list := v.byStart[value[:minValue]]
	if i, found := slices.BinarySearchFunc(list, value, func(a, b string) int {
		return cmp.Or(len(b)-len(a), strings.Compare(a, b))
	}); !found {
		v.byStart[value[:minValue]] = slices.Insert(list, i, value)
	}
}

func (v *values) hide(s string) string {
	isWord := func(i int) bool {
		return i >= 0 && i < len(s) && (unicode.IsLetter(rune(s[i])) || unicode.IsDigit(rune(s[i])))
	}
	for i := 0; i+minValue <= len(s); i++ {
		for _, value := range v.byStart[s[i:i+minValue]] {
			if end := i + len(value); strings.HasPrefix(s[i:], value) && !(isWord(i-1) && isWord(end)) {
				s = s[:i] + hidden + s[end:]
				break
			}
		}
	}
	return s
}

// text filters a message or an error.
func (f *filter) text(s string) string {
	if inner, err := strconv.Unquote(s); err == nil && strings.Contains(inner, ": ") && inner[0] != '/' {
		s = inner // a finding has quoted an error
	}
	return f.hideNames(f.hideSecrets(s))
}

var (
	nameFields   = []string{"path", "name", "file", "after_file", "kept"}
	fieldPattern = regexp.MustCompile(`(\w+)=("(?:[^"\\]|\\.)*"|\S*)`)
)

type field struct{ name, value string }

func fieldsOf(line string) (fields []field) {
	for _, pair := range fieldPattern.FindAllStringSubmatch(line, -1) {
		value, err := strconv.Unquote(pair[2])
		if err != nil {
			value = pair[2]
		}
		fields = append(fields, field{pair[1], value})
	}
	return fields
}

// addNames adds the names of files among some fields to a set.
func (f *filter) addNames(to *values, fields []field) {
	for _, x := range fields {
		if !f.keepsNames && slices.Contains(nameFields, x.name) && f.isUsers(x.value) {
			to.add(x.value)
			to.add(filepath.Base(x.value))
		}
	}
}

// learn notes the secrets and names of a log. It is called for all logs before any is filtered.
func (f *filter) learn(log string) {
	for line := range strings.Lines(log) {
		if line = line[len(lineHead.FindString(line)):]; ownLine.MatchString(line) {
			f.addNames(&f.names, fieldsOf(line))
		}
		f.learnSecrets(line)
	}
}

// fields filters a line of one of our daemons. Its error may repeat the name of its file.
func (f *filter) fields(line string) string {
	fields := fieldsOf(line)
	var names values
	f.addNames(&names, fields)
	var out []string
	for _, x := range fields {
		switch {
		case x.name == "level":
		case x.name == "xattr", x.name == "key", secretField.MatchString(x.name):
			x.value = hidden
		case x.name == "agent": // its arguments may have a password in any place
			x.value, _, _ = strings.Cut(strings.Trim(x.value, "[]"), " ")
		case slices.Contains(nameFields, x.name) && !f.keepsNames:
			x.value = hidden
		case x.name == "msg":
			x.value = f.text(x.value)
		default:
			start, errno := cutErrno(x.value) // a file may be called "file"
			x.value = f.text(names.hide(start)) + errno
		}
		if quoted := strconv.Quote(x.value); x.value == "" || strings.ContainsAny(quoted, ` =\`) {
			x.value = quoted
		}
		out = append(out, x.name+"="+x.value)
	}
	return strings.Join(out, " ")
}

// cutErrno separates the text of an error number from the end of an error.
func cutErrno(s string) (start, errno string) {
	if i := strings.LastIndex(s, ": "); i >= 0 {
		for nr := range unix.EHWPOISON {
			if s[i+2:] == nr.Error() {
				return s[:i], s[i:]
			}
		}
	}
	return s, ""
}

var (
	// A shell that traces a script prints all arguments and variables.
	shellTrace = regexp.MustCompile(`^(\++ [^ =]*[ =]).*`)
	// lineHead is the time, and in the journal also the process.
	lineHead = regexp.MustCompile(`^(\d{4}-[\d:.TZ+-]+ \S+ scoutfs[a-z-]*\[\d+\]: )?(time=[\d:.TZ+-]+ )?`)
	ownLine  = regexp.MustCompile(`^level=(DEBUG|INFO|WARN|ERROR) msg=`)
	// A command that a timer runs prints sentences, in which a name has no certain end.
	sentence  = regexp.MustCompile(`^(error|warning|note|\d+ failures?, the first): `)
	goroutine = regexp.MustCompile(`^goroutine \d+ [\w= ]*\[[\w ,.()]+\]:$`)
	// A frame loses its arguments, which can be the bytes of a key.
	frame = regexp.MustCompile(`^([\w./*()\[\]-]+)\((?:0x[0-9a-f]+|[{}?,._ ])*\)$|` +
		`^(\s+\S+\.(?:go|s):\d+)(?: \S*0x[0-9a-f]+)*$|^(created by \S+ in goroutine \d+)$`)
)

// log filters the lines of a log, among them the traces of crashes and the output of fence agents.
func (f *filter) log(log string) string {
	var b strings.Builder
	inTrace := false
	for line := range strings.Lines(log) {
		head := lineHead.FindString(line)
		line = strings.TrimSuffix(line[len(head):], "\n")
		if strings.HasPrefix(line, `output="`) { // a log file has the lines of other programs in this form
			line = text.SafeLine(fieldsOf(line)[0].value)
		}
		switch {
		case ownLine.MatchString(line):
			line = f.fields(line)
		case sentence.MatchString(line) && !f.keepsNames:
			_, errno := cutErrno(line)
			line = sentence.FindString(line) + hidden + errno
		case goroutine.MatchString(line):
			inTrace = true
		case inTrace && frame.MatchString(line):
			line = frame.ReplaceAllString(line, "$1$2$3")
		default:
			line = f.text(f.names.hide(shellTrace.ReplaceAllString(line, "${1}"+hidden)))
		}
		b.WriteString(head + line + "\n")
	}
	return b.String()
}
