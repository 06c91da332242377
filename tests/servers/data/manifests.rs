//! Manifests that vanish from a server. The crate of the add-ons tests each kind of accident.

use std::fs;

use super::*;

#[test]
#[ignore = "slow; `make test-long` runs it"]
fn objects_outlast_a_lost_folder_until_an_administrator_decides() {
    let mut machine = Machine::new("applying");
    let folder = machine.data().join("manifests");
    fs::create_dir_all(&folder).expect("a folder");
    for name in ["deleted", "kept"] {
        let note = format!("{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}}}}}");
        fs::write(folder.join(format!("{name}.yaml")), note).expect("a file");
    }
    machine.start(&IDLE);
    let listed = "kubectl get configmaps -n kube-system -l kelson.dev/inventory -o json | grep -q default/kept";
    poll::until("the objects are listed", START, || shell(&machine, listed));
    stop(&mut machine);

    // A link to an absent disk does not prevent the start.
    let disk = machine.data().with_file_name("disk");
    fs::rename(&folder, folder.with_extension("away")).expect("a new name");
    std::os::unix::fs::symlink(&disk, &folder).expect("a link");
    machine.start(&IDLE);
    expect_failing(&machine, "manifests", "cannot read");
    fs::create_dir(&disk).expect("an empty folder");

    let message = expect_failing(&machine, "manifests", "its folder was missing");
    follow(&machine, &message, "kubectl delete configmaps deleted");
    follow(&machine, &message, "kubectl annotate --overwrite configmaps kept");
    poll::until("the server is healthy", 2 * START, || machine.admin(&["health"]));
    assert!(has_note(&machine, "kept") && !has_note(&machine, "deleted"));
}
