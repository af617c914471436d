# Plain `make` lists the targets for a newcomer, and `make help` lists all.
GO        ?= go
TOOL       = $(GO) tool -modfile=scripts/tools/go.mod
PREFIX    ?= /usr/local
VOLUME    ?= scratch/volume
MNT       ?= scratch/mnt
CLUSTER   ?= scratch/cluster
FUZZTIME  ?= 30s
TEST_TIME ?= 20m
KERNELS   ?= 5.10 6.1 6.12 6.18

.DEFAULT_GOAL := welcome
.PHONY: welcome help build program up cluster down release-data quick test nightly race race-short race-clusters race-archive race-others check format lint vet-arm64 fuzz system kernels ublk reservations gateway bucket archive-model rclone tape ipmi sim campaign bench figures peers perf-ci perf-times perf-programs perf-counts cover cover-archive clean install uninstall packages packages-test deploy-test smb nfs image-test

# Tests and linters compile like the programs that ship, so that they test the same code and share
# one build cache.
export CGO_ENABLED = 0
export GOFLAGS += -trimpath
export AWS_EC2_METADATA_DISABLED = true

# The compiler and the linters take a fifth less time if they collect garbage less often.
build quick test race-short race-clusters race-archive race-others lint system sim: export GOGC = 400

# The daemons of tests stay out of the host's journal and /var/log.
gateway: export SCOUTFS_LOG_FILE = /dev/null

FIRST_TARGETS = up cluster down test build install uninstall
DESCRIBED = $(shell sed -n 's/^\([a-z0-9-]*\):.*\x23\x23 .*/\1/p' $(MAKEFILE_LIST))

# describe is the command that prints some targets, each with the comment behind its name.
describe = for target in $(1); do \
	  printf '  make %-13s %s\n' $$target "$$(sed -n "s/^$$target:.*\x23\x23 //p" $(MAKEFILE_LIST))"; done

welcome:
	@$(call describe,$(FIRST_TARGETS))
	@printf '\n`make help` also lists the other targets, for packages and for developers.\n'

help: ## list all targets
	@$(call describe,$(FIRST_TARGETS))
	@echo
	@$(call describe,$(filter-out $(FIRST_TARGETS),$(DESCRIBED)))

build: ## build static programs to bin/
	@GO="$(GO)" scripts/build

# The targets that people run with sudo need no Go if bin/scoutfs is current, or PROGRAM names another.
program:
	@[ -n "$(PROGRAM)" ] || GO="$(GO)" scripts/build if-possible

up: program ## mount a trial volume, archive and recall a file (uses sudo)
	@MNT="$(MNT)" VOLUME="$(VOLUME)" scripts/trial/up

cluster: program ## mount another one three times, kill the leader (uses sudo)
	@CLUSTER="$(CLUSTER)" scripts/trial/cluster

down: ## unmount both trial volumes, keep their files (uses sudo)
	@GO="$(GO)" MNT="$(MNT)" VOLUME="$(VOLUME)" scripts/trial/up down
	@GO="$(GO)" CLUSTER="$(CLUSTER)" scripts/trial/cluster down

# The packages whose tests run the whole archiver.
ARCHIVER = $(addprefix ./archive/,simulation maintenance copier recall restore importer catalog past \
	destination state) ./archive

# The longest come first, so that all processors have work until the end.
PACKAGES = ./archive/simulation ./mount ./cluster/server ./volume ./txn ./offline/check ./btree ./tests/sim ./...

# Some test programs mostly wait, so more of them run at once than there are processors.
PROGRAMS = $(shell expr $$(nproc) + 2)

# gotest is the command for one run of tests. With REPORTS=DIR the run leaves its events in
# DIR/NAME.json for scripts/ci/test-report. lint runs vet.
ifdef REPORTS
gotest = $(TOOL) gotestsum --jsonfile $(REPORTS)/$(1).json --format $(or $(2),pkgname) \
	--format-hide-empty-pkg --format-icons text --hide-summary skipped -- -vet=off
else
gotest = $(progress) $(GO) test -vet=off
endif

# go test prints its results in the order of the packages, so it is silent until the longest is done.
test system race-short race-clusters race-archive race-others: progress = scripts/ci/progress 15 $@

quick: format ## before a commit: format, vet, arch rules, short tests of what a change can break, new tests under stalls
	@GO="$(GO)" scripts/ci/quick

test: ## run the unit tests, which need no root
	$(call gotest,test) -p $(PROGRAMS) -timeout $(TEST_TIME) $(PACKAGES)

# Whole clusters in fake time get one processor, which leaves the others to the system tests. The race detector goes
# by the order of events, not by their overlap.
CLUSTERS = ./volume ./cluster/server ./txn ./tests/sim ./btree/view ./tests/rig/testvolume \
	./tests/rig/simtest

# The largest libraries compile in half the time without optimization.
UNOPTIMIZED = github.com/aws github.com/prometheus google.golang.org/protobuf
RACE = -race -tags invariants -timeout $(TEST_TIME) $(UNOPTIMIZED:%=-gcflags='%/...=-N -l')

# The checker judges each cluster after its test, which would take a third of the time under the race
# detector. It is instrumented in the second run, which has its own tests.
PLAIN_CHECKER = -gcflags='scoutfs/offline/check=-race=false -d=checkptr=0'

# These run one goroutine at a time and have no invariants, so the run would repeat that of `make test`.
SEQUENTIAL = ./cluster/server/membership ./volume/coherence ./tests/archtest ./daemon/lifecycle

# These tests run on one goroutine too, and take several times as long with the race detector. Those
# that reach invariants get them, and the checks of pointers, in a run without it.
SWEEPERS = ./btree ./quorum ./srch
BTREE_SWEEPS = Faults|FaultsTall|Model|MergeModel|Mutations|NodeExercise|Subtree|SpliceRejects
SWEEPS = ^Test($(BTREE_SWEEPS)|EveryState|BrokenRules|Wander|Shrink|Compaction|Height3)$$

race: race-clusters race-archive race-others ## the unit tests with the race detector and invariants: a C compiler

race-short race-clusters race-archive race-others: export CGO_ENABLED = 1
race-short race-clusters race-archive race-others: export GORACE += atexit_sleep_ms=0
race-clusters:
	$(call gotest,race-clusters) $(RACE) $(PLAIN_CHECKER) -cpu 1 $(CLUSTERS)

# The race detector's own memory grows from test to test, so the parts take turns.
race-archive:
	$(call gotest,race-archive) $(RACE) $(PLAIN_CHECKER) -cpu 1 -p 1 $(ARCHIVER)

race-others:
	$(call gotest,race) $(RACE) $$($(GO) list ./... | grep -vxF $(patsubst ./%,-e scoutfs/%,$(CLUSTERS) $(ARCHIVER) $(SEQUENTIAL) $(SWEEPERS)))
	$(call gotest,race-sweepers) $(RACE) -skip '$(SWEEPS)' $(SWEEPERS)
	CGO_ENABLED=0 $(call gotest,invariants) -tags invariants -gcflags=scoutfs/...=-d=checkptr -run '$(SWEEPS)' ./btree ./srch

# Test programs that link the client of S3 take longest to build and to start.
LINK_S3 = $(shell $(GO) list -test -f '{{.ImportPath}} {{.Deps}}' ./... | sed -n 's,^scoutfs\([^ ]*\)\.test .*/service/s3.*,.\1,p')
TESTED = $(patsubst scoutfs%,.%,$(shell $(GO) list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...))
OFFLINE = ./offline/check ./offline/dump ./offline/repair ./offline/mkfs ./offline/salvage ./offline/devices
# The root package has only an example that does not run, and a run without tests fails in CI.
RACE_SHORT = $(filter-out . $(LINK_S3) $(SEQUENTIAL) $(OFFLINE) ./tests/rig/%,$(filter $(ONLY:scoutfs%=.%),$(TESTED)))
ONLY = %

# race-short-of is the command for one run with a name, flags and packages, or nothing without packages.
race-short-of = $(if $(strip $(3)),$(call gotest,$(1)) $(RACE) $(PLAIN_CHECKER) -short $(2) $(3))

race-short: ## the short tests with the race detector, for the packages that serve a mount, or ONLY= some, and PARTS= of the archiver
	$(call race-short-of,race-parts,-cpu 1,$(PARTS))
	$(call race-short-of,race-clusters,-cpu 1,$(filter $(RACE_SHORT),$(CLUSTERS)))
	$(call race-short-of,race,-p $(PROGRAMS),$(filter-out $(CLUSTERS) $(SWEEPERS),$(RACE_SHORT)))
	$(call race-short-of,race-sweepers,-skip '$(SWEEPS)',$(filter $(RACE_SHORT),$(SWEEPERS)))

nightly: ## all checks of .ci/run, with every test at its full size: root, allow two hours
	.ci/run nightly

check: lint race ## the linters and the race detector on all packages

SOURCES = $(filter-out scratch/,$(wildcard *.go */))
format:
	@test -z "$$(gofmt -l $(SOURCES))" || { gofmt -l $(SOURCES); echo "run gofmt -w on these"; exit 1; }

# The tag system only adds files. The other tags replace files, so their packages are read twice.
TAGGED = $(sort $(dir $(shell grep -rlE '^//go:build .*\b(invariants|sim)\b' --include='*.go' --exclude-dir=scratch .)))

lint: format ## format, vet, staticcheck, dead code, go.mod tidy, arch rules
	$(GO) vet -tags system ./...
	$(GO) vet -tags invariants,sim $(TAGGED)
	$(TOOL) staticcheck -tags system ./...
	$(TOOL) staticcheck -tags invariants,sim $(TAGGED)
	GO="$(GO)" scripts/ci/unreached
	$(GO) mod tidy -diff
	$(GO) test -vet=off ./tests/archtest

vet-arm64: ## vet the programs for the other architecture of the packages
	GOARCH=arm64 $(GO) vet ./cmd/...

system: build ## tests of bin/scoutfs on real mounts, or those of RUN=: root, /dev/fuse, loop devices
	export GO="$(GO)" && . scripts/ci/release-env && \
	  SCOUTFS=$(CURDIR)/bin/scoutfs $(call gotest,system,testname) -tags system -count=1 -timeout $(TEST_TIME) \
	  $(if $(SHORT),-short) $(if $(RUN),-v -run '$(RUN)') ./tests

kernels: ## tests on real mounts with KERNELS of Debian, in emulated machines: root, minutes for each
	@GO="$(GO)" scripts/guest/kernels $(KERNELS)

UBLK_KERNELS ?= 6.12 6.18
ublk: ## tests of block devices with UBLK_KERNELS of Debian, in emulated machines: root, minutes for each
	@GO="$(GO)" scripts/guest/ublk $(UBLK_KERNELS)

reservations: ## fencing by the SCSI and NVMe targets of Linux, in emulated machines: root, minutes
	@GO="$(GO)" scripts/guest/reservations

gateway: ## the S3 gateway of the original on a mount: root, the module proxy, minutes to build it
	cd tests/gateway && $(GO) vet . && $(GO) test -count=1 -timeout 60m -v .

# SeaweedFS turns a backslash in a key into a slash. The archiver has no such keys.
WEED ?= $(shell command -v weed)
MINIO ?= $(shell command -v minio)
bucket: ## archives in real S3 servers on loopback: root, WEED=, MINIO=, minutes to build the gateway
	@test -x "$(WEED)" || { echo "install seaweedfs from conda-forge, and set WEED to its program weed"; exit 1; }
	@test -x "$(MINIO)" || { echo "install minio-server from conda-forge, and set MINIO to its program"; exit 1; }
	$(GO) build -C tests/gateway -o $(CURDIR)/scratch/versitygw github.com/versity/versitygw/cmd/versitygw
	VERSITYGW=$(CURDIR)/scratch/versitygw $(GO) test -count=1 -v -run '^TestServer$$' ./archive/objects
	$(GO) test -c -tags bucket -o scratch/objects.test ./archive/objects
	VERSITYGW=$(CURDIR)/scratch/versitygw WEED=$(abspath $(WEED)) MINIO=$(abspath $(MINIO)) \
	  unshare -n sh -c 'ip link set lo up && \
	  scratch/objects.test -test.v -test.run ^TestReal -test.skip TestRealSeaweedFS/plain/backslash'
	VERSITYGW=$(CURDIR)/scratch/versitygw $(GO) test -tags system -count=1 -v -run '^Test(Archiver|Import)Bucket$$' ./tests

archive-model: build ## compare restores with a model after accidents, with a real S3 server: root, minutes
	$(GO) build -C tests/gateway -o $(CURDIR)/scratch/versitygw github.com/versity/versitygw/cmd/versitygw
	VERSITYGW=$(CURDIR)/scratch/versitygw SCOUTFS=$(CURDIR)/bin/scoutfs $(call gotest,archive-model,testname) \
	  -tags system -count=1 -timeout 1h -v -run '^TestArchiveModel' ./tests

rclone: ## the adapter for rclone against `rclone serve` on loopback: root, rclone in PATH, minutes
	unshare -n sh -c 'ip link set lo up && $(GO) test -tags rclone -count=1 -timeout 30m -v -run ^TestRclone ./archive/objects'

tape: build ## the tape server against tgt, also in an emulated machine: root, mt-st, mtx, qemu-block-extra
	@GO="$(GO)" scripts/guest/tape

ipmi: build ## the fence agent with fence_ipmilan and a simulated BMC: root, fence-agents, ipmitool, openipmi
	SCOUTFS=$(CURDIR)/bin/scoutfs $(GO) test -tags system,ipmi -count=1 -v -run '^TestFenceByIPMI' ./tests

sim: ## whole clusters on simulated disks and network: RUNS= of them (50), or the one of SEED=
	$(call gotest,sim) -count=1 -timeout 0 -v -tags sim ./tests/sim -run '^TestCluster$$' -campaign
	RUNS=3 $(call gotest,sim-devices) -count=1 -tags sim ./tests/sim -run '^Test((MountOn)?BadDevice|StorageHiccup|PathFailover|PathsNeverReturn|HostDiesDuringFailover|IdleHostWithoutDisks|(New|Live)Slots.*|Reserved.*)$$'

campaign: ## fresh seeds, long runs and emulated kernels: root, hours
	GO="$(GO)" scripts/campaign

fuzz: ## every fuzz target for FUZZTIME each
	@for p in $$($(GO) list ./...); do \
	  for f in $$($(GO) test -list '^Fuzz' $$p | grep '^Fuzz'); do \
	    echo "$$p $$f"; $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) $$p || exit 1; done; done

bench: ## Go benchmarks of all packages
	$(GO) test -run '^$$' -bench . -benchmem ./...

figures: ## measure against fio, ext4 and a null FUSE server: root, 1.5 hours
	scripts/figures

# iceber/iouring-go refers to private names of package syscall.
peers: export CGO_ENABLED = 1
peers: ## other rings and stores beside ours: the module proxy, a C compiler, ten minutes
	$(GO) test -C bench/peers -ldflags=-checklinkname=0 -timeout 60m $(PEERS)

perf-ci: perf-times perf-programs perf-counts ## is anything slower than before? CPU times, real programs, and exact counts

perf-times:
	GO="$(GO)" scripts/perf-ci

perf-programs: build
	GO="$(GO)" scripts/perf-programs

# .ci/run has these among all other tests.
perf-counts:
	$(GO) test -vet=off -run '^Test(Counts|ColdCounts|FdatasyncCosts|Pieces)$$' ./tests/sim ./volume ./iouring
	@if [ "$$(id -u)" = 0 ]; then $(MAKE) --no-print-directory system RUN='^Test(Requests|TreeRequests|ZeroCopyCounts)$$$$'; \
	  else echo "perf-ci: NOT COUNTED: the FUSE requests, which need root"; fi

cover: ## coverage of the unit tests
	$(GO) test -coverprofile=coverage.out ./... && $(GO) tool cover -func=coverage.out | tail -1

cover-archive: ## coverage of the archiver by its own unit tests
	$(GO) test -coverprofile=coverage.out -coverpkg=$$($(GO) list ./archive/... | grep -vE '/(simtest|rig)$$' | paste -sd,) ./archive/... >/dev/null
	@$(GO) tool cover -func=coverage.out | tail -1

install: program ## install programs, units and manual pages under PREFIX
	DESTDIR="$(DESTDIR)" PREFIX="$(PREFIX)" packaging/install

uninstall: ## remove them again; configuration, state and volumes stay
	@DESTDIR="$(DESTDIR)" PREFIX="$(PREFIX)" packaging/uninstall

release-data: build ## write the volume, archive and cartridges that later releases must open: root
	RELEASE_DATA=$(CURDIR)/tests/testdata/releases/$$(cat cmd/scoutfs/VERSION) SCOUTFS=$(CURDIR)/bin/scoutfs \
	  $(GO) test -tags system -count=1 -v -run '^TestWriteReleaseData$$' ./tests

packages: build ## a deb and an rpm in dist/, of VERSION= and for ARCH=: the module proxy, no root
	GO="$(GO)" packaging/build

packages-test: build ## install, upgrade and remove both in a Debian root: root, debootstrap, minutes
	GO="$(GO)" packaging/test

deploy-test: build ## follow doc/start/deploy.md in containers: root, debootstrap, openipmi, half an hour
	GO="$(GO)" packaging/test-deploy $(call gotest,deploy,testname) -tags system -count=1 -timeout 1h -v \
	  -run '^TestDeployGuide$$' ./tests

SMB_PACKAGES = samba,samba-vfs-modules,ctdb,iptables,ethtool
smb: build ## follow the guides to SMB and S3 in containers, with failures: root, debootstrap, openipmi, samba-testsuite
	$(GO) build -C tests/gateway -o $(CURDIR)/scratch/versitygw github.com/versity/versitygw/cmd/versitygw
	GO="$(GO)" VERSITYGW=$(CURDIR)/scratch/versitygw MORE_PACKAGES=$(SMB_PACKAGES) packaging/test-deploy \
	  $(call gotest,smb,testname) -tags system -count=1 -timeout 3h -parallel 1 $(if $(SHORT),-short) -v -run '$(or $(RUN),^TestSMBGuide)' ./tests

NFS_PACKAGES = nfs-kernel-server,pacemaker,pacemaker-cli-utils,corosync,crmsh,resource-agents,iptables
GUEST_PACKAGES = systemd-container,openipmi,procps,iproute2,busybox
nfs: build ## the kernel's NFS server beside ext4, with failures, in an emulated machine: root, debootstrap
	GO="$(GO)" MORE_PACKAGES=$(NFS_PACKAGES),$(GUEST_PACKAGES) packaging/test-deploy scripts/guest/nfs

image-test: ## build the Containerfile without a registry and run it: root, debootstrap, podman, minutes
	GO="$(GO)" packaging/test-image

clean: ## remove what the build made; never a volume
	rm -rf bin dist coverage.out
