//! Reads the remedies in a message, and executes them as printed. `raftery_config::Remedy` writes them.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use raftery_e2e::wait;

use super::site::Site;

/// A command is repeated for so long, because a cluster refuses some changes just after an election.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Debug)]
pub(super) struct Remedy {
    /// The words before the steps, which say what they achieve and what they cost.
    pub(super) goal: String,
    steps: Vec<Step>,
}

impl PartialEq for Remedy {
    fn eq(&self, other: &Self) -> bool {
        self.steps == other.steps
    }
}

#[derive(Clone, PartialEq, Debug)]
enum Step {
    Run(String),
    Stop(Vec<String>),
    Start {
        names: Vec<String>,
        needs_empty_directory: bool,
        flags: String,
    },
}

impl Remedy {
    pub(super) fn parse_all(message: &str) -> Result<Vec<Self>> {
        let (mut remedies, mut rest) = (Vec::new(), message);
        while let Some((before, first)) = rest.split_once(": (1) ") {
            let goal = before.rsplit(". ").next().unwrap_or_default().to_owned();
            let (mut steps, mut next) = (Vec::new(), Some(first));
            while let Some(text) = next {
                let end = end_of_step(text)
                    .with_context(|| format!("a step has no end in: {message}"))?;
                steps.push(Step::parse(&text[..end])?);
                rest = &text[end..];
                next = rest.strip_prefix(format!("; ({}) ", steps.len() + 1).as_str());
            }
            remedies.push(Self { goal, steps });
        }
        Ok(remedies)
    }

    /// Returns the remedy that consists of one command, and announces no loss.
    pub(super) fn running(command: &str) -> Self {
        let (goal, steps) = (String::new(), vec![Step::Run(command.to_owned())]);
        Self { goal, steps }
    }

    pub(super) fn runs(&self, words: &str) -> bool {
        (self.steps.iter()).any(|step| matches!(step, Step::Run(line) if line.contains(words)))
    }

    pub(super) fn needs_quorum(&self) -> bool {
        ["member add", "member remove", "member update"]
            .into_iter()
            .any(|words| self.runs(words))
    }

    pub(super) fn forces(&self) -> bool {
        (self.steps.iter()).any(|step| matches!(step, Step::Start { flags, .. } if flags.contains("--force-new-cluster")))
    }

    pub(super) fn only_starts(&self) -> bool {
        let is_start = |step: &Step| {
            matches!(
                step,
                Step::Start {
                    needs_empty_directory: false,
                    ..
                }
            )
        };
        self.steps.iter().all(is_start) && !self.forces()
    }

    /// Returns the indexes of the hosts that it starts.
    pub(super) fn started_hosts(&self, site: &Site) -> Vec<usize> {
        let mut hosts = Vec::new();
        for step in &self.steps {
            if let Step::Start { names, .. } = step {
                hosts.extend(names.iter().filter_map(|name| site.find(name).ok()));
            }
        }
        hosts
    }

    /// Returns the indexes of the hosts whose history it abandons, after it has said so and saved a snapshot.
    pub(super) fn abandoned_hosts(&self, site: &Site) -> Vec<usize> {
        let is_abandoned = |name: &String| {
            let stops = |step: &Step| matches!(step, Step::Stop(names) if names.contains(name));
            self.goal
                .contains(&format!("loses the writes that only {name} has"))
                || (self.goal.contains("continue with the history of")
                    && self.steps.iter().any(stops))
        };
        let hosts = (0..site.hosts.len()).filter(|at| is_abandoned(&site.hosts[*at].node.name));
        Vec::from_iter(hosts.filter(|_| self.runs("snapshot save")))
    }

    pub(super) async fn execute(&self, site: &mut Site, endpoints: &[String]) -> Result<()> {
        for step in &self.steps {
            site.note(&format!("  {step:?}"));
            step.execute(site, endpoints).await?;
        }
        Ok(())
    }
}

impl Step {
    fn parse(text: &str) -> Result<Self> {
        let list = |names: &str| Vec::from_iter(names.split(", ").map(str::to_owned));
        match text.split_once(' ') {
            Some(("run", command)) => Ok(Self::Run(command.trim_matches('`').to_owned())),
            Some(("stop", names)) => Ok(Self::Stop(list(names))),
            Some(("start", rest)) => {
                let (names, flags) = rest.split_once(" with ").unwrap_or((rest, ""));
                let emptied = names.strip_suffix(" on an empty data directory");
                Ok(Self::Start {
                    names: list(emptied.unwrap_or(names)),
                    needs_empty_directory: emptied.is_some(),
                    flags: flags.trim_matches('`').to_owned(),
                })
            }
            _ => bail!("cannot understand the step {text:?}"),
        }
    }

    async fn execute(&self, site: &mut Site, endpoints: &[String]) -> Result<()> {
        match self {
            Self::Run(line) => {
                let run = async || site.shell(line, endpoints).await;
                wait::until("the printed command succeeds", COMMAND_TIMEOUT, run).await?;
            }
            Self::Stop(names) => {
                for name in names {
                    let at = site.find(name)?;
                    site.hosts[at].stop().await?;
                }
            }
            Self::Start {
                names,
                needs_empty_directory,
                flags,
            } => {
                let words = match flags.is_empty() {
                    true => String::new(),
                    false => {
                        site.shell(&format!("printf '%s\\n' {flags}"), endpoints)
                            .await?
                    }
                };
                let flags = parse_flags(&words)?;
                for name in names {
                    let (at, number) = (site.find(name)?, site.journal.len());
                    let host = &mut site.hosts[at];
                    if !flags.is_empty() {
                        host.stop().await?;
                    }
                    let data = &host.node.data;
                    if *needs_empty_directory && data.exists() {
                        std::fs::rename(data, data.with_extension(format!("unused-{number}")))?;
                    }
                    host.start(&flags)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the position of the semicolon or the full stop after a step.
fn end_of_step(text: &str) -> Option<usize> {
    let mut is_in_command = false;
    for (at, c) in text.char_indices() {
        is_in_command ^= c == '`';
        if !is_in_command
            && matches!(c, ';' | '.')
            && !text[at + 1..].starts_with(char::is_alphanumeric)
        {
            return Some(at);
        }
    }
    None
}

/// Reads `--flag=value`, `--flag value` and `--flag` from one word in each line.
fn parse_flags(lines: &str) -> Result<Vec<(&str, &str)>> {
    let (mut flags, mut words) = (Vec::new(), lines.lines().peekable());
    while let Some(word) = words.next() {
        let flag = (word.strip_prefix("--")).with_context(|| format!("{word:?} is no flag"))?;
        flags.push(match flag.split_once('=') {
            Some(pair) => pair,
            None => (
                flag,
                words.next_if(|it| !it.starts_with("--")).unwrap_or("true"),
            ),
        });
    }
    Ok(flags)
}
