# `make run` starts a cluster; `make install` installs the program; `make test` runs the quick tests. Each first names or
# compiles what is missing. Compiled files are outside the clone, so that a fresh clone finds the dependencies that an
# earlier one compiled. Our own crates are not shared (.ci/share-target).
#
# Profiles (Cargo.toml): `dev` for running and testing, `release` for installing, `dist` for packages and benchmarks.
# PGO=1 adds profile-guided optimisation to the last two (.ci/pgo).

CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/kelson
export CARGO_TARGET_DIR ?= $(CACHE)/target
# The simulation has no RocksDB in it, and flags of its own, which these would replace.
SIM := cd tests/sim && env -u RUSTFLAGS CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/sim cargo

# Huge pages in rustc's allocator save page faults. Go's programs are peers of tests, and need no debug information.
export MALLOC_CONF ?= thp:always,metadata_thp:always
export GOFLAGS ?= $(shell go env GOFLAGS 2>/dev/null) -gcflags=all=-dwarf=false -ldflags=-w
# The releases of Kubernetes and etcd have the first encoding/json. That of Go 1.27 words its errors differently.
export GOEXPERIMENT ?= nojsonv2
# Under `make -j2`, cargo would look for make's jobserver and warn that it is closed. It counts the cores itself.
export CARGO_MAKEFLAGS :=

PACKAGE_VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
PREFIX ?= $(HOME)/.local
PROFILE ?= release
PROGRAM = $(CARGO_TARGET_DIR)/$(CARGO_BUILD_TARGET:%=%/)$(PROFILE:dev=debug)/kelson
INSTALLED = $(DESTDIR)$(PREFIX)
COMPLETIONS := share/bash-completion/completions share/zsh/site-functions share/fish/vendor_completions.d

# The compiled library, where `.ci/setup` could get it; without it cargo compiles RocksDB. Each recipe looks again,
# because `setup` may have fetched it just before.
ROCKSDB := $(CACHE)/rocksdb
export ROCKSDB_LIB_DIR = $(shell [ ! -e "$(ROCKSDB)/librocksdb.so" ] || echo "$(ROCKSDB)")
export RUSTFLAGS := -Clink-arg=-Wl,-rpath,$(ROCKSDB)

# With ARCH=arm64 another kind of machine compiles for arm64, and runs the result under qemu-user. Only the command line
# sets it: shells often have a variable of this name.
NATIVE := $(subst x86_64,amd64,$(subst aarch64,arm64,$(shell uname -m)))
export ARCH := $(NATIVE)
ifneq ($(ARCH),$(NATIVE))
  ifneq ($(ARCH),arm64)
    $(error ARCH is $(NATIVE) or arm64 on this machine, not $(ARCH))
  endif
  ifneq ($(filter-out compile files package package-node portability-test,$(or $(MAKECMDGOALS),run))$(PGO)$(CHECK),)
    $(error ARCH=arm64 works with package, package-node and portability-test, and without PGO and CHECK)
  endif
  export CROSS_COMPILE := aarch64-linux-gnu-
  export EMULATOR := qemu-aarch64 -cpu cortex-a72 -L /usr/aarch64-linux-gnu
  export CARGO_BUILD_TARGET := aarch64-unknown-linux-gnu
  export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER := $(CROSS_COMPILE)gcc
  ROCKSDB_LIB_DIR =
  SYSROOT := $(CACHE)/sysroot-arm64
endif

# Where micromamba can install them, packages are built with the compilers of .ci/toolchain, and contain their C++
# library. They then have a target folder and programs of Kubernetes of their own. PORTABLE= uses this machine's compilers.
PORTABLE := $(shell command -v micromamba 2>/dev/null)
ifneq ($(PORTABLE),)
  CPU := $(subst amd64,x86_64,$(subst arm64,aarch64,$(ARCH)))
  TOOLCHAIN := $(CACHE)/toolchain/$(ARCH)
  package package-node: export PORTABLE_TOOLS := $(TOOLCHAIN)/bin/$(CPU)-conda-linux-gnu-
  package: export CARGO_BUILD_TARGET := $(CPU)-unknown-linux-gnu
  package: export CARGO_TARGET_$(subst x86,X86,$(subst aarch,AARCH,$(CPU)))_UNKNOWN_LINUX_GNU_LINKER = $(PORTABLE_TOOLS)gcc
  package: export CC_$(CPU)_unknown_linux_gnu = $(PORTABLE_TOOLS)gcc
  package: export CXX_$(CPU)_unknown_linux_gnu = $(PORTABLE_TOOLS)g++
  package: export AR_$(CPU)_unknown_linux_gnu = $(PORTABLE_TOOLS)ar
  package: export CXXSTDLIB_$(CPU)_unknown_linux_gnu := static:-bundle=stdc++
endif

PEERS := $(CACHE)/peers
KUBECTL := $(or $(shell command -v kubectl 2>/dev/null),$(PEERS)/kubectl)
# The tests look for the real programs here, and say so where one is absent.
export KELSON_TEST_KUBECTL = $(wildcard $(KUBECTL))
export KELSON_TEST_ETCD = $(wildcard $(PEERS)/etcd)
export KELSON_TEST_ETCDCTL = $(wildcard $(PEERS)/etcdctl)
export KELSON_TEST_ETCDUTL = $(wildcard $(PEERS)/etcdutl)
export KELSON_TEST_KUBE_APISERVER = $(wildcard $(PEERS)/kube-apiserver)
export KELSON_TEST_PEERS = $(wildcard $(PEERS))
export KELSON_TEST_AXE = $(wildcard $(PEERS)/axe/node_modules/axe-core/axe.min.js)

# The last release, and where its sources and its programs are kept: one for each profile, so that a benchmark cannot
# take an unoptimised one. Any of them serves the tests.
RELEASE := 3b11171f
RELEASED := $(CACHE)/released/$(RELEASE)
export KELSON_TEST_RELEASED ?= $(firstword $(wildcard $(RELEASED)/*/bin/kelson))

.PHONY: run build test lint generate setup share-target peers etcd-peers

run: build ## a cluster of 100 nodes; ARGS="--nodes 1000" and so on are passed on
	@$(CARGO_TARGET_DIR)/debug/kelson dev $(ARGS)

.PHONY: help
help: ## lists the targets
	@sed -n 's/^\([a-z0-9-]*\):.* ## \(.*\)/make \1\n    \2/p' Makefile | fmt -s -w "$${COLUMNS:-80}"
	@sed -n "s/^\[driver\.\(.*\)\]$$/make \1/p; s/^about = '\{3\}\(.*\)'\{3\}$$/    \1/p" $(SUITE_TABLE) | fmt -s -w "$${COLUMNS:-80}"

build: setup
	@echo "compiling kelson"
	@cargo build --package kelson

.PHONY: editor screenshots
editor: ## bundles the portal's code editor and icons from api/ui/portal/editor; needs npm
	@cd api/ui/portal/editor && npm ci --ignore-scripts --no-audit --no-fund && node build.js

screenshots: build ## the pictures of the web portal in docs/images; needs chromium and kubectl
	@bash benches/portal/screenshots.sh "$(CARGO_TARGET_DIR)/debug/kelson" docs/images

.PHONY: compile compile-store install files uninstall package
# What is installed finds the library in lib/kelson beside bin, and never in the cache.
# With full RELRO, rustc calls other crates through the GOT. So it compiles for partial RELRO, and the linker makes it full.
compile compile-store portability-test: export RUSTFLAGS = -Crelro-level=partial -Clink-arg=-Wl,-z,now$(SYSROOT:%= --sysroot=%)
compile: setup
	@echo "compiling kelson with the profile $(PROFILE) (a first build takes about an hour of CPU time on slow cores)"
	@mkdir -p "$(CARGO_TARGET_DIR)/lib" && ln -sfn "$(ROCKSDB)" "$(CARGO_TARGET_DIR)/lib/kelson"
	@$(if $(PGO),bash .ci/pgo $(PROFILE),cargo build --package kelson --locked --profile $(PROFILE))

# With the program selected too, the dependencies keep their features and are compiled only once.
compile-store: setup
	@mkdir -p "$(CARGO_TARGET_DIR)/lib" && ln -sfn "$(ROCKSDB)" "$(CARGO_TARGET_DIR)/lib/kelson"
	@cargo build --package kelson --package kelson-store-cli --bin kelson-store --locked --profile $(PROFILE)

install: compile files ## program, shell completions and man pages below PREFIX, which is ~/.local
	@echo "installed $(INSTALLED)/bin/kelson"
	@[ -n "$(DESTDIR)" ] || case ":$$PATH:" in *":$(PREFIX)/bin:"*) ;; *) echo "$(PREFIX)/bin is not on the PATH" ;; esac

# The program writes its completions and man pages itself.
files:
	@install -D -m 755 "$(PROGRAM)" "$(INSTALLED)/bin/kelson"
	@[ ! -e "$(ROCKSDB_LIB_DIR)/librocksdb.so" ] || install -D -m 644 -t "$(INSTALLED)/lib/kelson" "$(ROCKSDB_LIB_DIR)/librocksdb.so"
	@cd "$(INSTALLED)" && mkdir -p $(COMPLETIONS)
	@cd "$(INSTALLED)" && $(EMULATOR) bin/kelson completion bash >share/bash-completion/completions/kelson
	@cd "$(INSTALLED)" && $(EMULATOR) bin/kelson completion zsh >share/zsh/site-functions/_kelson
	@cd "$(INSTALLED)" && $(EMULATOR) bin/kelson completion fish >share/fish/vendor_completions.d/kelson.fish
	@cd "$(INSTALLED)" && $(EMULATOR) bin/kelson man share/man/man1

uninstall:
	@sh api/machines/install/install.sh --uninstall --prefix "$(INSTALLED)"

# RocksDB is compiled from its source and linked statically.
package bench: ROCKSDB_LIB_DIR =
package: PROFILE = dist
package: compile $(if $(PGO),,compile-store) ## a .deb, a .tar.gz and an OCI archive; takes ARCH=arm64 or PGO=1, and CHECK=1 runs them in a bare Debian root
	@bash .ci/package "$(PROGRAM)" "$(CARGO_TARGET_DIR)/package"
	@$(if $(PORTABLE),,echo "the packages need this machine's glibc; with micromamba on the PATH they run with glibc 2.28")

.PHONY: toolchain
toolchain:
	@$(if $(and $(PORTABLE),$(PORTABLE_TOOLS)),bash .ci/toolchain "$(TOOLCHAIN)" $(CPU))

.PHONY: portability-test
portability-test: setup etcd-peers ## the quick tests of the store and the API server: make portability-test ARCH=arm64
	@env $(patsubst %,-u KELSON_TEST_%,PEERS AXE KUBE_APISERVER) LD_LIBRARY_PATH="$(ROCKSDB_LIB_DIR)" \
		CRATES="engine raft bolt etcd store kube" bash .ci/test "$(CACHE)/nextest" quick $(ARGS)

.PHONY: package-node
package-node: $(if $(SYSROOT),setup) toolchain ## the package with kubelet, kube-proxy and containerd; needs Go
	@bash .ci/package-node "$(PACKAGE_VERSION)" "$(PEERS)$(if $(PORTABLE),/portable)$(if $(SYSROOT),/$(ARCH))" \
		"$(CARGO_TARGET_DIR)/package/node"

.PHONY: release release-packages release-folder release-check periodic-check
ARCHES := $(NATIVE)
# A release is optimised by profile, except for another architecture: the training would be too slow under emulation.
PACKAGE_PROFILE = $(if $(filter command,$(origin PROFILE)),$(PROFILE),dist)
RELEASE_PGO = $(if $(filter command,$(origin PGO)),$(PGO),$(if $(filter dist,$(PACKAGE_PROFILE)),1))
PACKAGES = $(CARGO_TARGET_DIR)/package
RELEASES = $(CARGO_TARGET_DIR)/releases
release: release-packages ## one folder with packages, images, charts, install script and checksums; takes ARCHES="amd64 arm64", PGO= and CHECK=1
	@$(MAKE) --no-print-directory release-folder

# The gate calls these two itself, to test the native packages before the others are compiled.
release-packages:
	@for arch in $(ARCHES); do $(MAKE) --no-print-directory package ARCH=$$arch CHECK= \
		PGO=$$([ $$arch != $(NATIVE) ] || echo "$(RELEASE_PGO)") && \
		$(MAKE) --no-print-directory package-node ARCH=$$arch CHECK= PGO= || exit; done

release-folder:
	@command -v helm >/dev/null || bash .ci/peers "$(PEERS)" helm
	@PATH="$$PATH:$(PEERS)" bash .ci/release "$(PACKAGE_VERSION)" "$(PACKAGES)" "$(RELEASES)" $(ARCHES)

release-check: ## the release gate: builds a release, and checks its files for about three hours; a second call resumes
	@$(MAKE) --no-print-directory suite NAME=release

periodic-check: ## all other suites and benchmarks, with the same files; a second call resumes
	@$(MAKE) --no-print-directory suite NAME=periodic

.PHONY: package-test
package-test: setup peers ## tutorials, ten clusters, action and image with the files of `make package`, or those in DIR
	@bash .ci/kubernetes "$(PEERS)" containerd containerd-shim-runc-v2 ctr
	@KELSON_TEST_PACKAGE="$(abspath $(or $(DIR),$(CARGO_TARGET_DIR)/package))" \
		$(MAKE) --no-print-directory cargo-test ARGS="--test all commands::"

.PHONY: test-long test-slow test-programs quick-tier long-tier cargo-test
test: setup ## the quick tier of the tests, or any by name: make test ARGS="--test all killed_at_random -- --nocapture"
	@$(MAKE) --no-print-directory -j2 $(if $(ARGS),$(if $(filter --lib,$(ARGS)),etcd-peers,peers),etcd-peers test-programs)
	@$(MAKE) --no-print-directory $(if $(ARGS),cargo-test,quick-tier suites-test)

test-long: ## the tests that `make test` leaves out, with Kubernetes' own programs and the last release
	@[ -n "$(KELSON_TEST_RELEASED)" ] || $(MAKE) --no-print-directory released PROFILE=dev
	@bash .ci/kubernetes "$(PEERS)" kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy e2e.test \
		containerd containerd-shim-runc-v2 ctr coredns
	@$(MAKE) --no-print-directory test-slow KELSON_TEST_RELEASED="$(or $(KELSON_TEST_RELEASED),$(RELEASED)/dev/bin/kelson)"

test-slow: setup ## the same without building Kubernetes' programs; tests that need a missing one are skipped
	@for program in chromium npm; do command -v $$program >/dev/null || bash .ci/packages $$program; done
	@$(MAKE) --no-print-directory -j2 peers test-programs
	@$(MAKE) --no-print-directory -k long-tier segments-test doc-tests sim-test loom fuzz-lint differential-sample conformance-sample

# The real programs are built at the same time, because the last crates leave one core idle.
test-programs:
	@echo "compiling kelson and its tests"
	@cargo build --workspace --tests --locked

# These are made by a second make, so that the variables above see the programs that the first one built. The quick
# tier has etcd's programs and kubectl only, also where the others have been built.
quick-tier:
	@KELSON_TEST_PEERS= KELSON_TEST_AXE= KELSON_TEST_KUBE_APISERVER= bash .ci/test "$(CACHE)/nextest" quick

long-tier:
	@bash .ci/test "$(CACHE)/nextest" long

# The stores of most tests are too small to have segments or compressed values by themselves.
.PHONY: segments-test
segments-test:
	@KELSON_STORE_SEGMENTS_FROM=0 bash .ci/test "$(CACHE)/nextest" quick backup:: cluster:: faults:: released:: store::
	@KELSON_STORE_COMPRESS_FROM=0 bash .ci/test "$(CACHE)/nextest" quick backup:: faults:: released:: store::

cargo-test:
	@cargo test $(ARGS) $(if $(filter --,$(ARGS)),,--) $(if $(filter %-ignored,$(ARGS)),,--include-ignored)

.PHONY: doc-tests fuzz-lint conformance-sample
doc-tests:
	@RUSTDOCFLAGS="$(RUSTFLAGS)" cargo test -q --workspace --doc --locked

# The targets have a workspace of their own, for which the crates below them are checked once more.
fuzz-lint:
	cargo clippy --manifest-path fuzz/Cargo.toml --locked -- -D warnings

conformance-sample:
	@$(if $(wildcard $(VERSION_PEERS)/e2e.test),tests/suites/driver.py kubernetes/conformance.py "$(CARGO_TARGET_DIR)/debug/kelson" \
		"$(VERSION_PEERS)" $(OLDER:%=--kubernetes=%) --kubectl "$(KUBECTL)" "$(CACHE)/conformance-sample" --sample,\
		echo "SKIPPED: the sample of the conformance tests needs e2e.test")

LOOM := CARGO_TARGET_DIR=$(CARGO_TARGET_DIR)/loom RUSTFLAGS="--cfg loom"
RAFT_LOOM := -p kelson-raft --features loom --lib
.PHONY: loom
loom: setup ## the interleavings of the lock-free parts, in a target folder of their own
	@echo "the loom tests of the lock-free parts (compiles for about a minute the first time)"
	@$(LOOM) CARGO_PROFILE_DEV_OPT_LEVEL=2 cargo test -q -p kelson-engine -p kelson-sched --lib loom
	@cargo test -q $(RAFT_LOOM) loom

.PHONY: bench
bench: PROFILE = dist
bench: compile peers ## measures what packages contain: make bench ARGS="store --peer ETCD --workload put"
	@$(PROGRAM) bench $(ARGS)

.PHONY: envtest-assets languages vectors
vectors: setup ## records again what Kubernetes' own validation returns (needs Go): make vectors ONLY=pods
	@$(if $(ONLY),,cd tests/upstream && go run ./custom | gzip -9n >../../api/kubernetes/schema/testdata/custom.jsonl.gz)
	@cd tests/upstream && go run ./vectors -api "$$(go list -m -f '{{.Dir}}' k8s.io/api)" \
		-out ../../api/kubernetes/schema/testdata/vectors/1.37 vectors/*/$(or $(ONLY),*).yaml
	@$(if $(ONLY),KELSON_VECTORS=$(ONLY)) KELSON_VECTORS_WRITE=1 cargo test -p kelson-schema --lib validation_vectors_of_1_37

languages: setup ## records again what Go makes of generated patterns, YAML and CEL (needs Go): make languages SEED=2
	@cd tests/upstream && go run ./languages -seed $(or $(SEED),1)
	@cargo test -p kelson-common -p kelson-cel --lib --no-fail-fast _recorded

# KUBERNETES=1.34 selects a version for `conformance` and `differential`. An older one has folders of its own.
OLDER = $(filter-out $(shell sed -n 's|.*k8s.io/kubernetes v\(1\.[0-9]*\).*|\1|p' tests/upstream/go.mod),$(KUBERNETES))
VERSION_PEERS = $(PEERS)$(OLDER:%=/%)
BUILD_VERSION = bash .ci/kubernetes $(OLDER:%=--version %) "$(VERSION_PEERS)"

# The long suites are the rows of a table, which may use any variable of this file. Only their recipe needs Python.
SUITE_TABLE := tests/suites/suites.toml
SUITES := $(shell sed -n 's/^\[driver\.\(.*\)\]$$/\1/p' $(SUITE_TABLE))
SUITE_VARIABLES = $(sort NAME AGAIN KEEP MINUTES PROGRAM PROFILE RESULTS NATIVE PORTABLE PACKAGE_VERSION CACHE CARGO_TARGET_DIR ROCKSDB \
	$(shell grep -oE '[$$][{]?[A-Z_]+' $(SUITE_TABLE) | tr -d '$${'))
NODE_PROGRAMS := kubelet kube-proxy containerd containerd-shim-runc-v2 ctr
UPSTREAM_PROGRAMS = $(if $(findstring --upstream,$(ARGS)),e2e.test agnhost nonewprivs sample-apiserver)
# `clusterloader2` needs none if it runs only Kelson, or if UPSTREAM names a folder that has them and etcd.
LOAD_TEST_PEERS = $(if $(UPSTREAM)$(filter kelson,$(ONLY)),,kube-apiserver kube-controller-manager kube-scheduler)
# NEW and OLD name folders that have both packages of this tree and of the last release.
GUEST_PACKAGES = $(if $(NEW),,package package-node) $(if $(OLD),,$(RELEASED)/packages)
GUEST_PACKAGE = $(if $(NEW),,package)
GUEST_PROFILE = $(if $(NEW),prebuilt,$(PACKAGE_PROFILE))
# The runner calls make, so its line also runs under `make -n`, `-q` and `-t`. It then only prints commands.
DRY_RUN = $(strip $(foreach flag,n q t,$(findstring $(flag),$(firstword -$(MAKEFLAGS)))))

.PHONY: suite measurements $(SUITES)
suite: ## lists the long suites with their last results, or runs some: make suite NAME="h2spec oidc", or NAME=all
measurements: ## writes the results of `make release-check` and `make periodic-check` to the manual
suite measurements $(SUITES):
	@python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))' 2>/dev/null || { echo "the suites need Python 3.15 or later as python3"; exit 1; }
	+@exec python3 -B tests/suites/run.py --goal $@ $(if $(DRY_RUN),--dry-run) \
		--given '$(strip $(foreach name,$(SUITE_VARIABLES),$(if $(filter command$(if $(filter ARGS ONLY,$(name)), environment),$(origin $(name))),$(name))))' \
		$(foreach name,$(SUITE_VARIABLES),'$(name)=$(subst ','\'',$($(name)))')

# The last release's package depends on the C++ library of the first g++ on the PATH, and the guest has only Debian's.
$(RELEASED)/packages: export PATH := /usr/bin:$(PATH)
$(RELEASED)/packages: | $(RELEASED)/source
	@$(MAKE) --no-print-directory released PROFILE=release
	@bash "$(RELEASED)/source/.ci/package" "$(RELEASED)/release/bin/kelson" "$@.part"
	@bash "$(RELEASED)/source/.ci/package-node" "$$("$(RELEASED)/release/bin/kelson" --version | cut -d' ' -f2)" "$(RELEASED)/peers" "$@.part"
	@mv "$@.part" "$@"

.PHONY: debian-ssh
debian-ssh:
	@{ command -v mmdebstrap && command -v ssh; } >/dev/null || bash .ci/packages mmdebstrap openssh-client
	@tests/suites/driver.py servers/ssh_machines.py "$(CACHE)/debian-ssh"

# It runs after the other tests, which would compete for its ports. `cargo test` has built the program.
.PHONY: differential-sample
differential-sample:
	@if ! command -v go >/dev/null; then echo "go is not on the PATH: the differential test is skipped"; else \
		tests/suites/driver.py kubernetes/differential.py "$(CARGO_TARGET_DIR)/debug/kelson" "$(PEERS)" "$(CACHE)/differential-sample" --sample \
		|| { cat "$(CACHE)/differential-sample/differences.txt"; exit 1; }; fi

.PHONY: suites-test
suites-test:
	@python3 -B -m unittest discover -q -s tests/suites -p '*_test.py'

envtest-assets: compile ## a directory for KUBEBUILDER_ASSETS: make envtest-assets DIR=bin/envtest
	@"$(PROGRAM)" envtest "$(or $(DIR),$(CACHE)/envtest)" --kubectl "$(KUBECTL)"

.PHONY: sim sim-test
sim: share-target ## a whole cluster in simulation: make sim SEEDS=1000, or one seed with its trace: make sim SEED=17
	@echo "compiling the simulation (about two minutes the first time)"
	@$(SIM) build -q --locked
	@$(CARGO_TARGET_DIR)/sim/debug/kelson-sim $(if $(BUG),--bug $(BUG)) $(if $(FINDS),--finds $(FINDS),\
		$(if $(SEED),--seed $(SEED),--seeds $(or $(SEEDS),100) --from $(or $(FROM),0)))

sim-test: share-target
	@echo "testing the simulation of a cluster (compiles for about two minutes the first time)"
	@$(SIM) test -q --locked

DENY = bash .ci/tool "$(CACHE)/deny" cargo-deny 0.19.0 && "$(CACHE)/deny/bin/cargo-deny" --locked --workspace --log-level error check
.PHONY: advisories
advisories: ## checks the dependencies against RustSec's advisories; needs the internet
	@$(DENY) advisories

.PHONY: upstream-changes
upstream-changes: ## what a release of Kubernetes or etcd changes in the packages that we replace: make upstream-changes TO=1.37.3; takes FROM and DIFF=1
	@tests/suites/driver.py maintenance/upstream_changes.py $(FROM:%=--from %) $(TO:%=--to %) $(if $(DIFF),--diff)

# Clippy compiles the dependencies while the other tools are downloaded.
.PHONY: lint-files lint-code
lint: setup ## format, clippy, scripts, dependencies and generated files, on all code including tests
	@$(MAKE) --no-print-directory -j2 lint-files lint-code

lint-files:
	@bash .ci/lint-scripts "$(CACHE)/lint"
	@bash .ci/lint-action "$(CACHE)/actionlint"
	@$(DENY) licenses sources bans
	+@bash .ci/generated
	@$(MAKE) --no-print-directory manual
	@git ls-files "*.go" | xargs "$$(go env GOROOT)/bin/gofmt" -d
	cargo fmt --all --check
	$(SIM) fmt --check
	cargo fmt --manifest-path fuzz/Cargo.toml --check
	cargo update --manifest-path fuzz/Cargo.toml --quiet --workspace --locked

lint-code:
	$(SIM) clippy --locked --all-targets -- -D warnings
	$(LOOM) cargo check -q -p kelson-engine -p kelson-sched --lib --profile test --locked
	cargo clippy --workspace --all-targets --locked -- -D warnings
	cargo clippy -q --package kelson --lib --no-default-features --locked -- -D warnings
	cargo check -q $(RAFT_LOOM) --profile test --locked

.PHONY: released semver
$(RELEASED)/source:
	@git cat-file -e $(RELEASE) || { echo "this clone lacks the last release: run git fetch --unshallow"; exit 1; }
	@rm -rf "$@.part" && mkdir -p "$@.part" && git archive $(RELEASE) | tar -x -C "$@.part" && mv "$@.part" "$@"

released: $(RELEASED)/source ## installs the last release in the cache, for upgrade tests and as a peer of benchmarks
	@$(MAKE) --no-print-directory -C "$<" install PREFIX="$(RELEASED)/$(PROFILE)" PROFILE=$(PROFILE)

semver: setup $(RELEASED)/source ## cargo-semver-checks on all crates of the last release
	@bash .ci/semver "$(CACHE)/semver" "$(RELEASED)"

.PHONY: manual command-reference
command-reference: setup ## writes docs/reference/cli.md from the help texts
	@KELSON_UPDATE_REFERENCE=1 cargo test -q --bin kelson the_command_reference

manual: ## builds the manual into the cache, and checks its links
	@bash .ci/manual "$(CACHE)/manual"

generate: ## writes the schemas and the list of kinds from Kubernetes' modules; needs Go
	@bash .ci/python-tools "$(CACHE)/lint"
	@"$(CACHE)/lint/bin/python" -B api/kubernetes/schema/generate
	@"$(CACHE)/lint/bin/python" -B api/machines/addons/generate.py

share-target:
	@bash .ci/share-target "$(CARGO_TARGET_DIR)"

# The standard library for arm64 is linked by the compiler of the packages.
setup: share-target toolchain
	@$(if $(SYSROOT),bash .ci/setup-arm64 "$(SYSROOT)")
	@bash .ci/setup "$(ROCKSDB)"

peers:
	@bash .ci/peers "$(PEERS)"

etcd-peers:
	@bash .ci/peers "$(PEERS)" etcd
