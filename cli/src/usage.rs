//! `raftery usage`: the keys and bytes below a prefix of a running cluster.

use std::os::unix::ffi::OsStrExt;

use anyhow::Result;
use raftery_console::{Listing, Size};
use raftery_diagnosis::Quota;
use raftery_diagnosis::text::unescape_key;

use crate::args::UsageArgs;
use crate::progress::Progress;
use crate::{console, output};

pub(crate) async fn run(args: &UsageArgs) -> Result<()> {
    let cluster = console::find(&args.subject, None).await?;
    let prefix = args.prefix.as_ref().map(|it| unescape_key(it.as_bytes()));
    let listing = raftery_console::usage(cluster, prefix.as_deref());
    let listing = Progress::waiting("Measuring the size of the keys", listing).await;
    output::print(args.output, &listing?, table)
}

fn table(listing: &Listing) -> String {
    let row = |name: String, size: &Size| {
        let [live, total] = [size.live_bytes, size.total_bytes].map(output::format_bytes);
        vec![
            name,
            size.keys.to_string(),
            live,
            size.versions.to_string(),
            total,
        ]
    };
    let children = listing.children.iter();
    let rows = children.map(|child| row(format!("{}{}", listing.prefix, child.name), &child.size));
    let total = match listing.count - listing.children.len() as u64 {
        0 => "(total)".to_owned(),
        omitted => format!("(total, with {omitted} smaller ones)"),
    };
    let sizes = output::format_table(
        &["PREFIX OR KEY", "KEYS", "SIZE", "VERSIONS", "WITH HISTORY"],
        rows.chain([row(total, &listing.total)]),
    );
    match listing.quotas.is_empty() {
        true => sizes,
        false => format!("{sizes}\n\n{}", Quota::table(&listing.quotas, usize::MAX)),
    }
}
