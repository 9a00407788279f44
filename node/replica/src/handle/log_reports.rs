//! Asks the other members about their logs while the driver has a question about restored volumes, and answers theirs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use raftery_driver::{LogReport, Question};
use raftery_proto::peer as proto;
use raftery_raft::{LogIndex, MemberId, Term};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::Handle;
use crate::running::RunningMember;
use crate::tasks::driver::Input;
use crate::transport::codec::{decode_log_id, decode_stamp, encode_log_id, encode_stamp};

const ROUND_PAUSE: Duration = Duration::from_millis(200);

/// The first peer URL of each member.
type Urls = BTreeMap<u64, String>;

impl Handle {
    /// Runs the rounds that the driver asks for, until the driver ends.
    pub async fn ask_for_log_reports(self) {
        let Ok(running) = self.running() else {
            return;
        };
        let mut status = running.shared.volume_status.subscribe();
        let mut reported_urls = Urls::new();
        while status.wait_for(|it| it.question.is_some()).await.is_ok() {
            let question = status.borrow().question.clone().unwrap_or_default();
            let answers = ask_all(running, &question, reported_urls).await;
            // The URLs in the newest membership replace the others.
            let mut newest_last = Vec::from_iter(answers.values());
            newest_last.sort_by_key(|(report, _)| (!report.is_quarantined, report.membership));
            reported_urls = (newest_last.into_iter().flat_map(|it| it.1.clone())).collect();
            if running.raft_status().rolled_back.is_some() {
                let boots = Arc::clone(&running.peer_streams.boots);
                let _ = tokio::task::spawn_blocking(move || boots.skip_forgotten()).await;
            }
            let reports = answers.into_iter().map(|(id, (report, _))| (id, report));
            let (reply, handled) = oneshot::channel();
            let _ = (running.driver.inputs).send(Input::LogReports(reports.collect(), reply));
            if handled.await.is_err() {
                return;
            }
            sleep(ROUND_PAUSE).await;
        }
    }
}

/// Members that this one doesn't know are asked at the URLs that they or the last round have named.
async fn ask_all(
    running: &RunningMember,
    question: &Question,
    mut urls: Urls,
) -> BTreeMap<MemberId, (LogReport, Urls)> {
    for (id, url) in own_urls(running) {
        urls.entry(id).or_insert(url);
    }
    let asked = question.members.iter().map(async |id| {
        let url = (urls.get(&id.0).cloned()).or_else(|| running.peer_streams.witness.url(*id))?;
        Some((*id, ask(running, *id, &url, question).await?))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

async fn ask(
    running: &RunningMember,
    id: MemberId,
    url: &str,
    question: &Question,
) -> Option<(LogReport, Urls)> {
    let request = proto::CheckStoreRequest {
        cluster_id: running.me.cluster_id,
        lineage: running.me.lineage,
        from: running.me.id.0,
        to: id.0,
        wants_log: true,
        ended_term: question.ended.0,
        committed: question.committed.map(encode_stamp),
        ..Default::default()
    };
    let mut client = running.connector.client(url).ok()?;
    let answer = timeout(running.request_timeout, client.check_store(request)).await;
    let log = answer.ok()?.ok()?.into_inner().log?;
    let report = LogReport {
        term: Term(log.term),
        last: decode_log_id(log.last).ok()?,
        committed: decode_stamp(log.committed?)?,
        membership: LogIndex(log.membership_index),
        voters: log.voters.into_iter().map(MemberId).collect(),
        is_leader: log.is_leader,
        uses_lease_reads: log.uses_lease_reads,
        is_quarantined: log.is_quarantined,
        is_settled: log.is_settled,
        contradicts: log.contradicts,
    };
    Some((report, log.peer_urls.into_iter().collect()))
}

/// Returns this member's report, or `None` if its driver has ended.
pub(super) async fn report_log(
    running: &RunningMember,
    request: proto::CheckStoreRequest,
) -> Option<proto::LogReport> {
    let question = Question {
        ended: Term(request.ended_term),
        committed: request.committed.and_then(decode_stamp),
        ..Question::default()
    };
    let (reply, answer) = oneshot::channel();
    let _ = running
        .driver
        .inputs
        .send(Input::ReportLog(Box::new(question), reply));
    let report = answer.await.ok()?;
    Some(proto::LogReport {
        term: report.term.0,
        last: Some(encode_log_id(report.last)),
        committed: Some(encode_stamp(report.committed)),
        membership_index: report.membership.0,
        voters: report.voters.iter().map(|id| id.0).collect(),
        is_leader: report.is_leader,
        uses_lease_reads: report.uses_lease_reads,
        is_quarantined: report.is_quarantined,
        is_settled: report.is_settled,
        contradicts: report.contradicts,
        peer_urls: own_urls(running).into_iter().collect(),
    })
}

fn own_urls(running: &RunningMember) -> Urls {
    let members = running.shared.members();
    let members = members.borrow();
    let first = |(id, record): (&MemberId, &raftery_state::MemberRecord)| {
        Some((id.0, record.peer_urls.first()?.clone()))
    };
    members.iter().filter_map(first).collect()
}
