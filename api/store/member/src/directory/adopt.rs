//! Converts a `member` folder that `etcdutl snapshot restore` has made.

use std::path::Path;

use kelson_common::shell_words::{quote, quote_path};
use kelson_etcd::backup;
use kelson_raft::{Config, Data, DataImport};
use serde_json::Value as Json;

use super::data_sets::{DataSets, LOCK};
use super::etcd::{EtcdDirectory, MEMBER};
use super::marker::LINK;
use super::shared::SharedDirectory;
use crate::log;
use crate::settings::MemberSettings;

/// Makes the snapshot the current data set. The previous one is set aside only after the conversion has succeeded.
///
/// # Errors
/// If etcd has run on the folder, or it is unclear which data set is wanted. An operator has to decide then.
pub fn adopt(settings: &MemberSettings, sets: &mut DataSets, follows_etcd: bool) -> Result<(), String> {
    let data = settings.data_path();
    let shown = |path: &Path| Json::from(path.display().to_string());
    let has_data = sets.has_data() && !data.join("unfinished").exists();
    let has_link = data.join(LINK).exists();
    let refusal = |why: String| describe_refusal(&data, has_data, &why);

    // An earlier restore may have left its log in --wal-dir.
    let wal_dir = settings.wal_path().filter(|_| !data.join("member/wal").exists());
    let etcd = EtcdDirectory::open(&data, wal_dir).map_err(|error| {
        refusal(format!(
            "an etcd's data that cannot be used: {error}; `kelson migrate` also moves that of a running etcd"
        ))
    })?;
    if etcd.wal.has_run {
        let command = migrate_command(settings, &etcd);
        return Err(refusal(format!(
            "the data of an etcd that has run: `{command}` makes a data directory of it that can be served here"
        )));
    }
    if has_data && !has_link {
        if !predates_store(&data) {
            return Err(refusal("a restored snapshot: to serve it, move everything else out of the directory".into()));
        }
        let message =
            "ignoring a restored snapshot that is older than the data beside it; to serve it, restore it again";
        log::warn(message, &[("path", shown(&data.join(MEMBER)))]);
        if let Err(error) = sets.retire_converted() {
            log::warn("cannot keep etcd from starting on the old snapshot", &[("error", error.to_string().into())]);
        }
        return Ok(());
    }
    if follows_etcd {
        return Err(refusal("a restored snapshot: serve it with `kelson store`, or name a new --data-dir".into()));
    }

    log::info("taking over a snapshot that etcdutl has restored", &[("data-dir", shown(&data))]);
    let (staging, log_dir) = sets.begin_import().map_err(|error| error.to_string())?;
    let mine = etcd.members.iter().find(|member| member.id == etcd.wal.member);
    let config = Config {
        node_id: etcd.wal.member,
        cluster_id: etcd.wal.cluster,
        peer_urls: mine.map(|member| member.peer_urls.clone()).unwrap_or_default(),
        founders: etcd.members.clone(),
        log_dir: Some(log_dir),
        ..Config::new(&settings.name, Data::Dir(staging))
    };
    let founding = DataImport::begin(config).map_err(|error| error.to_string())?;
    let restored = backup::restore(&etcd.db, founding, 0, |_| {}).map_err(|error| error.to_string())?;
    let converted = sets.commit_import().map_err(|error| error.to_string())?;
    sets.select().map_err(|error| error.to_string())?;
    let fields = [("revision", Json::from(restored.revision)), ("no-longer-needed", shown(&converted))];
    log::info("took over a snapshot that etcdutl has restored", &fields);
    Ok(())
}

/// Earlier releases left the `member` folder in place after converting it, and created the lock file at that time.
fn predates_store(data: &Path) -> bool {
    let modified = |name: &str| data.join(name).metadata().and_then(|found| found.modified()).ok();
    modified("member/snap/db").zip(modified(LOCK)).is_some_and(|(restored, converted)| restored <= converted)
}

/// `content` describes the `member` folder, and how to use it.
fn describe_refusal(data: &Path, has_data: bool, content: &str) -> String {
    let path = data.display();
    let subfolder = data.join(SharedDirectory::SUBFOLDER);
    let own = if has_data {
        format!("move {path}/{MEMBER} away, and delete {path}/{LINK} if it exists")
    } else if DataSets::new(&subfolder, None).has_data() {
        format!("set --data-dir={}", subfolder.display())
    } else {
        return format!("{path} holds {content}");
    };
    format!("{path} holds two data sets. One is Kelson's: to serve it, {own}. The other, in {MEMBER}, is {content}")
}

/// The command that imports this member. Without the list of members, each would become a cluster of its own.
fn migrate_command(settings: &MemberSettings, etcd: &EtcdDirectory) -> String {
    let mut command = format!("kelson migrate --from {} --data-dir NEW", quote_path(&settings.data_path()));
    if !settings.wal_dir.is_empty() {
        command += &format!(" --from-wal-dir {} --wal-dir NEW-WAL", quote(&settings.wal_dir));
    }
    let Some(own) = etcd.members.iter().find(|member| member.id == etcd.wal.member) else { return command };

    // A member that has never started has no name.
    let started = etcd.members.iter().filter(|member| !member.name.is_empty());
    let cluster: Vec<_> =
        started.flat_map(|member| member.peer_urls.iter().map(|url| format!("{}={url}", member.name))).collect();
    format!(
        "{command} --name {} --initial-advertise-peer-urls {} --initial-cluster {}",
        quote(&own.name),
        quote(&own.peer_urls.join(",")),
        quote(&cluster.join(","))
    )
}
