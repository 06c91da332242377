//! The unmodified Azure SDK for Python.

use std::process::Command;

use super::Region;
use crate::cluster::peer_file;
use crate::program::Program;

/// Longest run of the script on a busy machine, in seconds.
const ALL: u64 = 600;

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn the_python_sdk_manages_clusters() {
    let Some(python) = peer_file("azure-sdk/bin/python", "the Azure SDK for Python against the region") else { return };
    let region = Region::start(&[]);
    let mut command = Command::new(python);
    command.args(["-c", include_str!("sdk.py")]).arg(&region.url).arg(region.path("connection.json"));
    command.env("REQUESTS_CA_BUNDLE", region.path("pki/ca.crt"));
    // Whatever is not for the region ends here: no request leaves the machine.
    command.env("HTTPS_PROXY", "http://127.0.0.1:9").env("NO_PROXY", "127.0.0.1");
    let mut program = Program::start("the Python SDK", &mut command);
    let status = program.ended(ALL);
    assert!(status.success(), "{status}");
}

#[test]
#[ignore = "needs the programs that `make test-long` installs"]
fn the_table_of_properties_has_those_of_the_specification() {
    let Some(python) = peer_file("azure-sdk/bin/python", "the table of properties against Azure's SDK") else { return };
    let script = include_str!("specification.py");
    let output =
        Command::new(python).args(["-c", script, "api/azure/managed/data/properties.csv"]).output().expect("Python");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
