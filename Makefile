# `make` alone lists the targets.

GO          ?= go
STATICCHECK ?= honnef.co/go/tools/cmd/staticcheck@v0.8.2
GOVULNCHECK ?= golang.org/x/vuln/cmd/govulncheck@v1.11.0
ACTIONLINT  ?= github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
CYCLONEDX   ?= github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0

# How many packages are tested at once. Each starts its own Postgres.
PARALLEL  ?= 3
# How long each fuzz target runs.
FUZZTIME  ?= 10s
# How long each benchmark runs: a time, or a number of times as in 1x.
BENCHTIME ?= 1s
# Which seeds make torture, make invoices, make shards and make chaos run. A seed decides everything in a run.
START     ?= 1
SEEDS     ?= 20
# How many stories make stories plays.
STORIES   ?= 1000000
# How many days a seed of make year has, and at most how many lie between two runs of weir.
DAYS      ?= 365
EVERY     ?= 1
# How many databases a seed of make shards has, and on how many servers.
DATABASES ?= 3
SERVERS   ?= 2
# Which binary make chaos and make chart check.
WEIR_BIN  ?= bin/weir
# How many items make rollout and make scale have.
ITEMS     ?= 10000000
# How PgBouncer pools in make poolers.
MODES     ?= session transaction
# More flags for go test, as in make test TESTFLAGS='-run Stale -v'.
TESTFLAGS ?= $(if $(WEIR_TEST_FULL),-timeout 90m)
# What to test, as in make test PKG=./machine/...
PKG       ?= ./...
# Tests that take this long are listed after a run.
SLOW      ?= 5s
# The Unix time at which make test-changed stops; 0 for never.
UNTIL     ?= 0
# Which share of the tests make test-all runs, as in SHARE=3/12; by default all. Shares are cut by .ci/test-times.
SHARE     ?=
# What make test-all does about a skip that .ci/skips doesn't allow: show or fail.
SKIPS     ?= show
# The packages that start goroutines, or share memory among them. make test-all gives them the race detector.
RACE      ?= $(if $(WEIR_TEST_FULL),./...,./checkpoint ./exporter/... ./machine ./relay ./replication \
             $(addprefix ./internal/delivery/,stripe/... metronome/... accounts subscription due/... schedule presence sieve standby) \
             $(addprefix ./internal/delivery/,takeover homewatch olditems sums/... handover job sums/ledger joblease) \
             $(addprefix ./internal/billing/,fromstripe/... frommetronome bulk ingest count/... periods payers reconcile/...) \
             $(addprefix ./internal/trial/,stripe/... metronome/...) \
             $(addprefix ./internal/app/,config console daemon doctor explain monitor otlp queue web) \
             $(addprefix ./internal/base/,connect dial redact transmit walend fanout))
# Those of them on an item's way through a relay. make test-concurrent gives their short tests the race detector.
CONCURRENT ?= ./relay ./replication ./checkpoint ./exporter/kafka ./exporter/webhook \
             $(addprefix ./internal/delivery/,due/... schedule presence sieve standby takeover homewatch olditems subscription) \
             $(addprefix ./internal/delivery/,handover job) \
             $(addprefix ./internal/base/,connect transmit walend fanout)
# The packages whose tests take longest. They start first, so that none of them runs alone at the end.
LONGEST   := ./internal/app/cli ./internal/lab/torture ./internal/billing/count ./relay ./internal/app/console \
             ./internal/billing/attach ./internal/billing/invoice ./migrations ./replication \
             ./internal/billing/reconcile ./machine ./internal/delivery/subscription
# The packages of RACE that get the machine to themselves. They time relays, which the race detector slows down so much
# that other tests starve them.
ALONE     := ./internal/lab/torture
# The newest major version of Postgres, and the packages that make test-newest tests on it.
NEWEST    ?= 18
CORE      ?= ./internal/billing/count/... ./internal/billing/periods ./replication ./machine ./outbox ./internal/delivery/home ./internal/app/doctor \
             $(if $(WEIR_TEST_FULL),./migrations ./checkpoint ./relay ./internal/base/connect)
# Where make test-all installs the programs that aren't Debian's. Under root, Postgres runs as a user who can't read root's home.
TOOLS     ?= $(if $(filter 0,$(shell id -u)),/var/cache/weir,$(HOME)/.cache/weir)
# A folder on a real disk, for the second run of make peers.
PEERSDIR  ?= /var/tmp
IMAGE     ?= weir
# How make docker builds, as in DOCKERBUILD='buildx build --push'.
DOCKERBUILD ?= build
# Flags for goreleaser. Without any, it signs and publishes: the workflow of a tag does that.
RELEASEFLAGS ?= --snapshot --skip=sign
# The image from which weir's own takes its compiler and its certificates. make digests pins it to a digest.
GO_IMAGE  ?= golang:1.27.5-bookworm

# The version comes from the commit, if git knows it.
BUILDVCS := $(shell git rev-parse --git-dir >/dev/null 2>&1 && echo true || echo false)

# Go compiles each package once for each set of flags. So all targets, and the builds that tests start, use one of two
# sets: that of the released binary, or the race detector's. With -trimpath, checkouts share their builds too.
# Programs link faster without information for debuggers.
SHARED := -trimpath -ldflags=-w
export GOFLAGS := $(filter-out $(SHARED),$(shell $(GO) env GOFLAGS 2>/dev/null)) $(SHARED)
export CGO_ENABLED := 0

.DEFAULT_GOAL := help
.PHONY: help build demo test test-all test-plain test-race test-alone test-thirdparty test-peers test-listed test-changed test-concurrent test-newest test-copies poolers lint lint-format lint-workflows lint-consumers schema model peers fuzz cover bench cost gobench torture invoices stories year shards chaos drill scenarios scale rollout releases screenshots docker vuln licences chart release digests clean need-go need-tests need-compiler need-listed need-tools need-staticcheck

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

COMPILE = $(GO) build -buildvcs=$(BUILDVCS) -ldflags '-s -w'

build: need-go ## Build the static binary bin/weir
	$(COMPILE) -o bin/weir ./cmd/weir

demo: build ## See weir work on this machine: a private Postgres, a sandbox for Stripe, and the relay
	@.ci/postgres
	bin/weir demo

# make lint runs go vet. With GOGC, the compiler and the linker spend less time on collecting garbage. Without GORACE, each
# program that has the race detector would sleep for a second before it ends.
SUITE = mkdir -p bin && $(GO) build -buildvcs=false -o bin/suite ./internal/lab/suite && \
	PATH="$$($(GO) env GOROOT)/bin:$(TOOLS)/bin:$$PATH" GOGC=$${GOGC-400} GORACE="atexit_sleep_ms=0 $$GORACE" \
	bin/suite -p $(PARALLEL) -slow $(SLOW) -times bin/$@-times.txt $(ALLOW)
ALLOW = -allow .ci/skips
LONG_SUITE = newest=$$(.ci/newest $(TOOLS) $(NEWEST)); export WEIR_TEST_POSTGRES_BIN=$${WEIR_TEST_POSTGRES_BIN-$$newest}; \
	$(SUITE) $$(command -v micromamba >/dev/null || echo -allow .ci/skips-without-micromamba) -skips $(SKIPS) $(addprefix -share ,$(SHARE))

# PACKAGES has those of PKG, the longest first. go test ignores that it names these twice.
list = $(or $(shell $(GO) list -e -find -buildvcs=false $(1)),$(error no package matches $(1)))
PACKAGES = $(filter $(call list,$(PKG)),$(call list,$(LONGEST))) $(call list,$(PKG))
RACE_PACKAGES = $(filter $(call list,$(RACE)),$(PACKAGES))

test: need-tests ## Run the short tests, which need only Go and Postgres (installs Postgres if it is missing, on Debian and Ubuntu as root)
	@$(SUITE) -skips count -- -short -timeout 20m $(TESTFLAGS) $(PACKAGES)

test-all: need-tools ## Run all tests: also the long ones, brokers, browser and other languages (installs what they need)
	@$(MAKE) --no-print-directory --keep-going --assume-old=need-tools test-plain test-race test-alone $(if $(filter ./...,$(PKG)),test-thirdparty test-peers)

test-plain: need-tools ## Run a part of test-all: the packages that aren't in RACE
	@packages='$(filter-out $(call list,$(RACE)),$(PACKAGES))'; test -n "$$packages" || exit 0; \
	$(LONG_SUITE) -packages "$$packages" -- -timeout 65m $(TESTFLAGS)

test-race: need-tools ## Run a part of test-all: the packages in RACE but not in ALONE, with the race detector
	@packages='$(filter-out $(call list,$(ALONE)),$(RACE_PACKAGES))'; test -n "$$packages" || exit 0; \
	$(LONG_SUITE) -packages "$$packages" -- -race -timeout 65m $(TESTFLAGS)

test-alone: need-tools ## Run a part of test-all: the packages in both RACE and ALONE, with the race detector
	@packages='$(filter $(call list,$(ALONE)),$(RACE_PACKAGES))'; test -n "$$packages" || exit 0; \
	$(LONG_SUITE) -packages "$$packages" -- -race -timeout 65m $(TESTFLAGS)

test-thirdparty: need-tools ## Run a part of test-all: the module internal/lab/thirdparty
	@$(LONG_SUITE) -module internal/lab/thirdparty -packages ./... -- $(if $(WEIR_TEST_FULL),-race) -timeout 30m $(TESTFLAGS)

test-peers: need-tools ## Run a part of test-all: the module internal/lab/peers
	@$(LONG_SUITE) -module internal/lab/peers -packages ./... -- -timeout 30m $(TESTFLAGS)

test-listed: need-listed ## Run the long tests that .ci/long-tests lists
	@$(LONG_SUITE) -only .ci/long-tests -- -timeout 40m $(TESTFLAGS)

# Some of these tests may need a program that need-listed doesn't install. Their skips are shown.
test-changed: override SKIPS = show
test-changed: need-listed ## Run the other long tests of the files that have changed since the latest release, until UNTIL
	@$(LONG_SUITE) -only .ci/long-tests -changed -until $(UNTIL) -- -timeout 65m $(TESTFLAGS)

test-concurrent: need-compiler ## Run the short tests of CONCURRENT with the race detector
	@$(SUITE) -skips count -- -race -short -timeout 20m $(TESTFLAGS) $(CONCURRENT)

test-newest: need-go ## Run the short tests of CORE, and those with pgtest.LongCore, on Postgres NEWEST, from the system or from conda-forge
	@WEIR_POSTGRES_BIN=$$(.ci/newest $(TOOLS) $(NEWEST)) || exit; test -n "$$WEIR_POSTGRES_BIN" || exit 0; export WEIR_POSTGRES_BIN WEIR_TEST_CORE=1; \
	$(SUITE) -skips count -- -short -timeout 20m $(TESTFLAGS) $(CORE)

# No skip is allowed here, and each listed test must run.
test-copies: ALLOW =
test-copies: need-go ## Run the tests of pg_upgrade and other copies that need Postgres 17 or newer, on NEWEST
	@WEIR_POSTGRES_BIN=$$(.ci/newest $(TOOLS) $(NEWEST)) && test -n "$$WEIR_POSTGRES_BIN" || exit; export WEIR_POSTGRES_BIN; \
	$(SUITE) -skips fail -only .ci/copies -- -timeout 20m $(TESTFLAGS)

poolers: need-tests need-tools ## Run all tests through a real PgBouncer, once in each of MODES
	@for mode in $(MODES); do echo "PgBouncer in $$mode mode:"; export WEIR_TEST_POOLER=$$mode; \
		$(SUITE) -- -race -timeout 30m $(TESTFLAGS) $(PKG) || exit; \
	done

MODULES = $(patsubst %/go.mod,%,$(shell find . -name go.mod -not -path './bin/*' -not -path '*/testdata/*'))

lint: lint-format lint-workflows lint-consumers $(addprefix lint/,$(MODULES)) ## Check format, workflows, go vet, go fix and staticcheck, in every module

lint-format: need-go
	@files=$$(gofmt -l .); test -z "$$files" || { echo "gofmt -w these:"; echo "$$files"; exit 1; } >&2

lint-workflows: need-go # without micromamba, Go builds actionlint
	@test -x $(TOOLS)/actionlint/bin/actionlint || if command -v micromamba >/dev/null; then .ci/conda $(TOOLS)/actionlint actionlint; \
		else GOBIN=$(TOOLS)/actionlint/bin $(GO) install $(ACTIONLINT); fi
	PATH="$(TOOLS)/actionlint/bin:$$PATH" actionlint .github/workflows/*.yml

lint-consumers: need-staticcheck # each file is a program of its own, which ./... leaves out
	for file in examples/consumers/*.go; do $(GO) vet $$file && $(GO) fix -diff $$file && bin/tools/staticcheck $$file || exit; done

lint/%: need-staticcheck
	cd $* && $(GO) vet ./...
	cd $* && $(GO) fix -diff ./...
	cd $* && $(CURDIR)/bin/tools/staticcheck ./...

schema: need-tests ## Rewrite migrations/schema.json and privileges.txt, after a change of a table or a grant (needs Postgres 15)
	$(GO) test -vet=off ./migrations -run '^(TestSchemaIsWhatTheMigrationsMake|TestPrivilegesAreListed)$$' -update

model: ## Check the formal model, and that the checks find its mutants (minutes; installs spin)
	docs/model/run.sh

fuzz: need-tests ## Run each fuzz target for FUZZTIME
	@code=0; for package in $$($(GO) list -f '{{.Dir}}' $(PKG)); do \
		for target in $$(grep -hos '^func Fuzz[A-Za-z0-9_]*' $$package/*_test.go | cut -c6-); do \
			echo "$$package $$target"; \
			$(GO) test -vet=off -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$package || code=1; \
		done; \
	done; exit $$code

bin/bench: build
	$(COMPILE) -o $@ ./internal/lab/bench/cmd

bench: bin/bench need-tests ## Measure weir and references in the same run (bin/bench has more)
	bin/bench latency
	bin/bench drain
	bin/bench idle

cost: bin/bench need-tests ## Print what an item costs each process, and fail if it takes far more WAL or pages than recorded
	bin/bench cost --baseline .ci/cost.json --check

gobench: need-tests ## Run the Go benchmarks, each for BENCHTIME
	$(GO) test -run '^$$' -bench . -benchmem -benchtime $(BENCHTIME) -vet=off -p 1 $(TESTFLAGS) \
		$$(for dir in $$($(GO) list -f '{{.Dir}}' $(PKG)); do ! grep -qs '^func Benchmark' $$dir/*_test.go || echo $$dir; done)

torture: need-compiler ## Kill, cut and freeze everything around weir, and check the result, from START on: for a round with every bad day, or SEEDS seeds
	$(GO) run ./internal/lab/torture/cmd -start $(START) $(if $(filter file,$(origin SEEDS)),,-seeds $(SEEDS))

invoices: need-compiler ## Simulate several billing periods, and check each invoice line against a model, for SEEDS seeds from START on; METRONOME=1 bills there
	$(GO) run ./internal/lab/torture/cmd -invoices $(if $(METRONOME),-metronome) -start $(START) -seeds $(SEEDS)

stories: need-go ## Settle STORIES random stories in memory, from START on, and judge them in cents
	$(GO) test -count=1 -timeout 0 -v -run Stories ./internal/billing/settle -start $(START) -stories $(STORIES)

year: need-compiler ## Simulate sign-ups, upgrades and cancellations, and check the bills in cents, for SEEDS seeds from START on; METRONOME=1 bills there
	$(GO) run ./internal/lab/torture/cmd -year $(if $(METRONOME),-metronome) -days $(DAYS) -every $(EVERY) -start $(START) -seeds $(SEEDS)

shards: need-compiler ## Move tenants, kill relays and fail over among DATABASES databases, and check each invoice line, for SEEDS seeds from START on
	$(GO) run ./internal/lab/torture/cmd -shards -databases $(DATABASES) -servers $(SERVERS) -start $(START) -seeds $(SEEDS)

chaos: build need-compiler ## Check the README's promises through failovers, restores and copies, for SEEDS seeds from START on
	@command -v pgbouncer >/dev/null || .ci/postgres pgbouncer
	$(GO) run ./internal/lab/torture/cmd -chaos -program $(WEIR_BIN) -start $(START) -seeds $(SEEDS)

drill: need-tools ## Break things around real relays, and check which alerts Prometheus raises (ten minutes)
	WEIR_TEST_DRILL=1 $(GO) test -vet=off -count=1 -timeout 30m -v $(TESTFLAGS) ./internal/lab/drill

scenarios: need-compiler ## Test a failover, a full disk, a wrong clock and a million items, and that torture detects broken weirs
	WEIR_TEST_TORTURE=1 $(GO) test -count=1 -timeout 100m -v $(TESTFLAGS) ./internal/lab/torture

scale: need-tests ## Time the console's pages among ITEMS items, of which one in a hundred is quarantined
	WEIR_TEST_ITEMS=$(ITEMS) $(GO) test -count=1 -timeout 60m -v -run 'PagesAmongManyItems|WatchingScansNothing' ./internal/app/console $(TESTFLAGS)

rollout: need-tests ## Upgrade ITEMS items and a followed table from the latest release and roll back, beside writes (needs git's history)
	WEIR_TEST_ITEMS=$(ITEMS) $(GO) test -vet=off -count=1 -timeout 60m -v -run '^TestRollout$$' ./internal/lab/rollout $(TESTFLAGS)

releases: need-tests ## Check that the data of the latest release opens whole; with WEIR_TEST_FULL=1, of each (needs git's history)
	WEIR_TEST_RELEASES=1 $(GO) test -vet=off -count=1 -timeout 80m ./internal/lab/releases $(TESTFLAGS)

screenshots: need-tests ## Take the pictures of docs/operate/console.md anew
	@command -v chromium >/dev/null || .ci/postgres chromium fonts-dejavu-core
	WEIR_TEST_SHOTS=$(CURDIR)/docs/console $(GO) test -count=1 -run '^TestNightInABrowser$$' ./internal/app/cli
	WEIR_TEST_SHOTS=$(CURDIR)/docs/console $(GO) test -count=1 -run '^TestCustomersPicture$$' ./internal/app/console

peers: need-go ## Compare weir with Debezium, River, watermill-sql, a poller, and counters written by hand (hours)
	cd internal/lab/peers && $(GO) run . && $(GO) run . -dir $(PEERSDIR) && $(GO) run . -counters
	cd internal/lab/peers && $(GO) run ./debezium

cover: need-tests need-tools ## Run all tests, and report their coverage
	@mkdir -p bin
	PATH="$(TOOLS)/bin:$$PATH" $(GO) test -timeout 30m -p $(PARALLEL) -coverpkg ./... -coverprofile bin/cover.out $(PKG)
	@$(GO) tool cover -html bin/cover.out -o bin/cover.html
	@$(GO) tool cover -func bin/cover.out | tail -1
	@echo "line by line: bin/cover.html"

docker: ## Build the image
	docker $(DOCKERBUILD) --build-arg GO_IMAGE=$(GO_IMAGE) -t $(IMAGE) .

chart: build ## Lint and render the Helm chart, and let weir check its configuration (a module of its own)
	@command -v promtool >/dev/null || .ci/postgres prometheus
	cd deploy/helm && WEIR_TEST_BIN=$(abspath $(WEIR_BIN)) $(GO) test -vet=off -count=1 .

vuln: need-go ## Check for known vulnerabilities in the code that weir calls
	.ci/vulnerabilities $(GOVULNCHECK)

licences: need-go ## Update the licences that weir version --licences prints, after a change of go.mod
	@mkdir -p bin
	$(GO) run ./internal/app/licences/gather > bin/licences.txt
	mv bin/licences.txt internal/app/licences/licences.txt

release: build ## Build a release in bin/release, and publish nothing (needs goreleaser)
	IMAGE=$(IMAGE) CYCLONEDX=$(CYCLONEDX) goreleaser release --clean $(RELEASEFLAGS)

digests: ## Pin GO_IMAGE to the current digest of its tag (needs Docker)
	.ci/digests Makefile

clean: ## Remove everything that make has built
	rm -rf bin

need-go:
	@command -v $(GO) >/dev/null || { echo "weir is built with Go 1.27 or newer: install it from https://go.dev/dl/ and put its bin folder on the PATH" >&2; exit 1; }

need-tests: need-go
	@.ci/postgres

need-compiler: need-tests # for the race detector, and for the simulations' clock
	@.ci/c-compiler

need-listed: need-compiler
	@.ci/tools $(TOOLS) listed

need-tools: need-compiler
	@.ci/tools $(TOOLS)

need-staticcheck: need-go
	@GOBIN=$(CURDIR)/bin/tools $(GO) install $(STATICCHECK)
