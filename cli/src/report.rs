//! `raftery report`: one archive about an incident.
//!
//! ```text
//! members, cluster::records ──> dossier ──> story, periods ──> page
//!                                  └──────> redact ──> archive
//! ```

mod archive;
mod dossier;
mod figures;
mod ledger;
mod members;
mod page;
mod periods;
mod redact;
mod story;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use raftery_client::User;

use self::dossier::Dossier;
use self::members::Members;
use self::redact::Redactor;
use crate::args::ReportArgs;
use crate::cluster::records::Records;
use crate::cluster::supervised::SupervisedCluster;
use crate::output::{count, format_bytes, printable};
use crate::part_file::PartFile;
use crate::progress::Progress;
use crate::subject::Subject;
use crate::{console, login, signals};

pub(crate) async fn run(args: &ReportArgs) -> Result<()> {
    let now = Timestamp::now();
    let name = format!("raftery-report-{}", now.strftime("%Y%m%d-%H%M%S"));
    let default = || PathBuf::from(format!("{name}.tar.gz"));
    let path = args.file.clone().unwrap_or_else(default);
    let cannot_write = || format!("cannot write {}", path.display());
    check_new(&path)?;
    let user = login::user(&args.direct.login)?;
    let write = async |progress: &Progress| {
        let mut file = PartFile::create(&path).with_context(cannot_write)?;
        let (mut dossier, mut redactor) = (Dossier::new(now, args.since), Redactor::default());
        collect(args, user, &mut dossier, &mut redactor, progress).await?;
        progress.wait("Writing the archive");
        let page = page::first_page(&dossier, &redactor);
        let packed = archive::pack(&name, now, dossier.files(&page, &redactor))?;
        file.append(&packed)?;
        check_new(&path)?;
        file.commit().with_context(cannot_write)?;
        let size = format_bytes(packed.len());
        let lack = match dossier.missing.len() {
            0 => String::new(),
            parts => format!(" {} could not be collected.", count(parts as u64, "part")),
        };
        let saved = printable(&format!("Saved {} ({size}).{lack}", path.display()));
        Ok(format!("{page}\n{saved}"))
    };
    let text = Progress::during(async |shown| signals::cancelling(write(shown)).await).await?;
    Ok(writeln!(io::stdout(), "{text}")?)
}

/// Fails only if there is nothing at all to report.
async fn collect(
    args: &ReportArgs,
    user: Option<User>,
    dossier: &mut Dossier,
    redactor: &mut Redactor,
    progress: &Progress,
) -> Result<()> {
    let subject = Subject::of(&args.target, &args.direct);
    let Subject { name, kube, .. } = subject;
    progress.wait("Finding the cluster");
    if let Some(node) = subject.endpoints().await? {
        let cluster = console::at_endpoints(&node, user, None)?;
        dossier.title = cluster.title();
        let members = Members::Endpoints(cluster, node);
        members.collect(dossier, progress).await;
        let cause = dossier.missing.first().map_or("", String::as_str);
        ensure!(
            !dossier.is_empty(),
            "there is nothing to report: cannot get {cause}"
        );
        return Ok(());
    }
    let records = Records::read(name, kube, args.since, progress).await;
    let records = records.map_err(|error| subject.advise(error))?;
    dossier.add_records(records, redactor);
    let found = SupervisedCluster::find(name, kube, &args.direct.node(), user).await;
    if let Some(pods) = dossier.expect("the members", found) {
        Members::Pods(Rc::new(pods))
            .collect(dossier, progress)
            .await;
    }
    Ok(())
}

fn check_new(path: &Path) -> Result<()> {
    ensure!(
        path.symlink_metadata().is_err(),
        "{} already exists; remove it, or name another file with --file",
        path.display()
    );
    Ok(())
}
