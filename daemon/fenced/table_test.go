// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

package fenced

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func write(t *testing.T, path, text string, mode os.FileMode) string {
	t.Helper()
	if err := errors.Join(os.WriteFile(path, []byte(text), mode), os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
	return path
}

func read(t *testing.T, text string) (*hostTable, error) {
	return readTable(write(t, filepath.Join(t.TempDir(), "table"), text, 0o600))
}

func TestTableAsPeopleSaveIt(t *testing.T) {
	const text = "# it's a comment\r\n\r\n" +
		"\t10.0.0.1,[2001:DB8:0::1]  fence_a  password='a \"b\" #c' x=d#e Y=\r\n"
	if _, err := read(t, text); err == nil || !strings.Contains(err.Error(), "line 3: word 5 is not NAME=VALUE") {
		t.Errorf("a wrong name: %v", err)
	}
	good := strings.Replace(text, "Y=", `login-timeout="" # 'more`, 1) +
		"::ffff:10.0.0.1 /b level=2 ssh=[::2]\r\n10.0.0.2 fence_c\n2001:db8::1 fence_d \"p=\\'\""
	utf16 := "\xff\xfe" + strings.Join(strings.Split(good, ""), "\x00") + "\x00"
	for _, saved := range []string{good, "\xef\xbb\xbf" + good, utf16} {
		table, err := read(t, saved)
		if err != nil {
			t.Fatal(err)
		}
		h := table.host(netip.MustParseAddr("10.0.0.1"))
		got := fmt.Sprint(table.addrs(), h.Levels, h.SSH, h.Levels[0][0].options, h.Levels[0][1].options)
		const want = `[10.0.0.1 2001:db8::1 10.0.0.2] [[fence_a of line 3 fence_d of line 6] [b of line 4]]::2` +
			`[{password a "b" #c} {x d#e} {login_timeout }] [{p \'}]`
		if got != want || !h.has("[2001:db8::1]:7") || h.has("10.0.0.2") {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestTableErrorsHideSecrets(t *testing.T) {
	for line, want := range map[string]string{
		"hunter2":                               "must begin with the IP addresses",
		"10.0.0.1:623 fence_a":                  "without a port",
		"10.0.0.1, fence_a":                     "must begin with the IP addresses",
		"10.0.0.1":                              "must be a fence agent",
		"10.0.0.1 ipmitool 10.0.9.1":            "such as fence_ipmilan",
		"10.0.0.1 password=hunter2":             "must be a fence agent",
		"10.0.0.1 ../fence_a":                   "must be a fence agent",
		"10.0.0.1 /sbin/fence_scsi":             "cannot confirm that a host is off",
		"10.0.0.1 fence_a password=my hunter2":  "word 4 is not NAME=VALUE",
		"10.0.0.1 fence_a password='hunter2":    "a quote is not closed",
		"10.0.0.1 fence_a password=hunter2\x00": "control character",
		"10.0.0.1 fence_a action=reboot":        "sets the action",
		"10.0.0.1 fence_a level=0":              "from 1 to 9",
		"10.0.0.1 fence_a ssh=-x":               "ssh= and a host",
	} {
		_, err := read(t, "10.0.0.9 fence_a\n"+line)
		if text := fmt.Sprint(err); !strings.Contains(text, "table, line 2: ") || !strings.Contains(text, want) ||
			strings.Contains(text, "hunter2") {
			t.Errorf("%q: %v", line, err)
		}
	}
}

func TestTwoHostsWithOneSwitch(t *testing.T) {
	defer func(old resolver) { hostsFile = old }(hostsFile)
	hostsFile = fixedNames{"localhost": {"127.0.0.1"}} // a new root has no /etc/hosts
	for lines, same := range map[string]bool{
		"fence_a;/usr/sbin/fence_a":                                         true,
		"fence_a ip=b plug=1;fence_a port=01 ipaddr=B level=2 ssh=no":       true,
		"fence_a ip=b password=hunter2;fence_a ip=b login=c delay=15":       true,
		"fence_ipmilan ip=b ipport=623 lanplus=1;fence_redfish ip=b ssl=1":  true,
		"fence_ipmilan ip=b plug=1;fence_ipmilan ip=b plug=2":               true,
		"fence_a ip=2001:db8::9;fence_a ip=[2001:DB8:0::9] power-timeout=9": true,
		"fence_a ip=localhost;fence_a ip=127.0.0.1":                         true,
		"fence_a plug=1,2;fence_a plug=2,3":                                 true,
		"fence_a ip=b;fence_a ip=c ip=b":                                    true,

		"fence_a ip=b;fence_a ip=c":                                       false,
		"fence_a ip=b plug=1;fence_a ip=b plug=2":                         false,
		"fence_a ip=b;fence_a ip=b ipport=624":                            false,
		"fence_a ip=fe80::1%a;fence_a ip=fe80::1%b":                       false,
		"fence_a plug=vm zone=b;fence_a plug=vm zone=c":                   false,
		"fence_ipmilan ip=b target=0x82;fence_ipmilan ip=b target=0x84":   false,
		"fence_idrac port_as_ip=1 plug=b;fence_idrac port_as_ip=1 plug=c": false,
		"fence_a plug=1;fence_b plug=1":                                   false,
		"fence_a username=b;fence_a username=c":                           false,
		"/off1 ip=b;/off2 ip=b":                                           false,
	} {
		first, second, _ := strings.Cut(lines, ";")
		text := "10.0.0.1 " + first + "\n10.0.0.2 " + second
		_, err := read(t, text)
		const want = "line 2: 10.0.0.2 has the same switch as 10.0.0.1 in line 1"
		if got := fmt.Sprint(err); (err != nil) != same || same && !strings.Contains(got, want) ||
			strings.Contains(got, "hunter2") {
			t.Errorf("%s: %v", lines, err)
		}
		if _, err := read(t, text+"\n10.0.0.1,10.0.0.2 fence_z"); err != nil {
			t.Errorf("%s for one host: %v", lines, err)
		}
	}
}

type fixedNames map[string][]string

func (n fixedNames) LookupHost(_ context.Context, name string) ([]string, error) { return n[name], nil }

func TestTrialLooksUpSwitches(t *testing.T) {
	defer func(old resolver) { nameServers = old }(nameServers)
	nameServers = fixedNames{"pdu": {"2001:db8::9", "192.0.2.9"}, "alias": {"192.0.2.9"}, "other": {"192.0.2.8"}}
	h, a, _ := newHostsAgent(t, sshUnknown)
	c, err := readConfig()
	if err != nil {
		t.Fatal(err)
	}
	for second, same := range map[string]bool{
		"alias": true, "192.0.2.9": true, "[2001:DB8::9]": true,
		"alias plug=2": false, "other": false, "unknown": false,
	} {
		h.write("table", "192.0.2.1 DIR/fence_mock ip=pdu\n2001:db8::1 DIR/fence_mock ip="+second, 0o600)
		var out strings.Builder
		err := c.try(t.Context(), a, &out)
		if (err != nil) != same || strings.Contains(out.String(), "has the same switch") != same {
			t.Errorf("ip=%s: %v\n%s", second, err, &out)
		}
	}
}

func TestFilesThatOthersMayWrite(t *testing.T) {
	dir := t.TempDir()
	path, link := write(t, dir+"/table", "10.0.0.1 fence_a password=x", 0o644), t.TempDir()+"/link"
	if table, err := readTable(path); err != nil || !table.Exposed {
		t.Errorf("a table that all can read: %+v, %v", table, err)
	}
	if err := os.Symlink(path, link); err != nil {
		t.Fatal(err)
	}
	for _, modes := range [][2]os.FileMode{{0o700, 0o602}, {0o777, 0o600}} {
		if err := errors.Join(os.Chmod(dir, modes[0]), os.Chmod(path, modes[1])); err != nil {
			t.Fatal(err)
		}
		for _, p := range []string{path, link} {
			if _, err := readTable(p); !errors.Is(err, syscall.EPERM) {
				t.Errorf("%s with the modes %o: %v", p, modes, err)
			}
		}
	}
	if _, err := (powerSwitch{Agent: write(t, t.TempDir()+"/a", "", 0o757)}).program(); !errors.Is(err, syscall.EPERM) {
		t.Errorf("an agent that all can write: %v", err)
	}
}

// mock is an agent whose option plug is a file with the power state. fault chooses a misbehaviour.
const mock = `#!/bin/sh
[ $# = 0 ] || exit 9
while IFS='=' read -r name value; do
	case $name in plug) plug=$value;; fault) fault=$value;; action) action=$value;; password) password=$value;;
	*) echo "Ignoring unknown option '$name=$value'";; esac
done
case $fault,$action in
down,*) echo "cannot log in with $password"; exit 1;;
usage,status) exit 2;;
killed,*) kill -9 $$;;
lazy,off) ;;
*,off) echo OFF >$plug;;
*,status) read state <$plug; echo "Status: $state"; [ $state = ON ] || exit 2;;
esac`

func TestOff(t *testing.T) {
	confirmPause = 0
	dir := t.TempDir()
	agent := write(t, dir+"/fence_mock", mock, 0o755)
	for _, c := range []struct{ lines, states, err string }{
		{"plug=a", "OFF ON", ""},
		{"plug=a;plug=b", "OFF OFF", ""},
		{"plug=a;plug=b level=2", "OFF ON", ""},
		{"plug=a fault=down;plug=b level=2", "ON OFF", ""},
		{"plug=a;plug=b fault=lazy", "OFF ON", "line 2 reports that it is still on"},
		{"plug=a fault=usage", "OFF ON", "reports no power state (exit code 2)"},
		{"plug=a fault=killed", "ON ON", "signal: killed"},
		{"fault=down password=hunter2 pasword=hunter3", "ON ON", "option 'pasword' cannot log in with ***"},
	} {
		write(t, dir+"/a", "ON\n", 0o600)
		write(t, dir+"/b", "ON\n", 0o600)
		lines := strings.NewReplacer(";", "\n::1 "+agent+" ", "plug=", "plug="+dir+"/").Replace(";" + c.lines)
		table, err := read(t, lines[1:])
		if err != nil {
			t.Fatal(err)
		}
		host := table.host(netip.IPv6Loopback())
		_, err = powerControl{Env: []string{}}.off(t.Context(), host, func() error { return nil })
		a, _ := os.ReadFile(dir + "/a")
		b, _ := os.ReadFile(dir + "/b")
		if states := strings.Join(strings.Fields(string(a)+string(b)), " "); states != c.states ||
			(err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
			t.Errorf("%s: %s, %v", c.lines, states, err)
		}
	}
	if _, err := (powerControl{}).off(t.Context(), hostEntry{}, nil); err == nil {
		t.Error("a host without a switch counts as off")
	}
}

func TestAgentHangs(t *testing.T) {
	s := powerSwitch{Agent: write(t, t.TempDir()+"/fence_mock", "#!/bin/sh\nexec sleep 600", 0o755)}
	_, _, err := powerControl{Env: os.Environ()}.run(t.Context(), s, "off", 20*time.Millisecond)
	if !strings.Contains(fmt.Sprint(err), "no answer within 20ms") {
		t.Error(err)
	}
}

func TestPasswordOfIPMI(t *testing.T) {
	dir := t.TempDir()
	tool := write(t, dir+"/ipmitool", "#!/bin/sh\necho \"$IPMITOOL_PASSWORD|$*\"", 0o755)
	s := powerSwitch{Agent: "fence_ilo4", options: []option{{"ip", "b"}, {"password", "a b"}, {"ipmitool_path", tool}}}
	options, env := powerControl{Env: []string{}, IPMITool: "/w"}.hidePassword(s)
	if got := fmt.Sprint(options); got != "[{ip b} {ipmitool_path /w}]" {
		t.Errorf("options: %s", got)
	}
	c := exec.Command("../../packaging/scoutfs-ipmitool", "-H", "b", "-P", "", "chassis", "power", "off")
	c.Env = env
	if out, err := c.CombinedOutput(); string(out) != "a b|-H b -E chassis power off\n" || err != nil {
		t.Errorf("%q, %v", out, err)
	}
}

// fence_azure_arm asks 150 times, with a pause of a second and a request each time.
func TestLevelsHaveTimeForClouds(t *testing.T) {
	if limit := (hostEntry{Levels: make([][]powerSwitch, 2)}).levelLimit(); limit < 150*2*time.Second ||
		2*limit > agentLimit {
		t.Errorf("each of two levels gets %v of %v", limit, agentLimit)
	}
}

func TestWordsForYesAndNoAreNoHosts(t *testing.T) {
	for value, want := range map[string]string{
		"No": noSSH, "off": noSSH, "false": noSSH, "0": noSSH, "yes": "", "n1": "n1",
	} {
		var s powerSwitch
		if err := s.set("ssh=" + value); err != nil || s.SSH != want {
			t.Errorf("ssh=%s gives %q, %v", value, s.SSH, err)
		}
	}
}
