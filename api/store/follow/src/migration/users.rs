//! The commands that turn one state of users and roles into another.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelson_engine::KeyRange;
use kelson_engine::auth::{Auth, AuthCommand, Permission, ROOT};
use kelson_wire::pb::authpb;

use crate::change::AuthState;

fn text(name: &Bytes) -> String {
    String::from_utf8_lossy(name).into()
}

fn has_no_password(user: &authpb::User) -> bool {
    user.options.is_some_and(|options| options.no_password)
}

fn permissions(role: &authpb::Role) -> Vec<Permission> {
    let convert = |permission: &authpb::Permission| Permission {
        kind: permission.perm_type,
        range: KeyRange { start: permission.key.clone(), end: permission.range_end.clone() },
    };
    role.key_permission.iter().map(convert).collect()
}

/// The next commands on the way from `present` to `wanted`; none when both are equal. Each stage is planned from the
/// result of the one before.
pub(super) fn plan(present: &Auth, wanted: &AuthState) -> Vec<AuthCommand> {
    let stages = [deletions, roles, users, version];
    stages.iter().map(|stage| stage(present, wanted)).find(|commands| !commands.is_empty()).unwrap_or_default()
}

fn deletions(present: &Auth, wanted: &AuthState) -> Vec<AuthCommand> {
    let users: BTreeMap<_, _> = wanted.users.iter().map(|user| (text(&user.name), has_no_password(user))).collect();
    let mut commands = Vec::new();
    let mut deletes_root = false;
    for (name, user) in present.users() {
        if users.get(&**name) != Some(&user.no_password) {
            deletes_root |= &**name == ROOT;
            commands.push(AuthCommand::UserDelete { name: name.to_string() });
        }
    }
    for (name, _) in present.roles() {
        if !wanted.roles.iter().any(|role| role.name == name.as_bytes()) {
            deletes_root |= &**name == ROOT;
            commands.push(AuthCommand::RoleDelete { name: name.to_string() });
        }
    }
    if present.enabled() && (deletes_root || !wanted.version.enabled) {
        commands.insert(0, AuthCommand::Disable);
    }
    commands
}

fn roles(present: &Auth, wanted: &AuthState) -> Vec<AuthCommand> {
    let mut commands = Vec::new();
    for role in &wanted.roles {
        let name = text(&role.name);
        let Some(held) = present.role(&name).map(|role| &role.permissions) else {
            commands.push(AuthCommand::RoleAdd { name });
            continue;
        };
        let needed = permissions(role);
        let mut revoked: Vec<&KeyRange> = Vec::new();
        for permission in held {
            if !needed.contains(permission) && !revoked.contains(&&permission.range) {
                revoked.push(&permission.range);
                commands.push(AuthCommand::RoleRevoke { role: name.clone(), range: permission.range.clone() });
            }
        }
        let missing = needed.into_iter().filter(|permission| !held.contains(permission));
        commands.extend(missing.map(|permission| AuthCommand::RoleGrant { role: name.clone(), permission }));
    }
    commands
}

fn users(present: &Auth, wanted: &AuthState) -> Vec<AuthCommand> {
    let mut commands = Vec::new();
    for user in &wanted.users {
        let name = text(&user.name);
        let hash = user.password.clone();
        let Some(held) = present.user(&name) else {
            commands.push(AuthCommand::UserAdd { name, hash, no_password: has_no_password(user) });
            continue;
        };
        if held.hash != hash && !held.no_password {
            commands.push(AuthCommand::UserSetPassword { name: name.clone(), hash });
        }
        let roles: Vec<String> = held.roles.iter().map(ToString::to_string).collect();
        for role in roles.iter().filter(|role| !user.roles.contains(role)) {
            commands.push(AuthCommand::UserRevokeRole { user: name.clone(), role: role.clone() });
        }
        for role in user.roles.iter().filter(|role| !roles.contains(role)) {
            commands.push(AuthCommand::UserGrantRole { user: name.clone(), role: role.clone() });
        }
    }
    commands
}

/// Raises the revision to that of the source. With a lower one, JSON Web Tokens that the source has outdated would be
/// valid again.
fn version(present: &Auth, wanted: &AuthState) -> Vec<AuthCommand> {
    let mut commands = Vec::new();
    if let Some((name, user)) = present.users().next() {
        let unchanged = AuthCommand::UserSetPassword { name: name.to_string(), hash: user.hash.clone() };
        commands.extend((present.revision()..wanted.version.revision).map(|_| unchanged.clone()));
    }
    if wanted.version.enabled && !present.enabled() {
        commands.push(AuthCommand::Enable);
    }
    commands
}
