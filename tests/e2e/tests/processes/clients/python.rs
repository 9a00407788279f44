//! Python clients: see python.py and gateway.py.

use anyhow::Context;
use raftery_e2e::environment;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::SideBySide;
use tokio::process::Command;

use super::run_with_both;

#[tokio::test(flavor = "multi_thread")]
async fn a_python_client_works() -> Outcome {
    run_script("python.py").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_python_client_of_the_json_gateway_works() -> Outcome {
    run_script("gateway.py").await
}

async fn run_script(name: &str) -> Outcome {
    let mut both = SideBySide::start(1).await?;
    let script = environment::checkout("tests/e2e/tests/processes/clients").join(name);
    run_with_both(&mut both, name, |system| {
        let url = system.cluster.nodes[0].client_url();
        let address = url.trim_start_matches("http://").split_once(':');
        let (host, port) = address.context("the URL has no port")?;
        let mut command = Command::new(environment::python()?);
        command.arg(&script).args([host, port]);
        Ok(command)
    })
    .await;
    Ok(())
}
