# Targets: plain `make` lists them.
GO        ?= go
STATICCHECK = $(GO) tool -modfile=tools/go.mod staticcheck
PREFIX    ?= /usr/local
VOLUME    ?= scratch/volume
MNT       ?= scratch/mnt
FUZZTIME  ?= 30s
KERNELS   ?= 5.10 6.1 6.12

.DEFAULT_GOAL := help
.PHONY: help build up down test race check lint api fuzz system kernels ublk gateway bucket sim campaign bench figures peers perf-ci cover clean install packages packages-test image-test

# The daemons of tests stay out of the host's journal and /var/log.
gateway campaign figures: export SCOUTFS_LOG_FILE = /dev/null

help: ## list the targets
	@awk -F':.*## ' '/^[a-z-]+:.*## / {printf "  make %-13s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build static programs to bin/
	CGO_ENABLED=0 $(GO) build -trimpath -o bin/ ./cmd/...

up: build ## build, make a volume on two sparse files, mount it, print commands to try
	@MNT=$(MNT) VOLUME=$(VOLUME) scripts/up

down: build ## unmount the volume of `make up`; its files stay
	@bin/scoutfs umount $(MNT)

# The longest come first, so that all processors have work until the end.
PACKAGES = ./server ./volume ./txn ./check ./btree ./internal/sim ./...

test: ## unit tests: minutes, no root needed
	$(GO) test $(PACKAGES)

# Whole clusters in fake time get one processor: Go 1.26 runs due timers of a synctest bubble on several threads with
# one context of the race detector, which then crashes. The detector goes by the order of events, not by their overlap.
CLUSTERS = ./server ./volume ./txn ./internal/sim
RACE = $(GO) test -race -tags invariants -timeout 40m

race: ## the same with the race detector and invariants
	$(RACE) -cpu 1 $(CLUSTERS)
	$(RACE) $$($(GO) list ./... | grep -vxF $(CLUSTERS:./%=-e scoutfs/%))

check: lint race ## all checks before a commit

lint: ## format, vet, staticcheck, go.mod tidy, arch rules
	@test -z "$$(gofmt -l .)" || { gofmt -l .; echo "run gofmt -w on these"; exit 1; }
	$(GO) vet ./...
	$(GO) vet -tags invariants,system ./...
	$(STATICCHECK) ./...
	$(STATICCHECK) -tags invariants,system,sim ./...
	$(GO) mod tidy -diff
	$(GO) test ./internal/archtest
	$(GO) vet -C tools ./...

api: ## fail if the exported Go API breaks programs that were written for the release
	@GO="$(GO)" scripts/api

system: build ## tests on real mounts: root, /dev/fuse, loop devices
	$(GO) test -tags system -count=1 -timeout 40m ./tests/...

kernels: ## tests on real mounts with KERNELS of Debian, in emulated machines: root, minutes for each
	@GO="$(GO)" scripts/kernels $(KERNELS)

UBLK_KERNELS ?= 6.12 6.18
ublk: ## tests of block devices with UBLK_KERNELS of Debian, in emulated machines: root, minutes for each
	@GO="$(GO)" scripts/ublk $(UBLK_KERNELS)

gateway: ## the S3 gateway of the original on a mount: root, the module proxy, minutes to build it
	cd tests/gateway && $(GO) vet . && $(GO) test -count=1 -timeout 60m -v .

bucket: ## archives in a bucket of a real S3 server on loopback: the module proxy, minutes to build it
	$(GO) build -C tests/gateway -o $(CURDIR)/scratch/versitygw github.com/versity/versitygw/cmd/versitygw
	VERSITYGW=$(CURDIR)/scratch/versitygw $(GO) test -count=1 -v -run '^TestServer$$' ./archive/objects
	VERSITYGW=$(CURDIR)/scratch/versitygw $(GO) test -tags system -count=1 -v -run '^TestArchiverBucket$$' ./tests

sim: ## whole clusters on simulated disks and network: RUNS= of them (50), or the one of SEED=
	$(GO) test -count=1 -timeout 0 -v -tags sim ./internal/sim -run '^TestCluster$$' -campaign

campaign: ## the long forms of all fault campaigns, with a summary; root, about an hour
	GO="$(GO)" scripts/campaign

fuzz: ## every fuzz target for FUZZTIME each
	@for p in $$($(GO) list ./...); do \
	  for f in $$($(GO) test -list '^Fuzz' $$p | grep '^Fuzz'); do \
	    echo "$$p $$f"; $(GO) test -run '^$$' -fuzz "^$$f$$" -fuzztime $(FUZZTIME) $$p || exit 1; done; done

bench: ## Go benchmarks of all packages
	$(GO) test -run '^$$' -bench . -benchmem ./...

figures: build ## measure the promised ratios against fio, ext4 and a null FUSE server; root, an hour
	scripts/figures

# iceber/iouring-go refers to private names of package syscall.
peers: ## other rings and stores beside ours: the module proxy, a C compiler, ten minutes
	$(GO) test -C bench/peers -ldflags=-checklinkname=0 -timeout 60m $(PEERS)

perf-ci: ## is a hot operation slower than before? CPU time against the merge base, under a minute
	GO="$(GO)" scripts/perf-ci

cover: ## coverage of the unit tests
	$(GO) test -coverprofile=coverage.out ./... && $(GO) tool cover -func=coverage.out | tail -1

install: build ## install programs, mount helpers, units and manual pages under PREFIX
	DESTDIR="$(DESTDIR)" PREFIX="$(PREFIX)" packaging/install

packages: build ## a deb and an rpm in dist/, of VERSION= and for ARCH=: the module proxy, no root
	GO="$(GO)" packaging/build

packages-test: build ## install, upgrade and remove both in a Debian root: root, debootstrap, minutes
	GO="$(GO)" packaging/test

image-test: ## build the Containerfile without a registry and run it: root, debootstrap, podman, minutes
	GO="$(GO)" packaging/test-image

clean: ## remove what the build made; never a volume
	rm -rf bin dist coverage.out
