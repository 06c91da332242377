//! Members of a replicated store inside this process.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use kelson::{Error, Member, Tls};
use kelson_wire::pb::etcdserverpb::{DefragmentRequest, DefragmentResponse};
use kelson_wire::remote::{ClientTls, RemoteOptions, RemoteStore, Transfer};
use kelson_wire::store::Store;

const DEADLINE: Duration = Duration::from_secs(60);
const NAMES: [&str; 3] = ["a", "b", "c"];

fn cluster(scheme: &str) -> [(&'static str, String); 3] {
    let sockets = NAMES.map(|name| (name, TcpListener::bind("127.0.0.1:0").unwrap()));
    sockets.map(|(name, socket)| (name, format!("{scheme}://{}", socket.local_addr().unwrap())))
}

fn client(member: &Member, tls: Option<ClientTls>) -> RemoteStore {
    member.wait_until_ready(DEADLINE).unwrap();
    RemoteStore::new(RemoteOptions { tls, ..RemoteOptions::new([member.endpoint()]) }).unwrap()
}

#[tokio::test]
async fn three_members_with_tls_keep_a_key_through_a_restart_and_a_lost_directory() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (certificate, key) = (made.cert.pem().into_bytes(), made.signing_key.serialize_pem().into_bytes());
    fs::write(path("crt"), &certificate).unwrap();
    fs::write(path("key"), &key).unwrap();
    let anonymous = ClientTls { ca: certificate.clone(), ..ClientTls::default() };
    let known = ClientTls { identity: Some((certificate, key)), ..anonymous.clone() };

    let cluster = cluster("https");
    let unverified = Tls::new(path("crt"), path("key"));
    let refused = Member::builder("a", cluster.clone()).peer_tls(unverified.clone()).start();
    assert!(matches!(refused, Err(Error::InvalidSetting { setting: "peer_tls", .. })), "{refused:?}");
    let tls = unverified.trusted_ca(path("crt"));
    let start = |name: &str| {
        let builder = Member::builder(name, cluster.clone()).data_dir(path(name));
        builder.peer_tls(tls.clone()).client_tls(tls.clone()).start().unwrap()
    };

    let members = NAMES.map(start);
    members.iter().for_each(|member| member.wait_until_ready(DEADLINE).unwrap());
    client(&members[0], Some(known.clone())).put("key".into(), "value".into(), 0, 0).await.unwrap();
    assert!(client(&members[0], Some(anonymous)).get("key".into()).await.is_err());
    members.into_iter().for_each(|member| member.stop().unwrap());

    fs::create_dir_all(path("of-etcd/member/snap")).unwrap();
    let refused = Member::builder("a", cluster.clone()).data_dir(path("of-etcd")).peer_tls(tls.clone()).start();
    assert!(matches!(refused, Err(Error::InvalidSetting { setting: "data_dir", .. })), "{refused:?}");

    fs::remove_dir_all(path("a")).unwrap();
    let members = NAMES.map(start);
    assert_eq!(client(&members[0], Some(known)).get("key".into()).await.unwrap().object.unwrap().value, "value");
}

#[tokio::test]
async fn a_member_in_memory_joins_from_a_snapshot() {
    let cluster = cluster("http");
    let first = Member::builder("a", cluster[..1].to_vec()).start().unwrap();
    client(&first, None).put("key".into(), "value".into(), 0, 0).await.unwrap();
    // This drops the log.
    let (admin, _) = Transfer::connect(&RemoteOptions::new([first.endpoint()]), None).await.unwrap();
    let _: DefragmentResponse =
        admin.unary("/etcdserverpb.Maintenance/Defragment", DefragmentRequest {}).await.unwrap();

    let second = Member::builder("b", cluster).start().unwrap();
    assert_eq!(client(&second, None).get("key".into()).await.unwrap().object.unwrap().value, "value");
}

#[test]
fn a_member_refuses_unusable_settings_and_can_be_stopped_while_it_waits() {
    let cluster = cluster("http");
    let waiting = Member::builder("a", cluster.clone()).start().unwrap();
    for builder in [
        Member::builder("a", cluster.clone()),
        Member::builder("unlisted", cluster.clone()),
        Member::builder("b", [cluster[1].clone(), cluster[1].clone()]),
        Member::builder("b", cluster.clone()).client_url("https://127.0.0.1:0"),
        Member::builder("b", cluster.clone()).peer_tls(Tls::new("crt", "key")),
    ] {
        assert!(matches!(builder.clone().start(), Err(Error::InvalidSetting { .. })), "{builder:?}");
    }
    assert!(matches!(waiting.wait_until_ready(Duration::from_millis(100)), Err(Error::NotJoined(_))));
    waiting.stop().unwrap();
}
