//! Tests of members that are stopped with SIGTERM.

use std::time::{Duration, Instant};

use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::clients::Clients;
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Figure;
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for a node to exit: three seconds to transfer leadership, one to close connections,
/// and extra time on a busy machine.
const EXIT_LIMIT: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_followers_see_no_error_while_leaders_stop() -> Outcome {
    /// Minimum time that an election would take.
    const ELECTION_TIMEOUT: Duration = Duration::from_secs(4);
    /// Time from the restart of a member until the next leader stops. The member votes by then.
    const UNDISTURBED: Duration = Duration::from_secs(1);
    let stops = if is_soak() { 20 } else { 5 };
    let mut cluster = Cluster::with_fixed_timers(3, "an election must be slower than a transfer")?;
    cluster.set(
        "election-timeout",
        &ELECTION_TIMEOUT.as_millis().to_string(),
    );
    cluster.start().await?;
    let mut pause = Figure::new(
        "pause of writes when the leader is asked to stop",
        Duration::from_millis(50),
    );
    let clients = Clients::start(cluster.client_urls());
    for _ in 0..stops {
        cluster.wait_until_caught_up(TIMEOUT).await?;
        tokio::time::sleep(UNDISTURBED).await;
        let leader = clients.leave_leader(&cluster).await?;
        let node = &mut cluster.nodes[leader];
        node.process()?.signal(Signal::TERM)?;
        let status = node.process()?.ended(EXIT_LIMIT).await?;
        assert_eq!(status.code(), Some(0));
        let delays = clients.delays().await;
        println!("{delays:.0?}, {} errors so far", clients.errors());
        assert!(
            delays.puts < ELECTION_TIMEOUT / 2,
            "leadership moved by an election, not by a transfer"
        );
        pause.add(delays.puts);
        node.start()?;
    }
    clients.finish(&cluster.client_urls()).await?;
    pause.print();
    // An election after the leader's exit is quick, too.
    let logs: String = cluster.nodes.iter().map(Node::log).collect();
    assert!(logs.contains("transferred leadership before"), "{logs}");
    assert!(!logs.contains("no other voter took over"), "{logs}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_nobody_can_take_over_from_still_ends_soon() -> Outcome {
    let mut alone = Cluster::started(1).await?;
    let signalled = Instant::now();
    alone.nodes[0].process()?.signal(Signal::TERM)?;
    let status = alone.nodes[0].process()?.ended(EXIT_LIMIT).await?;
    assert_eq!(status.code(), Some(0));
    // A single member has no successor to wait for.
    assert!(
        signalled.elapsed() < Duration::from_secs(2),
        "{:?}",
        signalled.elapsed()
    );

    let mut cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        if index != leader {
            node.freeze()?;
        }
    }
    let node = &mut cluster.nodes[leader];
    node.process()?.signal(Signal::TERM)?;
    let status = node.process()?.ended(EXIT_LIMIT).await?;
    assert_eq!(status.code(), Some(0));
    Ok(())
}
