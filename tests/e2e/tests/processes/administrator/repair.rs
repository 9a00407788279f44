//! Follows what `raftery status`, the exit messages and the logs advise, until the cluster is whole.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use serde_json::Value;
use tokio::time::sleep;

use super::judge;
use super::remedy::Remedy;
use super::site::{Look, Site, State, TIMEOUT};

/// Each of eleven hosts may need a start and a remedy, and the cluster a few more.
const ROUNDS_MAX: usize = 28;
/// A fault must last so long before the administrator does more than starting members and following exit messages.
const PATIENCE: Duration = Duration::from_secs(10);
/// A process that is no member gets so long to exit with a remedy.
const EXIT_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq, Debug)]
enum Source {
    Status,
    Exit,
    /// The log of a process that doesn't respond to `status`.
    Log,
}

struct Message {
    source: Source,
    text: String,
    remedies: Vec<Remedy>,
}

enum Next {
    /// The cluster of this leader is whole.
    Finish(usize),
    /// Several clusters serve, and `status` warns of it. Only a person can choose among them.
    AcceptSplit,
    StartHosts(Vec<usize>),
    Follow(String, Remedy),
}

/// Returns the number of remedies that it has executed.
pub(super) async fn run(site: &mut Site) -> Result<usize> {
    judge::give_up_destroyed_writes(site);
    let mut executed = Vec::new();
    for _ in 0..ROUNDS_MAX {
        // As a service manager would. Their exit messages are then up to date.
        for host in &mut site.hosts {
            if host.state()? == State::Exited {
                host.start(&[])?;
            }
        }
        let (look, next) = wait_for_advice(site, &executed).await?;
        match next {
            Next::Finish(leader) => {
                judge::check_writes(site, leader, &executed).await?;
                return Ok(executed.len());
            }
            Next::AcceptSplit => return Ok(executed.len()),
            Next::StartHosts(hosts) => {
                for at in hosts {
                    site.note(&format!("starting m{}, which should be a member", at + 1));
                    site.hosts[at].start(&[])?;
                }
            }
            Next::Follow(text, remedy) => {
                site.note(&format!("following: {text}"));
                follow(site, &look, &text, &remedy).await?;
                executed.push(remedy);
            }
        }
    }
    bail!("no progress in {ROUNDS_MAX} rounds")
}

async fn follow(site: &mut Site, look: &Look, text: &str, remedy: &Remedy) -> Result<()> {
    if let Some(&(leader, _)) = look.leaders().first()
        && text.contains("only copy")
        && remedy.runs("snapshot save")
    {
        for at in remedy.started_hosts(site) {
            judge::give_up_saved_writes(site, at, leader).await?;
        }
    }
    for at in remedy.abandoned_hosts(site) {
        judge::give_up_host(site, at, remedy.forces());
    }
    let serving = look.responses().filter(|(_, view)| view.has_quorum);
    let mut endpoints = Vec::from_iter(serving.map(|(at, _)| site.hosts[at].node.client_url()));
    if endpoints.is_empty() {
        endpoints.extend(site.hosts.iter().map(|host| host.node.client_url()));
    }
    remedy.execute(site, &endpoints).await
}

async fn wait_for_advice(site: &mut Site, executed: &[Remedy]) -> Result<(Look, Next)> {
    let began = Instant::now();
    loop {
        let (look, waited) = (site.look().await?, began.elapsed());
        if waited > PATIENCE {
            judge::check_one_leader(&look)?;
        }
        let messages = read_messages(site, &look).await?;
        let next = conclude(site, &look, &messages, waited);
        if let Some(next) = next.or_else(|| choose(site, &look, &messages, executed, waited)) {
            return Ok((look, next));
        }
        if waited > TIMEOUT {
            let problem = match look.leaders().len() {
                0 | 1 => "a dead end",
                _ => "several clusters serve without a warning",
            };
            let said = Vec::from_iter(
                messages
                    .iter()
                    .map(|it| format!("{:?}: {}", it.source, it.text)),
            );
            bail!("{problem}\n{}\n{}", look.describe(), said.join("\n"));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the next step if it needs no remedy.
fn conclude(site: &Site, look: &Look, messages: &[Message], waited: Duration) -> Option<Next> {
    let leaders = look.leaders();
    let is_whole = !leaders.is_empty() && leaders.iter().all(|(_, it)| judge::is_whole(look, it));
    let is_stopped = |at: &usize| site.hosts[*at].is_member && look.states[*at] == State::Stopped;
    let stopped = Vec::from_iter((0..site.hosts.len()).filter(is_stopped));
    // If no member responds, `status` cannot name any, and says to check that they run.
    if !stopped.is_empty() && (is_whole || look.responses().next().is_none()) {
        return Some(Next::StartHosts(stopped));
    }
    let command = messages.iter().find_map(|it| {
        let text = it.text.strip_prefix("A copied volume waits")?;
        text.split('`')
            .find(|it| it.starts_with("raftery accept-loss"))
    });
    if let Some(command) = command.filter(|_| waited > PATIENCE) {
        // The message says to start the members first.
        return Some(match stopped.is_empty() {
            true => Next::Follow(command.to_owned(), Remedy::running(command)),
            false => Next::StartHosts(stopped),
        });
    }
    let forces =
        |it: &Message| it.source == Source::Status && it.remedies.iter().any(Remedy::forces);
    if !is_whole
        || messages
            .iter()
            .any(|it| it.source == Source::Exit || forces(it))
    {
        return None;
    }
    let [(leader, view)] = leaders[..] else {
        let warns =
            |it: &Message| it.source == Source::Status && it.text.contains("--initial-cluster");
        let is_accepted = messages.iter().any(warns) && judge::check_one_leader(look).is_ok();
        return is_accepted.then_some(Next::AcceptSplit);
    };
    let running = look.states.iter().filter(|it| **it == State::Running);
    (running.count() == view.members.len() || waited > EXIT_TIME).then_some(Next::Finish(leader))
}

/// Returns the first remedy that can help now. A forced recovery comes last, and `status` knows the best survivor.
fn choose(
    site: &Site,
    look: &Look,
    messages: &[Message],
    executed: &[Remedy],
    waited: Duration,
) -> Option<Next> {
    let has_leader = !look.leaders().is_empty();
    let has_proven_loss = judge::has_proven_loss(site, look);
    let mut candidates = Vec::new();
    for message in messages {
        let is_status = message.source == Source::Status;
        for (position, remedy) in message.remedies.iter().enumerate() {
            let helps = if is_status && remedy.only_starts() {
                (remedy.started_hosts(site).iter()).any(|at| look.states[*at] == State::Stopped)
            } else {
                let is_due = waited > PATIENCE || (message.source == Source::Exit && position == 0);
                let fits = match remedy.forces() {
                    true if is_status && has_proven_loss => true,
                    true => !(has_leader || (is_status && judge::must_elect(site, look))),
                    false => has_leader || !remedy.needs_quorum(),
                };
                is_due && fits && !executed.contains(remedy)
            };
            if helps {
                candidates.push((
                    (remedy.forces(), remedy.forces() && !is_status),
                    message,
                    remedy,
                ));
            }
        }
    }
    let (_, message, remedy) = candidates.into_iter().min_by_key(|(rank, ..)| *rank)?;
    Some(Next::Follow(message.text.clone(), remedy.clone()))
}

/// A member's own reason to exit comes first, because `status` knows only that the member is down.
async fn read_messages(site: &Site, look: &Look) -> Result<Vec<Message>> {
    let (mut exits, mut logs) = (Vec::new(), Vec::new());
    for (at, host) in site.hosts.iter().enumerate() {
        let (source, found) = match (look.states[at], &look.views[at]) {
            (State::Exited, _) => (Source::Exit, &mut exits),
            (State::Running, None) => (Source::Log, &mut logs),
            (State::Running | State::Stopped, _) => continue,
        };
        if let Some(text) = host
            .messages()
            .into_iter()
            .rfind(|it| it.contains(": (1) "))
        {
            // A host that was removed on purpose names the peers that it knew, which may have left the cluster too.
            let mut serving = look.responses().filter(|(_, view)| view.has_quorum);
            let is_named = |(at, _): (usize, _)| text.contains(&site.hosts[at].node.client_url());
            if host.is_member || !text.contains("--endpoints=") || serving.any(is_named) {
                found.push(Message::new(source, text)?);
            }
        }
    }
    let status = match look.leaders()[..] {
        [(_, leader)] if judge::is_whole(look, leader) && !judge::has_proven_loss(site, look) => {
            Vec::new()
        }
        _ => read_status(site, look).await?,
    };
    Ok(Vec::from_iter(exits.into_iter().chain(status).chain(logs)))
}

/// Asks the members of one lineage, because `status` refuses endpoints of different clusters.
async fn read_status(site: &Site, look: &Look) -> Result<Vec<Message>> {
    let Some((_, best)) = look
        .responses()
        .max_by_key(|(_, it)| (it.has_quorum, it.revision))
    else {
        return Ok(Vec::new());
    };
    let members = look
        .responses()
        .filter(|(_, it)| it.lineage == best.lineage);
    let endpoints = Vec::from_iter(members.map(|(at, _)| site.hosts[at].node.client_url()));
    let line = r#"raftery status --output json --endpoint "$ETCDCTL_ENDPOINTS""#;
    let status: Value = match site.shell(line, &endpoints).await {
        Ok(output) => serde_json::from_str(&output)?,
        // The members may have exited meanwhile.
        Err(error) => return Ok(vec![Message::new(Source::Status, format!("{error:#}"))?]),
    };
    let mut messages = Vec::new();
    for finding in status["findings"].as_array().into_iter().flatten() {
        let [title, text] = ["title", "text"].map(|key| finding[key].as_str().unwrap_or_default());
        messages.push(Message::new(Source::Status, format!("{title}. {text}"))?);
    }
    let remedies = Vec::from_iter(messages.iter().flat_map(|it| &it.remedies));
    judge::check_order(site, look, &remedies, status["writable"] == true)?;
    Ok(messages)
}

impl Message {
    fn new(source: Source, text: String) -> Result<Self> {
        let remedies = Remedy::parse_all(&text)?;
        Ok(Self {
            source,
            text,
            remedies,
        })
    }
}
