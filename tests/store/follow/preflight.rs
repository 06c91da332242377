//! What a cut-over refuses before it stops etcd's writes.

use std::net::TcpStream;
use std::process::Command;

use super::super::member::get;
use super::client::Client;
use super::members::{Members, assert_refused};
use crate::cluster::free_port;
use crate::program::Program;

const CUT_OVER: &[&str] = &["cut-over", "--max-pause=1m"];

#[test]
fn a_client_of_any_member_of_etcd_is_named_and_a_relayed_one_is_not() {
    let Some(etcd) = Members::etcd(2).map(Members::started) else { return };
    let ours = Members::following(2, &etcd).started();
    ours.wait_for_copy(1);
    let relayed = ours.client(1);
    let direct = TcpStream::connect(etcd.url(1).trim_start_matches("http://")).unwrap();

    let refusal = ours.migrate(0, CUT_OVER).unwrap_err();
    let named: Vec<_> = refusal.lines().filter(|line| line.contains("to the member")).collect();
    assert!(named.len() == 1 && named[0].contains(&direct.local_addr().unwrap().to_string()), "{refusal}");
    assert!(!ours.group.members[0].program.as_ref().unwrap().output().contains("stopping etcd's writes"));
    relayed.put("key", "").unwrap();
    ours.migrate(0, &["status"]).expect("a refusal leaves the copy ready");

    drop(direct);
    ours.migrate(0, CUT_OVER).unwrap();
    let (_, variables) = get(ours.url(0).trim_start_matches("http://"), "/debug/vars");
    assert!(variables.contains("--follow") && !variables.contains("root:top"), "{variables}");
}

#[test]
fn a_member_of_etcd_with_unknown_clients_needs_consent() {
    let Some(etcd) = Members::etcd(2).map(Members::started) else { return };
    let mut ours = Members::following(1, &etcd);
    ours.command[4] = etcd.url(0);
    let ours = ours.started();
    ours.wait_for_copy(1);
    let keeping = [CUT_OVER, &["--keep-etcd"]].concat();
    assert_refused(ours.migrate(0, &keeping), &format!("are unknown: b ({})", etcd.url(1)));
    ours.migrate(0, &[&keeping[..], &["--ignore-clients"]].concat()).unwrap();
}

#[test]
fn a_proxy_before_etcd_does_not_show_its_clients() {
    let Some(etcd) = Members::etcd(1).map(Members::started) else { return };
    let proxy = etcd.group.path("proxy");
    std::os::unix::fs::symlink(&etcd.command[0], &proxy).unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    let arguments = ["gateway", "start", "--listen-addr", &address, "--endpoints", &etcd.url(0)];
    let _proxy = Program::start("proxy", Command::new(proxy).args(arguments));
    let mut ours = Members::following(1, &etcd);
    ours.command[4] = format!("http://{address}");
    let revision = Client::new(&ours.command[4]).revision();
    let ours = ours.started();
    ours.wait_for_copy(revision);
    assert_refused(ours.migrate(0, CUT_OVER), "are unknown: a");
}

#[test]
fn each_new_member_needs_the_limits_of_etcd() {
    const FLAGS: [&str; 5] = [
        "--quota-backend-bytes=3000000000",
        "--max-request-bytes=2000000",
        "--max-txn-ops=129",
        "--auto-compaction-retention=1h",
        "--enable-grpc-gateway=true",
    ];
    let Some(mut etcd) = Members::etcd(1) else { return };
    etcd.command.extend(FLAGS.map(String::from));
    let etcd = etcd.started();
    let mut ours = Members::following(2, &etcd);
    ours.command.push("--enable-grpc-gateway=false".into());
    ours.begin(1);
    ours.command.extend(FLAGS.map(String::from));
    ours.begin(0);
    ours.wait_for_copy(1);

    let refusal = ours.migrate(0, CUT_OVER).unwrap_err();
    assert!(FLAGS.iter().all(|flag| refusal.contains(flag.split('=').next().unwrap())), "{refusal}");
    assert!(refusal.contains("b: etcd") && !refusal.contains("a: etcd"), "{refusal}");
    ours.group.kill(1);
    ours.begin(1);
    ours.group.ready(1);
    ours.wait_for_copy(etcd.client(0).put("key", "").unwrap());
    ours.migrate(0, CUT_OVER).unwrap();
}

#[test]
fn a_restriction_of_etcd_holds_through_the_cut_over() {
    let Some(mut etcd) = Members::etcd(1) else { return };
    etcd.command.push("--host-whitelist=127.0.0.1,a.test".into());
    let etcd = etcd.started();
    let mut ours = Members::following(1, &etcd).started();
    ours.wait_for_copy(1);
    assert_refused(ours.migrate(0, CUT_OVER), "set --host-whitelist=127.0.0.1,a.test");

    ours.group.kill(0);
    ours.command.push("--host-whitelist=a.test,127.0.0.1".into());
    let ours = ours.started();
    ours.wait_for_copy(1);
    let status = |host: &str| get(&ours.url(0).replace("http://127.0.0.1", host), "/version").0;
    assert_eq!([status("127.0.0.1"), status("localhost")], [200, 421]);
    ours.migrate(0, &[CUT_OVER, &["--ignore-clients"]].concat()).unwrap();
    assert_eq!([status("127.0.0.1"), status("localhost")], [200, 421]);
}
