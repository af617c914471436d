// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package slotaddr

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"scoutfs/format"
)

// Resolver returns the addresses of a host name.
type Resolver func(name string) ([]netip.Addr, error)

// resolveTimeout limits the wait for the addresses of one name.
const resolveTimeout = 30 * time.Second

// Lookup is the [Resolver] of this host.
func Lookup(name string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
}

// TwiceError is the number of a slot that was given twice.
type TwiceError int

// Error is one line.
func (e TwiceError) Error() string { return fmt.Sprintf("quorum slot %d was given twice", int(e)) }

// slot is one value of -Q.
type slot struct {
	text  string
	nr    int
	name  string       // empty if the value has an address
	addrs []netip.Addr // the addresses that the slot may get
	port  uint16
}

func (s *slot) invalid(why string, args ...any) error {
	return fmt.Errorf("quorum slot '%s': %s: %w", s.text, fmt.Sprintf(why, args...), syscall.EINVAL)
}

// Parse decodes the values of -Q, which have the form NR,ADDR,PORT. ADDR is an address or a host
// name. Parse resolves each name once, and passes a line with the result to note.
func Parse(given []string, resolve Resolver, note func(string)) (map[int]netip.AddrPort, error) {
	var slots []*slot
	for _, text := range given {
		s := &slot{text: text}
		if err := s.parse(); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(slots, func(o *slot) bool { return o.nr == s.nr }) {
			return nil, TwiceError(s.nr)
		}
		slots = append(slots, s)
	}
	if err := resolveNames(slots, resolve); err != nil {
		return nil, err
	}
	if err := chooseAddresses(slots); err != nil {
		return nil, err
	}
	result := make(map[int]netip.AddrPort)
	for _, s := range slots {
		result[s.nr] = netip.AddrPortFrom(s.addrs[0], s.port)
		if s.name != "" {
			note(fmt.Sprintf("note: quorum slot %d gets the address %s of %s; the volume does not store the name",
				s.nr, s.addrs[0], s.name))
		}
	}
	return result, nil
}

// isName reports whether a word has the form of a host name. A mistyped IPv4 address does not: its
// last label is a number.
func isName(word string) bool {
	ok, _ := regexp.MatchString(`^(\w[\w-]*\.)*\w[\w-]*\.?$`, word)
	isNumeric, _ := regexp.MatchString(`(^|\.)(\d+|0[xX][[:xdigit:]]+)\.?$`, word)
	return ok && !isNumeric
}

func (s *slot) parse() (err error) {
	parts := strings.Split(s.text, ",")
	if len(parts) != 3 {
		return s.invalid("the form is NR,ADDR,PORT")
	}
	if s.nr, err = strconv.Atoi(parts[0]); err != nil || s.nr < 0 || s.nr >= format.QuorumSlots {
		return s.invalid("NR must be 0 to %d", format.QuorumSlots-1)
	}
	switch ip, err := netip.ParseAddr(parts[1]); {
	case err != nil && isName(parts[1]):
		s.name = parts[1]
	case err != nil:
		return s.invalid("ADDR must be a dotted IPv4 address, an IPv6 address without brackets, or a host name")
	case ip.Is4In6():
		return s.invalid("ADDR is an IPv4 address in the form of IPv6: write it as %s", ip.Unmap())
	case ip.Is6() && (ip.IsLinkLocalUnicast() || ip.Zone() != ""):
		return s.invalid("ADDR cannot be link-local or have a zone, since a slot does not store an interface")
	case !Unicast(ip):
		return s.invalid("ADDR is not a unicast %s address of a host", Family(ip))
	default:
		s.addrs = []netip.Addr{ip}
	}
	port, err := strconv.ParseUint(parts[2], 10, 16)
	if err != nil || port == 0 || port == math.MaxUint16 {
		return s.invalid("PORT must be 1 to 65534") // mounts reject the last one
	}
	s.port = uint16(port)
	return nil
}

// resolveNames gives each slot with a name all addresses of the name that a member can have.
func resolveNames(slots []*slot, resolve Resolver) error {
	known := make(map[string][]netip.Addr)
	for _, s := range slots {
		if s.name == "" {
			continue
		}
		if known[s.name] == nil {
			found, err := resolve(s.name)
			if dns := new(net.DNSError); errors.As(err, &dns) {
				err = errors.New(dns.Err)
			}
			if err != nil {
				return s.invalid("cannot resolve %s (%v): check the name, or give an address", s.name, err)
			}
			known[s.name] = usable(found)
			if len(known[s.name]) == 0 {
				return s.invalid("%s has no address that a member can use, only %v: give an address", s.name, found)
			}
		}
		s.addrs = slices.Clone(known[s.name])
	}
	return nil
}

// usable returns the unicast addresses in order, IPv4 first, and each once.
func usable(found []netip.Addr) (list []netip.Addr) {
	for _, ip := range found {
		if ip = ip.Unmap(); Unicast(ip) {
			list = append(list, ip)
		}
	}
	slices.SortFunc(list, netip.Addr.Compare)
	return slices.Compact(list)
}

// chooseAddresses leaves each slot one address, or fails if only the user can choose. A name with
// addresses of both families takes the family of a slot that has only one.
func chooseAddresses(slots []*slot) error {
	hasOneFamily := func(s *slot) bool { return s.addrs[0].Is4() == s.addrs[len(s.addrs)-1].Is4() }
	isRemote := func(ip netip.Addr) bool { return !ip.IsLoopback() }
	decides := slices.IndexFunc(slots, hasOneFamily)
	remote := slices.IndexFunc(slots, func(s *slot) bool { return slices.ContainsFunc(s.addrs, isRemote) })
	for _, s := range slots {
		if decides >= 0 && !hasOneFamily(s) {
			is4 := slots[decides].addrs[0].Is4()
			s.addrs = slices.DeleteFunc(s.addrs, func(ip netip.Addr) bool { return ip.Is4() != is4 })
		}
		switch {
		case s.name == "":
		case len(s.addrs) > 1 && slices.ContainsFunc(s.addrs, isRemote):
			return s.invalid("%s has several addresses, %v: give the one that the other hosts use", s.name, s.addrs)
		case s.addrs[0].IsLoopback() && remote >= 0:
			return s.invalid("%s has the loopback address %s here, which the member of slot %d cannot reach: "+
				"fix /etc/hosts, or give the address that the other hosts use", s.name, s.addrs[0], slots[remote].nr)
		}
	}
	return nil
}

// ForServerAddr says which mount option replaces server_addr=value, where value is an address with
// or without a port.
func ForServerAddr(cfg *format.QuorumConfig, value string) string {
	want, err := netip.ParseAddrPort(value)
	if err != nil {
		ip, _ := netip.ParseAddr(value)
		want = netip.AddrPortFrom(ip, 0)
	}
	var exact, ofHost, all []string
	for nr := range cfg.Slots {
		a := cfg.Slots[nr].AddrPort()
		if !a.IsValid() {
			continue
		}
		option := fmt.Sprintf("quorum_slot_nr=%d (%s)", nr, a)
		all = append(all, option)
		if a == want {
			exact = append(exact, option)
		} else if a.Addr() == want.Addr() {
			ofHost = append(ofHost, option)
		}
	}
	switch {
	case exact != nil:
		return "give " + exact[0] + " instead"
	case ofHost != nil:
		return "give " + strings.Join(ofHost, " or ") + " instead"
	}
	return "no quorum slot has that address: leave the option out for a mount that does not vote, or give one of " +
		strings.Join(all, ", ")
}
