// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file finds a switch that the table gives to two hosts, as after a line was copied. A fence
// would switch the wrong host off, and confirm the death of a mount that may still write.

// resolver looks up the names of switches.
type resolver interface {
	LookupHost(ctx context.Context, name string) ([]string, error)
}

var (
	// hostsFile knows only /etc/hosts, because a fence must not wait for a name server.
	hostsFile resolver = &net.Resolver{
		PreferGo: true,
		Dial:     func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported },
	}
	// nameServers is for trials. Tests replace it.
	nameServers resolver = net.DefaultResolver
)

// checkSwitches fails if two hosts have the same switch.
func (t *hostTable) checkSwitches(ctx context.Context, names resolver) error {
	owners := make(map[string]powerSwitch)
	for _, s := range t.Switches {
		for _, id := range s.identities(ctx, names) {
			if other, ok := owners[id]; ok && !slices.Contains(t.host(other.Addrs[0]).Addrs, s.Addrs[0]) {
				return fmt.Errorf("%s, line %d: %v has the same switch as %v in line %d: give each host its own ip= "+
					"or plug=, or put all addresses of one host on one line", t.Path, s.Line, s.Addrs[0],
					other.Addrs[0], other.Line)
			}
			owners[id] = s
		}
	}
	return nil
}

var (
	// mannerOption matches the options that say how to talk to a switch, and not to which one. An
	// unknown option tells switches apart, since a refused table fences no host.
	mannerOption = regexp.MustCompile(`^(delay|lanplus|cipher|auth|privlvl|method|secure|notls|quiet|` +
		`missing_as_off|port_as_ip|ssh_options|snmp_version|(use_)?sudo|inet._only|(ssl|verbose|debug|retr).*|` +
		`.*(timeout|_wait|_sleep|_prompt|separator)|(.*tool|ssh|sudo|telnet|snmp.*)_path)$`)
	loginOption = regexp.MustCompile(`^(username|login|passw.*|identity_file|community|hexadecimal_kg|snmp_.*)$`)

	// newNames has the options that fence-agents also takes under an old name.
	newNames = map[string]string{"ipaddr": "ip", "port": "plug", "udpport": "ipport"}
	// usualPorts are those that the agents use without the option ipport.
	usualPorts = []string{"22", "23", "80", "161", "443", "623"}
)

// identities returns a text for each outlet of a line. Other ways to write it give the same text.
func (s powerSwitch) identities(ctx context.Context, names resolver) (list []string) {
	target := make(map[string]string)
	for _, o := range s.options {
		if !mannerOption.MatchString(o.name) {
			target[cmp.Or(newNames[o.name], o.name)] = strings.TrimSpace(o.value)
		}
	}
	if target["ip"] != "" || target["plug"] != "" { // otherwise the account may choose the host
		maps.DeleteFunc(target, func(name, _ string) bool { return loginOption.MatchString(name) })
	}
	if slices.Contains(usualPorts, target["ipport"]) {
		delete(target, "ipport")
	}
	if slices.Contains(ipmiAgents, filepath.Base(s.Agent)) && !s.has("port_as_ip") {
		delete(target, "plug") // these agents ignore it
	}
	// One device can have several protocols, such as IPMI and Redfish.
	if target["ip"] == "" || !strings.HasPrefix(filepath.Base(s.Agent), "fence_") {
		target[""] = strings.TrimPrefix(s.Agent, "/usr/sbin/")
	}
	addresses := addressesOf(ctx, names, target["ip"])
	for plug := range strings.SplitSeq(target["plug"], ",") {
		if n, err := strconv.Atoi(plug); err == nil {
			plug = strconv.Itoa(n)
		}
		target["plug"] = plug
		for _, address := range addresses {
			target["ip"] = address
			list = append(list, fmt.Sprintf("%q", target)) // fmt sorts a map by its keys
		}
	}
	return list
}

// addressesOf returns the address in an option ip, or its name and all addresses of that name.
func addressesOf(ctx context.Context, names resolver, ip string) []string {
	if addr, err := netip.ParseAddr(strings.Trim(ip, "[]")); err == nil {
		return []string{addr.Unmap().String()}
	}
	found, _ := names.LookupHost(ctx, ip) // an unknown name equals only itself
	return append(found, strings.ToLower(ip))
}

func (s powerSwitch) has(name string) bool {
	return slices.ContainsFunc(s.options, func(o option) bool { return o.name == name })
}
