//! Rewinds and undos during other writes, with kills, lost messages, compactions and a failover.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use etcd_client::PutOptions;
use fastrand::Rng;
use raftery_e2e::bare::Program;
use raftery_e2e::environment;
use raftery_e2e::outcome::Outcome;

use super::fixture::{Data, Fixture, PROGRAMS, TIMEOUT};
use super::relay::{Relay, key};

const KEYS: usize = 40;

#[tokio::test]
async fn killed_rewinds_and_undos_keep_all_other_writes() -> Outcome {
    let seed = environment::seed()?;
    for program in PROGRAMS {
        let fixture = Fixture::start(program, 1, &[]).await?;
        let mut story = Story {
            relay: Relay::to(&fixture.cluster.client_urls()[0]).await?,
            fixture,
            rng: Rng::with_seed(seed),
            foreign: BTreeMap::new(),
            unanswered: BTreeSet::new(),
            planned: Vec::new(),
            written: BTreeSet::new(),
            kills: 0,
        };
        for round in 0..if environment::is_soak() { 100 } else { 4 } {
            story.round(round).await?;
        }
        assert!(story.kills > 0);
    }
    Ok(())
}

struct Story {
    fixture: Fixture,
    relay: Relay,
    rng: Rng,
    /// The last write of the other client to each key since the preview.
    foreign: BTreeMap<String, Option<String>>,
    /// A foreign write that equals an unanswered one cannot be told from it, so these keys get only new values.
    unanswered: BTreeSet<String>,
    /// The keys of this round's plan.
    planned: Vec<String>,
    /// The keys that the command has written before the other client did.
    written: BTreeSet<String>,
    kills: u32,
}

impl Story {
    async fn round(&mut self, round: u32) -> Result<()> {
        self.foreign.clear();
        self.unanswered.clear();
        self.written.clear();
        let past = self.shuffle_data().await?;
        let revision = self.fixture.revision().await?;
        let preview = self.shuffle_data().await?;
        let (mut goal, mut line) = (
            past,
            format!("--prefix /app/ --revision {revision} --plan {round}"),
        );
        match round % 4 {
            1 => goal.extend(preview.clone()),
            _ => line += " --exact",
        }
        let differs = |key: &String| goal.get(key) != preview.get(key);
        self.planned = Vec::from_iter((0..KEYS).map(key).filter(differs));
        // Every fourth undo follows a partial rewind.
        while !self.run(&line, &goal).await? && round % 4 != 2 {
            line = format!("--resume {round}");
        }
        // The faulty client deletes a key again after the rewind has ended.
        let data = self.fixture.data().await?;
        let victim = self.planned.iter().find(|it| data.contains_key(*it));
        if let Some(victim) = victim.cloned().filter(|_| round % 4 != 2) {
            self.fixture.set(&victim, None).await?;
            self.foreign.insert(victim, None);
            while !self.run(&format!("--resume {round}"), &goal).await? {}
        }
        while !self.run(&format!("--undo {round}"), &preview).await? {}
        Ok(())
    }

    async fn shuffle_data(&mut self) -> Result<Data> {
        for number in 0..KEYS {
            let value = ["", "a", "b"].get(self.rng.usize(..5)).copied();
            self.fixture.set(&key(number), value).await?;
        }
        self.fixture.data().await
    }

    /// Returns false after a kill. Otherwise the cluster must have `goal`, except for the foreign writes.
    async fn run(&mut self, line: &str, goal: &Data) -> Result<bool> {
        let mut process = self
            .fixture
            .spawn(&self.relay.url, &format!("{line} --yes"))?;
        while let Some(mut write) = self.relay.next(&mut process).await? {
            let (held, is_lost) = (write.key.clone(), self.rng.u8(..6) == 0);
            if is_lost {
                self.unanswered.insert(held.clone());
            }
            let other = key(self.rng.usize(..KEYS));
            if let Some(key) = [&held, &other].get(self.rng.usize(..6)) {
                self.interfere(key, goal, !self.unanswered.contains(*key))
                    .await?;
            }
            let is_executed = !is_lost || self.rng.bool();
            if is_executed && !self.foreign.contains_key(&held) {
                self.written.insert(held.clone());
            }
            if !is_lost {
                write.pass().await?;
                continue;
            }
            println!("{line}: no response for {held}; executed: {is_executed}");
            if is_executed {
                write.lose_response(&mut self.fixture).await?;
            }
            if self.rng.bool() {
                process.kill()?;
                self.kills += 1;
                if self.rng.bool() {
                    let has_succeeded = is_executed && !self.foreign.contains_key(&held);
                    self.interfere(&held, goal, has_succeeded).await?;
                }
                return Ok(false);
            }
        }
        let (mut expected, output) = (goal.clone(), process.output());
        for (key, value) in self.foreign.clone() {
            match value {
                Some(value) => expected.insert(key, value),
                None => expected.remove(&key),
            };
        }
        assert_eq!(self.fixture.data().await?, expected, "{line}: {output}");
        let conflicts = Vec::from_iter(output.lines().filter_map(|it| it.strip_prefix("conflict")));
        ensure!(
            conflicts
                .iter()
                .all(|it| self.foreign.contains_key(it.trim())),
            output
        );
        let is_missing = |key: &str| goal.contains_key(key) && !expected.contains_key(key);
        let missing = Vec::from_iter(output.lines().filter_map(|it| it.strip_prefix("missing")));
        ensure!(missing.iter().all(|it| is_missing(it.trim())), output);
        let differs = |key: &str| expected.get(key) != goal.get(key);
        let is_different = |key: &str| differs(key) && !is_missing(key);
        let different = conflicts
            .iter()
            .filter(|it| is_different(it.trim()))
            .count();
        if !line.starts_with("--undo") {
            ensure!(
                conflicts.iter().all(|it| !self.written.contains(it.trim())),
                output
            );
            let planned = || self.planned.iter().map(String::as_str);
            let absent = planned().filter(|&it| is_missing(it)).count();
            let since = match planned().filter(|&it| is_different(it)).count() - different {
                0 => String::new(),
                changed => format!(" ({changed} changed since)"),
            };
            let rest = match absent + different {
                0 => String::new(),
                _ => format!(": {absent} missing, {different} different"),
            };
            let all = self.planned.len();
            let reached = all - absent - different;
            let last = format!("Rewound {reached} of {all} keys{since}{rest}.\n");
            assert!(
                output.ends_with(&last) && missing.len() == absent,
                "{last}{output}"
            );
        }
        ensure!(
            process.ended(TIMEOUT).await?.success() == (different == 0 && missing.is_empty()),
            output
        );
        Ok(true)
    }

    /// Writes a new value, or the one that the command wants, or creates and deletes the key.
    async fn interfere(&mut self, key: &str, goal: &Data, may_imitate: bool) -> Result<()> {
        let value = match self.rng.u8(..3) {
            0 if may_imitate => goal.get(key).cloned(),
            1 if may_imitate => None,
            _ => Some(self.rng.u32(..).to_string()),
        };
        println!("another client sets {key} to {value:?}");
        if value.is_none() {
            let client = &mut self.fixture.client;
            let lease = client.lease_grant(600, None).await?.id();
            client
                .put(
                    key,
                    "short-lived",
                    Some(PutOptions::new().with_lease(lease)),
                )
                .await?;
            // A revocation deletes the key as an expiry does.
            if self.rng.bool() {
                client.lease_revoke(lease).await?;
            }
        }
        self.fixture.set(key, value.as_deref()).await?;
        self.foreign.insert(key.to_owned(), value);
        Ok(())
    }
}

/// Returns the deleted data, and the arguments that bring it back with the plan `p`.
async fn lose_keys(fixture: &mut Fixture) -> Result<(Data, String)> {
    for number in 0..5 {
        fixture.set(&key(number), Some("old")).await?;
    }
    Ok((
        fixture.data().await?,
        fixture.delete_all().await? + " --plan p --yes",
    ))
}

#[tokio::test]
async fn a_plan_that_was_undone_before_it_was_applied_can_be_applied() -> Outcome {
    let mut fixture = Fixture::start(Program::Raftery, 1, &[]).await?;
    let (past, line) = lose_keys(&mut fixture).await?;
    fixture
        .expect(&format!("{line} --dry-run"), 0, "--resume")
        .await?;
    fixture
        .expect("--undo p -y", 0, "0 to create, 0 to update, 0 to delete")
        .await?;
    fixture.expect("--resume p -y", 0, "5 of 5 keys").await?;
    assert_eq!(fixture.data().await?, past);
    Ok(())
}

#[tokio::test]
async fn resume_and_undo_need_no_history() -> Outcome {
    for program in PROGRAMS {
        let mut fixture = Fixture::start(program, 1, &[]).await?;
        let mut relay = Relay::to(&fixture.cluster.client_urls()[0]).await?;
        let (past, line) = lose_keys(&mut fixture).await?;
        fixture
            .expect(&format!("{line} --dry-run"), 0, "--resume")
            .await?;
        fixture.set(&key(4), Some("old")).await?;
        fixture.compact().await?;
        let foreign = Data::from([(key(4), "old".to_owned())]);
        for (line, expected) in [("--resume p -y", past), ("--undo p -y", foreign)] {
            let mut process = fixture.spawn(&relay.url, line)?;
            let mut write = relay.hold(&mut process, &key(2)).await?;
            fixture
                .expect(line, 1, "another process is using it")
                .await?;
            write.lose_response(&mut fixture).await?;
            process.kill()?;
            fixture.compact().await?;
            fixture.expect(line, 0, "compacted").await?;
            assert_eq!(fixture.data().await?, expected);
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_rewind_continues_after_a_failover() -> Outcome {
    let mut fixture = Fixture::start(Program::Raftery, 3, &[]).await?;
    let (past, line) = lose_keys(&mut fixture).await?;
    let (leader, _) = fixture.cluster.leader(TIMEOUT).await?;
    let (urls, survivor) = (fixture.cluster.client_urls(), (leader + 1) % 3);
    fixture.client = fixture.cluster.nodes[survivor].client().await?;
    let mut relay = Relay::to(&urls[leader]).await?;
    let mut process = fixture.spawn(&format!("{},{}", relay.url, urls[survivor]), &line)?;
    let mut write = relay.hold(&mut process, &key(2)).await?;
    write.lose_response(&mut fixture).await?;
    fixture.cluster.nodes[leader].kill()?;
    drop(write);
    assert!(
        process.ended(TIMEOUT).await?.success(),
        "{}",
        process.output()
    );
    assert_eq!(fixture.data().await?, past);
    fixture
        .expect("--undo p --yes", 0, "Reverted 5 of 5 keys")
        .await?;
    assert_eq!(fixture.data().await?, Data::new());
    Ok(())
}

#[tokio::test]
async fn a_tenant_needs_write_permissions_and_renews_its_token() -> Outcome {
    for program in PROGRAMS {
        let mut fixture = Fixture::start(program, 1, &[("bcrypt-cost", "4")]).await?;
        let (past, line) = lose_keys(&mut fixture).await?;
        let etcdctl = fixture.cluster.etcdctl();
        let run = async |line: &str| etcdctl.run(&Vec::from_iter(line.split(' '))).await;
        for line in [
            "user add root:r",
            "user add app:secret",
            "role add app",
            "user grant-role app app",
            "role grant-permission app read /app/ --prefix",
            "role grant-permission app write /app/k00 /app/k03",
            "auth enable",
        ] {
            run(line).await?;
        }
        let wide = "--prefix / --revision 3 --dry-run --user app:secret";
        fixture.expect(wide, 1, "permission denied").await?;
        let line = format!("{line} --user app:secret");
        let output = fixture
            .expect(&line, 1, "/app/k03: etcdserver: permission denied")
            .await?;
        assert!(
            output.contains("--user app") && !output.contains("app:secret"),
            "{output}"
        );
        assert_eq!(run("--user=root:r get /app/ --prefix").await?.trim(), "");

        run("--user=root:r role grant-permission app write /app/k --prefix").await?;
        let mut relay = Relay::to(&fixture.cluster.client_urls()[0]).await?;
        let mut process = fixture.spawn(&relay.url, "--resume p --yes --user app:secret")?;
        let mut held = Some(relay.hold(&mut process, &key(2)).await?);
        // Setting the password invalidates the token.
        let passwd = [
            "--user=root:r",
            "user",
            "passwd",
            "app",
            "--interactive=false",
        ];
        etcdctl.run_with_input(&passwd, "secret\n").await?;
        let mut keys = Vec::new();
        while let Some(write) = held {
            keys.push(write.key.clone());
            write.pass().await?;
            held = relay.next(&mut process).await?;
        }
        assert!(
            process.ended(TIMEOUT).await?.success(),
            "{}",
            process.output()
        );
        assert_eq!(keys, [2, 2, 3, 4].map(key));
        run("--user=root:r auth disable").await?;
        assert_eq!(fixture.data().await?, past);
    }
    Ok(())
}
