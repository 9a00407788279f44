//! Follows the ledger of the members, and turns to MongoDB for earlier times.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use raftery_behaviour::{MemberId, Scoring};
use raftery_proto::insight::{BatchRequest, Verdict, WindowsRequest};
use serde::Serialize;

use crate::archive::{self, Mongodb};
use crate::evidence::{Batch, Evidence};
use crate::members::{CALL_TIMEOUT, Members, insight};
use crate::served::ServedLine;
use crate::timeline::{Chart, Timeline};

const POLL_PERIOD: Duration = Duration::from_millis(500);
const SPAN_MS_MIN: u64 = 60_000;
const SPAN_MS_MAX: u64 = 12 * 3_600_000;

pub(crate) struct Ledger {
    members: Rc<Members>,
    mongodb: Option<Mongodb>,
    lineage: Cell<u64>,
    scoring: Cell<Scoring>,
    recent: RefCell<Timeline>,
    /// Why the last attempt to read it has failed.
    problem: RefCell<Option<String>>,
    /// The range that was last read from MongoDB.
    archived: tokio::sync::Mutex<Option<(Range<u64>, Timeline)>>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Behaviour {
    #[serde(flatten)]
    chart: Chart,
    served: Vec<ServedLine>,
    /// There may be verdicts before the chart.
    has_earlier: bool,
    is_from_mongodb: bool,
    /// The time of the cluster's last window, if that lies well before the end of the chart.
    silent_since_ms: Option<u64>,
    problem: Option<String>,
}

impl Ledger {
    pub(crate) async fn read(members: Rc<Members>, mongodb: Option<Mongodb>) -> Self {
        let ledger = Self {
            members,
            mongodb,
            lineage: Cell::new(0),
            scoring: Cell::default(),
            recent: RefCell::new(Timeline::new(Scoring::default(), true)),
            problem: RefCell::default(),
            archived: tokio::sync::Mutex::default(),
        };
        ledger.catch_up().await;
        ledger
    }

    pub(crate) async fn follow(&self) -> Infallible {
        loop {
            tokio::time::sleep(POLL_PERIOD).await;
            self.catch_up().await;
        }
    }

    /// Returns the MongoDB, and the lineage of this cluster's documents in it.
    pub(crate) fn export(&self) -> Option<(&Mongodb, u64)> {
        Some((self.mongodb.as_ref()?, self.lineage.get()))
    }

    /// Returns the chart of `span_ms` up to a time, or up to now.
    pub(crate) async fn behaviour(&self, span_ms: u64, end_ms: Option<u64>) -> Result<Behaviour> {
        let span_ms = span_ms.clamp(SPAN_MS_MIN, SPAN_MS_MAX);
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as u64;
        let (oldest, newest) = self.recent.borrow().span().unwrap_or((now_ms, now_ms));
        let latest = now_ms.max(newest) + 1;
        let end = end_ms.map_or(latest, |end| end.clamp(span_ms, latest));
        let mut range = end - span_ms..end;
        if end_ms.is_none() {
            // The chart of a new cluster fills its width.
            range.start = range.start.max(oldest.min(end - SPAN_MS_MIN));
        }
        let served = self.members.served.borrow().lines(&range);
        let silent_since_ms = self.recent.borrow().silent_since(end);
        let name = |id| self.members.name(id);
        let Some(mongodb) = self
            .mongodb
            .as_ref()
            .filter(|_| end_ms.is_some() && range.start < oldest)
        else {
            return Ok(Behaviour {
                has_earlier: self.mongodb.is_some() || oldest < range.start,
                chart: self.recent.borrow().chart(range, name),
                served,
                is_from_mongodb: false,
                silent_since_ms,
                problem: self.problem.borrow().clone(),
            });
        };
        let mut archived = self.archived.lock().await;
        let known = archived
            .take()
            .filter(|(known, _)| *known == range)
            .map(|(_, timeline)| timeline);
        let timeline = match known {
            Some(timeline) => timeline,
            None => {
                archive::timeline(
                    &mongodb.connect(self.lineage.get()).await?,
                    range.clone(),
                    self.scoring.get(),
                )
                .await?
            }
        };
        let (_, timeline) = archived.insert((range.clone(), timeline));
        Ok(Behaviour {
            chart: timeline.chart(range, name),
            has_earlier: true,
            served,
            is_from_mongodb: true,
            silent_since_ms,
            problem: None,
        })
    }

    pub(crate) fn verdicts_from(&self, index: u64) -> Vec<(u64, Verdict)> {
        self.recent.borrow().verdicts_from(index)
    }

    pub(crate) async fn evidence(&self, index: u64, member: u64, reason: &str) -> Result<Evidence> {
        let ask = async |channel| insight(channel).batch(BatchRequest { index }).await;
        let json = self
            .members
            .ask_any(CALL_TIMEOUT, ask)
            .await
            .map(|it| it.into_inner().json);
        let batch = match (json, &self.mongodb) {
            (Ok(json), _) if !json.is_empty() => Some(Batch::from_json(&json)?),
            (_, Some(mongodb)) => {
                archive::batch(&mongodb.connect(self.lineage.get()).await?, index).await?
            }
            (json, None) => json.map(|_| None)?,
        };
        let name = |id: MemberId| self.members.name(id.0);
        let evidence = batch.and_then(|batch| batch.evidence(member, reason, name));
        evidence.context("the measurements of this scoring window are no longer retained")
    }

    async fn catch_up(&self) {
        let mut read = Ok(true);
        while let Ok(true) = read {
            read = self.read_more().await;
        }
        self.problem
            .replace(read.err().map(|error| format!("{error:#}")));
    }

    /// Returns true if more windows may follow.
    async fn read_more(&self) -> Result<bool> {
        let from_index = self.recent.borrow().next_index();
        let ask = async |channel| {
            insight(channel)
                .windows(WindowsRequest { from_index })
                .await
        };
        let answer = self.members.ask_any(CALL_TIMEOUT, ask).await?.into_inner();
        self.scoring
            .set(serde_json::from_str(&answer.scoring_json)?);
        let is_other = self.lineage.replace(answer.lineage) != answer.lineage;
        if from_index == 0 || is_other {
            self.recent
                .replace(Timeline::new(self.scoring.get(), !answer.has_beginning));
            if from_index != 0 {
                return Ok(true);
            }
        }
        let (mut recent, count) = (self.recent.borrow_mut(), answer.windows.len());
        answer
            .windows
            .into_iter()
            .for_each(|window| recent.push(window));
        Ok(count > 1)
    }
}
