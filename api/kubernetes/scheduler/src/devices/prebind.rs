//! Writes that allocate and reserve resource claims before a pod is bound, and the writes that revert them.
//!
//! An allocation is retried until the API server gives a definite answer, because the devices must not be allocated to
//! another claim in the meantime. Each write contains the resource version that it is based on, so a late write has no
//! effect.

use std::sync::{Arc, Weak};

use kelson_objects::Object;
use kelson_objects::resource::ResourceClaim;
use kelson_sched::AllocatedDevice;
use kelson_wire::kube::{ApiError, Client, Gvr, Keyed, ObjectMeta, PatchKind, timestamp};
use parking_lot::Mutex;
use rustc_hash::FxHashMap;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use crate::devices::extended::ExtendedClaim;
use crate::devices::view::{PROTECTION, ResourceClaimView};
use crate::retry::{error_message, retry};

/// Maximum number of times that a claim is read again after a conflict.
const CONFLICTS: u32 = 5;

/// Pod that claims are reserved for.
#[derive(Clone, Debug)]
pub struct ClaimConsumer {
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    pub uid: Arc<str>,
    pub has_group: bool,
    /// The claims that are reserved for its PodGroup instead.
    pub groups: Vec<GroupConsumer>,
}

/// The PodGroup that a claim is reserved for.
#[derive(Clone, Debug)]
pub struct GroupConsumer {
    pub claim: Arc<str>,
    pub name: Arc<str>,
    pub uid: Arc<str>,
}

impl ClaimConsumer {
    fn group(&self, claim: &ResourceClaimView) -> Option<&GroupConsumer> {
        self.groups.iter().find(|group| group.claim == claim.meta().name)
    }

    /// Whether a claim has the entry that [`ClaimConsumer::reference`] returns.
    fn holds(&self, claim: &ResourceClaimView) -> bool {
        claim.is_reserved_for(self.group(claim).map_or(&*self.uid, |group| &*group.uid))
    }

    /// Returns the entry for `status.reservedFor` of a claim.
    fn reference(&self, claim: &ResourceClaimView) -> Value {
        let Gvr { group: api_group, resource, .. } = Gvr::POD_GROUPS;
        match self.group(claim) {
            Some(group) => {
                json!({"apiGroup": api_group, "resource": resource, "name": &*group.name, "uid": &*group.uid})
            }
            None => json!({"resource": "pods", "name": &*self.name, "uid": &*self.uid}),
        }
    }
}

/// The right to write a claim, with the answer to the previous write.
type Turn = tokio::sync::Mutex<Option<Arc<ResourceClaimView>>>;

/// Lets the pods that share a claim write it one after the other. Of simultaneous writes all but one would conflict.
#[derive(Debug, Default)]
pub struct ClaimTurns(Mutex<FxHashMap<Arc<str>, Weak<Turn>>>);

impl ClaimTurns {
    /// Returns the turn of the claim with this uid. It is forgotten when no write has it, which bounds the map.
    fn of(&self, claim: &Arc<str>) -> Arc<Turn> {
        let mut turns = self.0.lock();
        if let Some(turn) = turns.get(claim).and_then(Weak::upgrade) {
            return turn;
        }
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = Arc::new(Turn::new(None));
        turns.insert(claim.clone(), Arc::downgrade(&turn));
        turn
    }
}

/// Devices to allocate to a claim.
#[derive(Debug)]
pub struct ClaimAllocation {
    pub devices: Vec<AllocatedDevice>,
    /// `status.allocation`.
    pub allocation: Value,
}

/// Writes that are needed before a pod can be bound.
#[derive(Debug)]
pub struct ClaimWrites {
    pub pod: ClaimConsumer,
    /// Claims as last seen. Unallocated ones come with their allocation.
    pub claims: Vec<(Arc<ResourceClaimView>, Option<ClaimAllocation>)>,
    /// Claim to create for extended resources.
    pub extended: Option<(ExtendedClaim, ClaimAllocation)>,
    /// Claims that earlier attempts created for extended resources. They are deleted.
    pub stale: Vec<Arc<ResourceClaimView>>,
    /// The pod's status names such a claim. A kubelet would wait for it.
    pub has_stale_status: bool,
    pub turns: Arc<ClaimTurns>,
}

/// Claims after the writes, and the first error.
#[derive(Debug)]
pub struct WrittenClaims {
    pub claims: Vec<Arc<ResourceClaimView>>,
    pub outcome: Result<(), String>,
}

/// A response of which only the metadata is needed.
#[derive(serde::Deserialize)]
struct Written {
    metadata: ObjectMeta,
}

/// Executes the writes. If one fails, all reservations for the pod are removed. Allocations are kept, as in
/// kube-scheduler.
pub async fn write(client: &Client, writes: &ClaimWrites) -> WrittenClaims {
    let mut claims = Vec::new();
    let outcome = write_each(client, writes, &mut claims).await;
    if outcome.is_err() {
        let reserved = claims.iter().filter(|claim| claim.is_reserved_for(&writes.pod.uid)).cloned().collect();
        let freed = release(client, reserved, &writes.pod.uid).await;
        claims.extend(freed);
    }
    WrittenClaims { claims, outcome }
}

async fn write_each(
    client: &Client,
    writes: &ClaimWrites,
    written: &mut Vec<Arc<ResourceClaimView>>,
) -> Result<(), String> {
    for claim in &writes.stale {
        let deleted = delete(client, claim).await;
        deleted.map_err(|error| format!("delete claim {}: {}", claim.meta().key(), error_message(error)))?;
    }
    for (claim, given) in &writes.claims {
        let turn = writes.turns.of(&claim.meta().uid);
        let mut latest = turn.lock().await;
        let newer = latest.clone().filter(|latest| latest.meta().revision() > claim.meta().revision());
        let reserved = reserve(client, newer.as_ref().unwrap_or(claim), given.as_ref(), &writes.pod).await?;
        *latest = Some(reserved.clone());
        written.push(reserved);
    }
    let status = match &writes.extended {
        Some((extended, given)) => {
            let claim = create(client, &extended.object).await?;
            written.push(reserve(client, &claim, Some(given), &writes.pod).await?);
            &extended.pod_status
        }
        None if writes.has_stale_status => &Value::Null,
        None => return Ok(()),
    };
    let namespace = &writes.pod.namespace;
    let pod = &writes.pod;
    let patch = json!({"metadata": {"uid": &*pod.uid}, "status": {"extendedResourceClaimStatus": status}});
    retry(None, || client.patch_status(&Gvr::PODS, namespace, &pod.name, PatchKind::Merge, &patch)).await.map_err(
        |error| format!("update pod {namespace}/{} ExtendedResourceClaimStatus: {}", pod.name, error_message(error)),
    )
}

/// Creates the claim for extended resources.
async fn create(client: &Client, object: &Value) -> Result<Arc<ResourceClaimView>, String> {
    let metadata = ResourceClaim::of(object).metadata();
    let namespace = metadata.namespace();
    let name = metadata.name();
    let created: Result<ResourceClaimView, ApiError> =
        match retry(None, || client.create(&Gvr::RESOURCE_CLAIMS, namespace, object)).await {
            // Created by a request whose answer was lost.
            Err(ApiError::Status { code: 409, .. }) => {
                retry(None, || client.get(&Gvr::RESOURCE_CLAIMS, namespace, name)).await
            }
            answer => answer,
        };
    let failure = |why: &str| format!("create claim for extended resources {namespace}/{name}: {why}");
    let created = created.map_err(|error| failure(&error_message(error)))?;
    if created.extended_for().map(|uid| &**uid) != metadata.owner_references().first().map(|pod| pod.uid()) {
        return Err(failure("another pod has a claim of this name"));
    }
    Ok(Arc::new(created))
}

/// Deletes a claim for extended resources that no bound pod uses. A claim that is gone is not an error.
///
/// # Errors
/// Returns the error of the API server.
pub async fn delete(client: &Client, claim: &ResourceClaimView) -> Result<(), ApiError> {
    let meta = claim.meta();
    let patch = json!({"metadata": {"uid": &*meta.uid, "$deleteFromPrimitiveList/finalizers": [PROTECTION]}});
    let options = json!({"preconditions": {"uid": &*meta.uid}});
    let deleted = async {
        patch_claim::<IgnoredAny>(client, meta, "", PatchKind::Strategic, &patch).await?;
        retry(None, || client.delete(&Gvr::RESOURCE_CLAIMS, &meta.namespace, &meta.name, &options)).await
    };
    match deleted.await {
        Err(error) if error.is_gone() => Ok(()),
        outcome => outcome,
    }
}

/// Reserves a claim for a pod, and allocates devices to it if needed.
async fn reserve(
    client: &Client,
    seen: &Arc<ResourceClaimView>,
    given: Option<&ClaimAllocation>,
    pod: &ClaimConsumer,
) -> Result<Arc<ResourceClaimView>, String> {
    let mut claim = seen.clone();
    let key = claim.meta().key();
    let what = if given.is_some() { "add allocation and reservation" } else { "add reservation" };
    let mut conflicts = 0;
    loop {
        let has = claim.claim.allocation.as_ref().map(|allocation| &allocation.devices);
        if pod.holds(&claim) && has.is_some() && given.is_none_or(|given| Some(&given.devices) == has) {
            // Written by a request whose answer was lost, or by an earlier scheduler.
            return Ok(claim);
        }
        if claim.meta().is_terminating() {
            return Err(format!("claim {key} got deleted in the meantime"));
        }
        // Another member of the pod's group may have written the allocation that they share.
        let given = given.filter(|given| !pod.has_group || Some(&given.devices) != has);
        if given.is_some() && has.is_some() {
            return Err(format!("claim {key} got allocated elsewhere in the meantime"));
        }
        claim = match attempt(client, &claim, given, pod).await {
            Ok(claim) => return Ok(Arc::new(claim)),
            Err((_, ApiError::Status { code: 409, .. })) if conflicts < CONFLICTS => {
                conflicts += 1;
                let meta = claim.meta();
                let found: Result<ResourceClaimView, ApiError> =
                    retry(None, || client.get(&Gvr::RESOURCE_CLAIMS, &meta.namespace, &meta.name)).await;
                let found = found
                    .map_err(|error| format!("get updated claim {key} after conflict: {}", error_message(error)))?;
                if found.meta().uid != meta.uid {
                    return Err(format!("claim {key} got deleted in the meantime"));
                }
                Arc::new(found)
            }
            Err((true, error)) => return Err(format!("add finalizer to claim {key}: {}", error_message(error))),
            Err((false, error)) => return Err(format!("{what} to claim {key}: {}", error_message(error))),
        };
    }
}

/// Writes to a claim, based on its last known version.
///
/// # Errors
/// Returns the error of the API server, and whether it was about the finalizer.
async fn attempt(
    client: &Client,
    claim: &ResourceClaimView,
    given: Option<&ClaimAllocation>,
    pod: &ClaimConsumer,
) -> Result<ResourceClaimView, (bool, ApiError)> {
    let meta = claim.meta();
    let mut version = meta.resource_version.clone();
    if given.is_some() && !meta.finalizers.iter().any(|have| have == PROTECTION) {
        let finalizers: Vec<&str> = meta.finalizers.iter().map(String::as_str).chain([PROTECTION]).collect();
        let patch = json!({"metadata": {"uid": &*meta.uid, "resourceVersion": &*version, "finalizers": finalizers}});
        let patched = patch_claim::<Written>(client, meta, "", PatchKind::Merge, &patch).await;
        version = patched.map_err(|error| (true, error))?.metadata.resource_version;
    }
    let mut reserved_for = claim.reserved_for.clone();
    reserved_for.push(pod.reference(claim));
    let mut patch = ResourceClaim::from(json!({
        "metadata": {"uid": &*meta.uid, "resourceVersion": &*version},
        "status": {"reservedFor": reserved_for},
    }));
    if let Some(given) = given {
        let allocation = patch.status_mut().allocation_mut();
        *allocation = given.allocation.clone().into();
        allocation.set_allocation_timestamp(timestamp::now());
    }
    patch_claim(client, meta, "status", PatchKind::Merge, patch.json()).await.map_err(|error| (false, error))
}

/// Patches a claim, or its subresource `part`, until there is a definite answer.
async fn patch_claim<T: DeserializeOwned>(
    client: &Client,
    claim: &ObjectMeta,
    part: &str,
    kind: PatchKind,
    patch: &Value,
) -> Result<T, ApiError> {
    retry(None, || client.patch(&Gvr::RESOURCE_CLAIMS, &claim.namespace, &claim.name, part, kind, patch)).await
}

/// Removes a pod from `status.reservedFor` of claims. Returns the claims that were written.
pub async fn release(client: &Client, claims: Vec<Arc<ResourceClaimView>>, pod: &str) -> Vec<Arc<ResourceClaimView>> {
    let mut written = Vec::new();
    for claim in claims {
        let meta = claim.meta();
        let patch = json!({
            "metadata": {"uid": &*meta.uid},
            "status": {"reservedFor": [{"$patch": "delete", "uid": pod}]},
        });
        match patch_claim(client, meta, "status", PatchKind::Strategic, &patch).await {
            Ok(claim) => written.push(Arc::new(claim)),
            Err(error) if error.is_gone() => {}
            Err(error) => tracing::warn!(%error, claim = meta.key(), "a claim stays reserved"),
        }
    }
    written
}

/// Deallocates an unused claim if it has not changed.
///
/// # Errors
/// Returns the error of the API server.
pub async fn deallocate(client: &Client, claim: &ResourceClaimView) -> Result<ResourceClaimView, ApiError> {
    let meta = claim.meta();
    let patch = json!({
        "metadata": {"uid": &*meta.uid, "resourceVersion": &*meta.resource_version},
        "status": {"allocation": null, "reservedFor": null, "devices": null},
    });
    client.patch(&Gvr::RESOURCE_CLAIMS, &meta.namespace, &meta.name, "status", PatchKind::Merge, &patch).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scripted_api::ScriptedApi;

    const FINALIZED: &[&str] = &[PROTECTION];

    fn claim(version: &str, finalizers: &[&str], status: &Value) -> Value {
        json!({"metadata": {"name": "gpu", "namespace": "d", "uid": "c", "resourceVersion": version,
            "finalizers": finalizers}, "spec": {}, "status": status})
    }

    fn given() -> Value {
        json!({"devices": {"results": [{"request": "r", "driver": "g", "pool": "n", "device": "d0"}]}})
    }

    fn ours() -> Value {
        json!({"allocation": given(), "reservedFor": [{"resource": "pods", "name": "p", "uid": "p1"}]})
    }

    fn view_of(json: &Value) -> Arc<ResourceClaimView> {
        Arc::new(serde_json::from_str(&json.to_string()).unwrap())
    }

    fn conflict() -> Option<(u16, Value)> {
        Some((409, json!({"kind": "Status", "reason": "Conflict", "message": "the object has been modified"})))
    }

    fn consumer() -> ClaimConsumer {
        ClaimConsumer {
            namespace: "d".into(),
            name: "p".into(),
            uid: "p1".into(),
            has_group: false,
            groups: Vec::new(),
        }
    }

    type Asked = Vec<(String, Value)>;

    fn device(view: &Value) -> Vec<AllocatedDevice> {
        view_of(view).claim.allocation.as_ref().expect("given").devices.clone()
    }

    async fn run(claims: Vec<(Value, Option<Value>)>, answers: Vec<Option<(u16, Value)>>) -> (WrittenClaims, Asked) {
        let script = Arc::new(ScriptedApi::new(answers));
        let given = |allocation: Value| ClaimAllocation {
            devices: device(&claim("1", &[], &json!({"allocation": allocation}))),
            allocation,
        };
        let claims = claims.into_iter().map(|(claim, allocation)| (view_of(&claim), allocation.map(given))).collect();
        let writes = ClaimWrites {
            pod: consumer(),
            claims,
            extended: None,
            stale: Vec::new(),
            has_stale_status: false,
            turns: Arc::default(),
        };
        let written = write(&Client::new(script.clone(), "test"), &writes).await;
        assert!(script.answers.lock().is_empty(), "it was not asked for all of them");
        let asked = std::mem::take(&mut *script.asked.lock());
        (written, asked)
    }

    #[tokio::test]
    async fn a_claim_is_protected_then_given_devices_and_reserved() {
        let answers = vec![Some((200, claim("6", FINALIZED, &json!({})))), Some((200, claim("7", FINALIZED, &ours())))];
        let (written, asked) = run(vec![(claim("5", &["x"], &json!({})), Some(given()))], answers).await;
        assert_eq!(written.outcome, Ok(()));
        assert_eq!(written.claims[0].meta().revision(), 7);
        let path = "PATCH /apis/resource.k8s.io/v1/namespaces/d/resourceclaims/gpu";
        assert_eq!((asked[0].0.as_str(), asked[1].0.as_str()), (path, format!("{path}/status").as_str()));
        assert_eq!(asked[0].1["metadata"]["finalizers"], json!(["x", PROTECTION]));
        assert_eq!(
            (&asked[0].1["metadata"]["resourceVersion"], &asked[0].1["metadata"]["uid"]),
            (&json!("5"), &json!("c"))
        );
        let mut status = asked[1].1["status"].clone();
        let at = status["allocation"].as_object_mut().unwrap().remove("allocationTimestamp").unwrap();
        assert!(timestamp::parse(at.as_str().unwrap()).is_some());
        assert_eq!((&status, &asked[1].1["metadata"]["resourceVersion"]), (&ours(), &json!("6")));
    }

    #[tokio::test]
    async fn a_write_is_sent_until_it_is_answered() {
        let before = claim("6", FINALIZED, &json!({}));
        let busy = || Some((503, json!({"kind": "Status", "message": "busy"})));
        // The first request was successful: the third attempt reads the claim again and finds the allocation.
        let answers = vec![None, busy(), conflict(), Some((200, claim("7", FINALIZED, &ours())))];
        let (written, asked) = run(vec![(before, Some(given()))], answers).await;
        assert_eq!((written.outcome, asked.len()), (Ok(()), 4));
        assert_eq!(asked[2].1["metadata"]["resourceVersion"], "6", "guarded each time");
    }

    #[tokio::test]
    async fn changes_of_other_clients_are_respected_and_the_pod_leaves_nothing_reserved() {
        let taken = claim("9", FINALIZED, &json!({"allocation": given(), "reservedFor": [{"uid": "p2"}]}));
        let before = claim("6", FINALIZED, &json!({}));
        let shared = json!({"allocation": given()});
        let mut reserved = shared.clone();
        reserved["reservedFor"] = ours()["reservedFor"].clone();
        let answers = vec![
            Some((200, claim("8", FINALIZED, &reserved))),
            conflict(),
            Some((200, taken)),
            Some((200, claim("10", FINALIZED, &shared))),
        ];
        let claims = vec![(claim("5", FINALIZED, &shared), None), (before, Some(given()))];
        let (written, asked) = run(claims, answers).await;
        assert_eq!(written.outcome, Err("claim d/gpu got allocated elsewhere in the meantime".into()));
        assert_eq!(asked[3].1["status"]["reservedFor"], json!([{"$patch": "delete", "uid": "p1"}]));
        assert_eq!(written.claims.last().map(|claim| claim.meta().revision()), Some(10));
        let refused = vec![Some((422, json!({"kind": "Status", "message": "too many consumers"})))];
        let (written, _) = run(vec![(claim("5", FINALIZED, &shared), None)], refused).await;
        assert_eq!(written.outcome, Err("add reservation to claim d/gpu: too many consumers".into()));
    }

    #[tokio::test]
    async fn a_pod_bases_its_write_on_that_of_the_pod_before_it() {
        let answers = ["6", "7"].map(|version| Some((200, claim(version, FINALIZED, &ours()))));
        let script = Arc::new(ScriptedApi::new(answers));
        let client = Client::new(script.clone(), "test");
        let turns = Arc::new(ClaimTurns::default());
        // It stands for a third pod that waits.
        let _waiting = turns.of(&"c".into());
        for uid in ["p1", "p2"] {
            let writes = ClaimWrites {
                pod: ClaimConsumer { uid: uid.into(), ..consumer() },
                claims: vec![(view_of(&claim("5", FINALIZED, &json!({"allocation": given()}))), None)],
                extended: None,
                stale: Vec::new(),
                has_stale_status: false,
                turns: turns.clone(),
            };
            assert_eq!(write(&client, &writes).await.outcome, Ok(()));
        }
        let second = script.asked.lock()[1].1.clone();
        assert_eq!(second["metadata"]["resourceVersion"], "6");
        assert_eq!(second["status"]["reservedFor"].as_array().map(Vec::len), Some(2));
    }

    #[tokio::test]
    async fn a_claim_that_was_replaced_counts_as_deleted() {
        let message = r#"ResourceClaim "gpu" is invalid: metadata.uid: Invalid value: "c": field is immutable"#;
        let script = Arc::new(ScriptedApi::new(vec![Some((422, json!({"kind": "Status", "message": message})))]));
        delete(&Client::new(script.clone(), "test"), &view_of(&claim("1", FINALIZED, &ours()))).await.unwrap();
        assert_eq!(script.asked.lock().len(), 1);
    }
}
