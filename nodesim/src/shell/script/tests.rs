use super::interpreter::KEPT_ITERATIONS;
use super::*;
use crate::Millis;
use crate::shell::sleep_duration;

struct TestEnvironment;
impl ScriptEnvironment for TestEnvironment {
    fn variable(&self, name: &str) -> Option<String> {
        (name == "WHO").then(|| "world".into())
    }
    fn started(&self) -> Millis {
        1_700_000_000_000
    }
    fn hostname(&self) -> String {
        "web-0".into()
    }
    fn is_service(&self) -> bool {
        true
    }
    fn work(&self) -> Millis {
        200
    }
    fn was_written(&self, path: &str) -> Option<bool> {
        path.strip_prefix("/data/").map(|name| name == "old")
    }
}

/// Returns the run as text: `offset:line` for each line, then its end.
fn run_script(text: &str, horizon: Millis) -> String {
    let script = compile(text).unwrap();
    let mut run = Interpreter::default();
    let mut out = Vec::new();
    loop {
        match run.next(&script, &TestEnvironment, horizon, true) {
            RunEvent::Line(at, line) => out.push(format!("{at}:{line}")),
            RunEvent::Ended(at, code) => break out.push(format!("{at}=exit {code}")),
            RunEvent::Later(at) => break out.push(format!("{at}=later")),
            RunEvent::Forever => break out.push("forever".into()),
        }
    }
    out.join(" | ")
}

#[test]
fn sequences_and_conditions() {
    assert_eq!(run_script("echo hi; sleep 2; echo $WHO && exit 3", 9_999), "0:hi | 2000:world | 2000=exit 3");
    assert_eq!(run_script("false || echo saved; true && false", 9_999), "0:saved | 0=exit 1");
    assert_eq!(run_script("false && echo no; echo $?", 9_999), "0:1 | 0=exit 0");
    assert_eq!(run_script("if [ a = b ]; then exit 1; elif true; then echo b; else echo c; fi", 9), "0:b | 0=exit 0");
    assert_eq!(run_script("! false; echo -n a; echo b; printf '%s-%d\\n' x 7", 9), "0:ab | 0:x-7 | 0=exit 0");
}

#[test]
fn files_of_earlier_runs_are_found() {
    let once = |file| format!("if [[ -r {file} ]]\nthen\n exit 0\nelse\n touch {file}\n cat {file} && exit 3\nfi\n");
    assert_eq!(run_script(&once("/data/old"), 9), "0=exit 0");
    assert_eq!(run_script(&once("/data/new"), 9), "0=exit 3");
}

#[test]
fn loops_and_counters() {
    assert_eq!(run_script("for i in a b; do echo $i; sleep 1; done", 9_999), "0:a | 1000:b | 2000=exit 0");
    assert_eq!(run_script("for i in $(seq 1 3); do if [ $i = 2 ]; then break; fi; echo $i; done", 9), "0:1 | 0=exit 0");
    assert_eq!(run_script("i=0; while [ $i -lt 3 ]; do i=$((i+1)); done; exit $i", 9), "0=exit 3");
    assert_eq!(run_script("i=0; until [ $i -ge 2 ]; do echo $i; i=$((i+1)); done", 9), "0:0 | 0:1 | 0=exit 0");
    assert_eq!(
        run_script("i=0; while true; do echo $i; i=$((i+1)); sleep 1; done", 2_500),
        "0:0 | 1000:1 | 2000:2 | 3000=later"
    );
    assert_eq!(run_script("while true; do :; done", 10), "forever");
}

#[test]
fn substitutions_have_pipes() {
    let wait = "for i in $(seq 1 3); do
        CODE=$(wget --server-response http://web 2>&1 | awk '/^  HTTP/{print $2}')
        if [ $CODE -eq 200 ]; then echo $i; exit 0; fi
        sleep 10
    done; exit 1";
    assert_eq!(run_script(wait, 99_999), "0:1 | 0=exit 0");
    assert_eq!(run_script("echo $(echo a-b 2>/dev/null | cut -d- -f2) $(unknown | head)", 9), "0:b | 0=exit 0");
}

#[test]
fn a_long_running_counter_is_read_at_its_end() {
    let day = 86_400_000;
    let text = run_script("i=0; while true; do echo \"$i: $(date)\"; i=$((i+1)); sleep 1; done", day);
    let lines: Vec<_> = text.split(" | ").collect();
    assert!(lines.len() as u64 <= KEPT_ITERATIONS + 4, "{}", lines.len());
    assert_eq!(lines[lines.len() - 2], "86400000:86400: Wed Nov 15 22:13:20 UTC 2023");
}

#[test]
fn programs_and_background() {
    assert_eq!(run_script("sleep infinity", 9), "forever");
    assert_eq!(run_script("tail -f /dev/null", 9), "forever");
    assert_eq!(run_script("/app/server --port 80", 9), "forever");
    assert_eq!(run_script("/app/migrate; echo done", 999), "200:done | 200=exit 0");
    assert_eq!(run_script("sleep 3 & echo now; wait; echo then", 9_999), "0:now | 3000:then | 3000=exit 0");
    assert_eq!(run_script("echo out > /tmp/f; cat /tmp/f && rm /tmp/f; cat /tmp/f; echo $?", 9), "0:1 | 0=exit 0");
    assert_eq!(run_script("echo a | tee /tmp/x; echo b | grep c", 999), "0:a | 200=exit 0");
}

#[test]
fn hostile_scripts_end() {
    assert_eq!(run_script("i=0; while [ $i -lt 999999999 ]; do i=$((i+1)); done", 9), "forever");
    assert_eq!(run_script("echo $((9223372036854775807 + 1)) $((1/0)) $((((((((1))))))))", 9), "0:0 0 1 | 0=exit 0");
    assert_eq!(sleep_duration(&["1e400".into()]), Some(Millis::MAX));
    assert_eq!(sleep_duration(&["1.5m".into(), "x".into()]), Some(90_000));
}

#[test]
fn results_are_those_of_a_real_shell() {
    for (text, output, code) in crate::shell::examples::EXAMPLES {
        let lines: String = output.lines().map(|line| format!("0:{line} | ")).collect();
        assert_eq!(run_script(text, 9), format!("{lines}0=exit {code}"), "{text}");
    }
}

#[test]
fn a_break_in_the_background_does_not_leave_the_loop() {
    assert_eq!(run_script("for i in 1 2; do echo $i; { :; :; :; break; } & done", 9), "0:1 | 0:2 | 0=exit 0");
}

#[test]
fn a_directory_exists_after_mkdir() {
    assert_eq!(run_script("[ -d /tmp/a ]", 1_000), "0=exit 1");
    assert_eq!(run_script("mkdir -p /tmp/a/b/ && [ -d /tmp/a/b ] && [ -d /tmp/a ]", 1_000), "0=exit 0");
}
