# Plain `make` lists the targets for a newcomer, and `make help` lists those for developers too.
GO        ?= go
TOOL       = $(GO) tool -modfile=scripts/tools/go.mod
PREFIX    ?= /usr/local
VOLUME    ?= scratch/volume
MNT       ?= scratch/mnt
CLUSTER   ?= scratch/cluster
TEST_TIME ?= 20m

# The manual names these suites as targets.
SUITES = nfs smb ublk peers perf-programs

.DEFAULT_GOAL := welcome
.PHONY: welcome help build program up cluster down install uninstall packages quick test system race
.PHONY: lint format nightly suite bench perf-ci clean $(SUITES)

# Tests and linters compile like the programs that ship, so that they test the same code and share
# one build cache.
export GO TEST_TIME
export CGO_ENABLED = 0
export GOFLAGS += -trimpath
export AWS_EC2_METADATA_DISABLED = true

# The compiler and the linters take a fifth less time if they collect garbage less often.
build quick test system race lint: export GOGC = 400

FIRST_TARGETS = up cluster down test build install uninstall
DESCRIBED = $(shell sed -n 's/^\([a-z0-9-]*\):.*\x23\x23 .*/\1/p' $(MAKEFILE_LIST))

# describe is the command that prints some targets, each with the comment behind its name.
describe = for target in $(1); do \
	  printf '  make %-10s %s\n' $$target "$$(sed -n "s/^$$target:.*\x23\x23 //p" $(MAKEFILE_LIST))"; done

welcome:
	@$(call describe,$(FIRST_TARGETS))
	@printf '\n`make help` also lists the other targets, for packages and for developers.\n'

help:
	@$(call describe,$(FIRST_TARGETS))
	@echo
	@$(call describe,$(filter-out $(FIRST_TARGETS),$(DESCRIBED)))

build: ## build static programs to bin/
	@scripts/build

# The targets that people run with sudo need no Go if bin/scoutfs is current, or PROGRAM names another.
program:
	@[ -n "$(PROGRAM)" ] || scripts/build if-possible

up: program ## mount a trial volume, archive and recall a file (uses sudo)
	@MNT="$(MNT)" VOLUME="$(VOLUME)" scripts/trial/up

cluster: program ## mount another one three times, kill the leader (uses sudo)
	@CLUSTER="$(CLUSTER)" scripts/trial/cluster

down: ## unmount both trial volumes, keep their files (uses sudo)
	@MNT="$(MNT)" VOLUME="$(VOLUME)" scripts/trial/up down
	@CLUSTER="$(CLUSTER)" scripts/trial/cluster down

install: program ## install programs, units and manual pages under PREFIX
	DESTDIR="$(DESTDIR)" PREFIX="$(PREFIX)" packaging/install

uninstall: ## remove them again; configuration, state and volumes stay
	@DESTDIR="$(DESTDIR)" PREFIX="$(PREFIX)" packaging/uninstall

packages: build ## build a deb and an rpm in dist/, of VERSION= and for ARCH=
	packaging/build

quick: format ## before a commit: vet, and the short tests of what has changed
	@scripts/ci/quick

# The longest come first, so that all processors have work until the end.
PACKAGES = ./archive/simulation ./mount ./cluster/server ./volume ./txn ./offline/check ./btree ./tests/sim ./...

# Some test programs mostly wait, so more of them run at once than there are processors.
test: ## run the unit tests, which need no root; FULL=1 at full size
	@scripts/ci/gotest $(if $(FULL),test-full,test -short) -p $$(($$(nproc) + 2)) -timeout $(TEST_TIME) $(PACKAGES)

system: build ## run the tests on real mounts, or those of RUN= (as root)
	@. scripts/ci/release-env && scripts/ci/system system '$(RUN)' -timeout $(TEST_TIME)

race: ## run the unit tests with the race detector (needs a C compiler)
	@scripts/ci/race $(PART)

SOURCES = $(filter-out scratch/,$(wildcard *.go */))
format:
	@test -z "$$(gofmt -l $(SOURCES))" || { gofmt -l $(SOURCES); echo "run gofmt -w on these"; exit 1; }

# The tag system only adds files. The other tags replace files, so their packages are read twice.
TAGGED = $(sort $(dir $(shell grep -rlE '^//go:build .*\b(invariants|sim)\b' --include='*.go' --exclude-dir=scratch .)))

lint: format ## run gofmt, vet, staticcheck and the rules of the architecture
	$(GO) vet -tags system ./...
	$(GO) vet -tags invariants,sim $(TAGGED)
	$(TOOL) staticcheck -tags system ./...
	$(TOOL) staticcheck -tags invariants,sim $(TAGGED)
	scripts/ci/unreached
	$(GO) mod tidy -diff
	$(GO) test -vet=off ./tests/archtest

nightly: ## run all checks at their full size (as root, two hours)
	.ci/run nightly

suite: ## list the further suites of tests, or run the one of NAME=
	@scripts/suite $(NAME)

$(SUITES):
	@scripts/suite $@

bench: ## run the Go benchmarks of all packages
	$(GO) test -run '^$$' -bench . -benchmem ./...

perf-ci: ## find out whether anything is slower than in the last release
	@scripts/suite perf-times && scripts/suite perf-programs && scripts/suite perf-counts

clean: ## remove what the build made; never a volume
	rm -rf bin dist coverage.out
