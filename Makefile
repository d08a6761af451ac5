# "make help" lists the targets. CI (.ci/run) calls the same targets.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DELETE_ON_ERROR:
.DEFAULT_GOAL := help
MAKEFLAGS += --no-builtin-rules --warn-undefined-variables

# Compile with the settings of a release. The server, tests, tools and the last release
# then share one compilation of each dependency. A build with the profile would share nothing, so only
# build, dist and bench use it.
export GOFLAGS := $(shell go env GOFLAGS) -trimpath -pgo=off
export CGO_ENABLED := 0

# Optional variables, as in: make run ARGS='--addr 127.0.0.1:7400', make fuzz FUZZTIME=1h.
ARGS ?=
VERSION ?= $(shell sed -n 's/^[[:space:]]*version = "\(.*\)"$$/\1/p' cmd/rlserver/version.go)
FUZZTIME ?=
SOAK ?= 5m
SEED ?= 1
SEEDS ?= 2000
# What make dist builds, and the directory that it writes to.
TARGETS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64
FORMATS ?= archive deb rpm wheel npm
DIST ?= dist
# PGO=off builds without cmd/rlserver/default.pgo. Tests pass it.
PGO ?= auto

# The commit for rlserver --version. It is empty without git.
COMMIT ?= $(shell git describe --always --exclude '*' --abbrev=12 --dirty=.dirty 2>/dev/null)
STAMP = $(if $(VERSION),-X main.version=$(VERSION)) -X main.commit=$(COMMIT)

# Tools are built once per Go version, at the versions of scripts/tools/go.mod.
TOOLS := .cache/tools/$(shell go env GOVERSION)
# All Go modules except scripts/tools.
MODULES = $(shell scripts/modules)
RUFF_ARGS := --no-cache --config client/python/pyproject.toml client/python examples/recipes scripts/bench/apps tests/proxies/testdata

build dist bench: export GOFLAGS += -pgo=$(PGO)

.PHONY: help
help: ## show this list
	@awk 'BEGIN { FS = ":.*## " } /^[a-z-]+:.*## / { printf "  make %-12s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: run
run: build ## build and start one node, with HTTP on port 9379 and gRPC on 10379 (pass flags with ARGS='--addr 127.0.0.1:7400')
	@exec scripts/run 9379 10379 $(ARGS)

.PHONY: cluster
cluster: build ## build and start a three-node cluster in the background
	@scripts/cluster up 3

.PHONY: cluster-down
cluster-down: ## stop that cluster and keep its data
	@scripts/cluster down

.PHONY: build
build: ## build bin/rlserver (VERSION=1.2.3 sets its version)
	go build -ldflags '$(STAMP)' -o bin/rlserver ./cmd/rlserver

.PHONY: dist
dist: $(if $(filter deb rpm,$(FORMATS)),$(TOOLS)/nfpm) ## write archives, checksums and packages for Linux, Python and Node.js to dist/ (select with TARGETS=linux/amd64)
	@VERSION='$(VERSION)' STAMP='$(STAMP)' NFPM='$(CURDIR)/$(TOOLS)/nfpm' scripts/dist '$(DIST)' '$(TARGETS)' '$(FORMATS)'

.PHONY: test
test: $(TOOLS)/gotestsum ## test every package, the stored data of all releases, and a simulated cluster; needs only Go and redis-cli
	@scripts/install-test-deps --short
	@RLSERVER_TEST_SKIP=$(CURDIR)/scripts/test-skip.txt GOTESTSUM=$(CURDIR)/$(TOOLS)/gotestsum \
		scripts/test test . -short -shuffle=on -timeout=30m

.PHONY: test-deps
test-deps: $(TOOLS)/gotestsum $(TOOLS)/nfpm
	@scripts/install-test-deps

.PHONY: test-all
test-all: test-deps ## also run whole servers and the long tests, and install and test other languages, browsers and proxies
	@GOTESTSUM=$(CURDIR)/$(TOOLS)/gotestsum scripts/test test-all "$(MODULES)" -shuffle=on -timeout=30m

.PHONY: test-faults
test-faults: ## test pauses, packet loss and disk faults of real processes, and random ones for SOAK=5m (select with ARGS='-run TestFaultSoak')
	@scripts/install-test-deps
	RLSERVER_TEST_FAULTS=1 RLSERVER_TEST_SOAK=$(SOAK) go test ./tests/faults -count=1 -timeout 0 -v -run TestFault $(ARGS)

.PHONY: test-failover
test-failover: test-deps ## kill, pause and stop each of three nodes behind every proxy, package and Redis library; needs an idle machine
	RLSERVER_TEST_FAILOVER=1 go test -p 1 ./tests/proxies ./tests/install -count=1 -timeout 10m -v -run TestFailover
	RLSERVER_TEST_FAILOVER=1 go -C tests/clients test . -count=1 -timeout 10m -v -run TestFailover

.PHONY: test-flood
test-flood: test-deps ## flood every proxy in front of three nodes, and count what passes; needs an idle machine
	RLSERVER_TEST_FLOOD=1 go test ./tests/proxies -count=1 -timeout 40m -v -run TestFlood $(ARGS)

.PHONY: test-deploy
test-deploy: ## run the image, the Compose file and the Helm chart without a container engine (needs root and micromamba)
	@CI=true scripts/install-test-deps --deploy
	CI=true RLSERVER_TEST_DEPLOY=1 go test ./tests/deploy -count=1 -timeout 30m -v $(ARGS)

# The tests of faults, with the product's assertions and a runtime that repeats; see scripts/repeat.
REPEAT := $(CURDIR)/.cache/repeat
RUN_REPEATABLE = cd tests/faults && RLSERVER_TEST_SEED=$(SEED) RLSERVER_TEST_SEEDS=$(SEEDS) $(REPEAT)/faults.test $(ARGS) -test.run

.PHONY: repeat-build
repeat-build:
	go run ./scripts/repeat $(REPEAT)
	GOROOT=$(REPEAT)/go $(REPEAT)/go/bin/go test -c -vet=off -tags repeat,invariants \
		-overlay $(REPEAT)/overlay.json -o $(REPEAT)/faults.test ./tests/faults

.PHONY: soak
soak: repeat-build ## run SEEDS=2000 random schedules of faults in simulated time, from SEED=1 on
	$(RUN_REPEATABLE) TestRepeatableFaults

.PHONY: repeat repeat-check
repeat repeat-check: override SEEDS = 1
repeat: soak ## run the schedule SEED=1 of make soak again, in exactly the same way, and print its hash

repeat-check: repeat-build ## fail unless a seed takes the same course twice
	$(RUN_REPEATABLE) TestSeedRepeats

.PHONY: release-check
release-check: export TEST_RELEASE_CHECK = 1
release-check: test-failover test-flood repeat-check fuzz-short test-all test-faults ## before a release: also run the slow suites that CI leaves out

# This build shares nothing with the others. Without the debugger's tables, it takes a seventh less CPU.
.PHONY: race
race: $(TOOLS)/gotestsum ## test with the race detector, except what scripts/race-skip.txt lists (needs gcc)
	@CGO_ENABLED=1 RLSERVER_TEST_SKIP=$(CURDIR)/scripts/race-skip.txt GOTESTSUM=$(CURDIR)/$(TOOLS)/gotestsum \
		scripts/test race . -race -gcflags=all=-dwarf=false -shuffle=on -timeout=30m $(ARGS)

.PHONY: fuzz-short
fuzz-short: ## fuzz each target for a few seconds (FUZZTIME=3s)
	@scripts/fuzz --own-code $(or $(FUZZTIME),3s)

.PHONY: fuzz
fuzz: ## fuzz each target for longer (FUZZTIME=10m)
	@scripts/fuzz $(or $(FUZZTIME),10m)

.PHONY: bench
bench: ## compare with Redis and other peers, and update docs/reference/benchmarks.md (ARGS=--help lists the options)
	go run ./scripts/bench $(ARGS)

.PHONY: pgo
pgo: ## profile the benchmarks, and write cmd/rlserver/default.pgo, for which make build optimizes
	go run ./scripts/bench profile

.PHONY: lint
lint: $(TOOLS)/golangci-lint ## check style and formatting
	@status=0; for module in $(MODULES); do \
		echo "lint $$module"; \
		(cd "$$module" && $(CURDIR)/$(TOOLS)/golangci-lint run --allow-serial-runners --config $(CURDIR)/.golangci.yaml ./...) || status=1; \
	done; exit $$status

.PHONY: lint-python
lint-python: ## check the Python package and recipes with ruff and mypy (needs micromamba)
	@CI=true scripts/install-test-deps --python
	.cache/python/bin/ruff check $(RUFF_ARGS)
	.cache/python/bin/ruff format --diff $(RUFF_ARGS)
	@for source in client/python/rlserver scripts/bench/apps $(sort $(dir $(wildcard examples/recipes/*/*.py))); do \
		echo "mypy $$source"; \
		MYPYPATH=client/python .cache/python/bin/mypy --config-file client/python/pyproject.toml --cache-dir .cache/mypy "$$source"; \
	done

.PHONY: lint-js
lint-js: .cache/jslint/node_modules ## check the Node.js package and the status page with eslint and tsc (needs npm)
	@CI=true tests/clients/node/install client/node
	$</.bin/eslint --config .cache/jslint/eslint.config.mjs --max-warnings 0 admin/web client/node/{src,test} \
		examples/recipes/{express,fastify} scripts/bench/apps tests/proxies/testdata
	$</.bin/tsc --allowJs --checkJs --strict --noEmit --target es2022 --typeRoots $</none admin/web/*.js
	$</.bin/tsc --noEmit --project client/node

.PHONY: lint-java
lint-java: ## check the Java programs with checkstyle (needs Maven)
	@CI=true tests/clients/java/lint

# These tools are installed below .cache, because one of their packages contains Go files.
.cache/jslint/node_modules: $(wildcard scripts/jslint/*)
	@mkdir -p $(@D)
	@cp -R scripts/jslint/. $(@D)
	npm ci --prefix $(@D) --ignore-scripts --no-audit --no-fund
	@touch $@

.PHONY: vet
vet: ## run go vet on all modules
	@status=0; for module in $(MODULES); do \
		echo "vet $$module"; \
		go -C "$$module" vet ./... || status=1; \
	done; go vet -tags faultinject,nolinkname ./cmd/rlserver ./resp/server || status=1; exit $$status

.PHONY: fmt
fmt: $(TOOLS)/golangci-lint ## format all Go files
	@for module in $(MODULES); do \
		(cd "$$module" && $(CURDIR)/$(TOOLS)/golangci-lint fmt --config $(CURDIR)/.golangci.yaml ./...); \
	done

.PHONY: docs
docs: ## generate the pages of commands, settings and metrics in docs/reference, and the proxies' examples
	go run ./cmd/rlserver docs docs/reference
	go test ./cmd/rlserver/cli/setup -run TestExamples -rewrite

.PHONY: docs-check
docs-check: ## fail if a generated page is stale
	@scripts/docs-check

.PHONY: tidy-check
tidy-check: ## fail if a go.mod or go.sum needs go mod tidy
	@status=0; for module in $(MODULES); do \
		echo "tidy $$module"; \
		go -C "$$module" mod tidy -diff || status=1; \
	done; exit $$status

.PHONY: vuln
vuln: $(TOOLS)/govulncheck ## check for known vulnerabilities (contacts vuln.go.dev)
	$(TOOLS)/govulncheck ./...

.PHONY: tools
tools: $(addprefix $(TOOLS)/,golangci-lint gofumpt gotestsum benchstat govulncheck nfpm) ## build all pinned tools and print their paths
	@ls $^

.PHONY: clean
clean: ## delete binaries and caches
	rm -rf bin dist .cache coverage.out

# A tool is one line of the tool block in scripts/tools/go.mod.
$(TOOLS)/%: scripts/tools/go.mod scripts/tools/go.sum
	@echo "building $* (once)"
	@package=$$(awk 'NF == 1 && $$1 ~ "/$*$$" { print $$1 }' scripts/tools/go.mod); \
	GOBIN=$(CURDIR)/$(TOOLS) go -C scripts/tools install "$$package"
	@touch $@

# nfpm has a module of its own, otherwise it would change the linter's dependencies.
$(TOOLS)/nfpm: scripts/tools/nfpm/go.mod scripts/tools/nfpm/go.sum
	@echo "building nfpm (once)"
	@GOBIN=$(CURDIR)/$(TOOLS) go -C scripts/tools/nfpm install tool
	@touch $@
