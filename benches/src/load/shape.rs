//! The workloads of a load test and their sizes, in the proportions of Kubernetes' scalability tests.

use crate::data::scatter;

/// Number of nodes for each namespace.
const NODES_PER_NAMESPACE: u32 = 100;
/// Pods of a workload, and the part of all pods that is in workloads of this size, as a divisor.
const SIZES: [(u32, u32); 3] = [(250, 4), (30, 4), (5, 2)];
/// Largest size that also has a StatefulSet.
const LARGEST_STATEFUL_SET: u32 = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkloadKind {
    Deployment,
    StatefulSet,
    Job,
    DaemonSet,
}

/// The workloads that get a new pod template while they are scaled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Updates {
    /// Deployments, StatefulSets and the DaemonSet. The template of a Job cannot change.
    All,
    /// Only the DaemonSet, as in clusterloader2's load test.
    DaemonSet,
}

/// One controller's pods, with the objects that belong to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    pub kind: WorkloadKind,
    /// Index of its namespace.
    pub namespace: u32,
    /// Unique among all namespaces.
    pub name: String,
    /// Number of pods after the creation.
    pub created: u32,
    /// Number of pods after the scaling.
    pub scaled: u32,
    pub has_service: bool,
    /// Whether the scaling also replaces all its pods.
    pub is_updated: bool,
}

/// All workloads of a run, in the order in which each phase changes them.
#[derive(Debug, PartialEq, Eq)]
pub struct LoadShape {
    pub namespaces: u32,
    pub workloads: Vec<Workload>,
}

/// SplitMix64. Both sides of a comparison, and all releases, get the same numbers from a seed.
struct SplitMix(u64);

impl SplitMix {
    fn below(&mut self, end: u64) -> u64 {
        let mixed = scatter(self.0);
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mixed % end
    }
}

impl LoadShape {
    /// The DaemonSet's pods come on top of `pods_per_node`. The share of a size that does not fill one more workload
    /// goes to the smallest size.
    pub fn new(nodes: u32, pods_per_node: u32, seed: u64, updates: Updates) -> LoadShape {
        let mut random = SplitMix(seed);
        let namespaces = (nodes / NODES_PER_NAMESPACE).max(1);
        let pods = nodes * pods_per_node / namespaces;
        let kind = WorkloadKind::DaemonSet;
        let agent = Workload {
            kind,
            namespace: 0,
            name: "agent".into(),
            created: nodes,
            scaled: nodes,
            has_service: false,
            is_updated: true,
        };
        let mut workloads = vec![agent];
        for namespace in 0..namespaces {
            let mut left = pods;
            for (at, (size, divisor)) in SIZES.into_iter().enumerate() {
                let count = if at + 1 == SIZES.len() { left / size } else { pods / divisor / size };
                left -= count * size;
                for index in 0..count {
                    let kind = match index {
                        1 => WorkloadKind::Job,
                        3 if size <= LARGEST_STATEFUL_SET => WorkloadKind::StatefulSet,
                        _ => WorkloadKind::Deployment,
                    };
                    workloads.push(Workload {
                        kind,
                        namespace,
                        name: format!("n{namespace}-size{size}-{index}"),
                        created: size,
                        scaled: size.div_ceil(2) + random.below(u64::from(size / 2 * 2 + 1)) as u32,
                        has_service: index % 2 == 0 || kind == WorkloadKind::StatefulSet,
                        is_updated: updates == Updates::All && kind != WorkloadKind::Job,
                    });
                }
            }
        }
        for last in (1..workloads.len()).rev() {
            workloads.swap(last, random.below(last as u64 + 1) as usize);
        }
        LoadShape { namespaces, workloads }
    }

    /// Number of pods after the creation.
    pub fn pods(&self) -> u64 {
        self.workloads.iter().map(|workload| u64::from(workload.created)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_of_the_pods_are_in_small_workloads_and_a_quarter_in_each_larger_size() {
        let shape = LoadShape::new(500, 30, 1, Updates::All);
        assert_eq!((shape.namespaces, shape.pods()), (5, 15_500));
        let pods = |size| shape.workloads.iter().filter(|workload| workload.created == size).count() as u32 * size;
        assert_eq!([pods(5), pods(30), pods(250)], [7_500, 3_750, 3_750]);
        let count = |kind| shape.workloads.iter().filter(|workload| workload.kind == kind).count();
        assert_eq!([WorkloadKind::Job, WorkloadKind::StatefulSet, WorkloadKind::DaemonSet].map(count), [15, 10, 1]);
    }

    #[test]
    fn workloads_are_scaled_by_a_half_to_one_and_a_half() {
        let shape = LoadShape::new(1_000, 30, 2, Updates::All);
        let small = shape.workloads.iter().filter(|workload| workload.created == 5).map(|workload| workload.scaled);
        assert_eq!((small.clone().min(), small.max()), (Some(3), Some(7)));
        assert!(shape.workloads.iter().all(|one| (one.created..=3 * one.created).contains(&(2 * one.scaled))));
    }

    #[test]
    fn all_kinds_but_jobs_are_updated_or_only_the_daemon_set() {
        let workloads = |updates| LoadShape::new(100, 30, 1, updates).workloads.into_iter();
        assert!(workloads(Updates::All).all(|one| one.is_updated == (one.kind != WorkloadKind::Job)));
        assert!(workloads(Updates::DaemonSet).all(|one| one.is_updated == (one.kind == WorkloadKind::DaemonSet)));
    }

    #[test]
    fn a_small_cluster_has_all_its_pods_and_the_seed_decides_the_order() {
        assert_eq!(LoadShape::new(4, 30, 1, Updates::All).pods(), 124);
        assert_eq!(LoadShape::new(4, 30, 1, Updates::All), LoadShape::new(4, 30, 1, Updates::All));
        assert_ne!(LoadShape::new(4, 30, 1, Updates::All), LoadShape::new(4, 30, 2, Updates::All));
    }
}
