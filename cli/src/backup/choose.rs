//! `raftery backup choose`.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_backup::catalog::Moment;

use super::shared;
use crate::args::ChooseArgs;
use crate::cluster::backup_pod;
use crate::output::say;

pub(super) async fn run(args: &ChooseArgs) -> Result<()> {
    if args.location.names_cluster()? {
        let words = ["choose".to_owned(), format!("--history={}", args.history)];
        return backup_pod::run(&args.location, "choose in", &words, Duration::ZERO).await;
    }
    let bucket = shared::open_for_names(&args.location.url)?;
    let catalog = shared::catalog(&bucket).await?;
    let failed = || format!("nothing was chosen in {}", bucket.url());
    let history = catalog
        .choose(None, Some(args.history), Moment::Latest)
        .with_context(failed)?;
    ensure!(
        history.base_for(Moment::Latest).is_some(),
        "{}: its newest revision can't be restored:\n{history}",
        failed()
    );
    let rivals = catalog.rivals(history);
    if let (None, Some(owner)) = (history.owner(), rivals.iter().find_map(|it| it.owner())) {
        anyhow::bail!(
            "{}: it also has data of {owner}. Give `backup run` an --owner, and name that in restores",
            failed()
        );
    }
    let whose = history
        .owner()
        .map_or(String::new(), |it| format!(" with --owner {it}"));
    if rivals.is_empty() {
        return say(&format!("Restores{whose} already use {}.", history.id));
    }
    for label in catalog.choice_of(history) {
        bucket.put_label(history.id, &label).await?;
    }
    let kept = String::from_iter(rivals.iter().map(|it| format!("\n{it}")));
    Ok(writeln!(
        io::stdout(),
        "Restores{whose} now use {}. If one of the following histories grows, you must choose again. They are kept \
         until `backup delete` removes them:{kept}",
        history.id
    )?)
}
