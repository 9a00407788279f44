//! `raftery status`: shows the diagnosis once or repeatedly, and decides the exit code.

use std::io::{self, IsTerminal, Write};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::builder::styling::{AnsiColor, Style};
use jiff::Timestamp;
use raftery_console::{Cluster, Monitor, Unreachable};
use raftery_diagnosis::{Level, trial_end};
use raftery_status::{ClusterVersionStatus, TrialStatus};
use tokio::time::sleep;

use crate::args::{ClusterCommand, Failure, KubeArgs, Output, StatusArgs};
use crate::cluster::screen::Screen;
use crate::cluster::{Shown, findings};
use crate::progress::Progress;
use crate::subject::Subject;
use crate::{cluster, console, login, output};

const WATCH_PERIOD: Duration = Duration::from_secs(2);
/// Each round opens a port-forward to each pod.
const KUBERNETES_WATCH_PERIOD: Duration = Duration::from_secs(5);
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

/// Returns false if `--exit-code` applies.
pub(crate) async fn run(
    command: &ClusterCommand,
    subject: &Subject<'_>,
    format: Output,
    options: &StatusArgs,
) -> Result<bool> {
    let direct = subject.direct;
    let shown = match subject.endpoints().await? {
        Some(node) => {
            let user = login::user(&direct.login)?;
            let cluster = console::at_endpoints(&node, user, options.backup_status.as_deref())?;
            if options.watch {
                return watch_endpoints(&cluster, format).await;
            }
            let monitor = Progress::waiting("Querying the members", Monitor::start(cluster));
            show(&monitor.await?, format)?
        }
        None => {
            ensure!(
                options.backup_status.is_none(),
                "--backup-status needs --endpoint; a RaftCluster reports its own backup"
            );
            let user = login::user_unless_inherited(&direct.login)?;
            let look = async || cluster::status(command, direct, user.clone()).await;
            let mut shown = Ok(look().await.map_err(|it| subject.advise(it))?);
            if options.watch {
                loop {
                    print_frame(shown, format)?;
                    sleep(KUBERNETES_WATCH_PERIOD).await;
                    shown = look().await;
                }
            }
            shown?
        }
    };
    writeln!(io::stdout(), "{}", render(&shown, format))?;
    Ok(options.exit_code.is_none() || shown.failure < options.exit_code)
}

/// Waits for a cluster that is down, and keeps following the other members when the named one fails.
async fn watch_endpoints(cluster: &Rc<dyn Cluster>, format: Output) -> Result<bool> {
    let monitor = loop {
        match Monitor::start(Rc::clone(cluster)).await {
            Ok(monitor) => break monitor,
            Err(error) if error.is::<Unreachable>() => print_frame(Err(error), format)?,
            Err(error) => return Err(error),
        }
        sleep(WATCH_PERIOD).await;
    };
    let print = async {
        loop {
            print_frame(show(&monitor, format), format)?;
            sleep(WATCH_PERIOD).await;
        }
    };
    tokio::select! {
        never = monitor.run() => match never {},
        failed = print => failed,
    }
}

fn show(monitor: &Monitor, format: Output) -> Result<Shown> {
    let overview = monitor.overview();
    let version = monitor
        .sightings()
        .versions()
        .cloned()
        .map(|it| ClusterVersionStatus {
            current: it.cluster_version.into(),
            oldest_release: it.oldest_release,
            trial: it.trial.map(|trial| TrialStatus {
                next: trial.next_version.into(),
                ends_at: trial_end(&trial, Timestamp::now()).map(Into::into),
            }),
        });
    let mut document = findings::document(&overview);
    document["clusterVersion"] = version
        .as_ref()
        .map(cluster::document::cluster_version)
        .into();
    let text = output::format(format, &document, |_| {
        let mut screen = Screen::new(&KubeArgs::default());
        findings::summary(&overview, str::to_owned, &mut screen);
        if let Some(version) = &version {
            screen.paragraph("Version: ", &version.to_string());
        }
        findings::details(&overview, str::to_owned, &mut screen);
        findings::lost_keys(&overview, &mut screen);
        screen.text()
    })?;
    let failure = match overview.writes.level {
        Level::Good => overview.has_problem().then_some(Failure::Problem),
        Level::Plain | Level::Warning | Level::Bad => Some(Failure::Unwritable),
    };
    Ok(Shown { text, failure })
}

/// A table replaces the previous one on a terminal. JSON and YAML form a stream of documents.
fn print_frame(shown: Result<Shown>, format: Output) -> Result<()> {
    let mut out = io::stdout().lock();
    let text = shown.map(|it| render(&it, format));
    let text =
        text.map_err(|error| format!("Error: {}", output::printable_lines(&format!("{error:#}"))));
    match (format, text) {
        (Output::Table, Ok(text) | Err(text)) => {
            let clear = if out.is_terminal() { CLEAR_SCREEN } else { "" };
            writeln!(out, "{clear}Time:    {:.0}\n{text}\n", Timestamp::now())?;
        }
        (Output::Json, Ok(text)) => writeln!(out, "{text}")?,
        (Output::Yaml, Ok(text)) => writeln!(out, "---\n{text}")?,
        (Output::Json | Output::Yaml, Err(text)) => writeln!(io::stderr(), "{text}")?,
    }
    Ok(())
}

fn render(shown: &Shown, format: Output) -> String {
    match format == Output::Table && output::has_colours() {
        true => paint(shown),
        false => shown.text.trim_end().to_owned(),
    }
}

/// The first line has the colour of the whole status. Headings and the labels that need attention stand out.
fn paint(shown: &Shown) -> String {
    let [green, yellow, red] =
        [AnsiColor::Green, AnsiColor::Yellow, AnsiColor::Red].map(AnsiColor::on_default);
    let paint_line = |(number, line): (usize, &str)| {
        let label = line.split(' ').next().unwrap_or_default();
        let (part, style) = match (label, shown.failure) {
            (_, None) if number == 0 => (line, green),
            (_, Some(Failure::Problem)) if number == 0 => (line, yellow),
            (_, Some(Failure::Unwritable)) if number == 0 => (line, red),
            ("Problem:" | "Alarm:" | "Stale:" | "Missing:", _) => (label, red),
            ("Writes:", Some(Failure::Unwritable)) => (label, red),
            ("Next:", _) => (label, Style::new().bold()),
            ("MEMBER" | "POD" | "SURVIVOR", _) => (line, Style::new().bold()),
            _ => ("", Style::new()),
        };
        format!("{style}{part}{style:#}{}", &line[part.len()..])
    };
    Vec::from_iter(shown.text.trim_end().lines().enumerate().map(paint_line)).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_show_the_state_and_the_problems() {
        for (failure, code) in [
            (None, 32),
            (Some(Failure::Problem), 33),
            (Some(Failure::Unwritable), 31),
        ] {
            let text = "Cluster: a\n\nProblem: b\nNote:    Problem: c\n".to_owned();
            assert_eq!(
                paint(&Shown { text, failure }),
                format!(
                    "\x1b[{code}mCluster: a\x1b[0m\n\n\x1b[31mProblem:\x1b[0m b\nNote:    Problem: c"
                )
            );
        }
    }
}
