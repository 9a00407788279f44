//! A RaftCluster for the console: its pods through port-forwards, and the operator's view from its status.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use raftery_client::{Connection, Endpoint, Purpose, User};
use raftery_config::shell_quote;
use raftery_console::Cluster;
use raftery_diagnosis::{Finding, Invocation, Level, RaftClusterName, Supervision};
use raftery_status::names::conditions::{
    BACKUP_CURRENT, DISASTER_RECOVERY_READY, LEDGER_EXPORTED, RECONCILING, RESTORE_SUCCEEDED,
    STALLED, STORAGE_FITS, WRITABLE,
};
use raftery_status::names::reasons::{
    MEMORY_NEARLY_FULL, NO_BACKUP, PREFIX_FULL, PREFIX_NEARLY_FULL, SHARED_NODE, SHARED_ZONE,
    TOO_FEW_MEMBERS,
};
use tokio::net::TcpStream;

use super::advice::{NOTHING_TO_DO, next_action};
use super::api::ClusterApi;
use super::credentials::Credentials;
use super::freshness::Freshness;
use super::look::look_at;
use super::resource::{Condition, RaftCluster};
use super::screen::{Screen, kubectl_options};
use super::{backup, pods};
use crate::args::{KubeArgs, NodeArgs, program};
use crate::login;

const STATUS_TIMEOUT: Duration = Duration::from_secs(20);
const REMEDY: &str = "The operator replaces it if the cluster has a quorum, and another volume or Kubernetes node would help.";

pub(crate) struct SupervisedCluster {
    api: ClusterApi,
    screen: Screen,
    name: String,
    title: String,
    files: NodeArgs,
    user: Option<User>,
    invocation: Invocation,
    /// The last state that could be read.
    resource: RefCell<Rc<RaftCluster>>,
    /// Takes the place of the operator's findings, which `status` shows by itself.
    pub(super) supervision: Option<Supervision>,
}

impl SupervisedCluster {
    pub(crate) async fn find(
        name: Option<&str>,
        kube: &KubeArgs,
        files: &NodeArgs,
        user: Option<User>,
    ) -> Result<Self> {
        let (api, screen) = (ClusterApi::connect(kube, false)?, Screen::new(kube));
        let resource = pods::read_cluster(&api, name).await?;
        let name = resource.metadata.name.clone();
        let loaded = Credentials::load(&api, &resource, files).await;
        loaded.map_err(|error| anyhow!(screen.adapt_commands(&format!("{error:#}"))))?;
        let invocation = Invocation {
            raft_cluster: Some(RaftClusterName {
                program: program(),
                name: name.clone(),
                namespace: resource.metadata.namespace.clone(),
            }),
            options: kubectl_options(kube) + &files.typed_files(),
            user: login::name_to_type(user.as_ref()),
        };
        Ok(Self {
            invocation,
            title: format!("{}/{name}", resource.metadata.namespace),
            resource: RefCell::new(resource.into()),
            files: files.clone(),
            supervision: None,
            api,
            screen,
            name,
            user,
        })
    }

    /// Reads the Secrets again, since certificates are renewed while a console stays open.
    pub(crate) async fn reach<T>(
        &self,
        pod: &str,
        open: impl AsyncFn(TcpStream, &Endpoint) -> Result<T>,
    ) -> Result<T> {
        let resource = self.resource.borrow().clone();
        let credentials = Credentials::load(&self.api, &resource, &self.files).await?;
        pods::reach(&self.api, &credentials, pod, open).await
    }

    /// No condition reports an overdue test restore.
    pub(super) fn unverified_backup(&self, cluster: &RaftCluster) -> Option<Finding> {
        let backup = cluster
            .status
            .backup
            .as_ref()
            .filter(|_| !cluster.is_stopped())?;
        let (name, namespace) = (&cluster.metadata.name, &cluster.metadata.namespace);
        let logs = format!(
            "`kubectl logs deployment/{}-backup -n {}`",
            shell_quote(name),
            shell_quote(namespace)
        );
        let [from, verified] = [&backup.recoverable_from, &backup.verified_at]
            .map(|time| time.as_ref().map(|time| time.0.to_string()));
        raftery_diagnosis::unverified_backup(
            from.as_deref(),
            verified.as_deref(),
            jiff::Timestamp::now(),
            &self.screen.adapt_commands(&logs),
        )
    }

    async fn read(&self) -> Result<Supervision> {
        if let Some(known) = &self.supervision {
            return Ok(known.clone());
        }
        let look = tokio::time::timeout(STATUS_TIMEOUT, look_at(&self.api, &self.name));
        let (cluster, evidence) = look.await.context("the API server does not respond")??;
        let finding = |level, title: &str, text: &str| {
            Finding::new(level, title, self.screen.adapt_commands(text))
        };
        let conditions = cluster.status.conditions.iter();
        // Beside a bad condition, the others mostly repeat its cause.
        let has_bad = conditions.clone().any(|it| level(it) == Level::Bad);
        let unusual = conditions
            .filter(|it| !it.is_normal() && it.kind != BACKUP_CURRENT && it.reason != NO_BACKUP);
        let unusual = unusual.filter(|it| !has_bad || level(it) == Level::Bad);
        let mut findings = Vec::from_iter(unusual.map(|it| {
            let title = format!("The operator reports {}: {}", it.kind, it.reason);
            Finding {
                runbook: runbook(it),
                ..finding(level(it), &title, &it.message)
            }
        }));
        let advice = next_action(&cluster, &Freshness::new(&cluster, &evidence));
        if advice != NOTHING_TO_DO && cluster.find_condition(|it| it.message == advice).is_none() {
            let worst = findings.iter().map(|finding| finding.level).max();
            let level = worst.unwrap_or(Level::Warning);
            findings.insert(0, finding(level, "The operator's advice", &advice));
        }
        let problem = cluster.find_condition(|it| it.kind == BACKUP_CURRENT && it.status != "True");
        let backup = match (problem, &cluster.status.backup) {
            (Some(problem), _) => finding(
                Level::Warning,
                &format!("Not current: {}", problem.reason),
                &problem.message,
            )
            .with_runbook("RafteryBackupNotCurrent"),
            (None, Some(state)) => self
                .unverified_backup(&cluster)
                .unwrap_or_else(|| finding(Level::Good, "Current", &backup::describe(state))),
            (None, None) => finding(
                Level::Plain,
                "None",
                "Set `spec.backup` to enable point-in-time recovery.",
            ),
        };
        let is_writable = cluster.condition(WRITABLE, "True").is_some();
        self.resource.replace(cluster.into());
        Ok(supervision(is_writable, findings, Some(backup)))
    }
}

pub(super) fn supervision(
    is_writable: bool,
    findings: Vec<Finding>,
    backup: Option<Finding>,
) -> Supervision {
    Supervision {
        has_operator: true,
        is_writable,
        remedy: REMEDY,
        findings,
        backup,
    }
}

pub(super) fn level(condition: &Condition) -> Level {
    match (&*condition.kind, &*condition.status) {
        (STALLED, "True") | (WRITABLE, "False") => Level::Bad,
        (RECONCILING | DISASTER_RECOVERY_READY, _) | (RESTORE_SUCCEEDED, "Unknown") => Level::Plain,
        _ if condition.is_open_access() || condition.reason == TOO_FEW_MEMBERS => Level::Plain,
        _ => Level::Warning,
    }
}

fn runbook(condition: &Condition) -> Option<&'static str> {
    match condition.kind.as_str() {
        STALLED => Some("RafteryStalled"),
        WRITABLE => Some("RafteryNotWritable"),
        _ if condition.reason == MEMORY_NEARLY_FULL => Some("RafteryMemoryNearlyFull"),
        STORAGE_FITS => Some("RafteryStorageCannotGrow"),
        _ if condition.reason == PREFIX_FULL => Some("RafteryPrefixQuotaFull"),
        _ if condition.reason == PREFIX_NEARLY_FULL => Some("RafteryPrefixQuotaNearlyFull"),
        _ if matches!(&*condition.reason, SHARED_NODE | SHARED_ZONE) => Some("RafteryPoorSpread"),
        LEDGER_EXPORTED => Some("RafteryLedgerNotExported"),
        _ => None,
    }
}

impl Cluster for SupervisedCluster {
    fn title(&self) -> String {
        self.title.clone()
    }

    fn addresses(&self, _advertised: Vec<String>) -> Vec<String> {
        let resource = self.resource.borrow();
        let pods = resource.status.members.iter().map(|it| it.name.clone());
        BTreeSet::from_iter(pods).into_iter().collect()
    }

    fn user(&self) -> Option<&User> {
        self.user.as_ref()
    }

    fn connect<'a>(&'a self, pod: &'a str) -> LocalBoxFuture<'a, Result<Connection>> {
        Box::pin(async move {
            let greet = async |stream, to: &Endpoint| to.greet(stream, Purpose::Snapshot).await;
            self.reach(pod, greet).await
        })
    }

    fn supervise(&self) -> LocalBoxFuture<'_, Supervision> {
        let failed = |error: anyhow::Error| {
            let cause = format!("{error:#}.");
            let problem = Finding::new(Level::Warning, "Cannot read the RaftCluster", cause);
            let backup = Finding::new(Level::Plain, "Unknown", "");
            supervision(false, vec![problem], Some(backup))
        };
        self.read()
            .map(move |read| read.unwrap_or_else(failed))
            .boxed_local()
    }

    fn invocation(&self) -> Invocation {
        self.invocation.clone()
    }
}
