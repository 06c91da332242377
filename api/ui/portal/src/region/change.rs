//! Changes of a cluster: each shows what it costs and what it does before it is made.

use std::time::{Duration, SystemTime};

use http::Method;
use kelson_common::sort;
use kelson_objects::Object;
use kelson_objects::azure::{PowerState, Simulation};
use kelson_wire::kube::timestamp;
use kelson_wire::url::format_url;
use maud::{Html, html};
use serde_json::{Value, json};

use super::account::managed_path;
use super::documents::{Cluster, Pool, PoolState, UpgradeProfile, node_kind};
use super::request::RegionRequest;
use super::view::{head, pool_cost};
use super::{confirmation, settings};
use crate::blockers;
use crate::format::{self, counted};
use crate::money::{NANOS_PER_CENT, cents, parse, usd};
use crate::query::Query;
use crate::reply::{Failure, Page, Reply};
use crate::urls::{cluster_url, managed_url};

/// Most nodes of a pool, as the service has it.
const MAX_NODES: u32 = 1000;

/// VM sizes that a field offers, the cheapest ones. All others can be typed.
const MAX_OFFERED: usize = 100;

/// How long upgrades are forced after a user has chosen that.
const FORCED: Duration = Duration::from_secs(600);

/// The choices of the forms, the default first.
const SCOPES: [&str; 2] = ["Control plane and all pools", "Control plane only"];
const CHECKS: [&str; 2] = ["Respect", "Disregard"];
const NEWEST_IMAGE: &str = "the newest node image";

/// A change that was not made yet.
#[derive(Default)]
struct Plan {
    title: String,
    text: Html,
    /// Fields that change the plan while they are typed into.
    fields: Option<Html>,
    /// Cents a month, before and after.
    cost: Option<(i64, i64)>,
    button: String,
    is_danger: bool,
    /// The values of the fields that the plan is for.
    values: Vec<(&'static str, String)>,
    /// Why the change is not possible.
    problem: String,
    /// Whether a field is still empty.
    is_incomplete: bool,
}

/// Answers `/managed/GROUP/NAME?do=scale&pool=nodepool1&count=5`.
pub async fn page(request: &RegionRequest, cluster: &Cluster, action: &str) -> Result<Reply, Failure> {
    let query = &request.query;
    let plan = match action {
        "scale" => scale(request, cluster).await?,
        "autoscale" => autoscale(request, cluster)?,
        "add-pool" => add_pool(request, cluster),
        "delete-pool" => {
            let pool = pool(cluster, query.get("pool"))?;
            Plan {
                title: format!("Delete pool {}", pool.name()),
                text: html! { p { "Its " (counted(pool.count() as usize, "node is", "nodes are")) " drained and removed. Pods are rescheduled on other pools if they fit." } },
                cost: pool_cost(request, cluster, pool).map(|cost| (cost / NANOS_PER_CENT, 0)),
                button: format!("Delete {}", pool.name()),
                is_danger: true,
                values: vec![("pool", pool.name().to_string())],
                ..Plan::default()
            }
        }
        "upgrade" => upgrade(request, cluster).await?,
        "upgrade-pool" => upgrade_pool(request, cluster).await?,
        "fix-count" | "stop-pool" | "start-pool" => switch_pool(request, cluster, action)?,
        "tier" => tier(request, cluster),
        "stop" | "start" | "delete" | "abort" | "rollback" => whole(request, cluster, action),
        _ => return Err(Failure::NotFound("Unknown action.".into())),
    };
    Ok(review(request, cluster, action, &plan))
}

fn review(request: &RegionRequest, cluster: &Cluster, action: &str, plan: &Plan) -> Reply {
    let url = cluster.managed_url();
    let body = html! {
        (head(cluster))
        section.review aria-labelledby="review" {
            h2 #review { (plan.title) }
            (plan.text)
            form action=(url) data-live-form[plan.fields.is_some()] {
                input type="hidden" name="do" value=(action);
                @if !request.query.get("pool").is_empty() && action != "add-pool" { input type="hidden" name="pool" value=(request.query.get("pool")); }
                @if let Some(fields) = &plan.fields { (fields) (confirmation::update_button()) }
                @if let Some((now, then)) = plan.cost { (cost(now, then)) }
                @if !plan.problem.is_empty() { p.notice.err role="alert" { "✕ " (plan.problem) } }
                (confirmation::shown(&plan.values))
                div.buttons {
                    button.(if plan.is_danger { "danger" } else { "primary" }) type="submit" formmethod="post" disabled[!plan.problem.is_empty() || plan.is_incomplete] { (plan.button) }
                    a.button href=(url) { "Cancel" }
                }
            }
        }
    };
    Reply::Page(Page { title: format!("{} · {}", plan.title, cluster.name()), body, live: Vec::new() })
}

/// Before and after, and the difference.
pub fn cost(now: i64, then: i64) -> Html {
    let sign = if then > now { "+" } else { "" };
    html! {
        div.cost role="status" {
            dl.facts {
                div { dt { "Current monthly cost" } dd { (cents(now)) } }
                div { dt { "After the change" } dd { b { (cents(then)) } } }
                div { dt { "Difference" } dd { b { (sign) (cents(then - now)) } } }
            }
        }
        p.muted { "List prices of VMs, disks and control plane for 730 hours. Reservations are not included." }
    }
}

fn pool<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a Pool, Failure> {
    let found = cluster.pools().iter().find(|pool| pool.name() == name);
    found.ok_or_else(|| Failure::NotFound(format!("{} has no pool {name}.", cluster.name())))
}

async fn scale(request: &RegionRequest, cluster: &Cluster) -> Result<Plan, Failure> {
    let query = &request.query;
    let pool = pool(cluster, query.get("pool"))?;
    let asked = if query.get("count").is_empty() { pool.count().to_string() } else { query.get("count").into() };
    let fields = html! { p.field { label for="count" { "Nodes " } input #count type="number" name="count" min="0" max=(MAX_NODES) value=(asked) required autofocus; } };
    let title = format!("Scale pool {}", pool.name());
    let mut plan = Plan { title, fields: Some(fields), ..Plan::default() };
    let Some(count) = asked.parse::<u32>().ok().filter(|count| *count <= MAX_NODES) else {
        plan.problem = format!("Enter a number from 0 to {MAX_NODES}.");
        plan.button = "Scale".into();
        return Ok(plan);
    };
    let change = json!({"pools": {pool.name(): {"count": count}}});
    let path = format!("{}/simulate", managed_path(cluster.group(), cluster.name()));
    let outcome = Simulation::from(request.account.send(Method::POST, &path, &change).await?);
    let amount = |cost: &Value| parse(cost.as_str().unwrap_or_default());
    plan.cost = Some((amount(outcome.monthly_cost().now()), amount(outcome.monthly_cost().then())));
    plan.text = html! {
        p { "It has " (format::count(pool.count() as usize, "node")) " of " (pool.vm_size()) "." }
        @if outcome.pods_without_node() > 0 { p.notice.wrn { "! " (format::count(outcome.pods_without_node() as usize, "pod")) " would be unschedulable." } }
        @if pool.enable_auto_scaling() { p.notice.wrn { "! The autoscaler manages this pool, and may change the node count again." } }
    };
    plan.button = format!("Scale {} to {}", pool.name(), format::count(count as usize, "node"));
    plan.values = vec![("pool", pool.name().to_string()), ("count", asked)];
    Ok(plan)
}

fn autoscale(request: &RegionRequest, cluster: &Cluster) -> Result<Plan, Failure> {
    let query = &request.query;
    let pool = pool(cluster, query.get("pool"))?;
    let value = |name: &str, usual: u64| query.get_or(name, &usual.to_string()).to_string();
    let least = value("min", pool.min_count().unwrap_or(pool.count()));
    let most = value("max", pool.max_count().unwrap_or(pool.count().saturating_mul(2).max(1)));
    let number = |text: &str| text.parse::<u32>().ok().filter(|number| *number <= MAX_NODES);
    let problem = match (number(&least), number(&most)) {
        (Some(least), Some(most)) if least <= most => String::new(),
        (Some(_), Some(_)) => "The minimum is larger than the maximum.".into(),
        _ => format!("Enter numbers from 0 to {MAX_NODES}."),
    };
    let one = pool_cost(request, cluster, &pool.with_count(1));
    let of = |count: &str| one.map(|one| one / NANOS_PER_CENT * i64::from(number(count).unwrap_or(0)));
    Ok(Plan {
        title: format!("Autoscaler of pool {}", pool.name()),
        text: html! { p { "The pool scales up when pods are unschedulable, and scales down when nodes are underutilized." } },
        fields: Some(html! {
            p.field { label for="min" { "Minimum nodes" } input #min type="number" name="min" min="0" max=(MAX_NODES) value=(least) required; }
            p.field { label for="max" { "Maximum nodes" } input #max type="number" name="max" min="1" max=(MAX_NODES) value=(most) required; }
            @if let (Some(low), Some(high)) = (of(&least), of(&most)) { p role="status" { "Costs from " b { (cents(low)) } " to " b { (cents(high)) } " a month." } }
        }),
        button: format!("Keep {} between {least} and {most} nodes", pool.name()),
        values: vec![("pool", pool.name().to_string()), ("min", least), ("max", most)],
        problem,
        ..Plan::default()
    })
}

/// Fields for VM size and number of nodes, and the cost of such a pool in cents a month.
pub fn size_fields(request: &RegionRequest, location: &str, usual: &str) -> (Html, String, u32, Option<i64>) {
    let query = &request.query;
    let size = if query.get("size").is_empty() { usual.to_string() } else { query.get("size").trim().to_string() };
    let count = query.get("count").parse::<u32>().unwrap_or(3).min(MAX_NODES);
    let prices = request.shared.config.prices.as_ref();
    let mut sizes = prices.map(|prices| prices.sizes(location)).unwrap_or_default();
    sizes.retain(|size| size.gpus == 0);
    sort::by_key(&mut sizes, |size| size.on_demand);
    sizes.truncate(MAX_OFFERED);
    let plain = json!({"vmSize": size});
    let pool = Pool::from(settings::complete_pool(query, plain.clone()).unwrap_or(plain));
    let one = prices.and_then(|prices| prices.node(node_kind(&pool, location)));
    let fields = html! {
        p.field { label for="size" { "VM size " } input #size name="size" list="sizes" value=(size) required autocomplete="off" spellcheck="false"; " "
            a href=(Query::default().with("location", location).to_url("/sizes")) { "Compare sizes" } }
        datalist #sizes { @for size in &sizes { option value=(size.name) { (size.vcpus) " CPU, " (size.memory_mib / 1024) " GiB, " (usd(size.on_demand.saturating_mul(730))) " a month" } } }
        p.field { label for="count" { "Nodes " } input #count type="number" name="count" min="0" max=(MAX_NODES) value=(count) required; }
    };
    (fields, size, count, one.map(|one| one / NANOS_PER_CENT * i64::from(count)))
}

fn add_pool(request: &RegionRequest, cluster: &Cluster) -> Plan {
    let name = request.query.get("name");
    let usual = cluster.pools().first().map(|pool| pool.vm_size()).unwrap_or_default();
    let (fields, size, count, cost) = size_fields(request, cluster.location(), usual);
    let is_name = |name: &str| {
        name.len() <= 12
            && name.starts_with(|c: char| c.is_ascii_lowercase())
            && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit())
    };
    let problem = match () {
        () if cluster.pools().iter().any(|pool| pool.name() == name) => format!("A pool named {name} already exists."),
        () if !name.is_empty() && !is_name(name) => "A name has up to 12 lower-case letters and digits.".into(),
        () if cost.is_none() => format!("There is no price for the VM size {size} in {}.", cluster.location()),
        () => String::new(),
    };
    let fields = html! {
        p.field { label for="name" { "Name " } input #name name="name" value=(name) maxlength="12" required autocomplete="off" spellcheck="false" autofocus; }
        (fields)
        (settings::fields(settings::FURTHER_POOL, &request.query))
        (settings::fields(settings::POOL, &request.query))
    };
    let mut values = vec![("name", name.into()), ("size", size), ("count", count.to_string())];
    values.extend(settings::values(settings::FURTHER_POOL, &request.query));
    values.extend(settings::values(settings::POOL, &request.query));
    let shown = if name.is_empty() { "the pool" } else { name };
    Plan {
        title: "Add a pool".into(),
        fields: Some(fields),
        cost: cost.map(|cost| (0, cost)),
        button: format!("Add {shown} with {}", format::count(count as usize, "node")),
        is_incomplete: name.is_empty(),
        values,
        problem,
        ..Plan::default()
    }
}

/// Changes of a pool that need no fields.
fn switch_pool(request: &RegionRequest, cluster: &Cluster, action: &str) -> Result<Plan, Failure> {
    let pool = pool(cluster, request.query.get("pool"))?;
    let mut running = pool.clone();
    *PoolState::of_mut(running.json_mut()).power_state_mut() = PowerState::default();
    let cost = pool_cost(request, cluster, &running).map(|cost| cost / NANOS_PER_CENT);
    let (verb, text, cost) = match action {
        "stop-pool" => ("Stop", "Its nodes are drained and removed. Its settings are kept.", cost.map(|all| (all, 0))),
        "start-pool" => ("Start", "Its nodes are started again.", cost.map(|all| (0, all))),
        _ => ("Turn off the autoscaler of", "The pool keeps its current nodes.", None),
    };
    let title = format!("{verb} pool {}", pool.name());
    Ok(Plan { button: title.clone(), title, text: html! { p { (text) } }, cost, ..Plan::default() })
}

fn choice(name: &str, label: &str, choices: &[&str], chosen: &str) -> Html {
    html! { p.field { label for=(name) { (label) } select id=(name) name=(name) { @for one in choices { option selected[*one == chosen] { (one) } } } } }
}

async fn upgrade_pool(request: &RegionRequest, cluster: &Cluster) -> Result<Plan, Failure> {
    let pool = pool(cluster, request.query.get("pool"))?;
    let path = format_url!(
        managed_path(cluster.group(), cluster.name()),
        "/agentPools/{}/upgradeProfiles/default",
        pool.name()
    );
    let profile: UpgradeProfile = request.account.get(&path).await?;
    let versions = profile.properties().upgrades().iter().rev().map(|upgrade| upgrade.kubernetes_version());
    let targets: Vec<&str> = versions.chain([NEWEST_IMAGE]).collect();
    let chosen = request.query.get_or("version", targets[0]);
    Ok(Plan {
        title: format!("Upgrade pool {}", pool.name()),
        text: html! { p { "Now " (pool.current_orchestrator_version()) ". A pool cannot be newer than the control plane. Its nodes are drained and replaced, " (surge(pool)) " at a time." } },
        fields: Some(choice("version", "To", &targets, chosen)),
        button: format!("Upgrade {} to {chosen}", pool.name()),
        values: vec![("version", chosen.into())],
        ..Plan::default()
    })
}

async fn upgrade(request: &RegionRequest, cluster: &Cluster) -> Result<Plan, Failure> {
    let versions = super::upgrades::next_versions(request, cluster).await?;
    let chosen = request.query.get_or("version", versions.last().map_or("", String::as_str)).to_string();
    let scope = request.query.get_or("scope", SCOPES[0]);
    let checks = request.query.get_or("checks", CHECKS[0]);
    let has_pools = scope == SCOPES[0];
    let surges = cluster.pools().iter().map(|pool| pool.with_count(surge(pool))).collect::<Vec<_>>();
    let extra: u64 = surges.iter().map(|pool| pool.count()).sum();
    let hourly: i64 = surges.iter().filter_map(|pool| pool_cost(request, cluster, pool)).sum::<i64>() / 730;
    let blocked = match request.account.cluster(cluster.group(), cluster.name()).await {
        Ok(account) => blockers::strict_budgets(&account.api).await.map_err(Failure::Api),
        Err(failure) => Err(failure),
    };
    let unchecked = blocked.as_ref().err().map(|failure| blockers::unchecked(&failure.to_string()));
    let blocked = blocked.unwrap_or_default();
    let base = cluster_url(cluster.group(), cluster.name());
    Ok(Plan {
        title: "Upgrade Kubernetes".into(),
        text: html! {
            p { "Now " (cluster.properties().current_kubernetes_version()) "." }
            @if has_pools {
                p { "The control plane comes first, then all nodes: each is drained and replaced, a few at a time." }
                p { "During the upgrade, " @if extra == 1 { "1 extra node runs" } @else { (extra) " extra nodes run" } ", for " b { (usd(hourly)) } " an hour." }
            } @else {
                p { "Nodes are not upgraded. You can upgrade each pool later." }
            }
            (unchecked.unwrap_or_default())
            @if has_pools && checks == CHECKS[0] && !blocked.is_empty() {
                p.notice.wrn { "! These budgets allow no eviction now, and would stop the upgrade: "
                    @for (at, budget) in blocked.iter().enumerate() { @if at > 0 { ", " } a href=(budget.url(&base)) { (budget.name()) } } }
            }
        },
        fields: (!versions.is_empty()).then(|| html! {
            p.field { label for="version" { "To version " } select #version name="version" { @for version in &versions { option selected[*version == chosen] { (version) } } } }
            (choice("scope", "Upgrade", &SCOPES, scope))
            (choice("checks", "Budgets and removed APIs", &CHECKS, checks))
        }),
        button: format!("Upgrade to {chosen}"),
        problem: if versions.is_empty() { "This is the newest version.".into() } else { String::new() },
        values: vec![("version", chosen), ("scope", scope.into()), ("checks", checks.into())],
        ..Plan::default()
    })
}

/// Nodes that a pool gets in addition while it is upgraded: a number, or a share such as `10%`.
fn surge(pool: &Pool) -> u64 {
    // The region shows only what was set.
    let setting = Some(pool.upgrade_settings().max_surge().trim()).filter(|set| !set.is_empty()).unwrap_or("10%");
    let wanted = match setting.strip_suffix('%') {
        Some(share) => (pool.count() * share.parse::<u64>().unwrap_or(0).min(100)).div_ceil(100),
        None => setting.parse().unwrap_or(0),
    };
    wanted.clamp(1, MAX_NODES.into())
}

fn tier(request: &RegionRequest, cluster: &Cluster) -> Plan {
    let chosen = request.query.get_or("tier", if cluster.sku().tier() == "Free" { "Standard" } else { "Free" });
    let prices = request.shared.config.prices.as_ref();
    let price = |tier: &str| Some(prices?.control_plane(tier)? / NANOS_PER_CENT);
    Plan {
        title: "Change the tier".into(),
        text: html! { p { "Now " (cluster.sku().tier()) ". Free has one control plane member, Standard and Premium have three. The cluster keeps running." } },
        fields: Some(html! {
            p.field { label for="tier" { "Tier " } select #tier name="tier" { @for tier in ["Free", "Standard", "Premium"] { option selected[tier == chosen] { (tier) } } } }
        }),
        cost: price(cluster.sku().tier()).zip(price(chosen)),
        button: format!("Change to {chosen}"),
        problem: if chosen == cluster.sku().tier() { format!("The tier is already {chosen}.") } else { String::new() },
        values: vec![("tier", chosen.into())],
        ..Plan::default()
    }
}

/// Changes that need no fields.
fn whole(request: &RegionRequest, cluster: &Cluster, action: &str) -> Plan {
    // What it costs while it runs, also if it is stopped now.
    let mut running = cluster.clone();
    *running.properties_mut().power_state_mut() = PowerState::default();
    for pool in running.properties_mut().agent_pool_profiles_mut().iter_mut().filter(|_| cluster.is_stopped()) {
        *PoolState::of_mut(pool.json_mut()).power_state_mut() = PowerState::default();
    }
    let nodes: i64 =
        running.pools().iter().filter_map(|pool| pool_cost(request, &running, pool)).sum::<i64>() / NANOS_PER_CENT;
    let prices = request.shared.config.prices.as_ref();
    let tier = prices.and_then(|prices| prices.control_plane(cluster.sku().tier())).unwrap_or(0) / NANOS_PER_CENT;
    let all = nodes + tier;
    let (verb, text, cost) = match action {
        "stop" => (
            "Stop",
            "Its nodes are removed and its pods are terminated. Its data is kept, and it can be started again.",
            Some((all, 0)),
        ),
        "start" => ("Start", "Its nodes and pods are started again.", Some((0, all))),
        "delete" => (
            "Delete",
            "Nodes, pods, volumes and settings are deleted. This cannot be undone.",
            Some((if cluster.is_stopped() { 0 } else { all }, 0)),
        ),
        "rollback" => ("Roll back", "Upgraded nodes are rolled back to the previous version.", None),
        _ => ("Pause the operation on", "Completed steps are kept. An upgrade can be resumed or rolled back.", None),
    };
    Plan {
        title: format!("{verb} {}", cluster.name()),
        text: html! { p { (text) } },
        cost,
        button: format!("{verb} {}", cluster.name()),
        is_danger: matches!(action, "delete" | "stop"),
        ..Plan::default()
    }
}

/// Makes a change that the user confirmed.
pub async fn submit(request: &RegionRequest, group: &str, name: &str) -> Result<Reply, Failure> {
    let form = &request.form;
    if let Some(review) = confirmation::outdated(form, &managed_url(group, name)) {
        return Ok(review);
    }
    let path = managed_path(group, name);
    let account = &request.account;
    let pool = format_url!(path, "/agentPools/{}", form.get("pool"));
    let number = |field: &str| {
        let wrong = || Failure::Invalid(format!("{:?} is not a number.", form.get(field)));
        form.get(field).trim().parse::<u32>().map_err(|_| wrong())
    };
    if matches!(form.get("do"), "scale" | "autoscale" | "fix-count" | "stop-pool" | "start-pool" | "upgrade-pool") {
        // A pool that does not exist would be created.
        self::pool(&account.managed_cluster(group, name).await?, form.get("pool"))?;
    }
    let (method, target, body) = match form.get("do") {
        "scale" => (Method::PUT, pool, json!({"properties": {"count": number("count")?}})),
        "autoscale" => {
            let bounds = json!({"enableAutoScaling": true, "minCount": number("min")?, "maxCount": number("max")?});
            (Method::PUT, pool, json!({ "properties": bounds }))
        }
        "add-pool" => {
            let path = format_url!(path, "/agentPools/{}", form.get("name"));
            let properties =
                settings::complete_pool(form, json!({"vmSize": form.get("size"), "count": number("count")?}))?;
            (Method::PUT, path, json!({ "properties": properties }))
        }
        "fix-count" => (Method::PUT, pool, json!({"properties": {"enableAutoScaling": false}})),
        "stop-pool" => (Method::PUT, pool, json!({"properties": {"powerState": {"code": "Stopped"}}})),
        "start-pool" => (Method::PUT, pool, json!({"properties": {"powerState": {"code": "Running"}}})),
        "upgrade-pool" => match form.get("version") {
            NEWEST_IMAGE => (Method::POST, format!("{pool}/upgradeNodeImageVersion"), json!({})),
            version => (Method::PUT, pool, json!({"properties": {"orchestratorVersion": version}})),
        },
        "delete-pool" => (Method::DELETE, pool, json!({})),
        "upgrade" => {
            let mut cluster = account.managed_cluster(group, name).await?;
            let properties = cluster.properties_mut();
            properties.set_kubernetes_version(form.get("version"));
            if form.get("checks") == CHECKS[1] {
                let until = timestamp::format(SystemTime::now() + FORCED);
                *properties.upgrade_settings_mut() =
                    json!({"overrideSettings": {"forceUpgrade": true, "until": until}});
            }
            for pool in properties.agent_pool_profiles_mut().iter_mut().filter(|_| form.get("scope") != SCOPES[1]) {
                pool.set_orchestrator_version(form.get("version"));
            }
            (Method::PUT, path, Value::from(cluster))
        }
        "tier" => (Method::PUT, path, json!({"sku": {"name": "Base", "tier": form.get("tier")}})),
        "rollback" => {
            let cluster = account.managed_cluster(group, name).await?;
            for pool in cluster.pools() {
                account
                    .send(Method::POST, &format_url!(path, "/agentPools/{}/rollback", pool.name()), &json!({}))
                    .await?;
            }
            return Ok(Reply::Redirect(managed_url(group, name)));
        }
        action @ ("stop" | "start" | "abort") => (Method::POST, format_url!(path, "/{}", action), json!({})),
        "delete" => (Method::DELETE, path, json!({})),
        _ => return Err(Failure::NotFound("Unknown action.".into())),
    };

    account.send(method, &target, &body).await?;
    Ok(Reply::Redirect(if form.get("do") == "delete" { "/".into() } else { managed_url(group, name) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_has_at_least_one_extra_node() {
        let extra = |count, setting: &str| {
            let mut pool = Pool::default().with_count(count);
            pool.upgrade_settings_mut().set_max_surge(setting);
            surge(&pool)
        };
        assert_eq!((extra(3, "10%"), extra(25, "10%"), extra(9, "2"), extra(25, "")), (1, 3, 2, 3));
    }
}
