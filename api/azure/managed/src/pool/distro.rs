//! The distributions of aks-engine, for which AKS has no `osSKU`. A tag of the pool names one.

pub(crate) const DISTRO_TAG: &str = "kelson-distro";

/// The names of a distribution, and the OS image and kernel series that its simulated nodes report.
const DISTROS: [(&[&str], &str, &str); 4] = [
    (&["ubuntu", "aks-ubuntu-16.04", "acc-16.04"], "Ubuntu 16.04.7 LTS", "4.15.0-azure"),
    (&["ubuntu-18.04", "ubuntu-18.04-gen2", "aks-ubuntu-18.04"], "Ubuntu 18.04.6 LTS", "5.4.0-azure"),
    (&["ubuntu-20.04", "ubuntu-20.04-gen2", "aks-ubuntu-20.04"], "Ubuntu 20.04.6 LTS", "5.15.0-azure"),
    (&["flatcar"], "Flatcar Container Linux by Kinvolk", "5.15.0-flatcar"),
];

pub(crate) fn names() -> Vec<&'static str> {
    DISTROS.into_iter().flat_map(|(names, ..)| names).copied().collect()
}

pub(crate) fn system(name: &str) -> Option<(&'static str, &'static str)> {
    DISTROS.into_iter().find(|(names, ..)| names.contains(&name)).map(|(_, image, kernel)| (image, kernel))
}
