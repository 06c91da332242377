//! kubectl in simulated containers: exec, cp, attach, port-forward, proxy and top, over WebSockets and over SPDY.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use crate::cluster::Cluster;
use crate::kubectl::Kubectl;

/// Maximum duration of an answer.
const DEADLINE: Duration = Duration::from_secs(20);

/// A pod with a shell and a declared port.
const POD: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
  - name: main
    image: busybox
    command: [sh, -c, "i=0; while true; do echo line $i; i=$((i+1)); sleep 1; done"]
    ports: [{containerPort: 8080}]
    env: [{name: GREETING, value: hello}]
"#;

/// A process that is killed at the end.
struct Background {
    child: Child,
    /// Held open, because kubectl ends when it can no longer print.
    _output: BufReader<ChildStdout>,
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Output and exit code of a command with this input.
fn run(mut command: Command, input: &[u8]) -> (String, i32) {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("kubectl starts");
    // kubectl may end without reading.
    let _ = child.stdin.take().expect("piped").write_all(input);
    let output = child.wait_with_output().expect("kubectl ends");
    let text = [output.stdout, output.stderr].concat();
    (String::from_utf8_lossy(&text).into_owned(), output.status.code().unwrap_or(-1))
}

/// The body of an HTTP response.
fn fetch(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("the forwarded port is open");
    stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").expect("a request");
    let mut text = String::new();
    let _ = stream.read_to_string(&mut text);
    text.split_once("\r\n\r\n").map_or(text.clone(), |(_, body)| body.to_string())
}

/// Starts a command that prints a port, and returns the port.
fn start(mut command: Command, before: &str) -> (Background, u16) {
    let mut child = command.stdout(Stdio::piped()).spawn().expect("kubectl starts");
    let mut output = BufReader::new(child.stdout.take().expect("piped"));
    let mut line = String::new();
    output.read_line(&mut line).expect("a line");
    let child = Background { child, _output: output };
    let port =
        line.split_once(before).map(|(_, rest)| rest.chars().take_while(char::is_ascii_digit).collect::<String>());
    (child, port.and_then(|port| port.parse().ok()).unwrap_or_else(|| panic!("no port in {line:?}")))
}

#[test]
fn kubectl_reaches_into_containers() {
    let cluster = Cluster::dev(2, &[]);
    let Some(kubectl) = Kubectl::new(&cluster.kubeconfig) else { return };
    let (applied, text) = kubectl.piped(&["apply", "-f", "-"], POD);
    assert!(applied, "{text}");
    kubectl.ok(&["wait", "pod/web", "--for=condition=Ready", "--timeout=60s"]);
    for websockets in ["true", "false"] {
        let command = |arguments: &[&str]| {
            let mut command = kubectl.command(arguments);
            command.env("KUBECTL_REMOTE_COMMAND_WEBSOCKETS", websockets);
            command.env("KUBECTL_PORT_FORWARD_WEBSOCKETS", websockets);
            command
        };
        runs_commands(&command);
        copies_files(&command, cluster.kubeconfig.parent().expect("a folder"));
        forwards_ports(&command);
    }
    attaches(&kubectl);
    debugs(&kubectl);
    proxies(&kubectl);
    sends_logs_in_messages(&kubectl);
    shows_usage(&kubectl);
}

fn runs_commands(command: &dyn Fn(&[&str]) -> Command) {
    let exec =
        |arguments: &[&str], input: &[u8]| run(command(&[&["exec", "-i", "web", "--"], arguments].concat()), input);
    assert_eq!(exec(&["sh", "-c", "echo $GREETING $(hostname); exit 0"], b""), ("hello web\n".into(), 0));
    assert_eq!(exec(&["cat"], b"from here\n"), ("from here\n".into(), 0));
    let (text, code) = exec(&["sh", "-c", "echo bad >&2; exit 3"], b"");
    assert_eq!((text.contains("bad\n") && text.contains("exit code 3"), code), (true, 3), "{text}");
    let (text, code) = exec(&["nothing"], b"");
    assert!(code != 0 && text.contains("executable file not found"), "{text}");
    let large = vec![b'x'; 3_000_000];
    assert_eq!(exec(&["sh", "-c", "cat | wc -c"], &large), ("3000000\n".into(), 0));
}

fn copies_files(command: &dyn Fn(&[&str]) -> Command, folder: &std::path::Path) {
    let source = folder.join("source");
    let target = folder.join("target");
    std::fs::create_dir_all(source.join("inner")).expect("a folder");
    std::fs::write(source.join("inner/a.txt"), "content\n").expect("a file");
    let path = |path: &std::path::Path| path.display().to_string();
    let _ = std::fs::remove_dir_all(&target);
    let (text, code) = run(command(&["cp", &path(&source), "web:/tmp/copy"]), b"");
    assert_eq!(code, 0, "{text}");
    let (text, code) = run(command(&["cp", "web:/tmp/copy", &path(&target)]), b"");
    assert_eq!(code, 0, "{text}");
    // The second copy goes into the folder that the first one made.
    let copied = ["inner/a.txt", "source/inner/a.txt"].iter().find_map(|name| std::fs::read(target.join(name)).ok());
    assert_eq!(copied.as_deref(), Some(&b"content\n"[..]));
}

fn forwards_ports(command: &dyn Fn(&[&str]) -> Command) {
    let (_forwarding, port) = start(command(&["port-forward", "pod/web", ":8080"]), "127.0.0.1:");
    for _ in 0..3 {
        assert_eq!(fetch(port, "/hostname"), "web");
    }
    let (_forwarding, closed) = start(command(&["port-forward", "pod/web", ":9999"]), "127.0.0.1:");
    assert_eq!(fetch(closed, "/"), "");
}

fn attaches(kubectl: &Kubectl) {
    let mut child = kubectl.command(&["attach", "web"]).stdout(Stdio::piped()).spawn().expect("kubectl starts");
    let mut output = BufReader::new(child.stdout.take().expect("piped"));
    let mut line = String::new();
    output.read_line(&mut line).expect("a line");
    let _child = Background { child, _output: output };
    assert!(line.starts_with("line "), "{line}");
}

/// A container that is added to the running pod.
fn debugs(kubectl: &Kubectl) {
    kubectl.ok(&["debug", "web", "--image=busybox", "--target=main", "-c", "debugger", "--", "sleep", "600"]);
    kubectl.until(&["exec", "web", "-c", "debugger", "--", "echo", "found"], "found");
}

fn proxies(kubectl: &Kubectl) {
    let (_proxy, port) = start(kubectl.command(&["proxy", "--port=0"]), "127.0.0.1:");
    assert!(fetch(port, "/api/v1/namespaces/default/pods/web").contains("\"web\""));
    assert_eq!(fetch(port, "/api/v1/namespaces/default/pods/web:8080/proxy/hostname"), "web");
    assert!(fetch(port, "/api/v1/nodes/node-00000/proxy/pods").contains("PodList"));
    let raw = kubectl.ok(&["get", "--raw", "/api/v1/namespaces/default/pods/http:web:8080/proxy/echo?msg=a+b"]);
    assert_eq!(raw, "a b");
}

/// Logs over a WebSocket, as web pages read them.
fn sends_logs_in_messages(kubectl: &Kubectl) {
    let (_proxy, port) = start(kubectl.command(&["proxy", "--port=0"]), "127.0.0.1:");
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("kubectl proxy listens");
    stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
    let request = "GET /api/v1/namespaces/default/pods/web/log?limitBytes=6 HTTP/1.1\r\nHost: localhost\r\n\
                   Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                   Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Protocol: binary.k8s.io\r\n\r\n";
    stream.write_all(request.as_bytes()).expect("a request");
    let mut answer = Vec::new();
    let _ = stream.read_to_end(&mut answer);
    // An empty message, the text, and a normal end.
    let frames = b"\x82\x00\x82\x06line 0\x88\x02\x03\xe8";
    assert!(answer.ends_with(frames), "{}", String::from_utf8_lossy(&answer));
}

fn shows_usage(kubectl: &Kubectl) {
    let nodes = kubectl.until(&["top", "nodes", "--no-headers"], "node-00000");
    assert_eq!(nodes.lines().count(), 2, "{nodes}");
    kubectl.until(&["top", "pods", "--containers"], "main");
    assert!(kubectl.ok(&["get", "apiservices"]).contains("v1beta1.metrics.k8s.io"));
}
