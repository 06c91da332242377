//! Arguments of the plugin `Queues`.

use std::sync::Arc;

use kelson_sched::queues::Rules;

use crate::configuration::fields::Fields;
use crate::gpu_sharing::settings::SharingSettings;

/// Most names in `gpuResources`.
const MAX_RESOURCES: usize = 64;
/// KAI's names of what a scheduler does.
const ACTIONS: [&str; 5] = ["allocate", "consolidation", "reclaim", "preempt", "stalegangeviction"];

/// The queue of the pods that name none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DefaultQueue {
    /// `default-queue` if it exists, and otherwise one that only borrows.
    Automatic,
    Named(Arc<str>),
    /// They are scheduled outside of queues.
    Disabled,
}

#[derive(Clone, Debug, PartialEq)]
pub struct QueueSettings {
    pub default_queue: DefaultQueue,
    /// Extended resources of which each unit is one GPU.
    pub gpu_resources: Vec<String>,
    pub rules: Rules,
    /// The pods of a gang that stays below its minimum are evicted.
    pub evicts_stale_gangs: bool,
    /// The longest grace period of a borrower whose room another queue waits for.
    pub max_grace_seconds: u64,
    /// Without it, only simulated nodes take fractions of GPUs.
    pub gpu_sharing: Option<SharingSettings>,
}

impl QueueSettings {
    pub fn read(mut args: Fields<'_>) -> QueueSettings {
        let gpu_resources =
            args.texts("gpuResources").unwrap_or_else(|| vec!["nvidia.com/gpu".into(), "amd.com/gpu".into()]);
        if gpu_resources.len() > MAX_RESOURCES {
            args.invalid("gpuResources", gpu_resources.len(), &format!("must have at most {MAX_RESOURCES} names"));
        }
        let timeout = args.number_in("reservationTimeoutSeconds", 1, i32::MAX.into()).unwrap_or(3600);

        let actions = args.texts("actions").unwrap_or_else(|| ACTIONS.map(String::from).into());
        for unknown in actions.iter().filter(|action| !ACTIONS.contains(&action.as_str())) {
            args.unsupported("actions", unknown, &ACTIONS);
        }
        let has = |name: &str| actions.iter().any(|action| action == name);
        if !has("allocate") {
            args.invalid("actions", format!("{actions:?}"), "must contain allocate");
        }
        let mut rules = Rules::default();
        rules.reservation_timeout = timeout.unsigned_abs() * 1000;
        rules.reclaims = has("reclaim");
        rules.preempts = has("preempt");
        rules.consolidates = has("consolidation");
        rules.moves_for_reclaim = args.flag("allowConsolidatingReclaim").unwrap_or(rules.consolidates);
        rules.max_lost_percent =
            args.number_in("maxLostWorkPercent", 1, 100).map_or(rules.max_lost_percent, i64::unsigned_abs);
        QueueSettings {
            default_queue: match args.text("defaultQueue").as_deref() {
                None => DefaultQueue::Automatic,
                Some("") => DefaultQueue::Disabled,
                Some(name) => DefaultQueue::Named(name.into()),
            },
            gpu_resources,
            rules,
            evicts_stale_gangs: has("stalegangeviction"),
            max_grace_seconds: args
                .number_in("maxGracePeriodSeconds", 1, i32::MAX.into())
                .map_or(600, i64::unsigned_abs),
            gpu_sharing: SharingSettings::read(args.object("gpuSharing")),
        }
    }

    /// Whether two profiles can share the queues.
    pub fn agrees_with(&self, other: &QueueSettings) -> bool {
        *self == QueueSettings { default_queue: self.default_queue.clone(), ..other.clone() }
    }
}
