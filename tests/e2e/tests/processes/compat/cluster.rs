//! The Cluster service, and how members end.

use std::time::{Duration, Instant};

use anyhow::Result;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{Answers, SideBySide, System, WatchStream};
use raftery_e2e::wait;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::etcdserverpb::{
    HashKvRequest, LeaseLeasesRequest, Member, MemberAddRequest, MemberAddResponse,
    MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
    RangeRequest, StatusRequest, WatchCreateRequest,
};
use rustix::process::Signal;
use tonic::Status;

use super::{everything, grant, known, put};

/// etcd changes members only after they were connected for 5 s.
const ETCD_HEALTHY_AFTER: Duration = Duration::from_millis(5500);
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);
/// Nobody listens here.
const UNUSED_URL: &str = "http://127.0.0.1:1";

fn add(peer_urls: &[&str], is_learner: bool) -> MemberAddRequest {
    MemberAddRequest {
        peer_ur_ls: peer_urls.iter().map(ToString::to_string).collect(),
        is_learner,
    }
}

/// Adds a member and names its ID, which the server has chosen.
async fn add_member(
    system: &System,
    request: MemberAddRequest,
) -> Result<MemberAddResponse, Status> {
    let answer = system.call(request).await?;
    let id = answer.member.as_ref().map_or(0, |member| member.id);
    system.name_id(id.cast_signed(), "<new member>");
    Ok(answer)
}

/// Returns the ID of the member with this peer URL.
async fn id_of(system: &System, peer_url: &str) -> Result<u64, Status> {
    let answer = system.call(MemberListRequest::default()).await?;
    let member = answer
        .members
        .iter()
        .find(|member| member.peer_ur_ls == [peer_url]);
    member
        .map(|member| member.id)
        .ok_or_else(|| Status::not_found("the member isn't listed"))
}

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn a_single_member_and_a_learner_answer_as_those_of_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    both.same(put("a", "1")).await;
    for linearizable in [false, true] {
        both.same(MemberListRequest { linearizable }).await;
    }
    refused(&mut both).await;
    for system in [&mut both.etcd, &mut both.raftery] {
        system.add_node();
    }
    both.compare("MemberAdd of a learner", async |system| {
        add_member(system, add(&[&system.cluster.nodes[1].peer_url()], true)).await
    })
    .await;
    both.same(add(&["http://127.0.0.1:2"], true)).await;
    both.compare("MemberPromote before it runs", async |system| {
        let id = id_of(system, &system.cluster.nodes[1].peer_url()).await?;
        system.call(MemberPromoteRequest { id }).await
    })
    .await;
    for system in [&mut both.etcd, &mut both.raftery] {
        system.start_added_node().await?;
        // Lists of members have the learner's name only once it has published it.
        wait::until("the learner has a name", JOIN_TIMEOUT, async || {
            let members = system.call(MemberListRequest::default()).await?.members;
            anyhow::ensure!(members.iter().all(|member| !member.name.is_empty()));
            Ok(())
        })
        .await?;
    }
    learner(&mut both).await;
    both.compare("MemberPromote", promote).await;
    let results = both
        .run(async |system: &System| {
            let id = system.member_id(0);
            system
                .call(MemberUpdateRequest {
                    id,
                    peer_ur_ls: Vec::new(),
                })
                .await
        })
        .await;
    both.check_known(
        known::NO_URLS,
        ["peer_ur_ls: []", "given member URLs are invalid"],
        &results,
    );
    Ok(())
}

async fn refused(both: &mut SideBySide) {
    for urls in [
        &[][..],
        &["not a URL"],
        &["127.0.0.1:1"],
        &["http://127.0.0.1"],
        &["http://127.0.0.1:1/path"],
        &["ftp://127.0.0.1:1"],
        &[UNUSED_URL, "not a URL"],
    ] {
        both.same(add(urls, true)).await;
    }
    both.same_for(|system| add(&[&system.cluster.nodes[0].peer_url()], true))
        .await;
    both.same(MemberRemoveRequest { id: 12345 }).await;
    both.same(MemberPromoteRequest { id: 12345 }).await;
    both.same_for(|system| MemberPromoteRequest {
        id: system.member_id(0),
    })
    .await;
    let peer_ur_ls = vec![UNUSED_URL.to_owned()];
    both.same(MemberUpdateRequest {
        id: 12345,
        peer_ur_ls,
    })
    .await;
    let results = both
        .run(async |system: &System| {
            system
                .call(MemberRemoveRequest {
                    id: system.member_id(0),
                })
                .await
        })
        .await;
    let reason = "re-configuration failed due to not enough started members";
    let expected = ["Unknown: etcdserver: ", "FailedPrecondition: etcdserver: "];
    let expected = expected.map(|code| format!("{code}{reason}"));
    both.check_known(known::REMOVING_LAST, [&expected[0], &expected[1]], &results);
}

/// Sends requests to the learner.
async fn learner(both: &mut SideBySide) {
    for system in [&mut both.etcd, &mut both.raftery] {
        system.asked = 1;
    }
    let read_locally = || RangeRequest {
        serializable: true,
        ..everything()
    };
    both.compare("the learner catches up", async |system| {
        let began = Instant::now();
        loop {
            let answer = system.call(read_locally()).await;
            let is_complete = answer.as_ref().is_ok_and(|answer| answer.count == 1);
            if is_complete || began.elapsed() > JOIN_TIMEOUT {
                return answer;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    both.compare("the status of a learner", async |system| {
        let mut status = system.call(StatusRequest {}).await?;
        // etcd raises it some time after the start.
        status.storage_version.clear();
        Ok(status)
    })
    .await;
    both.same(everything()).await;
    both.same(put("a", "2")).await;
    both.same(grant(1, 100)).await;
    both.same(LeaseLeasesRequest {}).await;
    both.same(MemberListRequest::default()).await;
    both.same(HashKvRequest::default()).await;
    both.compare("Watch on a learner", async |system| {
        let watch = RequestUnion::CreateRequest(WatchCreateRequest::default());
        WatchStream::open(system, [watch]).await?.next().await
    })
    .await;
    for system in [&mut both.etcd, &mut both.raftery] {
        system.asked = 0;
    }
}

/// Promotes the learner as soon as it is in sync with the leader. Returns the members.
async fn promote(system: &System) -> Result<Vec<Member>, Status> {
    let id = system.member_id(1);
    let began = Instant::now();
    loop {
        match system.call(MemberPromoteRequest { id }).await {
            Err(status)
                if began.elapsed() < JOIN_TIMEOUT && status.message().contains("in sync") =>
            {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            answer => return Ok(answer?.members),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn voters_are_added_and_removed_as_in_etcd() -> Outcome {
    let mut both = SideBySide::start_with_fixed_timers(3, "the first member must lead").await?;
    // A follower of etcd can answer before its leader is ready for the next change, which is then dropped.
    for system in [&both.etcd, &both.raftery] {
        let leader = &system.cluster.nodes[system.leader().await?];
        leader
            .client()
            .await?
            .move_leader(system.member_id(0))
            .await?;
    }
    tokio::time::sleep(ETCD_HEALTHY_AFTER).await;
    // Two at once, which aren't started.
    let urls = [UNUSED_URL, "http://127.0.0.1:2"];
    for url in urls {
        both.compare("MemberAdd of a voter", async |system| {
            Ok(add_member(system, add(&[url], false)).await?.member)
        })
        .await;
        let listed = both
            .run(async |system: &System| {
                let answer = system.call(MemberListRequest::default()).await?;
                let members = answer.members.into_iter();
                Ok(members
                    .filter(|member| member.peer_ur_ls == [url])
                    .collect::<Vec<_>>())
            })
            .await;
        both.check_known(
            known::NEW_VOTER,
            ["is_learner: false", "is_learner: true"],
            &listed,
        );
    }
    for url in urls {
        both.compare("MemberRemove of an unstarted voter", async |system| {
            let id = id_of(system, url).await?;
            let first = system.call(MemberRemoveRequest { id }).await?;
            let again = system.call(MemberRemoveRequest { id }).await;
            Ok((first.header, again.map_err(|status| status.to_string())))
        })
        .await;
    }
    both.same(MemberListRequest { linearizable: true }).await;
    // A member may keep its URL, but not take that of another.
    for owner in [2, 1] {
        both.same_for(|system| MemberUpdateRequest {
            id: system.member_id(2),
            peer_ur_ls: vec![system.cluster.nodes[owner].peer_url()],
        })
        .await;
    }
    both.same_for(|system| MemberRemoveRequest {
        id: system.member_id(2),
    })
    .await;
    let ends = ended(&mut both, 2).await?;
    let expected = ["exit status: 0", "exit status: 10"];
    both.check_known(known::REMOVED_MEMBER, expected, &ends);
    for system in [&mut both.etcd, &mut both.raftery] {
        system.cluster.nodes[1].process()?.signal(Signal::TERM)?;
    }
    let ends = ended(&mut both, 1).await?;
    let expected = ["signal: 15", "exit status: 0"];
    both.check_known(known::SIGTERM, expected, &ends);
    Ok(())
}

/// Waits until the processes of a node have ended. Returns how.
async fn ended(both: &mut SideBySide, node: usize) -> Result<Answers<String>> {
    let [etcd, raftery] = [&mut both.etcd, &mut both.raftery].map(|system| async {
        let process = system.cluster.nodes[node].process()?;
        anyhow::Ok(process.ended(EXIT_TIMEOUT).await?.to_string())
    });
    let (etcd, raftery) = futures::future::try_join(etcd, raftery).await?;
    Ok(Answers {
        etcd: Ok(etcd),
        raftery: Ok(raftery),
    })
}
