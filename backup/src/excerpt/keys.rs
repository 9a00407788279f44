//! Sends the selected writes that lead to one moment.

use anyhow::{Context, Result, ensure};

use super::items::{AHEAD_BYTES_MAX, Conclusion, Item, Sink};
use crate::base::Base;
use crate::bucket::Bucket;
use crate::catalog::{Ancestor, Catalog, History, Moment, Object};
use crate::downloads::Downloads;
use crate::format::Piece;
use crate::replay::{Pieces, collect};
use crate::restore::around_faults;
use crate::workplace::Workplace;

pub(super) async fn write(
    bucket: &Bucket,
    place: &Workplace,
    catalog: &Catalog,
    line: &[Ancestor<'_>],
    moment: Moment,
    sink: &Sink,
) -> Result<Conclusion> {
    let holder = line.iter().find(|it| it.history.base_for(moment).is_some());
    let &Ancestor { history, last_revision } = holder.with_context(|| {
        format!(
            "neither the history {} nor one that it continues has {moment}. Choose another --time or --revision, or \
             name a history with --history:\n{catalog}",
            line[0].history.id
        )
    })?;
    let read = async |history: &History, base: Object| {
        sink.send(&Item {
            starts_over: true,
            ..Item::default()
        })?;
        let opened = Base::open(Downloads::new(bucket, 0), place, base, Some(history)).await?;
        let out = sink.clone();
        let send = move |place: &Workplace| opened.read(place, &mut |it| out.send_write(it));
        place.blocking(send).await?;
        collect(bucket, place, history, base, moment, sink.clone()).await
    };
    let reached = around_faults(place, catalog, history.clone(), moment, read).await?;
    let (id, revision) = (history.id, reached.revision);
    ensure!(
        revision <= last_revision,
        "the cluster was restored from the history {id}, and may never have had its revision {revision}. To use that \
         data anyway, add --history {id}"
    );
    Ok(Conclusion {
        revision,
        base_revision: reached.base_revision,
        ..Conclusion::default()
    })
}

impl Pieces for Sink {
    const AHEAD_BYTES_MAX: u64 = AHEAD_BYTES_MAX;

    fn push(&mut self, _: &Workplace, piece: &Piece) -> Result<()> {
        piece
            .clone()
            .into_records()
            .try_for_each(|record| self.send_write(record))
    }
}
