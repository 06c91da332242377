use std::sync::Arc;

use parking_lot::Mutex;

use super::*;

struct TestContainer;

impl SessionContainer for TestContainer {
    fn hostname(&self) -> String {
        "web-0".into()
    }

    fn variables(&self) -> Vec<(String, String)> {
        vec![("GREETING".into(), "hello".into())]
    }

    fn mounted_file(&self, path: &str) -> Option<Vec<u8>> {
        (path == "/config/a.txt").then(|| b"mounted\n".to_vec())
    }

    fn mounted_directory(&self, path: &str) -> Option<Vec<String>> {
        (path == "/config").then(|| vec!["a.txt".into()])
    }
}

/// Output, errors and exit code of a program with this input.
async fn run_with(session: &mut Session, argv: &[&str], input: &[u8]) -> (Vec<u8>, String, i32) {
    let (output, printed) = Output::buffer();
    let (errors, complaints) = Output::buffer();
    let streams = Streams { input: Input::bytes(input.to_vec()), output, errors };
    let argv: Vec<String> = argv.iter().map(|arg| (*arg).to_string()).collect();
    let code = session.run(&argv, &streams).await;
    let take = |buffer: Option<Arc<Mutex<Vec<u8>>>>| std::mem::take(&mut *buffer.unwrap().lock());
    (take(printed), String::from_utf8(take(complaints)).unwrap(), code)
}

fn session() -> Session {
    let files = FileSystem::new("web-0", Arc::new(Quota::new(1 << 20)));
    Session::new(Arc::new(TestContainer), Arc::new(Mutex::new(files)), Arc::default())
}

#[tokio::test]
async fn control_c_ends_the_command_and_not_its_shell() {
    let mut session = session();
    let interrupts = session.interrupts.clone();
    let (sender, input) = tokio::sync::mpsc::channel(1);
    let (output, printed) = Output::buffer();
    let streams = Streams { input: Input::client(input), output, errors: Output::Null };
    let text = || String::from_utf8(printed.as_ref().unwrap().lock().clone()).unwrap();
    let client = async {
        sender.send("sleep infinity\necho ended $?\nexit 7\n".into()).await.unwrap();
        while !text().contains("ended") {
            interrupts.press();
            tokio::task::yield_now().await;
        }
    };
    let argv = ["sh".to_string()];
    let both = async { tokio::join!(session.run(&argv, &streams), client) };
    let (code, ()) = tokio::time::timeout(std::time::Duration::from_secs(30), both).await.unwrap();
    assert_eq!((code, text().as_str()), (7, "ended 130\n"));
}

/// Everything that a script prints, and its exit code if it is not 0.
async fn script(text: &str) -> String {
    let (output, errors, code) = run_with(&mut session(), &["sh", "-c", text], b"").await;
    let mut all = String::from_utf8(output).unwrap() + &errors;
    if code != 0 {
        all.push_str(&format!("={code}"));
    }
    all
}

#[tokio::test]
async fn scripts_run() {
    for (text, expected) in [
        ("echo $GREETING \"a  b\" > /tmp/x && cat /tmp/x", "hello a  b\n"),
        ("echo a >> /tmp/x; echo b >> /tmp/x; cat < /tmp/x | wc -l", "2\n"),
        ("cat /missing 2>/dev/null || echo none", "none\n"),
        ("cat /missing", "cat: /missing: No such file or directory\n=1"),
        ("for i in 1 2 3; do if [ $i = 2 ]; then continue; fi; printf '%s,' $i; done; exit 3", "1,3,=3"),
        ("i=0; while true; do i=$((i+1)); [ $i -ge 3 ] && break; done; echo $i", "3\n"),
        ("cd /etc; ls host* | sort -r; X=1 env | grep ^X || X=1 env | grep X=1", "hosts\nhostname\nX=1\n"),
        ("echo \"$(hostname): $(cat /config/a.txt)\"; ls /config", "web-0: mounted\na.txt\n"),
        ("nothing", "sh: nothing: not found\n=127"),
        ("! true; echo $?; (cd /etc; exit 4); echo $? $PWD", "1\n4 /\n"),
        ("echo 'echo $1' > /tmp/s; sh /tmp/s a", "a\n"),
        ("if", "sh: syntax error: unexpected end of file\n=2"),
        (
            "mkdir -p /a/b; touch /a/b/c; mv /a /d; find /d -type f; rm -r /d; ls /d",
            "/d/b/c\nls: /d: No such file or directory\n=1",
        ),
        ("seq 1 20 | tail -n 2; seq 5 | head -1; echo abc | tr a-z A-Z", "19\n20\n1\nABC\n"),
    ] {
        assert_eq!(script(text).await, expected, "{text}");
    }
}

#[tokio::test]
async fn archives_go_both_ways() {
    let mut from = session();
    run_with(&mut from, &["sh", "-c", "mkdir /tmp/d; echo one > /tmp/d/a; echo two > /tmp/b"], b"").await;
    let (archive, errors, code) = run_with(&mut from, &["tar", "cf", "-", "/tmp/d", "/tmp/b"], b"").await;
    assert_eq!((errors.as_str(), code), ("", 0));
    let mut to = session();
    assert_eq!(run_with(&mut to, &["tar", "-xmf", "-", "-C", "/opt"], &archive).await.2, 0);
    let (output, _, _) = run_with(&mut to, &["cat", "/opt/tmp/d/a", "/opt/tmp/b"], b"").await;
    assert_eq!(output, b"one\ntwo\n");
    let (_, errors, code) = run_with(&mut to, &["tar", "-xf", "-"], &[7; 600]).await;
    assert!(code == 1 && errors.starts_with("tar: "), "{errors}");
}

#[tokio::test]
async fn a_shell_reads_its_input() {
    let input = b"echo a\nif true\nthen echo b\nfi\nexit 5\necho c\n";
    let (output, _, code) = run_with(&mut session(), &["sh"], input).await;
    assert_eq!((output.as_slice(), code), (&b"a\nb\n"[..], 5));
    let (output, _, _) = run_with(&mut session(), &["cat"], b"text").await;
    assert_eq!(output, b"text");
}

#[tokio::test]
async fn endless_loops_end() {
    assert_eq!(script("while true; do :; done").await, "=137");
}

#[tokio::test]
async fn results_are_those_of_a_real_shell() {
    for (text, output, code) in crate::shell::examples::EXAMPLES {
        let result = run_with(&mut session(), &["sh", "-c", text], b"").await;
        assert_eq!(result, (output.as_bytes().to_vec(), String::new(), *code), "{text}");
    }
    assert_eq!(script("& echo a").await, "sh: syntax error: unexpected \"&\"\n=2");
    assert_eq!(script("expr 1 +").await, "expr: the arguments are invalid or not simulated\n=2");
}

#[tokio::test]
async fn a_failed_move_keeps_its_source() {
    let printed = script("echo kept > /tmp/a; mv /tmp/a /missing/b 2>/dev/null; echo $?; cat /tmp/a").await;
    assert_eq!(printed, "1\nkept\n");
    assert_eq!(script("mv /missing /tmp").await, "mv: /missing: No such file or directory\n=1");
}

#[tokio::test]
async fn a_move_onto_or_into_itself_loses_nothing() {
    for names in ["/tmp/d/a /tmp/d/a", "/tmp/d/a /tmp/d", "/tmp/d /tmp/d/e"] {
        let text = format!("mkdir /tmp/d; echo kept > /tmp/d/a; mv {names} 2>/dev/null; echo $?; cat /tmp/d/a");
        assert_eq!(script(&text).await, "1\nkept\n", "{names}");
    }
}
