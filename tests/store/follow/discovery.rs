//! Clients that ask a relay for the members.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use kelson_wire::pb::etcdserverpb::{MemberAddRequest, MemberListResponse};
use serde_json::{Value, json};

use super::members::Members;
use crate::cluster::{START, peer};
use crate::store::member::etcdctl;

fn send(url: &str, request: &str) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(url.trim_start_matches("http://")).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(START))).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    BufReader::new(stream)
}

fn read_head(stream: &mut BufReader<TcpStream>) -> Vec<String> {
    stream.lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect()
}

#[test]
fn relayed_clients_learn_the_new_members_by_grpc_and_by_json() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let ours = Members::following(2, &etcd).started();
    ours.wait_for_copy(1);
    let mut expected = [ours.url(0), ours.url(1)];
    expected.sort();

    let client = ours.client(1);
    let listed = || client.call::<MemberListResponse>("Cluster/MemberList", ()).unwrap().members.remove(0).client_ur_ls;
    let mut learnt = listed();
    // The second request has its path from the table of HPACK.
    assert_eq!(listed(), learnt);
    let mut response = send(&ours.url(0), "POST /v3/cluster/member/list HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}");
    read_head(&mut response);
    assert_eq!(serde_json::from_reader::<_, Value>(response).unwrap()["members"][0]["clientURLs"], json!(learnt));
    learnt.sort();
    assert_eq!(learnt, expected);

    // These responses exceed the window of the connection.
    client.put("large", &"x".repeat(1 << 20)).unwrap();
    (0..40).for_each(|_| assert_eq!(client.keys(0).unwrap().0[0].value.len(), 1 << 20));
    ours.migrate(0, &["cut-over", "--max-pause=1m"]).unwrap();
}

#[test]
fn a_websocket_passes_the_relay() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let ours = Members::following(1, &etcd).started();
    let upgrade = "GET /v3/watch HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
                   Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
    for _ in 0..20 {
        let mut socket = send(&ours.url(0), upgrade);
        let head = read_head(&mut socket);
        assert!(head[0].contains("101") && head.contains(&"Connection: Upgrade".into()), "{head:?}");
        let masked_ping = [0x89, 0x80, 0, 0, 0, 0];
        socket.get_mut().write_all(&masked_ping).unwrap();
        let mut pong = [0; 2];
        socket.read_exact(&mut pong).unwrap();
        assert_eq!(pong, [0x8a, 0]);
    }
}

#[test]
fn membership_changes_do_not_pass_the_relay() {
    let Some(program) = peer("KELSON_TEST_ETCDCTL", "membership changes through a relay") else { return };
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let ours = Members::following(1, &etcd).started();
    let members = || etcd.client(0).call::<MemberListResponse>("Cluster/MemberList", ()).unwrap().members;
    let before = members();
    let (id, url) = (before[0].id, ours.group.members[0].peer());

    let changes =
        [format!("add b --peer-urls={url}"), format!("update {id:x} --peer-urls={url}"), format!("remove {id:x}")];
    for change in changes {
        let line = format!("--endpoints={} member {change}", ours.url(0));
        let (has_succeeded, output) = etcdctl(&program, &line.split(' ').collect::<Vec<_>>());
        assert!(!has_succeeded && output.contains("connect to etcd itself"), "{output}");
    }
    let body = json!({"peerURLs": [url]}).to_string();
    let request = format!("POST /v3/cluster/member/add HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    assert!(read_head(&mut send(&ours.url(0), &request))[0].contains("400"));

    let client = ours.client(0);
    client.watch_through(|| {
        client.send("Cluster/MemberAdd", MemberAddRequest { peer_ur_ls: vec![url], is_learner: false }).unwrap_err();
        client.put("key", "value").unwrap()
    });
    assert_eq!(members(), before);
}
