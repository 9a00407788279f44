//! `raftery playground`: three members on this machine, a light load, the console, and faults on request.

mod args;
mod commands;
mod load;
mod member;
mod mongodb;
mod news;
mod products;
mod relay;

use std::io::{self, BufRead, IsTerminal, Write};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use raftery_client::{Endpoint, Endpoints, TlsFiles, signals};
use raftery_console::{Console, EndpointCluster, Played};
use raftery_diagnosis::{Finding, Level, text};
use tokio::sync::mpsc;
use tokio::time::{Instant, interval, sleep, sleep_until};

pub use self::args::PlaygroundArgs;
use self::commands::{Command, HELP};
use self::member::{Fault, Member};
use self::mongodb::Server;
use self::news::News;
use self::products::Products;

const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(100);

/// Runs until `quit` or a signal, in a `LocalSet`.
///
/// # Errors
/// If the members or the console can't start.
pub async fn run(args: &PlaygroundArgs) -> Result<()> {
    if !cfg!(target_os = "linux") {
        bail!(
            "the playground starts raftery-node, which runs only on Linux; run it in a Linux virtual machine. \
             The other commands work here, with a cluster that runs elsewhere"
        );
    }
    let stop = signals::next()?;
    let program = member::find_program(args.node_program.as_deref())?;
    let directory = tempfile::Builder::new()
        .prefix("raftery-playground-")
        .tempdir();
    let directory = directory
        .context("cannot create a directory for the data; set $TMPDIR to one that you can write")?;
    say(&format!(
        "Starting three members in {}",
        directory.path().display()
    ))?;
    // The processes are killed when `play` ends or is dropped.
    let played = tokio::select! {
        played = play(args, &program, directory.path()) => played,
        _ = stop => Ok(()),
    };
    directory
        .close()
        .context("cannot delete the data of the members")?;
    played?;
    // After a hang-up there is no terminal.
    let _ = say("\nThe members have stopped, and their data is deleted.");
    Ok(())
}

async fn play(args: &PlaygroundArgs, program: &Path, directory: &Path) -> Result<()> {
    let is_local = matches!(args.mongodb, Some(None));
    let mut server = is_local.then(|| Server::start(directory)).transpose()?;
    let (uri, export) = match (&mut server, &args.mongodb) {
        (Some(server), _) => {
            server.wait_until_listening().await?;
            (Some(server.uri()), format!("MongoDB:  {}\n", server.uri()))
        }
        // This URI may contain a password.
        (None, Some(uri)) => (
            uri.clone(),
            "MongoDB:  your server, which keeps the documents after the playground exits\n"
                .to_owned(),
        ),
        (None, None) => (None, String::new()),
    };
    let mut members = Member::plan_cluster(program, directory)?;
    let mut mongodb = None;
    if let Some(uri) = uri {
        let uri_file = &mongodb
            .insert(mongodb::connect(&uri, directory).await?)
            .uri_file;
        members.iter_mut().for_each(|it| it.export_to(uri_file));
    }
    members.iter_mut().try_for_each(Member::heal)?;
    let urls = Vec::from_iter(members.iter().map(Member::client_url));
    let endpoints = Rc::new(Endpoints {
        all: Endpoint::parse_list(&urls.join(","), &TlsFiles::default())?,
        user: None,
    });
    let deadline = Instant::now() + START_TIMEOUT;
    while let Err(status) = load::read(&endpoints).await {
        members.iter_mut().try_for_each(Member::check)?;
        if Instant::now() > deadline {
            bail!(
                "the members have no leader after {} s: {}",
                START_TIMEOUT.as_secs(),
                status.message()
            );
        }
        sleep(POLL_PERIOD).await;
    }
    let mut cluster = EndpointCluster::new(
        "playground".to_owned(),
        urls.clone(),
        TlsFiles::default(),
        None,
        None,
    )?;
    cluster.supervision.remedy =
        "Choose Heal all, or type `heal` in the terminal of the playground.";
    cluster.supervision.backup = Some(Finding::new(
        Level::Plain,
        "None",
        "The playground deletes its data when it exits.",
    ));
    let console = Console::start(Rc::new(cluster), args.port, mongodb).await?;
    say(&format!(
        "\nConsole:  {}\nClients:  export ETCDCTL_ENDPOINTS={}\n{export}\n{HELP}\n",
        console.url(),
        urls.join(",")
    ))?;
    let products = Products::new(&endpoints);
    tokio::select! {
        never = console.run() => match never {},
        never = load::run(&endpoints), if !args.no_load => match never {},
        never = products.stock(), if !args.no_load => match never {},
        ended = report(&console) => ended,
        ended = converse(&console, &mut members, &products) => ended,
    }
}

/// Tells what the cluster does. That may wait for a member, so it must not delay the commands.
async fn report(console: &Console) -> Result<()> {
    let mut news = News::default();
    loop {
        let texts = news.since_last(console, Instant::now().into()).await;
        texts.iter().try_for_each(|text| tell(text))?;
        sleep(POLL_PERIOD).await;
    }
}

/// Obeys the typed commands. Without an input, it goes on until a signal.
async fn converse(console: &Console, members: &mut [Member], products: &Products) -> Result<()> {
    let (mut lines, mut ticks) = (typed_lines(), interval(POLL_PERIOD));
    let (sender, mut clicks) = mpsc::channel(1);
    console.send_commands_to(sender);
    let (mut cpu_runs, mut cpu_turn) = (true, Instant::now());
    loop {
        let line = tokio::select! {
            Some(line) = lines.recv() => line,
            Some((line, reply)) = clicks.recv() => {
                // The page may have been closed.
                let _ = reply.send(obey_page(&line, console, members, products).await?);
                continue;
            }
            () = sleep_until(cpu_turn) => {
                cpu_runs = !cpu_runs;
                cpu_turn = Instant::now() + if cpu_runs { member::CPU_RUN } else { member::CPU_STOP };
                members.iter().try_for_each(|member| member.throttle(cpu_runs))?;
                continue;
            }
            _ = ticks.tick() => {
                let mut ended = members.iter_mut().filter_map(|member| member.check().err());
                ended.try_for_each(|error| tell(&format!("{error:#}")))?;
                continue;
            }
        };
        match obey(&line, console, members, products).await {
            Ok(Some(answer)) if answer.is_empty() => {}
            Ok(Some(answer)) => say(&answer)?,
            Ok(None) => return Ok(()),
            Err(error) => say(&format!("{error:#}"))?,
        }
    }
}

/// The terminal shows the answer, too.
async fn obey_page(
    line: &str,
    console: &Console,
    members: &mut [Member],
    products: &Products,
) -> Result<Played> {
    let text = match obey(line, console, members, products).await {
        Ok(answer) => answer.unwrap_or_else(|| "Type `quit` in the terminal.".to_owned()),
        Err(error) => format!("{error:#}"),
    };
    if !text.is_empty() {
        tell(&text)?;
    }
    let faults = members.iter().filter_map(Member::describe_faults).collect();
    Ok(Played { text, faults })
}

/// Returns the answer; `None` ends the playground.
async fn obey(
    line: &str,
    console: &Console,
    members: &mut [Member],
    products: &Products,
) -> Result<Option<String>> {
    let (command, overview) = (Command::parse(line)?, console.overview());
    if matches!(command, Command::Delete | Command::Undo | Command::Query) {
        // A member with a slow CPU would otherwise stay stopped until the command has ended.
        members
            .iter()
            .try_for_each(|member| member.throttle(true))?;
    }
    Ok(Some(match command {
        Command::Nothing => String::new(),
        Command::Help => HELP.to_owned(),
        Command::Quit => return Ok(None),
        Command::Delete => products.delete().await?,
        Command::Undo => products.undo().await?,
        Command::Status => overview.table(),
        Command::Query => console.query_penalties().await.context(
            "This playground does not export to MongoDB. Start it with the option --mongodb, as in `make run \
             ARGS=--mongodb`.",
        )??,
        Command::Harm(fault, position) => {
            let leader = overview
                .members
                .iter()
                .find(|row| row.role == "Leader" && overview.writes.level == Level::Good);
            let leader =
                leader.and_then(|row| members.iter().position(|member| member.name == row.name));
            let member = &mut members[position.or(leader).context(
                "There is no leader at the moment. Name a member, as in `kill 2`, or type `heal`.",
            )?];
            member.harm(fault)?;
            let name = &member.name;
            match fault {
                Fault::SlowDisk => format!(
                    "Each fsync on {name}'s disk now takes {} ms. A slow leader transfers leadership after about 10 s.",
                    member::SYNC_DELAY_MS
                ),
                Fault::SlowNetwork => format!(
                    "Messages between {name} and the other members now take {} ms. A slow leader transfers \
                     leadership after about 15 s.",
                    relay::DELAY.as_millis()
                ),
                Fault::SlowCpu => format!(
                    "{name} now stops for {} ms after each {} ms. A slow leader transfers leadership after about 15 s.",
                    member::CPU_STOP.as_millis(),
                    member::CPU_RUN.as_millis()
                ),
                Fault::Frozen => format!("{name} is frozen."),
                Fault::Killed => format!("{name} is killed. It keeps its data."),
            }
        }
        Command::Heal(position) => {
            let mut healed = Vec::new();
            for (at, member) in members.iter_mut().enumerate() {
                if member.describe_faults().is_some() && position.is_none_or(|it| it == at) {
                    member.heal()?;
                    healed.push(member.name.clone());
                }
            }
            match (&healed[..], position) {
                ([], None) => "No member has a fault.".to_owned(),
                ([], Some(at)) => format!("{} has no fault.", members[at].name),
                _ => format!("Healed {}. Scores recover with time.", healed.join(", ")),
            }
        }
    }))
}

/// A read from the terminal can't be cancelled, so it has a thread of its own.
fn typed_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        while is_background_job() {
            std::thread::sleep(POLL_PERIOD);
        }
        let lines = io::stdin().lock().split(b'\n').map_while(Result::ok);
        let lines = lines.map(|line| String::from_utf8_lossy(&line).into_owned());
        // On a terminal, the input ends with Ctrl-D.
        let quit = std::iter::once_with(|| io::stdin().is_terminal().then(|| "quit".to_owned()));
        lines
            .chain(quit.flatten())
            .try_for_each(|line| sender.blocking_send(line))
    });
    lines
}

/// The terminal would stop a background job that reads from it.
fn is_background_job() -> bool {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let (_, after_name) = stat.rsplit_once(") ").unwrap_or_default();
    let [own_group, foreground_group] = [2, 5].map(|field| after_name.split(' ').nth(field));
    io::stdin().is_terminal() && own_group != foreground_group
}

fn tell(text: &str) -> io::Result<()> {
    say(&format!("{}  {text}", jiff::Zoned::now().strftime("%T")))
}

fn say(text: &str) -> io::Result<()> {
    writeln!(io::stdout(), "{}", text::printable_lines(text))
}
