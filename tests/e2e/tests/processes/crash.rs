//! Leaders and followers are killed while clients write.

use std::time::{Duration, Instant};

use raftery_e2e::bare::Cluster;
use raftery_e2e::clients::Clients;
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::{Figure, Progress};
use raftery_e2e::writer::Writer;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_followers_see_no_error_while_leaders_are_killed() -> Outcome {
    /// Time from the restart of a killed leader until the next one is killed.
    const UNDISTURBED: Duration = Duration::from_millis(1500);
    /// Time for which a killed leader stays away.
    const AWAY: Duration = Duration::from_secs(1);
    let kills = if is_soak() { 100 } else { 5 };
    let progress = Progress::default();
    let mut answer = Figure::new(
        "longest time until an answer when the leader is killed",
        Duration::from_millis(500),
    );
    let mut cluster = Cluster::started(3).await?;
    let clients = Clients::start(cluster.client_urls());
    for kill in 1..=kills {
        tokio::time::sleep(UNDISTURBED).await;
        let leader = clients.leave_leader(&cluster).await?;
        cluster.nodes[leader].kill()?;
        tokio::time::sleep(AWAY).await;
        let delays = clients.delays().await;
        answer.add(delays.answer);
        progress.print(format!(
            "kill {kill} of {kills}: {}, {delays:.0?}, {} errors so far",
            cluster.nodes[leader].name,
            clients.errors(),
        ));
        cluster.nodes[leader].start()?;
        cluster.wait_until_caught_up(TIMEOUT).await?;
    }
    clients.finish(&cluster.client_urls()).await?;
    answer.print();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_acknowledged_write_is_lost_while_members_are_killed() -> Outcome {
    const PUTS_PER_SECOND: u32 = 200;
    /// Time from the restart of a follower until the leader is killed.
    const RESTARTED_BEFORE: Duration = Duration::from_secs(3);
    // With fewer than three rounds, the median would be the longest time.
    let rounds = if is_soak() { 20 } else { 3 };
    let progress = Progress::default();
    let mut next_put = Figure::new(
        "next acknowledged put when the leader is killed 3 s after another member's restart",
        Duration::from_millis(350),
    );
    let mut cluster = Cluster::started(3).await?;
    // Unlike in the test above, clients use the killed members, too.
    let writer = Writer::start(cluster.client_urls(), "crash", PUTS_PER_SECOND);
    for round in 0..rounds {
        cluster.wait_until_caught_up(TIMEOUT).await?;
        writer.wait_for_put_after(Instant::now(), TIMEOUT).await?;
        let (leader, _) = cluster.leader(TIMEOUT).await?;
        let follower = &mut cluster.nodes[(leader + 1 + round % 2) % 3];
        follower.kill()?;
        follower.start()?;
        tokio::time::sleep(RESTARTED_BEFORE).await;

        let (leader, before) = cluster.leader(TIMEOUT).await?;
        cluster.nodes[leader].kill()?;
        let served = writer.wait_for_put_after(Instant::now(), TIMEOUT).await?;
        next_put.add(served);
        let (_, after) = cluster.leader(TIMEOUT).await?;
        assert!(
            after.term > before.term,
            "the term is still {} after the leader was killed",
            before.term
        );
        progress.print(format!(
            "round {} of {rounds}: next put acknowledged after {served:.0?}",
            round + 1
        ));
        cluster.nodes[leader].start()?;
    }
    let record = writer.stop().await;
    progress.print(record.summary());
    record.check_revisions()?;
    for node in &cluster.nodes {
        record.check_member(&node.client_url()).await?;
    }
    next_put.print();
    Ok(())
}
