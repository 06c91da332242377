//! What a cluster has as one of AKS: system pods, volumes, addresses, workload identity, and rotated secrets.

use std::sync::Arc;

use http::{Method, Request};
use kelson_node::credentials::create_token;
use kelson_wire::kube::{ApiError, Client, Gvr, Https, Kubeconfig, ListParams, PatchKind};
use serde_json::{Value, json};

use super::{Api, CHANGE, Region, path_of, send};
use crate::kubectl::Kubectl;
use crate::poll;

const CLAIMS: Gvr = Gvr {
    group: "",
    version: "v1",
    resource: "persistentvolumeclaims",
    kind: "PersistentVolumeClaim",
    namespaced: true,
};
const IDENTITY: &str = "/resourceGroups/default/providers/Microsoft.ManagedIdentity/userAssignedIdentities/web";
const AUDIENCE: &str = "api://AzureADTokenExchange";

#[track_caller]
fn change(api: &Api, method: Method, action: &str, body: Value) -> Value {
    let (status, answer) = api.call(method, &format!("{}{action}", path_of("c1")), body);
    assert!(status < 300, "{answer}");
    let cluster = api.settled(&path_of("c1"));
    assert_eq!(cluster["properties"]["provisioningState"], "Succeeded");
    cluster
}

/// Creates an object `web`. The API server may not know a new service account or storage class yet.
#[track_caller]
fn create(api: &Api, client: &Client, gvr: &Gvr, mut object: Value) -> Value {
    (object["apiVersion"], object["kind"]) = (gvr.api_version().into(), gvr.kind.into());
    object["metadata"]["name"] = "web".into();
    poll::until("the object is created", CHANGE, || api.runtime.block_on(client.create(gvr, "default", &object)))
}

#[track_caller]
fn wait(api: &Api, client: &Client, path: &str, pointer: &str, expected: Value) {
    poll::until(&format!("{pointer} of {path}"), CHANGE, || {
        let found: Value = api.runtime.block_on(client.get_path(path, &[])).unwrap_or_default();
        if found.pointer(pointer) == Some(&expected) { Ok(()) } else { Err(found) }
    });
}

#[test]
fn a_cluster_serves_the_objects_of_aks_and_rotates_its_secrets() {
    let region = Region::start(&[]);
    let api = region.api();
    api.call(Method::PUT, "/resourceGroups/default", json!({"location": "westus2"}));
    let properties = json!({
        "agentPoolProfiles": [{"name": "a"}], "oidcIssuerProfile": {"enabled": true},
        "securityProfile": {"workloadIdentity": {"enabled": true}},
    });
    let cluster = change(&api, Method::PUT, "", json!({"properties": properties}));
    let client = region.client("c1");
    let wait = |path: &str, pointer: &str, expected: Value| wait(&api, &client, path, pointer, expected);
    create(&api, &client, &Gvr::SERVICES, json!({"spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}}));
    let claim = json!({"accessModes": ["ReadWriteMany"], "storageClassName": "azurefile-csi", "resources": {"requests": {"storage": "1Gi"}}});
    create(&api, &client, &CLAIMS, json!({"spec": claim}));
    wait("/api/v1/namespaces/default/services/web", "/status/loadBalancer/ingress/0/ip", json!("198.18.0.1"));
    wait("/api/v1/namespaces/default/persistentvolumeclaims/web", "/status/phase", json!("Bound"));
    wait("/apis/apps/v1/namespaces/kube-system/deployments/coredns", "/status/availableReplicas", json!(2));
    wait("/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy", "/status/numberReady", json!(1));

    let id = api.call(Method::PUT, IDENTITY, json!({})).1["properties"]["clientId"].as_str().expect("an id").to_owned();
    let annotations = json!({"azure.workload.identity/client-id": id});
    create(&api, &client, &Gvr::SERVICE_ACCOUNTS, json!({"metadata": {"annotations": annotations}}));
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"generateName": "web-", "labels": {"azure.workload.identity/use": "true"}},
        "spec": {"serviceAccountName": "web", "containers": [{"name": "web", "image": "nginx"}]},
    });
    poll::until("a new pod gets its identity", CHANGE, || {
        let pod: Value = api.runtime.block_on(client.create(&Gvr::PODS, "default", &pod)).unwrap_or_default();
        if pod["spec"]["containers"][0]["env"][0]["value"] == id { Ok(()) } else { Err(pod) }
    });
    let token = |audience: &str| {
        let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {"audiences": [audience]}});
        let answer = api.runtime.block_on(client.create_sub::<Value>(
            &Gvr::SERVICE_ACCOUNTS,
            "default",
            "web",
            "token",
            &request,
        ));
        answer.expect("a token")["status"]["token"].as_str().expect("a text").to_owned()
    };
    let exchange = |token: &str| {
        let form = format!("grant_type=client_credentials&client_id={id}&client_assertion={token}");
        let request = Request::post("/adfs/oauth2/token").body(form.into()).expect("a request");
        api.runtime.block_on(send(&api.transport, request)).0
    };
    let is_taken = |token: &str| {
        poll::until("the token is exchanged", CHANGE, || {
            Some(exchange(token)).filter(|status| *status != 200).map_or(Ok(()), Err)
        })
    };
    let good = token(AUDIENCE);
    let other = token("other");
    assert_eq!(exchange(&good), 401, "there is no federated credential yet");
    let trust = json!({"issuer": cluster["properties"]["oidcIssuerProfile"]["issuerURL"], "subject": "system:serviceaccount:default:web"});
    api.call(Method::PUT, &format!("{IDENTITY}/federatedIdentityCredentials/web"), json!({"properties": trust}));
    is_taken(&good);
    assert_eq!(exchange(&other), 401);

    change(&api, Method::POST, "/rotateServiceAccountSigningKeys", Value::Null);
    is_taken(&good);
    let life = std::time::Duration::from_secs(3600);
    let token = poll::until("a bootstrap token", CHANGE, || api.runtime.block_on(create_token(&client, life)));
    change(&api, Method::POST, "/rotateClusterCertificates", Value::Null);
    let secret = format!("bootstrap-token-{}", &token[..6]);
    let kept = api.runtime.block_on(region.client("c1").get::<Value>(&Gvr::SECRETS, "kube-system", &secret));
    assert!(kept.is_err_and(|error| error.is_not_found()), "a bootstrap token would get new certificates");
    assert_eq!(exchange(&good), 401);
    let nodes = |client: &Client| api.runtime.block_on(client.list::<Value>(&Gvr::NODES, "", &ListParams::default()));
    assert!(nodes(&client).is_err(), "the old kubeconfig is of no use");
    assert_eq!(nodes(&region.client("c1")).expect("the nodes").items.len(), 1);
}

#[test]
fn with_entra_id_a_token_has_the_rights_of_its_role_assignments() {
    let region = Region::start(&[]);
    let api = region.api();
    region.run(&["create", "c1", "--node-count", "1"]);
    let local = Kubeconfig::load(&region.credentials("c1")).expect("a kubeconfig");
    let properties = json!({"aadProfile": {"managed": true, "enableAzureRBAC": true}, "disableLocalAccounts": true});
    change(&api, Method::PUT, "", json!({"properties": properties}));
    assert_eq!(api.call(Method::POST, &format!("{}/listClusterAdminCredential", path_of("c1")), Value::Null).0, 400);

    let secret = std::fs::read_to_string(region.path("secret")).expect("the secret");
    let client = |scope: &str| {
        let form = format!("grant_type=password&username=admin@kelson.local&password={secret}&scope={scope}");
        let request = Request::post("/adfs/oauth2/token").body(form.into()).expect("a request");
        let token = api.runtime.block_on(send(&api.transport, request)).1["access_token"].as_str().map(String::from);
        let server = local.server.clone();
        let certificate_authority = local.certificate_authority.clone();
        let config =
            Kubeconfig { server, certificate_authority, token: token.expect("a token"), ..Kubeconfig::default() };
        Client::new(Arc::new(api.runtime.block_on(async { Https::new(&config).expect("a transport") })), "test")
    };
    let expect = |client: &Client, gvr: &Gvr, namespace: &str, expected: u16| {
        poll::until(&format!("{} give {expected}", gvr.resource), CHANGE, || {
            let status = match api.runtime.block_on(client.list::<Value>(gvr, namespace, &ListParams::default())) {
                Ok(_) => 200,
                Err(ApiError::Status { code, .. }) => code,
                Err(_) => 0,
            };
            if status == expected { Ok(()) } else { Err(status) }
        });
    };
    let user = client("6dae42f8-4368-4678-94ff-3960e28e3630/.default");
    expect(&client("other"), &Gvr::PODS, "default", 401);
    expect(&user, &Gvr::PODS, "default", 403);

    let me = Request::get("/v1.0/me").body(bytes::Bytes::new()).expect("a request");
    let me = api.runtime.block_on(send(&api.transport, me)).1;
    let reader = "/providers/Microsoft.Authorization/roleDefinitions/7f6c6a51-bcf8-42ba-9220-52d62157d7db";
    let assignment =
        format!("{}/namespaces/default/providers/Microsoft.Authorization/roleAssignments/a", path_of("c1"));
    let properties = json!({"principalId": me["id"], "roleDefinitionId": reader});
    assert_eq!(api.call(Method::PUT, &assignment, json!({"properties": properties})).0, 201);
    expect(&user, &Gvr::PODS, "default", 200);
    expect(&user, &Gvr::SECRETS, "default", 403);
    expect(&user, &Gvr::PODS, "kube-system", 403);
}

/// Creates the cluster `c1` with an OIDC issuer, and with the node resource group `nodes`.
fn create_cluster(api: &Api) {
    api.call(Method::PUT, "/resourceGroups/default", json!({"location": "westus2"}));
    let properties = json!({
        "agentPoolProfiles": [{"name": "a"}], "oidcIssuerProfile": {"enabled": true}, "nodeResourceGroup": "nodes",
    });
    change(api, Method::PUT, "", json!({"properties": properties}));
}

fn patch_web(api: &Api, client: &Client, subresource: &str, patch: Value) {
    let patched = client.patch::<Value>(&Gvr::SERVICES, "default", "web", subresource, PatchKind::Merge, &patch);
    api.runtime.block_on(patched).expect("a patch");
}

/// Creates a Service and waits for its address, so that the region has seen all earlier changes.
fn balanced(api: &Api, client: &Client, name: &str) -> Value {
    let service = json!({"metadata": {"name": name}, "spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}});
    poll::until("a Service", CHANGE, || {
        api.runtime.block_on(client.create::<Value>(&Gvr::SERVICES, "default", &service))
    });
    poll::until("an address", CHANGE, || {
        let found: Value = api.runtime.block_on(client.get(&Gvr::SERVICES, "default", name)).unwrap_or_default();
        found.pointer("/status/loadBalancer/ingress/0/ip").cloned().ok_or(found)
    })
}

#[test]
fn a_status_gives_a_service_no_public_address() {
    let region = Region::start(&[]);
    let api = region.api();
    create_cluster(&api);
    let client = region.client("c1");
    let path = "/resourceGroups/default/providers/Microsoft.Network/publicIPAddresses/foreign";
    let foreign = api.call(Method::PUT, path, json!({})).1["properties"]["ipAddress"].clone();
    let annotations = json!({"service.beta.kubernetes.io/azure-load-balancer-resource-group": "default"});
    let spec = json!({"type": "LoadBalancer", "loadBalancerIP": foreign, "ports": [{"port": 80}]});
    create(&api, &client, &Gvr::SERVICES, json!({"metadata": {"annotations": annotations}, "spec": spec}));
    patch_web(&api, &client, "status", json!({"status": {"loadBalancer": {"ingress": [{"ip": foreign}]}}}));

    let own = balanced(&api, &client, "other");
    let mut folders = std::fs::read_dir(region.path("clusters")).expect("a folder").flatten();
    let routed = folders.find_map(|folder| std::fs::read(folder.path().join("public-addresses.json")).ok());
    let routed: Value = serde_json::from_slice(&routed.expect("the addresses for the router")).expect("JSON");
    assert_eq!(Vec::from_iter(routed.as_object().expect("a map").values()), [&own]);
}

#[test]
fn a_public_address_is_not_deleted_while_a_service_uses_it() {
    let region = Region::start(&[]);
    let api = region.api();
    create_cluster(&api);
    let client = region.client("c1");
    let address = balanced(&api, &client, "web");
    patch_web(&api, &client, "", json!({"spec": {"loadBalancerIP": address}}));
    for name in ["second", "third"] {
        assert_ne!(balanced(&api, &client, name), address);
    }

    let folder = "/resourceGroups/nodes/providers/Microsoft.Network/publicIPAddresses";
    let all = api.get(folder);
    let found = all["value"].as_array().expect("a list").iter().find(|one| one["properties"]["ipAddress"] == address);
    let path = format!("{folder}/{}", found.expect("the address")["name"].as_str().expect("a name"));
    assert_eq!(api.call(Method::DELETE, &path, Value::Null).1["error"]["code"], "PublicIPAddressCannotBeDeleted");
}

#[test]
fn a_cluster_is_not_deleted_with_a_resource_that_another_group_uses() {
    let region = Region::start(&[]);
    let api = region.api();
    create_cluster(&api);
    let table = api.call(Method::PUT, "/resourceGroups/nodes/providers/Microsoft.Network/routeTables/t", json!({})).1;
    let subnet =
        json!({"name": "s", "properties": {"addressPrefix": "10.1.0.0/24", "routeTable": {"id": table["id"]}}});
    let properties = json!({"addressSpace": {"addressPrefixes": ["10.1.0.0/16"]}, "subnets": [subnet]});
    let network = "/resourceGroups/default/providers/Microsoft.Network/virtualNetworks/n";
    api.call(Method::PUT, network, json!({"properties": properties}));
    let refusal = api.call(Method::DELETE, &path_of("c1"), Value::Null).1;
    assert_eq!(refusal["error"]["code"], "InUseRouteTableCannotBeDeleted");
    assert_eq!(api.call(Method::DELETE, "/resourceGroups/default", Value::Null).0, 202);
}

#[test]
fn an_update_keeps_the_workload_identity_webhook_that_a_user_has_installed() {
    let region = Region::start(&[]);
    let api = region.api();
    create_cluster(&api);
    let Some(kubectl) = Kubectl::new(&region.credentials("c1")) else { return };
    let webhook = "{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, \
                   metadata: {name: azure-wi-webhook-mutating-webhook-configuration}}";
    assert!(kubectl.piped(&["create", "--validate=false", "-f", "-"], webhook).0);
    change(&api, Method::PUT, "", json!({"tags": {"a": "b"}}));
    assert!(kubectl.piped(&["get", "-f", "-"], webhook).0);
}

#[test]
fn two_regions_that_allow_real_vms_assign_different_public_addresses() {
    let programs = tempfile::tempdir().expect("a folder");
    let regions = [(); 2].map(|()| Region::start(&["--program-dir", &programs.path().display().to_string()]));
    let [first, second] = regions.each_ref().map(|region| {
        let api = region.api();
        api.call(Method::PUT, "/resourceGroups/default", json!({"location": "westus2"}));
        let path = "/resourceGroups/default/providers/Microsoft.Network/publicIPAddresses/a";
        api.call(Method::PUT, path, json!({})).1["properties"]["ipAddress"].as_str().expect("an address").to_owned()
    });
    assert_ne!(first, second);
}
