//! A model of Secrets, kubelets and one client. One CA stands for both of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;
use raftery_plan::certificates::{
    self, Authorities, CA_LIFETIME, Certificate, ClientSecret, Contact, Holder, Observed, Phase,
    Plan, Port, PortReport, Secret, Settings, Step,
};
use raftery_plan::{AuthReport, Spec};
use raftery_walks::Model;

/// The content of a Secret, or a copy of it.
#[derive(Clone, Default)]
pub(super) struct Files {
    trusted: Vec<String>,
    pub(super) certificate: Option<Certificate>,
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) is_absent: bool,
    pub(super) mounted: Files,
    pub(super) certificate: Option<Certificate>,
}

pub(super) struct World {
    pub(super) spec: Spec,
    pub(super) settings: Settings,
    pub(super) now: Timestamp,
    pub(super) ca: Option<Authorities>,
    pub(super) admin: Files,
    pub(super) client: Files,
    pub(super) limited: BTreeMap<Holder, Files>,
    pub(super) auth: Option<AuthReport>,
    pub(super) nodes: [Node; 3],
    /// What the client has loaded, and when. It takes all the time that it may.
    loaded: (Files, Timestamp),
}

impl World {
    /// Returns a cluster that has all its certificates.
    pub(super) fn new() -> Self {
        let Model { spec, now, .. } = Model::new(3);
        let mut world = Self {
            spec,
            settings: Settings {
                lifetime: Duration::from_hours(90),
                overlap: Duration::from_secs(20),
                rotate: None,
            },
            now,
            ca: None,
            admin: Files::default(),
            client: Files::default(),
            limited: [(Holder::Monitoring, Files::default())].into(),
            auth: Some(AuthReport::default()),
            nodes: Default::default(),
            loaded: (Files::default(), now),
        };
        world.run(30);
        world
    }

    /// Runs without faults, and returns the steps without repetitions.
    pub(super) fn run(&mut self, seconds: u32) -> String {
        let mut kinds = Vec::new();
        for _ in 0..seconds {
            for step in self.plan().steps {
                kinds.push(step.kind());
                self.take(step);
            }
            for node in &mut self.nodes {
                node.mounted = self.admin.clone();
            }
            self.tick();
        }
        kinds.dedup();
        kinds.join(" ")
    }

    pub(super) fn tick(&mut self) {
        self.now += Duration::from_secs(1);
        if self.now >= self.loaded.1 + self.settings.overlap {
            self.loaded = (self.client.clone(), self.now);
        }
    }

    pub(super) fn plan(&self) -> Plan {
        let secret = |files: &Files| Secret {
            is_current: files.trusted == self.bundle(),
            certificate: files.certificate.clone(),
        };
        let observed = Observed {
            authorities: self.ca.clone(),
            admin: secret(&self.admin),
            client: ClientSecret::Managed(secret(&self.client)),
            limited: (self.limited.iter())
                .map(|(holder, files)| (holder.clone(), ClientSecret::Managed(secret(files))))
                .collect(),
            auth: self.auth.clone(),
            nodes: (0..)
                .zip(self.nodes.iter().map(|node| self.ask(node)))
                .collect(),
        };
        certificates::plan(&self.spec, &self.settings, &observed, self.now)
    }

    pub(super) fn take(&mut self, step: Step) {
        let (now, lifetime, bundle) = (self.now, self.settings.lifetime, self.bundle());
        let sign = |issuer: &String, lifetime| Certificate {
            issuer: issuer.clone(),
            hosts: BTreeSet::new(),
            issued: now,
            expires: now + lifetime,
        };
        let new = format!("CA of {now}");
        let ca = self.ca.get_or_insert_with(|| Authorities {
            signing: vec![new.clone()],
            next: Vec::new(),
            retired: self.admin.trusted.clone(),
            certificate: sign(&new, CA_LIFETIME),
            phase: if self.admin.trusted.is_empty() {
                Phase::Stable
            } else {
                Phase::Recovering
            },
            published: None,
            request: self.settings.rotate.clone(),
        });
        let publish = |files: &mut Files, reissues, lifetime| {
            files.trusted = bundle;
            if reissues {
                files.certificate = Some(sign(&ca.signing[0], lifetime));
            }
        };
        match step {
            Step::CreateCa => {}
            Step::PublishAdmin { reissues } => publish(&mut self.admin, reissues, CA_LIFETIME),
            Step::PublishClient { reissues } => publish(&mut self.client, reissues, lifetime),
            Step::PublishLimited { holder, reissues } => {
                publish(self.limited.get_mut(&holder).unwrap(), reissues, lifetime);
            }
            Step::DeleteUserSecret { user } => self
                .limited
                .retain(|it, _| *it != Holder::User(user.clone())),
            Step::Issue { ordinal, .. } => {
                self.nodes[ordinal as usize].certificate = Some(sign(&ca.signing[0], lifetime));
            }
            Step::TrustNewCa => {
                (ca.phase, ca.next) = (Phase::Trusting, vec![new]);
                ca.request.clone_from(&self.settings.rotate);
            }
            Step::StartOverlap => ca.published = Some(now),
            Step::SwitchCa => {
                if let Some(next) = ca.next.pop() {
                    ca.certificate = sign(&next, CA_LIFETIME);
                    ca.retired = std::mem::replace(&mut ca.signing, vec![next]);
                }
                (ca.phase, ca.published) = (Phase::Reissuing, None);
            }
            Step::DropOldCa => {
                (ca.phase, ca.published, ca.retired) = (Phase::Stable, None, Vec::new());
            }
        }
    }

    /// Absent members count, because they may return at any time.
    pub(super) fn everybody_trusts_everybody(&self) -> bool {
        let mounted = self.nodes.iter().map(|node| &node.mounted);
        let files = mounted.chain([&self.admin, &self.client, &self.loaded.0]);
        let files = files.chain(self.limited.values());
        let issued = self.nodes.iter().flat_map(|node| &node.certificate);
        let mut all = issued.chain(files.clone().flat_map(|files| &files.certificate));
        all.all(|used| {
            files
                .clone()
                .all(|files| files.trusted.contains(&used.issuer))
        })
    }

    fn bundle(&self) -> Vec<String> {
        let all = self
            .ca
            .iter()
            .flat_map(|ca| [&ca.signing, &ca.retired, &ca.next]);
        all.flatten().cloned().collect()
    }

    fn ask(&self, node: &Node) -> Contact {
        let trusted = &node.mounted.trusted;
        if node.is_absent {
            return Contact::Absent;
        }
        let is_refused = |ca: &Authorities| {
            !trusted.contains(&ca.signing[0]) || ca.certificate.expires < self.now
        };
        if self.ca.iter().any(is_refused) {
            return Contact::Refused;
        }
        let ports = [
            (Port::Peer, &node.certificate),
            (Port::Admin, &node.mounted.certificate),
        ];
        let reports = ports.map(|(port, certificate)| PortReport {
            port,
            certificate: certificate.clone(),
            wanted_hosts: (port == Port::Peer).then(BTreeSet::new),
            authorities: trusted.clone(),
            error: None,
        });
        Contact::Reports(reports.into())
    }
}
