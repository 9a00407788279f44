//! Thousands of logins at once, with the default cost of bcrypt.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::print_promise;
use raftery_e2e::wait;
use raftery_proto::etcdserverpb as pb;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::member::{LOGIN_FAILED, Member, PASSWORD, TIMEOUT, start_with_root, with_token};

const LOGINS: usize = 5_000;
const CONNECTIONS: usize = 500;
const PROMISED: Duration = Duration::from_secs(5);
/// The flood comes from this many connections, with [`FLOOD_CALLS`] logins under way on each.
const FLOOD_CONNECTIONS: usize = 100;
const FLOOD_CALLS: usize = 20;
/// The pause of a flooding caller after each answer. Without it, the test would mostly measure its own client.
const FLOOD_PAUSE: Duration = Duration::from_millis(500);
const NEWCOMERS: usize = 10;
/// With another code, or with a text of etcd, Go's client would end the watch for which it logs in.
const REFUSED: (Code, &str) = (
    Code::Unavailable,
    "etcdserver: too many requests; try again",
);

/// The answers to some logins.
#[derive(Default, Debug)]
struct Answers {
    accepted: usize,
    wrong: usize,
    refused: usize,
    longest: Duration,
}

impl Answers {
    async fn log_in(&mut self, member: &Member, name: &str, password: &str) -> Result<()> {
        let began = Instant::now();
        match member.log_in(name, password).await {
            Ok(_) => self.accepted += 1,
            Err(status) if status.message() == LOGIN_FAILED => self.wrong += 1,
            Err(status) if (status.code(), status.message()) == REFUSED => self.refused += 1,
            Err(status) => bail!("a login ended with {status}"),
        }
        self.longest = self.longest.max(began.elapsed());
        Ok(())
    }

    /// Waits for all tasks, and prints their answers together.
    async fn report(title: &str, tasks: JoinSet<Result<Self>>) -> Result<Self> {
        let mut all = Self::default();
        for some in tasks.join_all().await {
            let some = some?;
            all.accepted += some.accepted;
            all.wrong += some.wrong;
            all.refused += some.refused;
            all.longest = all.longest.max(some.longest);
        }
        let Self {
            accepted,
            wrong,
            refused,
            longest,
        } = all;
        let text = format!(
            "{title}: {accepted} accepted, {wrong} wrong, {refused} refused, the slowest after {longest:.2?} \
             (promised {PROMISED:?})"
        );
        print_promise(&text, longest <= PROMISED);
        Ok(all)
    }
}

async fn at_once(
    title: &str,
    members: &[Member],
    password: fn(usize) -> String,
) -> Result<Answers> {
    let mut tasks = JoinSet::new();
    for (number, member) in members.iter().cycle().take(LOGINS).cloned().enumerate() {
        tasks.spawn(async move {
            let mut answers = Answers::default();
            answers.log_in(&member, "root", &password(number)).await?;
            Ok(answers)
        });
    }
    Answers::report(title, tasks).await
}

/// Puts until it is stopped, and fails at the first error. Returns the number of puts, and the longest.
async fn keep_putting(
    member: Member,
    token: String,
    stop: CancellationToken,
) -> Result<(usize, Duration)> {
    let (mut puts, mut longest) = (0, Duration::ZERO);
    while !stop.is_cancelled() {
        let began = Instant::now();
        member.put(&token).await?;
        (puts, longest) = (puts + 1, longest.max(began.elapsed()));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok((puts, longest))
}

fn flood(members: &[Member], stop: &CancellationToken) -> JoinSet<Result<Answers>> {
    let mut tasks = JoinSet::new();
    for number in 0..members.len() * FLOOD_CALLS {
        let (member, stop) = (members[number % members.len()].clone(), stop.clone());
        tasks.spawn(async move {
            let mut answers = Answers::default();
            while !stop.is_cancelled() {
                let guess = fastrand::u64(..).to_string();
                answers
                    .log_in(
                        &member,
                        if fastrand::bool() { "root" } else { &guess },
                        &guess,
                    )
                    .await?;
                tokio::time::sleep(FLOOD_PAUSE).await;
            }
            Ok(answers)
        });
    }
    tasks
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a benchmark: CASE=logins make soak"]
async fn floods_of_logins_disturb_nobody_else() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    start_with_root(&mut cluster).await?;
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let connect = |count| {
        (0..count)
            .map(|_| Member::of(&cluster.nodes[leader]))
            .collect::<Result<Vec<_>>>()
    };
    // The leader has not yet checked root's password.
    let token = Member::of(&cluster.nodes[(leader + 1) % 3])?
        .log_in("root", PASSWORD)
        .await?;
    let writer = Member::of(&cluster.nodes[leader])?;
    for number in 0..NEWCOMERS {
        let user = pb::AuthUserAddRequest {
            name: format!("user{number}"),
            password: PASSWORD.to_owned(),
            ..Default::default()
        };
        writer.auth().user_add(with_token(&token, user)).await?;
    }
    let stop = CancellationToken::new();
    let writer = tokio::spawn(keep_putting(writer, token, stop.clone()));

    let members = connect(CONNECTIONS)?;
    let right = at_once("5,000 logins at once", &members, |_| PASSWORD.to_owned()).await?;
    assert_eq!(right.accepted, LOGINS);
    let wrong = at_once(
        "5,000 different wrong passwords at once",
        &members,
        |number| number.to_string(),
    )
    .await?;
    assert_eq!(wrong.accepted, 0);

    let flooding = flood(&connect(FLOOD_CONNECTIONS)?, &stop);
    let (mut first, mut later) = (Duration::ZERO, Duration::ZERO);
    for (number, member) in connect(NEWCOMERS)?.iter().enumerate() {
        tokio::time::sleep(2 * FLOOD_PAUSE).await;
        let log_in = async || Ok(member.log_in(&format!("user{number}"), PASSWORD).await?);
        let (_, took) = wait::until("a user logs in during the flood", 4 * TIMEOUT, log_in).await?;
        let longest = if number == 0 { &mut first } else { &mut later };
        *longest = took.max(*longest);
    }
    stop.cancel();
    Answers::report("a flood of wrong passwords from 100 connections", flooding).await?;
    println!(
        "figure: during the flood the first user got in after {first:.2?}, each later one within {later:.2?}"
    );
    let (puts, longest) = writer.await??;
    println!(
        "figure: a client with a token made {puts} puts without an error, the slowest in {longest:.2?}"
    );
    let (_, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!(after.term, before.term, "there was an election");
    Ok(())
}
