//! The client matrix: real clients with default settings run through everything that Raftery does on its own
//! initiative. Each test runs the same clients through the same event on etcd, as the control.
//!
//! [`stage`] has a cluster and causes the events. [`clients`] runs the applications, and [`record`] judges what they
//! see. [`tools`] and [`migration`] run Raftery's own tools meanwhile.

mod clients;
mod migration;
mod record;
mod stage;
mod tokens;
mod tools;

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::outcome::Outcome;

use self::clients::Clients;
use self::migration::Migration;
use self::record::{Report, Tolerance};
use self::stage::{Event, Stage, System};
use self::tools::{Backup, Tools};

/// Only ends a test that hangs.
const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_tools_survive_shedding() -> Outcome {
    Ok(compare(Event::Shedding).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_tools_survive_leader_transfers() -> Outcome {
    Ok(compare(Event::LeaderTransfer).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_tools_survive_compaction_at_the_quota() -> Outcome {
    Ok(compare(Event::QuotaCompaction).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_tools_survive_certificate_reloads() -> Outcome {
    Ok(compare(Event::CertificateReload).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_tools_survive_a_rolling_restart() -> Outcome {
    Ok(compare(Event::RollingRestart).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_with_expired_tokens_survive_shedding() -> Outcome {
    let run = async |system| {
        let (mut stage, mut clients) = tokens::start(system).await?;
        let result = play(&mut stage, &mut clients, None, async { Ok(()) }).await;
        report(&stage, &mut clients, result)
    };
    let (raftery, etcd) = tokio::join!(run(System::Raftery), run(System::Etcd));
    Ok(raftery?.judge(&etcd?)?)
}

async fn compare(event: Event) -> Result<()> {
    let (raftery, etcd) = tokio::join!(on_raftery(event), on_etcd(event));
    raftery?.judge(&etcd?)
}

async fn on_raftery(event: Event) -> Result<Report> {
    let mut stage = Stage::start(System::Raftery, event).await?;
    let mut clients = Clients::start_all(&stage).await?;
    let (backup, mut tools) = (Backup::start(&stage).await?, Tools::new(&mut stage)?);
    let result = play(&mut stage, &mut clients, Some(&backup), tools.run()).await;
    let mut report = report(&stage, &mut clients, result)?;
    report.add_errors("tools", tools.errors(), &Tolerance::of(&stage));
    backup.verify().await?;
    Ok(report)
}

/// etcd is also the source of a migration, whose target goes through the same event.
async fn on_etcd(event: Event) -> Result<Report> {
    let (mut stage, mut target) = tokio::try_join!(
        Stage::start(System::Etcd, event),
        Stage::start(System::MigrationTarget, event)
    )?;
    let mut clients = Clients::start_all(&stage).await?;
    let migration = Migration::start(&stage, &target).await?;
    let result = play(&mut stage, &mut clients, None, target.go_through_event()).await;
    let report = report(&stage, &mut clients, result)?;
    drop(clients);
    migration.finish(stage, target).await?;
    Ok(report)
}

/// Causes the event once while the quiet key is the last write. Then repeats it while the applications write, at
/// least until `meanwhile` is complete.
async fn play(
    stage: &mut Stage,
    clients: &mut Clients,
    backup: Option<&Backup>,
    meanwhile: impl Future<Output = Result<()>>,
) -> Result<()> {
    let catch_up = async |stage: &Stage, clients: &mut Clients, key| {
        let revision = clients.catch_up(stage, key).await?;
        if let Some(backup) = backup {
            backup.wait_for(revision).await?;
        }
        anyhow::Ok(revision)
    };
    clients.wait_for_renewals().await?;
    loop {
        let seen = catch_up(stage, clients, "quiet").await?;
        if stage.advance(seen).await? {
            break;
        }
    }

    clients.start_writing()?;
    let is_complete = Cell::new(false);
    let meanwhile = async {
        meanwhile.await?;
        is_complete.set(true);
        Ok(())
    };
    let repeat = async {
        while !(stage.has_had_enough() && is_complete.get()) {
            let seen = catch_up(stage, clients, "busy").await?;
            stage.advance(seen).await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(meanwhile, repeat)?;

    stage.heal().await?;
    clients.wait_for_renewals().await?;
    for key in ["quiet", "busy"] {
        catch_up(stage, clients, key).await?;
    }
    Ok(())
}

/// Prints the report even after an error, because it also explains a scenario that did not complete.
fn report(stage: &Stage, clients: &mut Clients, result: Result<()>) -> Result<Report> {
    let report = clients.report(&Tolerance::of(stage))?;
    let title = format!("{:?} on {:?}", stage.event, stage.system);
    println!("{title}:\n{report}");
    result.context(title)?;
    for node in &stage.cluster.nodes {
        ensure!(!node.log().contains("panicked"), "{}", node.log());
    }
    Ok(report)
}
