//! Enables etcd's auth on a server under measurement.

use std::time::Duration;

use bytes::Bytes;
use kelson_wire::pb::authpb::{Permission, permission};
use kelson_wire::pb::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, AuthenticateRequest, AuthenticateResponse,
};

use crate::data::everything;
use crate::source::decode;
use crate::{ConnectionPool, Error, frame};

/// User and role of the clients. Root would skip the check of permissions.
const USER: &str = "bench";
/// The server is temporary, listens on the loopback and has only generated data.
const PASSWORD: &str = "bench";

/// Enables auth, and returns the token of a user that may read and write the benchmark's keys.
pub fn enable(pool: &ConnectionPool, limit: Duration) -> Result<Bytes, Error> {
    let call = |path, request| pool.request(path, request, limit);
    for name in ["root", USER] {
        let user = AuthUserAddRequest { name: name.into(), password: PASSWORD.into(), ..Default::default() };
        call("/etcdserverpb.Auth/UserAdd", frame(&user))?;
        call("/etcdserverpb.Auth/RoleAdd", frame(&AuthRoleAddRequest { name: name.into() }))?;
        let grant = AuthUserGrantRoleRequest { user: name.into(), role: name.into() };
        call("/etcdserverpb.Auth/UserGrantRole", frame(&grant))?;
    }

    let (key, range_end) = everything();
    let perm = Some(Permission { perm_type: permission::Type::Readwrite.into(), key, range_end });
    call("/etcdserverpb.Auth/RoleGrantPermission", frame(&AuthRoleGrantPermissionRequest { name: USER.into(), perm }))?;
    call("/etcdserverpb.Auth/AuthEnable", frame(&AuthEnableRequest {}))?;

    let login = AuthenticateRequest { name: USER.into(), password: PASSWORD.into() };
    let response: AuthenticateResponse = decode(call("/etcdserverpb.Auth/Authenticate", frame(&login))?)?;
    Ok(response.token.into())
}
