//! The command line that etcd publishes, and the restrictions of clients in it.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{BoxFuture, join_all};
use serde::Deserialize;

use crate::connection;
use crate::source::SourceOptions;

/// Flags that restrict clients and that a relay cannot apply, with their values.
#[derive(Clone, Debug, Default)]
pub struct Restrictions(BTreeMap<&'static str, BTreeSet<String>>);

impl Restrictions {
    /// `value_of` returns the comma-separated value of a flag, or an empty string.
    pub fn new(has_tls: bool, value_of: &dyn Fn(&str) -> String) -> Restrictions {
        // Each flag, whether it applies, and the value that allows everything.
        let flags = [
            ("client-crl-file", true, ""),
            ("client-cert-allowed-hostname", true, ""),
            ("cipher-suites", has_tls, ""),
            ("tls-min-version", has_tls, "TLS1.2"),
            ("tls-max-version", has_tls, "TLS1.3"),
            ("cors", true, "*"),
            ("host-whitelist", true, "*"),
        ];
        let restriction = |(flag, applies, open): (&'static str, bool, &str)| {
            let values: BTreeSet<_> =
                value_of(flag).split(',').filter(|value| !value.is_empty()).map(String::from).collect();
            (applies && !values.is_empty() && !values.contains(open)).then_some((flag, values))
        };
        Restrictions(flags.into_iter().filter_map(restriction).collect())
    }

    /// The names of the flags, without dashes.
    pub fn flags(&self) -> Vec<&'static str> {
        self.0.keys().copied().collect()
    }

    /// Returns a flag that etcd is not known to apply to relayed clients: a member of etcd has another value, or none
    /// answers.
    #[inline(never)]
    pub fn first_unenforced<'a>(&'a self, etcd: &'a SourceOptions) -> BoxFuture<'a, Option<&'static str>> {
        Box::pin(async move {
            if self.0.is_empty() {
                return None;
            }
            let queries: Vec<_> = etcd.endpoints().iter().map(|endpoint| EtcdFlags::read(etcd, endpoint)).collect();
            let answers = join_all(queries).await;
            let theirs: Vec<_> = answers.iter().flatten().map(|flags| flags.restrictions(true)).collect();
            let differs = |flag: &str| theirs.iter().any(|member| member.0.get(flag) != self.0.get(flag));
            self.flags().into_iter().find(|flag| theirs.is_empty() || differs(flag))
        })
    }
}

/// The page `/debug/vars`.
#[derive(Default, Deserialize)]
pub(super) struct EtcdFlags {
    cmdline: Vec<String>,
}

impl EtcdFlags {
    /// Returns `None` if the member does not answer.
    pub async fn read(etcd: &SourceOptions, endpoint: &str) -> Option<EtcdFlags> {
        let page = connection::get_from_etcd(&etcd.remote, endpoint, "/debug/vars").await.ok()?;
        Some(serde_json::from_slice(page.body()).unwrap_or_default())
    }

    /// The last value of a flag, or an empty string.
    pub fn value(&self, flag: &str) -> &str {
        let words: Vec<_> = self.cmdline.iter().flat_map(|argument| argument.splitn(2, '=')).collect();
        let is_flag = |word: &str| word.starts_with('-') && word.trim_start_matches('-') == flag;
        words.windows(2).rfind(|pair| is_flag(pair[0])).map_or("", |pair| pair[1])
    }

    pub fn restrictions(&self, has_tls: bool) -> Restrictions {
        // With a configuration file, etcd ignores its other flags.
        if !self.value("config-file").is_empty() {
            return Restrictions::default();
        }
        Restrictions::new(has_tls, &|flag| self.value(flag).to_owned())
    }
}
