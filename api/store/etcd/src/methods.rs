//! The gRPC methods of the server.

use std::collections::HashMap;
use std::sync::LazyLock;

/// Service, name, type and paths in the JSON gateway of each method, as in etcd.
pub(crate) const METHODS: [(&str, &str, &str, &[&str]); 51] = [
    ("etcdserverpb.KV", "Range", "unary", &["/v3/kv/range"]),
    ("etcdserverpb.KV", "RangeStream", "server_stream", &[]),
    ("etcdserverpb.KV", "Put", "unary", &["/v3/kv/put"]),
    ("etcdserverpb.KV", "DeleteRange", "unary", &["/v3/kv/deleterange"]),
    ("etcdserverpb.KV", "Txn", "unary", &["/v3/kv/txn"]),
    ("etcdserverpb.KV", "Compact", "unary", &["/v3/kv/compaction"]),
    ("etcdserverpb.Watch", "Watch", "bidi_stream", &["/v3/watch"]),
    ("etcdserverpb.Lease", "LeaseGrant", "unary", &["/v3/lease/grant"]),
    ("etcdserverpb.Lease", "LeaseRevoke", "unary", &["/v3/lease/revoke", "/v3/kv/lease/revoke"]),
    ("etcdserverpb.Lease", "LeaseKeepAlive", "bidi_stream", &["/v3/lease/keepalive"]),
    ("etcdserverpb.Lease", "LeaseTimeToLive", "unary", &["/v3/lease/timetolive", "/v3/kv/lease/timetolive"]),
    ("etcdserverpb.Lease", "LeaseLeases", "unary", &["/v3/lease/leases", "/v3/kv/lease/leases"]),
    ("etcdserverpb.Cluster", "MemberAdd", "unary", &["/v3/cluster/member/add"]),
    ("etcdserverpb.Cluster", "MemberRemove", "unary", &["/v3/cluster/member/remove"]),
    ("etcdserverpb.Cluster", "MemberUpdate", "unary", &["/v3/cluster/member/update"]),
    ("etcdserverpb.Cluster", "MemberList", "unary", &["/v3/cluster/member/list"]),
    ("etcdserverpb.Cluster", "MemberPromote", "unary", &["/v3/cluster/member/promote"]),
    ("etcdserverpb.Maintenance", "Alarm", "unary", &["/v3/maintenance/alarm"]),
    ("etcdserverpb.Maintenance", "Status", "unary", &["/v3/maintenance/status"]),
    ("etcdserverpb.Maintenance", "Defragment", "unary", &["/v3/maintenance/defragment"]),
    ("etcdserverpb.Maintenance", "Hash", "unary", &["/v3/maintenance/hash"]),
    ("etcdserverpb.Maintenance", "HashKV", "unary", &["/v3/maintenance/hashkv"]),
    ("etcdserverpb.Maintenance", "Snapshot", "server_stream", &["/v3/maintenance/snapshot"]),
    ("etcdserverpb.Maintenance", "MoveLeader", "unary", &["/v3/maintenance/transfer-leadership"]),
    ("etcdserverpb.Maintenance", "Downgrade", "unary", &["/v3/maintenance/downgrade"]),
    ("etcdserverpb.Auth", "AuthEnable", "unary", &["/v3/auth/enable"]),
    ("etcdserverpb.Auth", "AuthDisable", "unary", &["/v3/auth/disable"]),
    ("etcdserverpb.Auth", "AuthStatus", "unary", &["/v3/auth/status"]),
    ("etcdserverpb.Auth", "Authenticate", "unary", &["/v3/auth/authenticate"]),
    ("etcdserverpb.Auth", "UserAdd", "unary", &["/v3/auth/user/add"]),
    ("etcdserverpb.Auth", "UserGet", "unary", &["/v3/auth/user/get"]),
    ("etcdserverpb.Auth", "UserList", "unary", &["/v3/auth/user/list"]),
    ("etcdserverpb.Auth", "UserDelete", "unary", &["/v3/auth/user/delete"]),
    ("etcdserverpb.Auth", "UserChangePassword", "unary", &["/v3/auth/user/changepw"]),
    ("etcdserverpb.Auth", "UserGrantRole", "unary", &["/v3/auth/user/grant"]),
    ("etcdserverpb.Auth", "UserRevokeRole", "unary", &["/v3/auth/user/revoke"]),
    ("etcdserverpb.Auth", "RoleAdd", "unary", &["/v3/auth/role/add"]),
    ("etcdserverpb.Auth", "RoleGet", "unary", &["/v3/auth/role/get"]),
    ("etcdserverpb.Auth", "RoleList", "unary", &["/v3/auth/role/list"]),
    ("etcdserverpb.Auth", "RoleDelete", "unary", &["/v3/auth/role/delete"]),
    ("etcdserverpb.Auth", "RoleGrantPermission", "unary", &["/v3/auth/role/grant"]),
    ("etcdserverpb.Auth", "RoleRevokePermission", "unary", &["/v3/auth/role/revoke"]),
    ("v3lockpb.Lock", "Lock", "unary", &["/v3/lock/lock"]),
    ("v3lockpb.Lock", "Unlock", "unary", &["/v3/lock/unlock"]),
    ("v3electionpb.Election", "Campaign", "unary", &["/v3/election/campaign"]),
    ("v3electionpb.Election", "Proclaim", "unary", &["/v3/election/proclaim"]),
    ("v3electionpb.Election", "Leader", "unary", &["/v3/election/leader"]),
    ("v3electionpb.Election", "Observe", "server_stream", &["/v3/election/observe"]),
    ("v3electionpb.Election", "Resign", "unary", &["/v3/election/resign"]),
    ("grpc.health.v1.Health", "Check", "unary", &[]),
    ("grpc.health.v1.Health", "Watch", "server_stream", &[]),
];

/// Index in [`METHODS`] by path.
static METHOD_INDEX: LazyLock<HashMap<String, usize>> = LazyLock::new(|| {
    METHODS.iter().enumerate().map(|(index, (service, name, ..))| (format!("/{service}/{name}"), index)).collect()
});

/// Index of a method in [`METHODS`].
pub(crate) fn method_index(path: &str) -> Option<usize> {
    METHOD_INDEX.get(path).copied()
}

/// Whether a service exists.
pub(crate) fn is_service(name: &str) -> bool {
    METHODS.iter().any(|(service, ..)| *service == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn methods_are_distinct_and_found() {
        assert_eq!(METHOD_INDEX.len(), METHODS.len());
        assert!(is_service("v3lockpb.Lock") && !is_service("v3lockpb.Other"));
        assert_eq!(method_index("/etcdserverpb.KV/Other"), None);
    }
}
