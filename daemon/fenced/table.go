// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"scoutfs/base/text"
	"scoutfs/host/hostdir"
)

// This file reads the table that says which program of the package fence-agents, with which
// options, switches each host off. power.go runs these programs.
// See doc/guide/fencing.md#list-the-hosts.

// defaultTable is the file of the table.
const defaultTable = "/etc/scoutfs/fence-hosts.conf"

// noSSH as the [powerSwitch.SSH] of a host says that the host takes no logins.
const noSSH = "no"

// powerSwitch is one line of the table: a way to ask for the power of a host, and to cut it.
type powerSwitch struct {
	Line    int
	Addrs   []netip.Addr // the addresses of the host
	Agent   string       // a name or an absolute path
	Level   int          // all switches of one level must be off
	SSH     string       // where the host takes logins; "": at the address of the request
	PowerOn bool         // the host is switched on after a fence

	options []option // the agent's options, which may contain secrets
}

type option struct{ name, value string }

// String names the switch without its options.
func (s powerSwitch) String() string {
	return fmt.Sprintf("%s of line %d", filepath.Base(s.Agent), s.Line)
}

// hostTable is the table of hosts.
type hostTable struct {
	Path     string
	Switches []powerSwitch
	Exposed  bool // it has secrets, and other users can read it
}

// readTable reads a table. Its errors never quote the file, since any word may be a part of a
// password.
func readTable(path string) (*hostTable, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	if err := checkTrusted(path); err != nil {
		return nil, err
	}
	saved, err := text.ReadFile(path, text.MaxConfig)
	if err != nil {
		return nil, err
	}
	decoded, err := text.Decode(saved)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	t := &hostTable{Path: path}
	for i, line := range strings.Split(string(decoded), "\n") {
		words, err := split(line)
		if err == nil && len(words) > 0 {
			err = t.add(i+1, words)
		}
		if err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", path, i+1, err)
		}
	}
	for _, s := range t.Switches {
		if (fabricAgent.MatchString(s.Agent) || s.has("network_fencing")) && t.host(s.Addrs[0]).PowerOn {
			return nil, fmt.Errorf("%s, line %d: this agent leaves its host running, so the fenced mount could write "+
				"again: remove power_on from the lines of that host", path, s.Line)
		}
	}
	if err := t.checkSwitches(context.Background(), hostsFile); err != nil {
		return nil, err
	}
	t.Exposed = info.Mode()&0o044 != 0 &&
		slices.ContainsFunc(t.Switches, func(s powerSwitch) bool { return len(s.secrets()) > 0 })
	return t, nil
}

// checkTrusted fails if another user can change or replace a file, or the target of its link.
func checkTrusted(path string) error {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	for _, p := range []string{path, target} {
		if err := hostdir.Check(filepath.Dir(p), filepath.Base(p)); err != nil {
			return err
		}
	}
	return nil
}

// split returns the words of a line. Quotes keep spaces and '#' in a word. No character has a
// special meaning between them, so that a password needs no escapes.
func split(line string) (words []string, err error) {
	var word []byte
	var quote byte
	for _, c := range []byte(line) {
		switch {
		case c < ' ' && c != '\t':
			return nil, errors.New("it has a control character: save the file as plain text")
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			word = append(word, c)
		case c == '\'' || c == '"':
			quote, word = c, append([]byte{}, word...)
		case c == '#' && word == nil:
			return words, nil
		case c != ' ' && c != '\t':
			word = append(word, c)
		case word != nil:
			words, word = append(words, string(word)), nil
		}
	}
	if quote != 0 {
		return nil, errors.New("a quote is not closed: put a value that has one kind of quote into the other kind")
	}
	if word != nil {
		words = append(words, string(word))
	}
	return words, nil
}

var (
	agentName  = regexp.MustCompile(`^(fence_[\w.-]+|/[^=]+)$`)
	optionName = regexp.MustCompile(`^[a-z][a-z0-9_-]*$`)
)

// unfit are the agents whose "off" does not say that a host has stopped. For example, fence_scsi
// reports that for each host that has registered no key.
var unfit = []string{"fence_scsi", "fence_mpath", "fence_sbd", "fence_kdump", "fence_ack_manual",
	"fence_heuristics_ping"}

func (t *hostTable) add(line int, words []string) error {
	s := powerSwitch{Line: line, Level: 1}
	for text := range strings.SplitSeq(words[0], ",") {
		addr, err := parseAddr(text)
		if err != nil {
			return errors.New("it must begin with the IP addresses of a host, with commas between them, " +
				"and without a port")
		}
		s.Addrs = append(s.Addrs, addr)
	}
	if len(words) < 2 || !agentName.MatchString(words[1]) {
		return errors.New("the second word must be a fence agent, such as fence_ipmilan, or its absolute path")
	}
	if s.Agent = words[1]; slices.Contains(unfit, filepath.Base(s.Agent)) {
		return fmt.Errorf("%s cannot confirm that a host is off: use an agent that controls its power", s.Agent)
	}
	for i, word := range words[2:] {
		if err := s.set(word); err != nil {
			return fmt.Errorf("word %d %w", i+3, err)
		}
	}
	t.Switches = append(t.Switches, s)
	return nil
}

func (s *powerSwitch) set(word string) (err error) {
	name, value, ok := strings.Cut(word, "=")
	if !ok || !optionName.MatchString(name) {
		return errors.New("is not NAME=VALUE: write a flag like lanplus=1, and put a value with spaces into quotes")
	}
	isOn, isSwitch := text.ParseSwitch(value)
	switch name = strings.ReplaceAll(name, "-", "_"); name {
	case "action", "option":
		return errors.New("sets the action, which the fence agent chooses: remove it")
	case "level":
		if s.Level, err = strconv.Atoi(value); err != nil || s.Level < 1 || s.Level > 9 {
			return errors.New("must be level= and a number from 1 to 9")
		}
	case "power_on":
		s.PowerOn = isOn
		if !isSwitch {
			return errors.New("must be power_on=yes or power_on=no")
		}
	case "ssh":
		if s.SSH = strings.Trim(value, "[]"); s.SSH == "" || s.SSH[0] == '-' || strings.ContainsAny(value, " \t") {
			return errors.New("must be ssh= and a host, or ssh=no")
		}
		if isOn {
			s.SSH = ""
		} else if isSwitch {
			s.SSH = noSSH
		}
	default:
		s.options = append(s.options, option{name, value})
	}
	return nil
}

// parseAddr decodes the address of a host, so that all ways to write it are equal.
func parseAddr(text string) (netip.Addr, error) {
	if len(text) > 2 && text[0] == '[' && text[len(text)-1] == ']' {
		text = text[1 : len(text)-1]
	}
	addr, err := netip.ParseAddr(text)
	return addr.Unmap().WithZone(""), err
}

// addrs returns the addresses that a table has, in its order. A nil table has none.
func (t *hostTable) addrs() (list []netip.Addr) {
	if t == nil {
		return nil
	}
	for _, s := range t.Switches {
		for _, a := range s.Addrs {
			if !slices.Contains(list, a) {
				list = append(list, a)
			}
		}
	}
	return list
}

// hostEntry is what the table has for one host.
type hostEntry struct {
	Addrs []netip.Addr
	SSH   string // the same as in [powerSwitch]
	// The levels are tried in this order. There are none if the table lacks the host.
	Levels  [][]powerSwitch
	PowerOn bool // one of the host's lines asks to power it on again
}

// host returns the lines of the host with an address. Lines that share an address belong to the
// same host, so that no power supply is missed because its line lacks a second address.
func (t *hostTable) host(addr netip.Addr) hostEntry {
	h := hostEntry{Addrs: []netip.Addr{addr}}
	if t == nil {
		return h
	}
	for i := 0; i < len(h.Addrs); i++ {
		for _, s := range t.Switches {
			for _, a := range s.Addrs {
				if slices.Contains(s.Addrs, h.Addrs[i]) && !slices.Contains(h.Addrs, a) {
					h.Addrs = append(h.Addrs, a)
				}
			}
		}
	}
	var levels [10][]powerSwitch
	for _, s := range t.Switches {
		if slices.Contains(h.Addrs, s.Addrs[0]) {
			levels[s.Level] = append(levels[s.Level], s)
			h.PowerOn = h.PowerOn || s.PowerOn
			h.SSH = cmp.Or(h.SSH, s.SSH)
		}
	}
	h.Levels = slices.DeleteFunc(levels[:], func(l []powerSwitch) bool { return l == nil })
	return h
}

// has reports whether the host has an address, which may have a port.
func (h hostEntry) has(address string) bool {
	if withPort, err := netip.ParseAddrPort(address); err == nil {
		address = withPort.Addr().String()
	}
	addr, err := parseAddr(address)
	return err == nil && slices.Contains(h.Addrs, addr)
}
