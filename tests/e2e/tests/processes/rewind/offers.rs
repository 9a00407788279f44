//! The commands that `raftery history` and the console offer change the keys that they describe, and no others.

use anyhow::{Context, Result};
use etcd_client::{DeleteOptions, GetOptions, PutOptions};
use fastrand::Rng;
use raftery_e2e::bare::Program;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::{environment, wait};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::fixture::{Data, Fixture, TIMEOUT};
use crate::snapshots::isolated;

#[tokio::test]
async fn each_offered_command_changes_only_its_own_keys() -> Outcome {
    let mut rng = Rng::with_seed(environment::seed()?);
    for _ in 0..if environment::is_soak() { 30 } else { 1 } {
        let mut fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
        write_and_delete(&mut fixture, &mut rng).await?;
        let (history, page) = (
            fixture.history("--prefix=/app/").await?,
            changes_page(&fixture).await?,
        );
        println!("{history}");
        let mut offers = 0;
        for paragraph in history
            .split("\n\n")
            .filter(|it| it.contains(" deleted in revision"))
        {
            let (keys, revisions) = paragraph.split_once(" deleted in ").unwrap();
            let revisions = numbers(revisions.split([',', '.']).next().unwrap());
            let (first, last) = (revisions[0], revisions[revisions.len() - 1]);
            let expected = deleted(&mut fixture, first, last).await?;
            let Some(command) = paragraph.lines().find(|it| it.starts_with("  raftery ")) else {
                assert_eq!(expected, Data::new(), "{paragraph}");
                continue;
            };
            if !keys.contains("up to") {
                assert_eq!(numbers(keys)[0], expected.len() as i64, "{paragraph}");
            }
            execute(&mut fixture, command, expected).await?;
            offers += 1;
        }
        assert!(offers > 0);
        let periods = page["answer"]["periods"]
            .as_array()
            .with_context(|| page.to_string())?;
        for period in periods {
            if let Some(command) = period["command"].as_str() {
                let [first, last] = ["firstRevision", "lastRevision"]
                    .map(|it| numbers(period[it].as_str().unwrap())[0]);
                let expected = deleted(&mut fixture, first, last).await?;
                execute(&mut fixture, command, expected).await?;
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn only_a_delete_of_the_same_keys_is_undone_first() -> Outcome {
    let mut fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
    for (prefix, later, is_named) in [("/a/", "other", false), ("/b/", "3", true)] {
        let (client, later) = (&mut fixture.client, format!("{prefix}{later}"));
        for number in 0..12 {
            client.put(format!("{prefix}{number}"), "", None).await?;
        }
        client
            .delete(prefix, Some(DeleteOptions::new().with_prefix()))
            .await?;
        for _ in 0..30 {
            client.put(format!("{prefix}beat"), "", None).await?;
        }
        client.put(later.as_str(), "newer", None).await?;
        client.delete(later, None).await?;
        let history = fixture.history(&format!("--prefix={prefix}")).await?;
        assert_eq!(history.contains("deleted again"), is_named, "{history}");
    }
    Ok(())
}

/// Mixes puts, single deletes, deletes of prefixes and the ends of leases. The first prefix never returns.
async fn write_and_delete(fixture: &mut Fixture, rng: &mut Rng) -> Result<()> {
    let (client, prefix) = (&mut fixture.client, || {
        Some(DeleteOptions::new().with_prefix())
    });
    let mut lease = client.lease_grant(3600, None).await?.id();
    for number in 0..15 {
        client.put(format!("/app/lost/{number}"), "", None).await?;
    }
    for step in 0..150 {
        let directory = format!("/app/{}/", rng.u8(..3));
        let key = format!("{directory}{}", rng.u8(..12));
        match rng.u8(..40) {
            _ if step == 40 => drop(client.delete("/app/lost/", prefix()).await?),
            0 => drop(client.delete(directory, prefix()).await?),
            1 => {
                client.lease_revoke(lease).await?;
                lease = client.lease_grant(3600, None).await?.id();
            }
            2..5 => drop(client.delete(key, None).await?),
            kind => {
                let options = (kind < 12).then(|| PutOptions::new().with_lease(lease));
                client.put(key, step.to_string(), options).await?;
            }
        }
    }
    Ok(())
}

/// Returns the keys without a lease that these revisions have deleted, and that are still missing.
async fn deleted(fixture: &mut Fixture, first: i64, last: i64) -> Result<Data> {
    let at = |revision| Some(GetOptions::new().with_prefix().with_revision(revision));
    let before = fixture.client.get("/app/", at(first - 1)).await?;
    let after = fixture.client.get("/app/", at(last)).await?;
    let (now, mut found) = (fixture.data().await?, Data::new());
    for pair in before.kvs() {
        let has_survived = after.kvs().iter().any(|it| it.key() == pair.key());
        if pair.lease() == 0 && !has_survived && !now.contains_key(pair.key_str()?) {
            found.insert(pair.key_str()?.to_owned(), pair.value_str()?.to_owned());
        }
    }
    Ok(found)
}

/// Runs the command, which must create exactly these keys, and deletes them again.
async fn execute(fixture: &mut Fixture, command: &str, created: Data) -> Result<()> {
    let mut expected = fixture.data().await?;
    expected.extend(created.clone());
    let output = fixture.paste(&format!("{command} --yes")).await?;
    assert_eq!(fixture.data().await?, expected, "{command}\n{output}");
    for key in created.keys() {
        fixture.set(key, None).await?;
    }
    Ok(())
}

async fn changes_page(fixture: &Fixture) -> Result<Value> {
    let mut command = isolated(&environment::raftery()?);
    command.args(["console", "--endpoint", &fixture.cluster.client_urls()[0]]);
    let console = Process::start(
        "raftery console",
        &command,
        &fixture.cluster.directory().join("console.log"),
    )?;
    let (url, _) = wait::until("the console prints its address", TIMEOUT, async || {
        let output = console.output();
        let url = output.lines().find_map(|it| it.strip_prefix("http://"));
        url.map(str::to_owned).context("it has printed none")
    })
    .await?;
    let (address, path) = url.split_once('/').context("the URL has no token")?;
    let body = r#"{"ask":"changes","hex":"","span":1000}"#;
    let request = format!(
        "POST /{path}api HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let (mut stream, mut response) = (TcpStream::connect(address).await?, String::new());
    stream.write_all(request.as_bytes()).await?;
    stream.read_to_string(&mut response).await?;
    let (_, body) = response
        .split_once("\r\n\r\n")
        .context("the response has no body")?;
    serde_json::from_str(body).with_context(|| response.clone())
}

fn numbers(text: &str) -> Vec<i64> {
    Vec::from_iter(text.split(' ').filter_map(|it| it.parse::<i64>().ok()))
}
