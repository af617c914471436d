// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package bugreport

import (
	"bytes"
	"debug/elf"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// hidden stands for what a filter has left out.
const hidden = "[...]"

// filter lets only text through that is known to be harmless. A list of what to hide would fail,
// since errors quote paths, URLs, policies and the output of other programs.
type filter struct {
	constants []byte          // the strings of this program
	known     map[string]bool // whether a phrase is one of them
	mounts    []string        // the names of files below these directories are wanted
}

func newFilter() *filter {
	f := &filter{known: map[string]bool{"": true}}
	if program, err := elf.Open("/proc/self/exe"); err == nil {
		defer program.Close()
		if s := program.Section(".rodata"); s != nil {
			f.constants, _ = s.Data() // without the constants all phrases are hidden
		}
	}
	for errno := range syscall.Errno(134) {
		f.known[errno.Error()] = true
	}
	return f
}

func (f *filter) isConstant(phrase string) bool {
	if _, ok := f.known[phrase]; !ok {
		f.known[phrase] = bytes.Contains(f.constants, []byte(phrase))
	}
	return f.known[phrase]
}

var phrasePattern = regexp.MustCompile(`(?s)(.*?)(: |; |$)`)

// text keeps the phrases that this program has itself. Short ones could be names by chance.
func (f *filter) text(s string) string {
	var b strings.Builder
	for _, m := range phrasePattern.FindAllStringSubmatch(s, -1) {
		phrase := m[1]
		if !f.known[phrase] && (strings.Count(phrase, " ") < 2 || !f.isConstant(phrase)) {
			phrase = hidden + f.pathIn(phrase)
		}
		b.WriteString(phrase + m[2])
	}
	return b.String()
}

// pathIn returns a wanted name, up to the closing quote or the next space.
func (f *filter) pathIn(phrase string) string {
	for _, dir := range f.mounts {
		pattern, err := regexp.Compile(fmt.Sprintf(`"%[1]s/[^"]*"|'%[1]s/[^']*'|(^| )%[1]s/\S*`, regexp.QuoteMeta(dir)))
		if err == nil && pattern.MatchString(phrase) {
			return " " + strings.TrimSpace(pattern.FindString(phrase))
		}
	}
	return ""
}

// The fields of log lines that have only numbers, ids, addresses or words of this program, and
// those that name files.
var (
	plainFields = strings.Fields(`level added addr address attempt block bytes cache_size_mb cartridge copies daemon_pid
		delay destination direct drive dump errors event excess_bytes failed fence_rid files host id ino inodes ip
		leaks len length limit_mb lines locks mode mount mounts new next nr objects offset old pause paused pid
		reason recovering rid role secs seq server since size slot state term took version waited warnings`)
	nameFields = []string{"path", "name", "file", "after_file", "dir"}

	plainValue   = regexp.MustCompile(`^[\wµ.:~+\[\]-]*$`)
	fieldPattern = regexp.MustCompile(`(\w+)=("(?:[^"\\]|\\.)*"|\S*)`)
)

func (f *filter) field(pair []string) string {
	name := pair[1]
	value, err := strconv.Unquote(pair[2])
	if err != nil {
		value = pair[2]
	}
	switch {
	case slices.Contains([]string{"msg", "io", "setting"}, name) && f.isConstant(value),
		name == "device" && strings.HasPrefix(value, "/dev/"),
		slices.Contains(plainFields, name) && plainValue.MatchString(value),
		slices.Contains(nameFields, name) && f.mounts != nil && !strings.Contains(value, "://"):
		return pair[0]
	case name == "daemon":
		return name + "=" + daemonName.FindString(value)
	case slices.Contains(nameFields, name), name == "xattr":
		return name + "=" + hidden
	}
	return name + "=" + strconv.Quote(f.text(value))
}

var (
	daemonName = regexp.MustCompile(`^(mount|archive|fenced|tape)`)
	// lineHead is the time, and in the journal also the process.
	lineHead  = regexp.MustCompile(`^(\d{4}-[\d:.TZ+-]+ \S+ scoutfs[a-z-]*\[\d+\]: )?(time=[\d:.TZ+-]+ )?`)
	ownLine   = regexp.MustCompile(`^level=(DEBUG|INFO|WARN|ERROR) msg=`)
	goroutine = regexp.MustCompile(`^goroutine \d+ [\w= ]*\[[\w ,.()]+\]:$`)
	// A frame loses its arguments, which can be the bytes of a key.
	frame = regexp.MustCompile(`^([\w./*()\[\]-]+)\((?:0x[0-9a-f]+|[{}?,._ ])*\)$|` +
		`^(\s+\S+\.(?:go|s):\d+)(?: \S*0x[0-9a-f]+)*$|^(created by \S+ in goroutine \d+)$`)
)

// log filters the lines of a log, among them the traces of crashes.
func (f *filter) log(log string) string {
	var b strings.Builder
	inTrace := false
	for line := range strings.Lines(log) {
		head := lineHead.FindString(line)
		line = strings.TrimSuffix(line[len(head):], "\n")
		switch {
		case ownLine.MatchString(line):
			var fields []string
			for _, pair := range fieldPattern.FindAllStringSubmatch(line, -1) {
				fields = append(fields, f.field(pair))
			}
			line = strings.Join(fields, " ")
		case goroutine.MatchString(line):
			inTrace = true
		case inTrace && frame.MatchString(line):
			line = frame.ReplaceAllString(line, "$1$2$3")
		case strings.HasPrefix(line, "panic: "):
			line = "panic: " + f.text(line[len("panic: "):])
		case line != "":
			line = f.text(line)
		}
		b.WriteString(head + line + "\n")
	}
	return b.String()
}
