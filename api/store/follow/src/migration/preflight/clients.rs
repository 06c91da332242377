//! Finds the clients that are connected to etcd without a relay. The cut-over would leave them behind.
//!
//! etcd's API does not list its clients. So each new member reads the sockets of the etcd on its machine, and the
//! coordinator subtracts the connections of all new members.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use kelson_wire::pb::etcdserverpb::Member;
use serde::{Deserialize, Serialize};
use tokio::net::lookup_host;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::sockets::{self, TcpSocket};
use crate::connection;
use crate::migration::fence;
use crate::source::SourceOptions;

/// Time after which an endpoint counts as down.
const ENDPOINT_TIMEOUT: Duration = Duration::from_secs(5);
/// Most clients that a refusal names. It counts the others.
const MAX_NAMED: usize = 50;

/// What one new member sees.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::migration) struct Survey {
    /// The IDs of etcd's members that answer, and of those among them whose sockets were read.
    answering: Vec<u64>,
    seen: Vec<u64>,
    silent_endpoints: usize,
    clients: Vec<Client>,
    /// The local and the remote address of each socket of the new member itself.
    own: Vec<(SocketAddr, SocketAddr)>,
}

/// A connection to etcd.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Client {
    address: SocketAddr,
    server: SocketAddr,
    /// The name of etcd's member. It identifies the machine of a loopback address.
    member: String,
    program: Option<String>,
}

/// An endpoint of `--from` that answers.
struct Endpoint {
    member: Member,
    addresses: Vec<SocketAddr>,
}

pub(super) async fn survey(options: &SourceOptions) -> Survey {
    let requests: Vec<_> =
        options.endpoints().iter().map(|url| timeout(ENDPOINT_TIMEOUT, identify(options, url))).collect();
    let endpoints: Vec<_> = join_all(requests).await.into_iter().flatten().flatten().collect();
    let mut survey = Survey { silent_endpoints: options.endpoints().len() - endpoints.len(), ..Survey::default() };
    // After a failure the members count as unseen.
    let read = move || {
        let sockets = sockets::list().inspect_err(|error| tracing::warn!("cannot list the sockets: {error}"));
        let sockets = sockets.unwrap_or_default();
        let process = sockets::own_process();
        let own = sockets.iter().filter(|socket| process.is_some() && socket.process == process);
        survey.own = own.map(|socket| (socket.local, socket.remote)).collect();
        for endpoint in endpoints {
            survey.answering.push(endpoint.member.id);
            if let Some(clients) = endpoint.clients(&sockets) {
                survey.seen.push(endpoint.member.id);
                survey.clients.extend(clients);
            }
        }
        survey
    };
    spawn_blocking(read).await.unwrap_or_default()
}

async fn identify(options: &SourceOptions, url: &str) -> Option<Endpoint> {
    let source = options.connect_to(url, None).await.ok()?;
    let member = fence::members(&source.transfer).await.ok()?.into_iter().find(|member| member.id == source.member)?;
    let addresses = match connection::authority(url) {
        Some(authority) => lookup_host(authority).await.into_iter().flatten().collect(),
        None => Vec::new(),
    };
    Some(Endpoint { member, addresses })
}

impl Endpoint {
    /// `None` if the member is not in this network namespace.
    fn clients(&self, sockets: &[TcpSocket]) -> Option<Vec<Client>> {
        let mut local = self.addresses.iter().copied().filter(|address| sockets::is_local(*address));
        let etcd = local.find_map(|address| sockets.iter().find(|socket| socket.accepts(address)))?;
        if !is_store(etcd, sockets) {
            return None;
        }
        let advertised = self.member.client_ur_ls.iter().filter_map(|url| url.rsplit(':').next()?.parse().ok());
        let ports: Vec<u16> = advertised.chain([etcd.local.port()]).collect();
        let listeners = sockets.iter().filter(|socket| socket.is_listener && ports.contains(&socket.local.port()));
        let listeners = listeners.filter(|socket| has_same_owner(socket, etcd));
        Some(listeners.flat_map(|listener| self.clients_of(listener, sockets)).collect())
    }

    fn clients_of(&self, listener: &TcpSocket, sockets: &[TcpSocket]) -> Vec<Client> {
        let mut clients = Vec::new();
        let mut of_etcd = Vec::new();
        for accepted in sockets.iter().filter(|socket| !socket.is_listener && listener.accepts(socket.local)) {
            let other_end =
                sockets.iter().find(|socket| socket.local == accepted.remote && socket.remote == accepted.local);
            let program = other_end.and_then(TcpSocket::program);
            let client =
                Client { address: accepted.remote, server: accepted.local, member: self.member.name.clone(), program };
            match other_end {
                Some(socket) if has_same_owner(socket, listener) => of_etcd.push(client),
                _ => clients.push(client),
            }
        }
        // etcd's JSON gateway has one connection to each listener. If processes are hidden, it is any of these.
        if listener.process.is_none() && of_etcd.len() > 1 {
            clients.append(&mut of_etcd);
        }
        clients
    }
}

/// Whether `listener` is etcd's own. A proxy, a tunnel or a published port of Docker has only some of the clients.
fn is_store(listener: &TcpSocket, sockets: &[TcpSocket]) -> bool {
    let is_gateway = |socket: &TcpSocket| {
        has_same_owner(socket, listener) && listener.accepts(socket.remote) && sockets::is_local(socket.remote)
    };
    match listener.program() {
        Some(program) => program.contains("etcd") || program.contains("kelson"),
        None => sockets.iter().any(is_gateway),
    }
}

fn has_same_owner(one: &TcpSocket, other: &TcpSocket) -> bool {
    one.process == other.process && one.user == other.user
}

/// The connections of which neither end belongs to a new member.
pub(super) fn direct(surveys: &[Survey]) -> BTreeSet<Client> {
    let own: BTreeSet<_> = surveys.iter().flat_map(|survey| &survey.own).copied().collect();
    let is_own = |client: &Client| {
        own.contains(&(client.address, client.server)) || own.contains(&(client.server, client.address))
    };
    surveys.iter().flat_map(|survey| &survey.clients).filter(|client| !is_own(client)).cloned().collect()
}

/// Those of the `earlier` clients that are direct in `surveys` too. A connection of a relay looks direct once if it
/// begins or ends between the surveys of two members, but it never comes from another machine.
pub(super) fn confirmed(mut earlier: BTreeSet<Client>, surveys: &[Survey]) -> BTreeSet<Client> {
    let own_ips: BTreeSet<_> = surveys.iter().flat_map(|survey| &survey.own).map(|(local, _)| local.ip()).collect();
    let later = direct(surveys);
    let is_foreign = |client: &Client| !client.address.ip().is_loopback() && !own_ips.contains(&client.address.ip());
    earlier.retain(|client| is_foreign(client) || later.contains(client));
    earlier
}

/// The running voters of etcd whose sockets no new member has read.
pub(super) fn unseen(surveys: &[Survey], members: &[Member]) -> Vec<String> {
    let voters = members.iter().filter(|member| !member.is_learner && !member.name.is_empty());
    let unseen = voters.filter(|member| !surveys.iter().any(|survey| survey.seen.contains(&member.id)));
    let (mut running, silent): (Vec<_>, Vec<_>) =
        unseen.partition(|member| surveys.iter().any(|survey| survey.answering.contains(&member.id)));
    // A member that `--from` does not name may run.
    if surveys.iter().all(|survey| survey.silent_endpoints < silent.len()) {
        running.extend(silent);
    }
    running.iter().map(|member| format!("{} ({})", member.name, member.client_ur_ls.join(", "))).collect()
}

/// The lines of a refusal; none if there is no obstacle.
pub(super) fn describe(direct: &BTreeSet<Client>, unseen: &[String], has_tls: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if !direct.is_empty() {
        lines.push("these clients are connected to etcd itself, and would lose their store:".into());
        lines.extend(describe_programs(direct));
        lines.push(
            "Restart them with the addresses of the new members, or leave them behind with --ignore-clients.".into(),
        );
    }
    if !unseen.is_empty() {
        lines.push(format!(
            "the clients of these members of etcd are unknown: {}. Each must be in --from of a new member on its \
             machine. Or check there that only new members are connected, and add --ignore-clients.",
            unseen.join(", ")
        ));
    }
    if has_tls && !lines.is_empty() {
        let advice = "With TLS, clients that discover members (Vault, Patroni) get etcd's own list: before you restart \
                      them, restart each member of etcd with the --advertise-client-urls of a new member.";
        lines.push(advice.into());
    }
    lines
}

/// One line for each program, machine and member. The 200 connections of a kube-apiserver would hide other clients.
fn describe_programs(direct: &BTreeSet<Client>) -> Vec<String> {
    let mut programs = BTreeMap::new();
    for client in direct {
        let key = (client.address.ip(), &client.program, &client.member, client.server);
        programs.entry(key).or_insert((client, 0)).1 += 1;
    }
    let describe = |(Client { address, server, member, program }, connections): &(&Client, usize)| {
        let program = program.as_ref().map(|name| format!(" ({name})")).unwrap_or_default();
        let count = if *connections > 1 { format!(", one of {connections} connections") } else { String::new() };
        format!("  {address}{program}, to the member {member} at {server}{count}")
    };
    let mut lines: Vec<_> = programs.values().take(MAX_NAMED).map(describe).collect();
    if programs.len() > MAX_NAMED {
        lines.push(format!("  and {} more", programs.len() - MAX_NAMED));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_with_many_connections_does_not_hide_another() {
        let client = |port, program: &str| Client {
            address: ([127, 0, 0, 1], port).into(),
            server: ([127, 0, 0, 1], 2379).into(),
            member: "one".into(),
            program: Some(program.into()),
        };
        let direct = (40_000..40_200).map(|port| client(port, "kube-apiserver")).chain([client(50_000, "vault")]);
        let expected = [
            "  127.0.0.1:40000 (kube-apiserver), to the member one at 127.0.0.1:2379, one of 200 connections",
            "  127.0.0.1:50000 (vault), to the member one at 127.0.0.1:2379",
        ];
        assert_eq!(describe_programs(&direct.collect()), expected);
    }
}
