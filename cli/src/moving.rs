//! `raftery move`.

use std::io::{self, IsTerminal};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_backup::Workplace;
use raftery_backup::moving::{self, Findings, Moved, Plan};
use raftery_client::{Advice, Endpoint, Endpoints, Purpose, TlsFiles, User};
use serde_json::json;
use tokio::sync::oneshot;

use crate::args::MoveArgs;
use crate::output::{print, printable};
use crate::past::option;
use crate::progress::Progress;
use crate::target::{Addresses, Target};
use crate::{login, signals};

const UNFINISHED: &str = "etcd may still be fenced. Continue with the same command, or roll back the migration with --abort";
const TARGET_ADVICE: Advice = Advice {
    unreachable: "check that --to has the client URLs of running members",
    with_tls: "check --to-cacert, --to-cert and --to-key, which default to the files for etcd, and that the port has TLS",
    without_tls: "check that this is a client port. A port with TLS needs https://, --to-cacert, --to-cert and --to-key",
};

/// Returns false if `--check` has found an obstacle.
pub(crate) async fn run(args: &MoveArgs) -> Result<bool> {
    ensure!(
        !args.confirm || args.check || io::stdin().is_terminal(),
        "--confirm needs a terminal to ask for confirmation; nothing was changed"
    );
    let (plan, format) = (plan(args)?, args.json.output());
    if args.check {
        let findings =
            at_work(args, async |place, _| Ok(moving::check(&plan, place).await)).await?;
        let printed = print(format, &findings, describe_findings);
        return if findings.obstacles.is_empty() {
            printed.map(|()| true)
        } else {
            Ok(false)
        };
    }
    if args.abort {
        at_work(args, async |place, _| moving::abort(&plan, place).await).await?;
        let text = |_: &_| "The migration is rolled back, and etcd accepts writes.".to_owned();
        return print(format, &json!({ "aborted": true }), text).map(|()| true);
    }
    let moved = at_work(args, async |place, progress| {
        if args.finish {
            return moving::finish(&plan, place).await;
        }
        let confirmation = args.confirm.then(|| confirmation(progress));
        let confirm = async {
            match confirmation {
                Some(confirmation) => confirmation.await,
                None => Ok(()),
            }
        };
        signals::stopping(UNFINISHED, async |stop| {
            moving::run(&plan, place, confirm, stop).await
        })
        .await
    });
    let moved = moved.await.map_err(|error| {
        let complete = format!("`{} --", command(args, plan.source.user.as_ref()));
        anyhow!(error.to_string().replace("`raftery move --", &complete))
    })?;
    print(format, &moved, describe_moved).map(|()| true)
}

/// Returns the command for the same two clusters.
fn command(args: &MoveArgs, user: Option<&User>) -> String {
    let mut line = "raftery move".to_owned();
    line.extend((!args.from.is_empty()).then(|| option("from", &args.from.join(","))));
    line += &option("to", &args.to.join(","));
    let files = [
        ("from-cacert", &args.from_cacert),
        ("from-cert", &args.from_cert),
        ("from-key", &args.from_key),
        ("to-cacert", &args.to_cacert),
        ("to-cert", &args.to_cert),
        ("to-key", &args.to_key),
    ];
    for (name, path) in files {
        line.extend(path.as_ref().map(|it| option(name, &it.to_string_lossy())));
    }
    line.extend(login::name_to_type(user).map(|it| option("user", &it)));
    line
}

async fn at_work<T>(
    args: &MoveArgs,
    work: impl AsyncFnOnce(&Workplace, &Progress) -> Result<T>,
) -> Result<T> {
    let result = Progress::during(async |progress| {
        work(&progress.workplace(args.scratch_dir.as_deref())?, progress).await
    });
    // As text, even a closed pipe is a failure.
    result.await.map_err(|error| anyhow!("{error:#}"))
}

fn plan(args: &MoveArgs) -> Result<Plan> {
    let from = TlsFiles {
        cacert: args.from_cacert.clone(),
        cert: args.from_cert.clone(),
        key: args.from_key.clone(),
        skips_verification: false,
    };
    let to = TlsFiles {
        cacert: args.to_cacert.clone().or(from.cacert.clone()),
        cert: args.to_cert.clone().or(from.cert.clone()),
        key: args.to_key.clone().or(from.key.clone()),
        skips_verification: false,
    };
    let source = match args.from[..] {
        [] => Vec::new(),
        _ => endpoints(&args.from, &from).context("cannot use --from")?,
    };
    let target = endpoints(&args.to, &to).context("cannot use --to")?;
    if let Some(shared) = target
        .iter()
        .find(|to| source.iter().any(|from| from.url == to.url))
    {
        bail!(
            "{} is in both --from and --to; name the members themselves, not the address of the clients",
            shared.name()
        );
    }
    let members = Addresses::Endpoints(target.clone(), TARGET_ADVICE);
    Ok(Plan {
        source: Endpoints {
            all: source,
            user: login::user(&args.login)?,
        },
        source_tls: from,
        target_urls: if args.skip_certificate_check {
            Vec::new()
        } else {
            target
        },
        target: Rc::new(Target::new(members, Purpose::Snapshot, None)),
        switch: args.switch.clone(),
    })
}

fn endpoints(urls: &[String], files: &TlsFiles) -> Result<Vec<Endpoint>> {
    let all = Endpoint::parse_list(&urls.join(","), files)?;
    ensure!(!all.is_empty(), "it names no URL");
    Ok(all)
}

/// Reads the terminal from now on, so that an Enter during the copy is no answer. Asks at the first poll.
fn confirmation(progress: &Progress) -> impl Future<Output = Result<()>> {
    let (has_asked, (sender, answer)) = (Arc::new(AtomicBool::new(false)), oneshot::channel());
    let is_answer = Arc::clone(&has_asked);
    // The runtime would wait for one of its own threads before the process exits.
    std::thread::spawn(move || {
        let mut lines = io::stdin().lines().map_while(Result::ok);
        // Ignore a move that has ended.
        let _ = sender.send(lines.find(|_| is_answer.load(Ordering::Relaxed)));
    });
    async move {
        has_asked.store(true, Ordering::Relaxed);
        progress.note("Press Enter to fence etcd and run the switch command, or Ctrl-C to stop.");
        let answer = answer.await?.map(|line| line.trim().to_lowercase());
        ensure!(
            matches!(answer.as_deref(), Some("" | "y" | "yes")),
            "the migration was not confirmed, and etcd serves as before; the same command resumes it"
        );
        Ok(())
    }
}

fn describe_findings(findings: &Findings) -> String {
    let groups = [
        ("", &findings.facts),
        ("Warning: ", &findings.warnings),
        ("Obstacle: ", &findings.obstacles),
    ];
    let lines = groups.iter().flat_map(|(label, lines)| {
        lines
            .iter()
            .map(move |line| format!("{label}{}\n", printable(line)))
    });
    let verdict = match findings.obstacles.is_empty() {
        true => "Found no obstacle to the migration. Nothing was changed.",
        false => "The migration can't begin until these problems are fixed. Nothing was changed.",
    };
    String::from_iter(lines) + verdict
}

fn describe_moved(moved: &Moved) -> String {
    let mut text = match moved.revision {
        0 => "Raftery serves clients already.".to_owned(),
        revision => format!("Migrated: Raftery serves clients from revision {revision} on."),
    };
    if let Some((pause, switch)) = moved.pause_ms.zip(moved.switch_ms) {
        text += &format!(
            " Writes paused for {pause} ms, of which the switch command took {switch} ms."
        );
    }
    text + " Never start this etcd again where clients can reach it."
}
