"""The release gate and the periodic check from outside, with a script in place of the compiled program."""

import re
import shutil

from runner.run_test import TABLE, CheckoutTest

PACKAGE = """
PORTABLE := yes
NATIVE := amd64
release-packages: package-node
\t@printf '<$(PROFILE)$(addprefix -,$(filter arm64,$(ARCHES)))>' >>$(CACHE)/trace
\t@[ ! -e $(CACHE)/broken-$(ARCHES) ]
\t@mkdir -p $(PACKAGES)
\t@install -D program.sh $(CARGO_TARGET_DIR)/kelson/bin/kelson
\t@echo ": built by $$$$" >>$(CARGO_TARGET_DIR)/kelson/bin/kelson
\t@tar -C $(CARGO_TARGET_DIR) -czf $(PACKAGES)/kelson-$(PACKAGE_VERSION)-linux-$(ARCHES).tar.gz kelson
release-folder:
\t@install -D -t $(RELEASES)/$(PACKAGE_VERSION) $(ARCHES:%=$(PACKAGES)/kelson-$(PACKAGE_VERSION)-linux-%.tar.gz)
\t@cd $(RELEASES)/$(PACKAGE_VERSION) && sha256sum *.tar.gz >SHA256SUMS
package-node toolchain setup share-target:
\t@:
"""
PASS = "tests/suites/report.py totals 1 0"
SUITES = f"""
[driver.packaged]
minutes = 1
command = '[ -d "$NEW" ]; {PASS}'

[driver.published]
minutes = 1
command = '(cd "$FILES"; sha256sum --check SHA256SUMS; ls *arm64*); {PASS}'

[driver.measured]
minutes = 1
command = '"$KELSON"; echo "speed: 7 per second" | tests/suites/report.py figures /dev/stdin'

[driver.faster]
minutes = 1
command = '''
echo '{{"comparisons": [{{"workload": "put", "throughput_ratio": 4, "cpu_ratio": null}}]}}' >"$CACHE/store.json"
tests/suites/report.py benchmark "$CACHE/store.json"; "$KELSON"
'''

[driver.compared]
minutes = 1
peers = "kube-apiserver"
command = '"$KELSON" "$PEERS"'

[driver.versioned]
minutes = 1
command = 'echo "$KUBERNETES in $VERSION_PEERS<$ONLY>"; {PASS}'
"""


class ReleaseTest(CheckoutTest):
    def define(self, *entries: str, check: str = "release") -> str:
        self.name = check
        with (self.checkout / "Makefile").open("a") as makefile:
            makefile.write(PACKAGE)
        (self.checkout / "Cargo.toml").write_text('version = "1.0.0"')
        (self.checkout / "program.sh").write_text(f"#!/bin/sh\n{PASS}\n")
        (self.checkout / "tests/suites/suites.toml").write_text(TABLE + SUITES)
        for name in ("release", "periodic"):
            (self.checkout / f"tests/suites/{name}.toml").write_text("\n".join(entries) if name == check else "")
        return self.commit()[:8]

    def check(self, *arguments: str, succeeds: bool = True) -> str:
        return self.make("suite", f"NAME={self.name}", *arguments, succeeds=succeeds)

    def started(self, *arguments: str, succeeds: bool = True) -> list[str]:
        return re.findall(r"^running (\S+)", self.check(*arguments, succeeds=succeeds), re.MULTILINE)

    def test_one_build_serves_until_the_code_or_the_profile_changes(self) -> None:
        first = self.define("program = {}", "packaged = {}", 'pages = { suite = "program", tests_manual = true }')
        everything = ["program", "packaged", "pages"]
        self.assertEqual(self.started(), everything)
        shutil.rmtree(self.cache / "target")
        (self.checkout / "tests/page.md").touch()
        self.commit()
        self.assertEqual(self.started(), ["pages"])
        self.assertRegex(self.check(), rf"program +passed +1 of 1 +{first} +dist +\d+:\d\d")
        self.assertEqual(self.started("AGAIN=1"), everything)
        self.assertEqual(self.trace(), "<dist><dist-arm64>")

        self.assertEqual(self.started("PROFILE=release"), everything)
        (self.checkout / "code.rs").touch()
        self.commit()
        self.assertEqual(self.started(), everything)
        self.assertEqual(self.trace(), "<dist><dist-arm64><release><dist><dist-arm64>")

    def test_a_failed_node_package_stops_the_check_and_a_failed_peer_only_its_entry(self) -> None:
        (self.checkout / ".ci").mkdir(exist_ok=True)
        (self.checkout / ".ci/kubernetes").write_text("exit 1\n")
        self.define("compared = {}", "program = {}")
        self.assertRegex(self.check(succeeds=False), r"(?s)compared +not run.*program +passed")

        with (self.checkout / "Makefile").open("a") as makefile:
            makefile.write("package-node: missing\n")
        self.commit()
        self.assertIn("the build has failed", self.check(succeeds=False))

    def test_a_change_of_tests_repeats_only_the_entries_that_compile_them(self) -> None:
        self.define("program = {}", "inner = {}")
        self.check()
        for file, repeated in (("tests/suites/driver.py", []), ("tests/new.rs", ["inner"])):
            (self.checkout / file).touch()
            self.commit()
            self.assertEqual(self.started(), repeated)
        self.assertEqual(self.trace(), "<dist><dist-arm64>")

    def test_a_change_of_a_tutorial_repeats_the_entries_with_packages(self) -> None:
        self.define("program = {}", "packaged = {}")
        self.check()
        (self.checkout / "docs/tutorials").mkdir(parents=True)
        (self.checkout / "docs/tutorials" / "new.md").touch()
        self.commit()
        self.assertEqual(self.started(), ["packaged"])

    def test_a_change_of_the_image_builds_the_files_again_and_keeps_the_passes_of_the_program(self) -> None:
        self.define("program = {}", "packaged = {}")
        self.check()
        (self.checkout / ".ci").mkdir(exist_ok=True)
        (self.checkout / ".ci/image").touch()
        self.commit()
        # The script that stands for the program is different in each build.
        output = self.check(succeeds=False)
        self.assertEqual(re.findall(r"(?m)^running (\S+)", output), ["packaged"])
        self.assertIn('repeat them: AGAIN=1 ONLY="program"', output)
        self.assertEqual(self.trace(), "<dist><dist-arm64>" * 2)

    def test_entries_without_the_program_do_not_build_it(self) -> None:
        self.define("program = {}", "good = {}")
        self.assertIn("1 of 2 entries have passed", self.check("ONLY=good", succeeds=False))
        self.assertEqual(self.trace(), "<good>")
        self.assertEqual(self.started(), ["program"])

    def test_only_the_published_files_wait_for_the_other_architecture(self) -> None:
        self.define("program = {}", "packaged = {}", "published = {}")
        self.assertEqual(self.started("ONLY=program packaged", succeeds=False), ["program", "packaged"])
        self.assertEqual(self.trace(), "<dist>")

        (self.cache / "broken-arm64").touch()
        self.assertIn("the build has failed", self.check(succeeds=False))
        (self.cache / "broken-arm64").unlink()
        shutil.rmtree(self.cache / "target")
        self.assertEqual(self.started(), ["published"])
        self.assertEqual(self.trace(), "<dist><dist-arm64><dist-arm64>")
        self.assertTrue((self.cache / "suites/approved").exists())

        # The files to publish are made again, with other bytes for arm64.
        shutil.rmtree((self.cache / "suites/approved").resolve())
        self.assertIn('repeat them: AGAIN=1 ONLY="published"', self.check(succeeds=False))

    def test_periodic_suites_need_only_the_native_packages(self) -> None:
        self.define("program = {}", "packaged = {}", check="periodic")
        self.check()
        self.assertEqual(self.trace(), "<dist>")

    def test_other_arguments_repeat_an_entry(self) -> None:
        self.define('good = { ARGS = "few" }', check="periodic")
        self.check()
        (self.checkout / "tests/suites/periodic.toml").write_text('good = { ARGS = "all" }')
        self.commit()
        self.assertEqual(self.started("KEEP=1"), ["good"])

    def test_passes_can_outlive_a_fix_but_figures_cannot(self) -> None:
        self.define("program = {}", "measured = {}", check="periodic")
        self.check()
        (self.checkout / "fix.rs").touch()
        self.commit()
        self.assertEqual(self.started("KEEP=1"), ["measured"])
        (self.checkout / "Cargo.toml").write_text('version = "9.0.0"')
        self.commit()
        self.assertEqual(self.started("KEEP=1"), ["program", "measured"])

    def test_another_machine_resumes_from_the_record(self) -> None:
        self.define('overload = { suite = "measured" }', "good = {}")
        (self.checkout / "docs/reference").mkdir(parents=True)
        self.assertIn("no results", self.make("measurements", succeeds=False))
        self.check("ONLY=overload", succeeds=False)
        self.make("measurements")
        self.assertIn("| speed | 7 per second |", (self.checkout / "docs/reference/measurements.md").read_text())
        self.assertNotIn(str(self.cache), (self.checkout / "tests/suites/measurements/results.json").read_text())

        self.commit()
        shutil.rmtree(self.cache / "suites")
        output = self.check(succeeds=False)
        self.assertEqual(re.findall(r"(?m)^running (\S+)", output), ["good"])
        self.assertRegex(output, "2 of 2 entries have passed\nno files are approved")

    def test_a_prebuilt_program_gives_the_manual_a_periodic_result_but_no_figures(self) -> None:
        self.define('churn = { suite = "measured" }', 'oidc = { suite = "program" }', check="periodic")
        (self.checkout / "tests/suites/release.toml").write_text('overload = { suite = "program" }')
        (self.checkout / "docs/reference").mkdir(parents=True)
        (self.checkout / "program.sh").chmod(0o755)
        self.commit()
        program = f"PROGRAM={self.checkout}/program.sh"
        self.check(program)
        self.make("suite", "NAME=release", program)
        self.check("ONLY=oidc", succeeds=False)
        self.make("measurements")
        page = (self.checkout / "docs/reference/measurements.md").read_text()
        self.assertIn("| `oidc` | passed |", page)
        self.assertIn("| `churn` | passed (other build) |", page)
        self.assertNotIn("7 per second", page)
        self.assertNotIn("| `overload` |", page)

    def test_it_goes_on_after_a_failure_and_repeats_only_that(self) -> None:
        self.define('any = { ONLY = "false" }', "good = {}")
        self.assertEqual(self.started(succeeds=False), ["any", "good"])
        self.assertEqual(self.started(succeeds=False), ["any"])

    def test_an_entry_that_cannot_run_fails_it_with_the_reason(self) -> None:
        self.define("needy = {}", "packaged = {}", "good = {}")
        output = self.check("PROGRAM=/bin/true", succeeds=False)
        self.assertRegex(output, r"needy +not run .*\n +install the tool\npackaged +not run ")
        self.assertIn("1 of 3 entries have passed", output)
        self.assertEqual(self.trace(), "<good>")

    def test_parts_add_up_and_have_their_own_variables(self) -> None:
        self.define('versioned = { KUBERNETES = "1.34" }', "good = {}", check="periodic")
        output = self.check("ONLY=versioned", succeeds=False)
        self.assertIn(f"1.34 in {self.cache}/peers/1.34<>", output)
        self.assertIn("ONLY leaves out these, which have not passed: good\n", output)
        self.assertEqual(self.started("ONLY=good"), ["good"])

    def test_nothing_counts_after_a_change_of_the_code(self) -> None:
        self.define(*(f'{kind} = {{ suite = "any", ONLY = "touch a.{kind}; {PASS}" }}' for kind in ("md", "rs", "go")))
        self.assertIn("1 of 3 entries have passed", self.check(succeeds=False))
        self.assertEqual(self.last("suite", "status"), ["go", "not run"])

    def test_a_ratio_below_its_floor_fails_the_gate(self) -> None:
        self.define('faster = { floors = { "put: throughput" = 4, "lowest throughput" = 3 } }')
        self.assertRegex(self.check(), r"faster +passed +3 of 3")
        self.define('faster = { floors = { "put: throughput" = 4.5, "put: CPU" = 1 } }')
        output = self.check(succeeds=False)
        self.assertIn("put: throughput: 4.00 is below the floor of 4.5; put: CPU: not measured", output)

    def test_only_files_that_have_passed_all_of_the_gate_are_approved(self) -> None:
        approved = self.cache / "suites/approved"
        self.define("program = {}", "good = {}")
        self.check("ONLY=program", succeeds=False)
        self.assertFalse(approved.exists())
        self.check()
        self.assertEqual(len(list(approved.glob("*.tar.gz"))), 2)
        self.assertIn("no files are approved", self.check("PROFILE=release"))
        self.assertFalse(approved.exists())

        # The same sources, built again.
        self.check()
        shutil.rmtree(approved.resolve().parent)
        self.assertIn('repeat them: AGAIN=1 ONLY="program"', self.check(succeeds=False))
        self.assertFalse(approved.exists())
        self.check("AGAIN=1", "ONLY=program")
        self.assertTrue(approved.exists())

        (self.checkout / "program.sh").write_text("#!/bin/sh\nexit 1\n")
        self.assertIn("uncommitted changes", self.check(succeeds=False))
        self.assertFalse(approved.is_symlink())
        self.commit()
        self.check(succeeds=False)
        self.assertFalse(approved.is_symlink())

    def test_packages_that_are_made_again_around_the_same_program_are_not_approved(self) -> None:
        self.define("program = {}", "packaged = {}")
        self.check()
        folder = (self.cache / "suites/approved").resolve().parent
        (folder / "package/node").mkdir()
        (folder / "package/node/kelson-node_1.0.0_amd64.deb").write_text("not tested")
        self.assertIn('repeat them: AGAIN=1 ONLY="packaged"', self.check(succeeds=False))
        self.check("AGAIN=1", "ONLY=packaged")

    def test_the_gate_neither_keeps_earlier_passes_nor_waits_for_periodic_suites(self) -> None:
        self.define("program = {}")
        (self.checkout / "tests/suites/periodic.toml").write_text('any = { ONLY = "false" }')
        self.commit()
        self.assertIn("leave KEEP out", self.check("KEEP=1", succeeds=False))
        self.assertIn("any is an entry of `make periodic-check`", self.check("ONLY=any", succeeds=False))
        self.make("periodic-check", succeeds=False)
        self.assertIn("the gate has passed", self.make("release-check"))

    def test_mistakes_are_refused(self) -> None:
        self.define("good = {}", "program = {}")
        self.assertIn("leave out ARGS", self.check("ARGS=--quick", succeeds=False))
        self.assertIn("leave out PGO", self.check("PGO=", succeeds=False))
        self.environment["KUBERNETES"] = "1.33"
        self.assertIn("leave out KUBERNETES", self.check(succeeds=False))
        del self.environment["KUBERNETES"]
        self.assertIn("no entry god", self.check("ONLY=god", succeeds=False))
        (self.checkout / "program.sh").unlink()
        self.assertIn("uncommitted changes", self.check(succeeds=False))
        self.assertEqual(self.trace(), "")
        self.commit()
        self.assertIn("the build has failed", self.check(succeeds=False))
        self.assertEqual(self.trace(), "<dist>")
