//! The Cluster service of etcd: lists and changes the members.

use std::sync::Arc;

use kelson_raft::{Change, Error};
use kelson_wire::pb::etcdserverpb::cluster_server::Cluster;
use kelson_wire::pb::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
};
use tonic::{Request, Response, Status};

use crate::auth::Caller;
use crate::context::Context;
use crate::rpc_errors::{self, RpcResult};

pub(crate) struct ClusterService {
    pub(crate) context: Arc<Context>,
}

/// Whether all URLs are valid peer URLs for etcd: `http` or `https` with host and port but no path, or a Unix socket.
fn are_peer_urls(urls: &[String]) -> bool {
    let is_one = |url: &String| {
        let Some((scheme, rest)) = url.trim().split_once("://") else { return false };
        match scheme {
            "http" | "https" => {
                let port = rest.rsplit_once(':').map(|(_, port)| port);
                !rest.contains('/') && port.is_some_and(|port| port.parse::<u16>().is_ok())
            }
            "unix" | "unixs" => !rest.is_empty(),
            _ => false,
        }
    };
    !urls.is_empty() && urls.iter().all(is_one)
}

impl ClusterService {
    fn members(&self) -> Vec<Member> {
        let member = |member: kelson_raft::Member| Member {
            id: member.id,
            name: member.name,
            peer_ur_ls: member.peer_urls,
            client_ur_ls: member.client_urls,
            is_learner: member.is_learner,
        };
        self.context.node.members_including_leaving().into_iter().map(member).collect()
    }

    /// Changes the membership and returns the members afterwards.
    async fn change(&self, change: Change) -> Result<Vec<Member>, Status> {
        self.context.node.change_members(change).await.map_err(|error| rpc_errors::from_raft(&error))?;
        Ok(self.members())
    }
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn member_list(&self, request: Request<MemberListRequest>) -> RpcResult<MemberListResponse> {
        self.context.authenticated(&Caller::of(&request)).await?;
        if request.get_ref().linearizable {
            self.context.node.read_barrier().await.map_err(|error| rpc_errors::from_raft(&error))?;
        }
        // etcd sets no revision here.
        Ok(Response::new(MemberListResponse { header: self.context.header(0), members: self.members() }))
    }

    async fn member_add(&self, request: Request<MemberAddRequest>) -> RpcResult<MemberAddResponse> {
        let caller = Caller::of(&request);
        let request = request.into_inner();
        if !are_peer_urls(&request.peer_ur_ls) {
            return Err(Status::invalid_argument(rpc_errors::BAD_MEMBER_URLS));
        }
        self.context.require_admin(&caller).await?;
        if request.is_learner
            && let Some(limit) = self.context.options.max_learners
        {
            let learners = self.context.node.members().iter().filter(|member| member.is_learner).count();
            if learners >= limit {
                return Err(rpc_errors::from_raft(&Error::TooManyLearners));
            }
        }
        let id = rand::random_range(1..=u64::MAX);
        let change = Change::Add { id, peer_urls: request.peer_ur_ls, learner: request.is_learner };
        let members = self.change(change).await?;
        let member = members.iter().find(|member| member.id == id).cloned();
        Ok(Response::new(MemberAddResponse { header: self.context.header(0), member, members }))
    }

    async fn member_remove(&self, request: Request<MemberRemoveRequest>) -> RpcResult<MemberRemoveResponse> {
        self.context.require_admin(&Caller::of(&request)).await?;
        let members = self.change(Change::Remove { id: request.into_inner().id }).await?;
        Ok(Response::new(MemberRemoveResponse { header: self.context.header(0), members }))
    }

    async fn member_update(&self, request: Request<MemberUpdateRequest>) -> RpcResult<MemberUpdateResponse> {
        self.context.require_admin(&Caller::of(&request)).await?;
        let request = request.into_inner();
        let members = self.change(Change::Update { id: request.id, peer_urls: request.peer_ur_ls }).await?;
        Ok(Response::new(MemberUpdateResponse { header: self.context.header(0), members }))
    }

    async fn member_promote(&self, request: Request<MemberPromoteRequest>) -> RpcResult<MemberPromoteResponse> {
        self.context.require_admin(&Caller::of(&request)).await?;
        let members = self.change(Change::Promote { id: request.into_inner().id }).await?;
        Ok(Response::new(MemberPromoteResponse { header: self.context.header(0), members }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_peers_have_a_scheme_a_host_and_a_port() {
        let are = |urls: &[&str]| are_peer_urls(&urls.iter().map(|url| (*url).to_owned()).collect::<Vec<_>>());
        assert!(are(&["http://127.0.0.1:2380"]) && are(&["https://[::1]:2380", "unix://x"]));
        for wrong in [&[][..], &["foo"], &["http://a"], &["ftp://a:1"], &["http://a:1/path"], &["http://a:1", "b"]] {
            assert!(!are(wrong), "{wrong:?}");
        }
    }
}
