// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build system && ipmi

package cluster

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	. "scoutfs/tests/harness"
)

// The configuration of OpenIPMI's simulated management controller.
const (
	bmcConfig = `name "bmc"
set_working_mc 0x20
  startlan 1
    addr 127.0.0.1 9623
    priv_limit admin
    allowed_auths_admin md5
    guid a123456789abcdefa123456789abcdef
  endlan
  chassis_control "DIR/power"
  user 2 true "fence" "hunter2$x" admin 10 md5
`
	bmcOptions  = "ip=127.0.0.1 ipport=9623 lanplus=1 cipher=3 username=fence password='hunter2$x'"
	bmcCommands = `mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr
mc_enable 0x20
`
)

// TestFenceByIPMI is TestFenceByTable with the real fence_ipmilan and ipmitool. Each of the other
// hosts has a simulated management controller on its loopback interface.
func TestFenceByIPMI(t *testing.T) {
	fenceByTable(t, func(r *Rack, others []*Volume) string {
		startControllers(r, others)
		r.Write("ipmitool", "#!/bin/sh\necho \"$*\" >>DIR/arguments\nexec ipmitool \"$@\"", 0o755)
		t.Cleanup(func() {
			b, _ := os.ReadFile(r.Dir + "/arguments")
			if text := string(b); !strings.Contains(text, "power off") || strings.Contains(text, "hunter2") {
				t.Errorf("the arguments of ipmitool:\n%s", text)
			}
		})
		return "fence_ipmilan " + bmcOptions + " ipmitool_path=DIR/ipmitool"
	})
}

// startControllers gives each of some hosts a management controller for the script DIR/power.
func startControllers(r *Rack, hosts []*Volume) {
	t := r.T
	r.Write("bmc.conf", bmcConfig, 0o600)
	r.Write("bmc.emu", bmcCommands, 0o600)
	for _, v := range hosts {
		args := slices.Concat(v.Enter,
			[]string{"ipmi_sim", "-n", "-c", r.Dir + "/bmc.conf", "-f", r.Dir + "/bmc.emu", "-s", t.TempDir()})
		c := exec.Command(args[0], args[1:]...)
		c.Stderr = os.Stderr
		if err := c.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = c.Process.Kill(), c.Wait() })
	}
}
