// Copyright 2026 The ScoutFS in Go authors. SPDX-License-Identifier: Apache-2.0

//go:build reservations

package reservations_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const diskSize = 16 << 30

// serial makes the names of disks and initiators unique.
var serial int

func next() int { serial++; return serial }

// configure makes a directory in configfs, and writes its attributes in the given order.
func configure(t *testing.T, dir string, settings ...string) string {
	t.Helper()
	must(t, os.MkdirAll(dir, 0o755))
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(value), 0o644))
	}
	return dir
}

func image(t *testing.T) string {
	path := fmt.Sprint("/tmp/disk", next())
	must(t, os.WriteFile(path, nil, 0o600))
	must(t, os.Truncate(path, diskSize))
	return path
}

// newDevice returns the block device that connect makes appear.
func newDevice(t *testing.T, pattern string, connect func()) string {
	t.Helper()
	before, _ := filepath.Glob(pattern)
	connect()
	var now []string
	await(t, "a new device", func() bool {
		now, _ = filepath.Glob(pattern)
		now = slices.DeleteFunc(now, func(d string) bool { return slices.Contains(before, d) })
		return len(now) > 0
	})
	return now[0]
}

// scsiDisks are the two disks of a volume in the kernel's SCSI target.
type scsiDisks [2]string

func newSCSIDisks(t *testing.T) (disks scsiDisks) {
	must(t, os.MkdirAll("/var/target/pr", 0o755)) // for the keys that survive a power cut
	must(t, os.MkdirAll("/etc/target/pr", 0o755))
	for i := range disks {
		n := next()
		disks[i] = configure(t, fmt.Sprint("/sys/kernel/config/target/core/fileio_0/d", n),
			fmt.Sprintf("control=fd_dev_name=%s,fd_dev_size=%d", image(t), diskSize), "enable=1",
			fmt.Sprintf("wwn/vpd_unit_serial=%016x", n))
	}
	return disks
}

// connect adds an initiator of tcm_loop, and returns its devices.
func (disks scsiDisks) connect(t *testing.T) (devices [2]string) {
	n := next()
	port := configure(t, fmt.Sprintf("/sys/kernel/config/target/loopback/naa.50014050000%05x/tpgt_1", n),
		fmt.Sprintf("nexus=naa.50014050001%05x", n))
	for i, disk := range disks {
		devices[i] = newDevice(t, "/dev/sd*", func() {
			must(t, os.Symlink(disk, configure(t, fmt.Sprint(port, "/lun/lun_", i))+"/disk"))
		})
	}
	return devices
}

// login adds an iSCSI initiator, and returns its devices. It gets a target of its own on the
// loopback interface, since iscsistart makes only one session with each target.
func (disks scsiDisks) login(t *testing.T) (devices [2]string) {
	name := fmt.Sprint("iqn.2026-01.test:target", next())
	group := configure(t, "/sys/kernel/config/target/iscsi/"+name+"/tpgt_1", "attrib/authentication=0",
		"attrib/generate_node_acls=1", "attrib/cache_dynamic_acls=1", "attrib/demo_mode_write_protect=0")
	for i, disk := range disks {
		must(t, os.Symlink(disk, configure(t, fmt.Sprint(group, "/lun/lun_", i))+"/disk"))
	}
	configure(t, group+"/np/"+local+":3260")
	configure(t, group, "enable=1")
	host := newDevice(t, "/sys/class/scsi_host/host*", func() {
		run(t, "iscsistart", "-i", fmt.Sprint("iqn.2026-01.test:host", next()), "-t", name, "-g", "1", "-a", local)
	})
	for i := range devices {
		pattern := fmt.Sprintf("/sys/class/scsi_disk/%s:0:0:%d/device/block/*", filepath.Base(host)[len("host"):], i)
		await(t, pattern, func() bool {
			found, _ := filepath.Glob(pattern)
			if len(found) == 0 {
				return false
			}
			devices[i] = "/dev/" + filepath.Base(found[0])
			f, err := os.Open(devices[i])
			return err == nil && f.Close() == nil
		})
	}
	return devices
}

// mapped makes a device of the device mapper.
func mapped(t *testing.T, name, table string, options ...string) string {
	t.Helper()
	return newDevice(t, "/dev/dm-*", func() {
		run(t, append([]string{"dmsetup", "create", "--noudevsync", name, "--table", table}, options...)...)
	})
}

// multipathTable uses the paths in turn.
func multipathTable(paths ...string) string {
	return fmt.Sprintf("0 %d multipath 0 0 1 1 round-robin 0 %d 1 %s 1", diskSize/512, len(paths),
		strings.Join(paths, " 1 "))
}

// nvmeDisks are two subsystems of the kernel's NVMe target, with one namespace each.
type nvmeDisks struct{ name, addr, port string }

func (d nvmeDisks) nqn(i int) string { return fmt.Sprintf("nqn.2026-01.test:%s-%d", d.name, i) }

func (d nvmeDisks) serve(t *testing.T) nvmeDisks {
	const root = "/sys/kernel/config/nvmet/"
	port := configure(t, fmt.Sprint(root, "ports/", next()),
		"addr_trtype=tcp", "addr_adrfam=ipv4", "addr_traddr="+d.addr, "addr_trsvcid="+d.port)
	for i := range 2 {
		system := configure(t, root+"subsystems/"+d.nqn(i), "attr_allow_any_host=1")
		configure(t, system+"/namespaces/1", "device_path="+image(t), "buffered_io=1", "resv_enable=1", "enable=1")
		must(t, os.Symlink(system, port+"/subsystems/"+d.nqn(i)))
	}
	return d
}

// connect adds the host with this number, and returns its devices. It waits for the target.
func (d nvmeDisks) connect(t *testing.T, host int) (devices [2]string) {
	id := fmt.Sprintf("5c07f500-0000-4000-8000-%012x", host)
	for i := range devices {
		options := fmt.Sprintf("transport=tcp,traddr=%s,trsvcid=%s,nqn=%s,hostid=%s,hostnqn=nqn.2026-01.test:%s,"+
			"nr_io_queues=1,keep_alive_tmo=30,reconnect_delay=1,ctrl_loss_tmo=-1", d.addr, d.port, d.nqn(i), id, id)
		devices[i] = newDevice(t, "/dev/nvme*n1", func() {
			await(t, "the target", func() bool { return os.WriteFile("/dev/nvme-fabrics", []byte(options), 0) == nil })
		})
	}
	return devices
}
