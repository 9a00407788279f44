//! Answers the questions of the browser.

use std::cell::OnceCell;
use std::rc::Rc;

use anyhow::{Context, Result};
use bytes::Bytes;
use raftery_behaviour::MemberId;
use serde::Deserialize;
use serde_json::{Value, json, to_value};

use crate::ledger::Ledger;
use crate::members::Members;
use crate::play::{Play, play};
use crate::value::View;
use crate::{changes, clients, data, manual, requests};

/// Keys are hexadecimal digits.
#[derive(Debug, Deserialize)]
#[serde(tag = "ask", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub(crate) enum Question {
    Overview,
    Behaviour {
        span_ms: u64,
        end_ms: Option<u64>,
    },
    Evidence {
        index: u64,
        member: MemberId,
        reason: String,
    },
    Usage {
        hex: String,
    },
    Keys {
        prefix: String,
        after: String,
        contains: String,
    },
    History {
        hex: String,
    },
    Value {
        hex: String,
        revision: String,
        #[serde(default)]
        view: View,
        #[serde(default)]
        reveals_secret: bool,
    },
    Changes {
        hex: String,
        span: i64,
        until: Option<String>,
    },
    Clients,
    Requests,
    Manual {
        page: String,
        anchor: String,
    },
    Play {
        command: String,
    },
}

pub(crate) struct Pages {
    pub(crate) members: Rc<Members>,
    pub(crate) ledger: Ledger,
    pub(crate) playground: OnceCell<tokio::sync::mpsc::Sender<Play>>,
}

impl Pages {
    /// A failure of the cluster is an answer like any other, which the page shows.
    pub(crate) async fn answer(&self, question: Question) -> Value {
        match self.try_answer(question).await {
            Ok(answer) => json!({ "answer": answer }),
            Err(error) => json!({ "problem": format!("{error:#}") }),
        }
    }

    async fn try_answer(&self, question: Question) -> Result<Value> {
        let Self {
            members,
            ledger,
            playground,
        } = self;
        Ok(match question {
            Question::Overview => to_value(members.sightings().overview()).map(|mut overview| {
                overview["isPlayground"] = playground.get().is_some().into();
                overview
            }),
            Question::Play { command } => to_value(play(playground.get(), command).await?),
            Question::Behaviour { span_ms, end_ms } => {
                to_value(ledger.behaviour(span_ms, end_ms).await?)
            }
            Question::Evidence {
                index,
                member,
                reason,
            } => to_value(ledger.evidence(index, member.0, &reason).await?),
            Question::Usage { hex } => to_value(data::usage(members, key(&hex)?).await?),
            Question::History { hex } => to_value(data::history(members, key(&hex)?).await?),
            Question::Keys {
                prefix,
                after,
                contains,
            } => to_value(data::keys(members, key(&prefix)?, key(&after)?, key(&contains)?).await?),
            Question::Value {
                hex,
                revision,
                view,
                reveals_secret,
            } => {
                let revision = revision.parse().context("the revision is not a number")?;
                to_value(data::value(members, key(&hex)?, revision, view, reveals_secret).await?)
            }
            Question::Changes { hex, span, until } => {
                let until = until.map(|it| it.parse()).transpose();
                let until = until.context("the revision is not a number")?;
                to_value(changes::changes(members, &key(&hex)?, span, until).await?)
            }
            Question::Clients => to_value(clients::clients(members).await),
            Question::Requests => to_value(requests::requests(members).await),
            Question::Manual { page, anchor } => to_value(manual::section(&page, &anchor)?),
        }?)
    }
}

fn key(digits: &str) -> Result<Bytes> {
    Ok(hex::decode(digits)
        .context("the URL does not contain a valid key")?
        .into())
}
