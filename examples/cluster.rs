//! Runs a Kubernetes cluster with simulated nodes inside this process: `cargo run --example cluster`.

fn main() -> anyhow::Result<()> {
    let cluster = kelson::TestCluster::builder().nodes(3).start()?;
    println!("Try: kubectl --kubeconfig {} get nodes", cluster.kubeconfig_path().display());
    println!("Press Enter to stop the cluster.");
    std::io::stdin().read_line(&mut String::new())?;
    Ok(cluster.stop()?)
}
