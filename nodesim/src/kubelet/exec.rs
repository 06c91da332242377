//! `/exec` and `/attach`: commands in simulated containers, and their output.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::StatusCode;
use kelson_objects::Object;
use kelson_objects::meta::Status;
use kelson_wire::spdy::{Stream, StreamReader};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::logs::{FollowedRun, stream};
use super::messages::{Answer, PodRequest, Refusal, query};
use super::streams::{CREATION_TIMEOUT, Upgrade};
use super::tokens::Tokens;
use crate::driver::shared::SimulatorState;
use crate::logs::tail::{LogOptions, Tail};
use crate::node::Mode;
use crate::pod::environment::{FileContent, ProgramEnvironment, TokenWanted};
use crate::shell::ScriptEnvironment;
use crate::shell::session::{
    FileSystem, Input, Interrupts, Output, Quota, Session, SessionContainer, Streams, Terminal,
};
use crate::simulation::answers::CalledPod;

/// Protocols of remote commands, the preferred one first.
const PROTOCOLS: &[&str] = &["v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", "channel.k8s.io"];
/// Maximum size of the files of all containers in bytes.
const MAX_FILES_SIZE: usize = 512 << 20;
/// Maximum number of chunks that wait between a program and its client.
const QUEUED_CHUNKS: usize = 8;
/// Exit code after Control-C.
const INTERRUPTED: i32 = 130;

/// Files of the containers that ran commands, by pod UID, container and start time.
pub(crate) struct ContainerFiles {
    quota: Arc<Quota>,
    containers: Mutex<HashMap<ContainerKey, Arc<Mutex<FileSystem>>>>,
    tokens: Tokens,
}

type ContainerKey = (Arc<str>, Box<str>, crate::Millis);

impl Default for ContainerFiles {
    fn default() -> ContainerFiles {
        let quota = Arc::new(Quota::new(MAX_FILES_SIZE));
        ContainerFiles { quota, containers: Mutex::default(), tokens: Tokens::default() }
    }
}

impl ContainerFiles {
    fn get(&self, shared: &SimulatorState, key: ContainerKey, hostname: &str) -> Arc<Mutex<FileSystem>> {
        let mut containers = self.containers.lock();
        if !containers.contains_key(&key) {
            // Files of containers that are gone make room for others.
            let core = shared.core.lock();
            let running: std::collections::HashSet<Arc<str>> =
                core.agents.pods().filter(|(pod, _)| !pod.removed).map(|(pod, _)| pod.uid.clone()).collect();
            drop(core);
            containers.retain(|(uid, name, started), _| {
                running.contains(uid) && !(*uid == key.0 && *name == key.1 && *started != key.2)
            });
            self.tokens.retain(|uid| running.contains(uid));
        }
        let new = || Arc::new(Mutex::new(FileSystem::new(hostname, self.quota.clone())));
        containers.entry(key).or_insert_with(new).clone()
    }
}

/// The container of one command.
struct RunningContainer {
    environment: ProgramEnvironment,
    /// The tokens on its volumes.
    tokens: HashMap<TokenWanted, Vec<u8>>,
    /// The first program of the command that the shell lacks.
    missing_program: OnceLock<String>,
}

impl RunningContainer {
    fn pod(&self) -> CalledPod {
        let (namespace, name, uid) = self.environment.identity();
        let image = self.environment.plan.containers[self.environment.index].image.clone();
        CalledPod { namespace: namespace.into(), name: name.into(), uid: uid.into(), images: [image].into() }
    }
}

impl SessionContainer for RunningContainer {
    fn hostname(&self) -> String {
        self.environment.hostname()
    }

    fn variables(&self) -> Vec<(String, String)> {
        self.environment.variables()
    }

    fn mounted_file(&self, path: &str) -> Option<Vec<u8>> {
        match self.environment.file(path)? {
            FileContent::Text(content) => Some(content),
            FileContent::Token(wanted) => self.tokens.get(&wanted).cloned(),
        }
    }

    fn mounted_directory(&self, path: &str) -> Option<Vec<String>> {
        self.environment.directory(path)
    }

    fn note_missing_program(&self, name: &str) {
        self.missing_program.get_or_init(|| name.into());
    }
}

/// Parameters of a remote command.
#[derive(Debug, Default, PartialEq, Eq)]
struct ExecOptions {
    stdin: bool,
    stdout: bool,
    stderr: bool,
    tty: bool,
    command: Vec<String>,
}

impl ExecOptions {
    fn parse(query: &str) -> Result<ExecOptions, Refusal> {
        let mut options = ExecOptions::default();
        for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            match name {
                "input" => options.stdin = value == "1",
                "output" => options.stdout = value == "1",
                "error" => options.stderr = value == "1",
                "tty" => options.tty = value == "1",
                "command" => {
                    let value = value.replace('+', " ");
                    options.command.push(percent_decode_str(&value).decode_utf8_lossy().into_owned());
                }
                _ => {}
            }
        }
        // A terminal has one output.
        options.stderr &= !options.tty;
        if !(options.stdin || options.stdout || options.stderr) {
            return Err((StatusCode::BAD_REQUEST, "you must specify at least 1 of stdin, stdout, stderr".into()));
        }
        Ok(options)
    }

    /// Number of streams that the client opens.
    fn streams(&self, protocol: &str) -> usize {
        let has_resize = self.tty && matches!(protocol, "v4.channel.k8s.io" | "v3.channel.k8s.io");
        1 + [self.stdin, self.stdout, self.stderr, has_resize].into_iter().filter(|is_open| *is_open).count()
    }
}

fn not_found(message: String) -> Refusal {
    (StatusCode::NOT_FOUND, format!("unable to upgrade connection: {message}"))
}

/// Finds a running container. The error is the message for the client.
fn find(shared: &SimulatorState, request: PodRequest<'_>) -> Result<(RunningContainer, ContainerKey), String> {
    let PodRequest { namespace, pod: name, container, .. } = request;
    let core = shared.core.lock();
    let found = core.agents.find(namespace, name).filter(|(_, node)| node.mode == Mode::Up);
    let (pod, node) = found.ok_or_else(|| format!("pod {name}_{namespace} does not exist"))?;
    let index = pod.plan.containers.iter().position(|plan| &*plan.name == container);
    let running = index.and_then(|index| Some((index, pod.containers[index].running_since()?)));
    let (index, started) = running.ok_or_else(|| format!("container not found (\"{container}\")"))?;
    let environment = ProgramEnvironment::new(pod, index, started, node, &core.agents.runtime.timings);
    let running = RunningContainer { environment, tokens: HashMap::new(), missing_program: OnceLock::new() };
    Ok((running, (pod.uid.clone(), container.into(), started)))
}

/// Starts a command.
pub(super) fn exec(shared: &Arc<SimulatorState>, files: &Arc<ContainerFiles>, request: PodRequest<'_>) -> Answer {
    let options = ExecOptions::parse(query(request.http.uri()))?;
    let (mut running, key) = find(shared, request).map_err(not_found)?;
    let (response, upgrade) = Upgrade::accept(request.http, PROTOCOLS)?;
    let pod = running.pod();
    let rule = shared.core.lock().agents.runtime.simulation.exec_rule(&pod, &key.1, &options.command).cloned();
    let shared = shared.clone();
    let all = files.clone();
    tokio::spawn(async move {
        let Some(client) = ExecClient::open(upgrade, &options).await else { return };
        if let Some(rule) = rule {
            client.streams.output.write(rule.stdout.as_bytes()).await;
            client.streams.errors.write(rule.stderr.as_bytes()).await;
            return client.end(exit_status(rule.exit_code.into())).await;
        }

        running.tokens = all.tokens.get(&shared, &key.0, &running.environment).await;
        let running = Arc::new(running);
        let files = all.get(&shared, key, &running.hostname());
        let mut program = Session::new(running.clone(), files, client.interrupts.clone());
        let Some(name) = options.command.first().filter(|name| program.has_program(name)) else {
            let name = options.command.first().map_or("", String::as_str);
            let message = format!(
                "error executing command in container: failed to exec in container: failed to start exec: OCI runtime \
                 exec failed: exec failed: unable to start container process: exec: {name:?}: executable file not \
                 found in $PATH (the pod is simulated; a rule under simulation.exec can answer this command)"
            );
            pod.report_program(&shared.client, name).await;
            return client.end(internal_error(&message)).await;
        };
        tracing::debug!(name, "a command starts");
        let code = tokio::select! {
            code = program.run(&options.command, &client.streams) => code,
            () = client.interrupts.outside_shells() => INTERRUPTED,
            () = client.session.closed() => return,
        };
        if let Some(name) = running.missing_program.get() {
            pod.report_program(&shared.client, name).await;
        }
        client.end(exit_status(code)).await;
    });
    Ok(response)
}

fn internal_error(message: &str) -> Value {
    let text = format!("Internal error occurred: {message}");
    json!({"metadata": {}, "status": "Failure", "message": text, "reason": "InternalError",
        "details": {"causes": [{"message": message}]}, "code": 500})
}

/// The status in which the protocol reports an exit code.
fn exit_status(code: i32) -> Value {
    if code == 0 {
        return json!({"metadata": {}, "status": "Success"});
    }
    let message = format!("command terminated with non-zero exit code: exit status {code}");
    json!({"metadata": {}, "status": "Failure", "message": message, "reason": "NonZeroExitCode",
        "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]}})
}

/// The client of a command.
struct ExecClient {
    session: kelson_wire::spdy::Session,
    error: Stream,
    has_status: bool,
    streams: Streams,
    interrupts: Arc<Interrupts>,
    /// Tasks that send output. They end when all output is sent.
    senders: Vec<tokio::task::JoinHandle<()>>,
    /// The client's other streams, which stay open until the end.
    _open: Vec<StreamReader>,
}

impl ExecClient {
    /// Waits for the client's streams.
    async fn open(upgrade: Upgrade, options: &ExecOptions) -> Option<ExecClient> {
        let protocol = upgrade.protocol;
        let (session, mut incoming) = upgrade.session().await?;
        let mut streams = HashMap::new();
        let collect = async {
            while streams.len() < options.streams(protocol) {
                let stream = incoming.recv().await?;
                streams.insert(stream.header("streamtype").to_string(), stream);
            }
            Some(())
        };
        tokio::time::timeout(CREATION_TIMEOUT, collect).await.ok()??;
        let error = streams.remove("error")?;
        let mut senders = Vec::new();
        let mut open = Vec::new();
        let mut output = |stream: Option<Stream>| {
            let Stream { reader, writer, .. } = stream?;
            open.push(reader);
            let (sender, mut chunks) = mpsc::channel::<Bytes>(QUEUED_CHUNKS);
            senders.push(tokio::spawn(async move {
                while let Some(chunk) = chunks.recv().await {
                    if writer.write(chunk).await.is_err() {
                        return;
                    }
                }
                writer.finish().await;
            }));
            Some(sender)
        };
        let stdout = output(streams.remove("stdout"));
        let stderr = output(streams.remove("stderr"));
        let interrupts = Arc::new(Interrupts::default());
        let input = match streams.remove("stdin") {
            Some(stdin) => Input::client(read_input(stdin, stdout.clone().filter(|_| options.tty), interrupts.clone())),
            None => Input::Empty,
        };
        let client = |sender: Option<mpsc::Sender<Bytes>>| {
            sender.map_or(Output::Null, |sender| Output::Client(sender, options.tty))
        };
        let output = client(stdout);
        let errors = if options.tty { output.clone() } else { client(stderr) };
        if let Some(resize) = streams.remove("resize") {
            // Programs that use the size of the terminal are not simulated.
            tokio::spawn(async move {
                let mut resize = resize;
                while resize.reader.next().await.is_some() {}
            });
        }
        let has_status = protocol == "v4.channel.k8s.io";
        let streams = Streams { input, output, errors };
        Some(ExecClient { session, error, has_status, streams, interrupts, senders, _open: open })
    }

    /// Sends what is left of the output, then the status.
    async fn end(self, status: Value) {
        let ExecClient { session, error, has_status, streams, senders, .. } = self;
        drop(streams);
        for sender in senders {
            // A reader of the terminal may hold the output open.
            let _ = tokio::time::timeout(CREATION_TIMEOUT, sender).await;
        }
        let text = match has_status {
            true => status.to_string(),
            false if Status::of(&status).status() == "Success" => String::new(),
            false => Status::of(&status).message().to_string(),
        };
        let _ = error.writer.write(text.into()).await;
        error.writer.finish().await;
        drop(session);
    }
}

/// Passes the client's input to the program. With a terminal it is edited and shown on `screen`.
fn read_input(
    stdin: Stream,
    screen: Option<mpsc::Sender<Bytes>>,
    interrupts: Arc<Interrupts>,
) -> mpsc::Receiver<Bytes> {
    let (sender, input) = mpsc::channel(QUEUED_CHUNKS);
    tokio::spawn(async move {
        let mut stdin = stdin;
        let mut terminal = screen.map(|screen| Terminal::new(sender.clone(), screen, interrupts));
        loop {
            let data = tokio::select! {
                data = stdin.reader.next() => data,
                () = sender.closed() => None,
            };
            let Some(data) = data else { return };
            match &mut terminal {
                Some(terminal) => terminal.typed(&data).await,
                None if data.is_empty() => {}
                None => drop(sender.send(data).await),
            }
        }
    });
    input
}

/// Shows the output of a container from now on.
pub(super) fn attach(shared: &Arc<SimulatorState>, request: PodRequest<'_>) -> Answer {
    let options = ExecOptions::parse(query(request.http.uri()))?;
    find(shared, request).map_err(not_found)?;
    let PodRequest { namespace, pod: name, container, .. } = request;
    let now = shared.clock.now();
    let follow = LogOptions::parse("follow=true&tailLines=0", now).map_err(not_found)?;
    let reader = {
        let core = shared.core.lock();
        let found = core.agents.find(namespace, name);
        let (pod, node) = found.ok_or_else(|| not_found(format!("pod {name}_{namespace} does not exist")))?;
        pod.log(container, false, node, &core.agents.runtime.timings)?
    };
    let followed = FollowedRun::new(shared, request, &reader);
    let (response, upgrade) = Upgrade::accept(request.http, PROTOCOLS)?;
    tokio::spawn(async move {
        let Some(client) = ExecClient::open(upgrade, &options).await else { return };
        let output = client.streams.output.clone();
        let mut lines = Box::pin(stream(Tail::new(reader, follow), Some(followed), now));
        let copy = async {
            while let Some(Ok(frame)) = futures_util::StreamExt::next(&mut lines).await {
                if let Ok(data) = frame.into_data() {
                    output.write(&data).await;
                }
            }
        };
        tokio::select! {
            () = copy => {}
            () = client.session.closed() => return,
        }
        drop(output);
        client.end(exit_status(0)).await;
    });
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn control_d_ends_the_input_of_one_program() {
        let (near, far) = tokio::io::duplex(4096);
        let client = kelson_wire::spdy::Session::client(near);
        let (_server, mut incoming) = kelson_wire::spdy::Session::server(far);
        let (keyboard, stdin) = tokio::join!(client.open(&[("streamtype", "stdin")]), incoming.recv());
        let keyboard = keyboard.unwrap();
        let (screen, _shown) = mpsc::channel(QUEUED_CHUNKS);
        let input = Input::client(read_input(stdin.unwrap(), Some(screen), Arc::default()));

        keyboard.writer.write(Bytes::from("for cat\r\x04for sh\r\x04")).await.unwrap();
        let read = async {
            assert_eq!(input.all().await, b"for cat\n");
            assert_eq!(input.line().await, Some(Bytes::from("for sh\n")));
            assert_eq!(input.line().await, None);
        };
        tokio::time::timeout(std::time::Duration::from_secs(10), read).await.expect("the input ends");
    }

    #[test]
    fn queries_name_streams_and_words() {
        let options = ExecOptions::parse("input=1&output=1&tty=1&error=1&command=sh&command=a%20b%2Bc").unwrap();
        assert_eq!(options.command, ["sh", "a b+c"]);
        assert!(!options.stderr);
        assert_eq!((options.streams("v4.channel.k8s.io"), options.streams("v2.channel.k8s.io")), (4, 3));
        assert!(ExecOptions::parse("command=sh").is_err());
    }
}
