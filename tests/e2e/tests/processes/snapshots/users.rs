//! Users and roles go from etcd to Raftery and back to etcd, with their passwords and rights.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use futures::future::{join_all, try_join_all};
use raftery_e2e::bare::{Cluster, Node, Program};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, wait};
use rustix::process::Signal;
use serde_json::Value;

use super::etcds::{Etcd, stop};
use super::{TIMEOUT, import, isolated, run, start, start_waiting, text};

const ROOT: &str = "--user=root:s3cret";
const APP: &str = "--user=app:pä:ß";
const READER: &str = "--user=reader:r";

const USERS_AND_ROLES: [&str; 16] = [
    "put /app/a 1",
    "role add unused",
    "role add app",
    "role grant-permission app readwrite /app/ --prefix",
    "role grant-permission app write /inbox",
    "role add late",
    "role grant-permission late read /x --from-key",
    "role grant-permission late read /app/a /app/c",
    "user add root:s3cret",
    "user grant-role root root",
    "user add app:pä:ß",
    "user grant-role app late",
    "user grant-role app app",
    "user add reader:r",
    "user grant-role reader late",
    "user add certified --no-password",
];

/// Requests with their logins, and whether they succeed.
const REQUESTS: [(&str, &str, bool); 11] = [
    (APP, "put /app/a 1", true),
    (APP, "put /inbox 1", true),
    (APP, "get /inbox", false),
    (APP, "get /y --from-key", true),
    (APP, "user list", false),
    (READER, "get /app/a /app/c", true),
    (READER, "get /app/c", false),
    (READER, "put /app/a 1", false),
    ("--user=app:r", "get /app/a", false),
    ("--user=certified:x", "user get certified", false),
    ("--debug=false", "get /app/a", false),
];

#[tokio::test(flavor = "multi_thread")]
async fn passwords_and_rights_survive_the_way_to_raftery_and_back() -> Outcome {
    for etcd in Etcd::all().await? {
        let mut source = etcd.single(None).await?;
        add_users(&source.nodes[0]).await?;
        etcdctl(&source.nodes[0], ROOT, "auth enable").await?;
        let listed = check_rights(&etcd, &source.nodes[0]).await?;
        let [theirs, ours] = ["theirs.db", "ours.db"].map(|name| source.directory().join(name));
        run(saver(&source.nodes[0], &theirs, &[ROOT])?).await?;

        let (mut from_file, mut sent) = (Cluster::new(1)?, Cluster::new(3)?);
        from_file.set("import-file", &text(&theirs));
        start_with_users(&mut from_file).await?;
        start_waiting(&mut sent).await?;
        let summary = import(&sent.nodes[0], &theirs, &[]).await?;
        assert!(summary.contains("4 users and 3 roles"), "{summary}");
        // etcd 3.4 records its position in the log only with a write that succeeds.
        etcdctl(&source.nodes[0], ROOT, "put /app/a 1").await?;
        source.nodes[0].process()?.signal(Signal::TERM)?;
        source.nodes[0].process()?.ended(TIMEOUT).await?;
        let mut from_directory = Cluster::new(1)?;
        from_directory.set("import-file", &text(&source.nodes[0].data));
        start_with_users(&mut from_directory).await?;
        sent.nodes.iter_mut().try_for_each(Node::kill)?;
        start_with_users(&mut sent).await?;
        for node in [
            &from_file.nodes[0],
            &from_directory.nodes[0],
            &sent.nodes[2],
        ] {
            assert_eq!(check_rights(&etcd, node).await?, listed);
        }

        // etcd must also accept a hash that Raftery has computed.
        let node = &sent.nodes[1];
        for command in [
            "user delete reader",
            "user add reader:r",
            "user grant-role reader late",
        ] {
            etcdctl(node, ROOT, command).await?;
        }
        let listed = check_rights(&etcd, node).await?;
        etcdctl(node, ROOT, &format!("snapshot save {}", text(&ours))).await?;
        etcd.status(&ours).await?;
        let mut restored = etcd.cluster(1)?;
        etcd.restore(&ours, &restored, &[]).await?;
        start_with_users(&mut restored).await?;
        assert_eq!(check_rights(&etcd, &restored.nodes[0]).await?, listed);
        println!(
            "figure: etcd {}: passwords and rights are equal after the way there and back",
            etcd.version
        );
    }
    Ok(())
}

/// Each member of etcd 3.4 has other hashes of the same passwords.
#[tokio::test(flavor = "multi_thread")]
async fn three_members_keep_their_users_while_authentication_is_off() -> Outcome {
    for etcd in Etcd::all().await? {
        let mut cluster = etcd.cluster(3)?;
        cluster.set("bcrypt-cost", "4");
        cluster.start().await?;
        add_users(&cluster.nodes[0]).await?;
        let listed = list(&etcd, &cluster.nodes[0]).await?;
        stop(&mut cluster.nodes).await?;
        for node in &mut cluster.nodes {
            node.switch_to(Program::Raftery);
        }
        start(&mut cluster).await?;
        assert_eq!(list(&etcd, &cluster.nodes[1]).await?, listed);

        let file = cluster.directory().join("ours.db");
        etcd.save(&cluster.nodes[2], &file).await?;
        let restored = etcd.single(Some(&file)).await?;
        assert_eq!(list(&etcd, &restored.nodes[0]).await?, listed);
        for node in [&cluster.nodes[0], &restored.nodes[0]] {
            etcdctl(node, ROOT, "auth enable").await?;
            check_rights(&etcd, node).await?;
        }
        println!(
            "figure: etcd {}: three data directories were imported with their users",
            etcd.version
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_logs_in_and_explains_refusals() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("bcrypt-cost", "4");
    cluster.start().await?;
    let (node, file) = (&cluster.nodes[0], cluster.directory().join("snapshot.db"));
    add_users(node).await?;
    // A cluster without authentication needs no login, so any will do.
    run(saver(node, &file, &["--user=left:over"])?).await?;
    etcdctl(node, ROOT, "auth enable").await?;
    for (flags, expected) in [
        (&[][..], "name one with --user"),
        (
            &[APP],
            "permission denied. This needs a user with the role root",
        ),
        (
            &["--user=root:s3cret", "--password=s3cret"],
            "cannot log in",
        ),
    ] {
        let error = run(saver(node, &file, flags)?).await.err();
        let error = error.context("a snapshot was saved")?.to_string();
        // The test's own part of the message repeats the arguments.
        let (_, message) = error.rsplit_once("cannot save").context("no message")?;
        assert!(
            message.contains(expected) && !message.contains("s3cret"),
            "{error}"
        );
    }
    let mut save = saver(node, &file, &[])?;
    save.envs([("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", "s3cret")]);
    run(save).await?;
    let mut status = isolated(&environment::raftery()?);
    status.args(["snapshot", "status", "-o", "json"]).arg(&file);
    let status: Value = serde_json::from_str(&run(status).await?)?;
    assert!(
        status["users"] == 4 && status["roles"] == 3 && status["hasAuthentication"] == true,
        "{status}"
    );

    let mut new = Cluster::new(1)?;
    start_waiting(&mut new).await?;
    import(&new.nodes[0], &file, &[]).await?;
    let error = import(&new.nodes[0], &file, &[]).await.err();
    let error = error
        .context("an anonymous import was answered")?
        .to_string();
    assert!(
        error.contains("has finished") && error.contains("--user"),
        "{error}"
    );
    let repeated = import(&new.nodes[0], &file, &[ROOT]).await?;
    assert!(repeated.starts_with("Already imported"), "{repeated}");
    Ok(())
}

async fn etcdctl(node: &Node, login: &str, command: &str) -> Result<String> {
    let arguments = Vec::from_iter([login].into_iter().chain(command.split(' ')));
    Etcdctl::new(&[node.client_url()]).run(&arguments).await
}

/// Returns the command `raftery snapshot save`.
fn saver(node: &Node, file: &Path, flags: &[&str]) -> Result<Command> {
    let mut command = isolated(&environment::raftery()?);
    command.args(["snapshot", "save"]).arg(file).args(flags);
    command.args(["--endpoint", &node.client_url()]);
    Ok(command)
}

async fn add_users(node: &Node) -> Result<()> {
    for command in USERS_AND_ROLES {
        etcdctl(node, ROOT, command).await?;
    }
    Ok(())
}

/// Starts all nodes, and waits until they serve root.
async fn start_with_users(cluster: &mut Cluster) -> Result<()> {
    cluster.set("bcrypt-cost", "4");
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    for node in &cluster.nodes {
        let read = async || etcdctl(node, ROOT, "get /app/a").await;
        wait::until("the node serves root", TIMEOUT, read).await?;
    }
    Ok(())
}

/// Returns what etcdctl prints about all users and roles, and the auth revision.
async fn list(etcd: &Etcd, node: &Node) -> Result<Vec<String>> {
    let users = ["root", "app", "reader", "certified"].map(|name| format!("user get {name}"));
    let roles = ["app", "late", "unused"].map(|name| format!("role get {name}"));
    let status = (etcd.version != "3.4").then_some("auth status");
    let commands = users.iter().chain(&roles).map(String::as_str);
    let commands = commands.chain(["user list", "role list"]).chain(status);
    try_join_all(commands.map(|command| etcdctl(node, ROOT, command))).await
}

/// Makes all of [`REQUESTS`], and returns the result of [`list`].
async fn check_rights(etcd: &Etcd, node: &Node) -> Result<Vec<String>> {
    let answers = REQUESTS.map(|(login, command, _)| etcdctl(node, login, command));
    for (answer, (login, command, is_allowed)) in join_all(answers).await.into_iter().zip(REQUESTS)
    {
        let is_denial = |error: &anyhow::Error| {
            let causes = [
                "permission denied",
                "authentication failed",
                "user name is empty",
            ];
            causes.iter().any(|cause| error.to_string().contains(cause))
        };
        let is_expected = match &answer {
            Ok(_) => is_allowed,
            Err(error) => !is_allowed && is_denial(error),
        };
        ensure!(is_expected, "{login} {command}: {answer:?}");
    }
    list(etcd, node).await
}
