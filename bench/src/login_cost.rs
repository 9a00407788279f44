//! `login-cost`: the CPU time of puts and gets without authentication, with a certificate, and with a token.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_proto::authpb::{Permission, permission};
use raftery_proto::etcdserverpb as pb;
use raftery_rig::wait;

use crate::certificates::{CLIENT_NAME, Certificates};
use crate::cli::LoginCostArgs;
use crate::cluster::{Cluster, ClusterSettings, System};
use crate::figures::Spread;
use crate::keys::{KEY_PREFIX, KEY_RANGE_END, Keys};
use crate::load::{LoadGenerator, RunSettings};
use crate::programs::Programs;
use crate::progress::Progress;
use crate::wire::Connection;
use crate::workload::Workload;

const WORKLOADS: [Workload; 2] = [Workload::Put, Workload::Get];
const KEY_COUNT: usize = 10_000;
const VALUE_BYTES: usize = 256;
const CONNECTIONS: usize = 15;
const WARM_UP: Duration = Duration::from_millis(500);
const PASSWORD: &str = "the password of the load";
/// A new cluster accepts users once its members have agreed on their version.
const FIRST_USER_TIMEOUT: Duration = Duration::from_secs(30);

/// The cases, which all use mutual TLS.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Case {
    Off,
    Certificate,
    Token,
    /// Another build, without authentication.
    Baseline,
}

impl Case {
    fn title(self) -> &'static str {
        match self {
            Self::Off => "without authentication",
            Self::Certificate => "with a certificate",
            Self::Token => "with a token",
            Self::Baseline => "the baseline's build",
        }
    }
}

/// Measures each case on a new cluster in each round, and prints the medians.
pub(crate) async fn login_cost(args: LoginCostArgs) -> Result<ExitCode> {
    let progress = Progress::start();
    let programs = Programs::new(args.paths.clone())?;
    let certificates = Certificates::create(programs.directory())?;
    let mut cases = vec![Case::Off, Case::Certificate, Case::Token];
    cases.extend(args.baseline.is_some().then_some(Case::Baseline));
    let mut rounds = Vec::new();
    for round in 1..=args.rounds {
        let mut micros = BTreeMap::new();
        for &case in &cases {
            let [put, get] = measure(&args, &programs, &certificates, case).await?;
            progress.print(&format!(
                "round {round}, {}: put {put:.1} µs, get {get:.1} µs",
                case.title()
            ));
            micros.insert(case, [put, get]);
        }
        rounds.push(micros);
        // So no case always runs first.
        cases.rotate_left(1);
    }
    cases.sort();
    println!(
        "CPU time of all members for each request, and its change within a round; median (range):"
    );
    for (index, workload) in WORKLOADS.iter().enumerate() {
        for case in &cases {
            let own: Vec<f64> = rounds.iter().map(|round| round[case][index]).collect();
            let ratios = own
                .iter()
                .zip(&rounds)
                .map(|(own, round)| own / round[&Case::Off][index]);
            let percent: Vec<f64> = ratios.map(|ratio| 100.0 * (ratio - 1.0)).collect();
            let (own, percent) = Spread::of(&own)
                .zip(Spread::of(&percent))
                .context("no round has run")?;
            let own = own.show(|micros| format!("{micros:.1} µs"));
            let percent = percent.show(|percent| format!("{percent:+.1} %"));
            println!("{workload}, {}: {own}, {percent}", case.title());
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the microseconds of CPU time for one request of each workload.
async fn measure(
    args: &LoginCostArgs,
    programs: &Programs,
    certificates: &Certificates,
    case: Case,
) -> Result<[f64; 2]> {
    let baseline = args.baseline.clone().filter(|_| case == Case::Baseline);
    let settings = ClusterSettings {
        system: System::Raftery,
        program: &baseline.map_or_else(|| programs.of(System::Raftery), Ok)?,
        members: 3,
        parent: programs.directory(),
        arguments: &[],
        slowfs: None,
        has_proxies: false,
        certificates: Some(certificates),
    };
    let cluster = Cluster::start(settings).await?;
    let (endpoints, tls) = (cluster.endpoints(), Some(&certificates.client));
    let keys = Rc::new(Keys::new(KEY_COUNT, VALUE_BYTES));
    let mut load = LoadGenerator::connect(&endpoints, tls, CONNECTIONS, keys).await?;
    load.fill().await?;
    if matches!(case, Case::Certificate | Case::Token) {
        let mut connection = Connection::open(&endpoints[0], tls).await?;
        let token = enable_and_log_in(&mut connection).await?;
        if case == Case::Token {
            load.send_token(&token.parse()?);
        }
    }
    let mut micros = [0.0; 2];
    for (micros, workload) in micros.iter_mut().zip(WORKLOADS) {
        let plan = RunSettings {
            workload,
            callers: workload.default_callers(),
            warm_up: WARM_UP,
            measured: args.seconds,
        };
        let outcome = load.run(plan, &cluster.process_ids()).await?;
        ensure!(
            outcome.errors == 0,
            "{workload} {}: {}",
            case.title(),
            outcome.problems().join("; ")
        );
        *micros = outcome.server_cpu_micros_per_operation();
    }
    Ok(micros)
}

/// Makes the certificate's name a user with a right to the keys alone, and returns a token of that user.
async fn enable_and_log_in(connection: &mut Connection) -> Result<String> {
    let user = |name: &str| pb::AuthUserAddRequest {
        name: name.to_owned(),
        password: PASSWORD.to_owned(),
        ..Default::default()
    };
    let grant = |name: &str| pb::AuthUserGrantRoleRequest {
        user: name.to_owned(),
        role: name.to_owned(),
    };
    let name = CLIENT_NAME.to_owned();
    let role = pb::AuthRoleAddRequest { name: name.clone() };
    let add_role = async || connection.call_auth::<()>("RoleAdd", &role).await;
    wait::until("the cluster accepts users", FIRST_USER_TIMEOUT, add_role).await?;
    let right = pb::AuthRoleGrantPermissionRequest {
        name: name.clone(),
        perm: Some(Permission {
            perm_type: permission::Type::Readwrite.into(),
            key: KEY_PREFIX.into(),
            range_end: KEY_RANGE_END.into(),
        }),
    };
    connection
        .call_auth::<()>("RoleGrantPermission", &right)
        .await?;
    for name in ["root", CLIENT_NAME] {
        connection.call_auth::<()>("UserAdd", &user(name)).await?;
        connection
            .call_auth::<()>("UserGrantRole", &grant(name))
            .await?;
    }
    connection.call_auth::<()>("AuthEnable", &()).await?;
    let password = PASSWORD.to_owned();
    let login = pb::AuthenticateRequest { name, password };
    let answer: pb::AuthenticateResponse = connection.call_auth("Authenticate", &login).await?;
    Ok(answer.token)
}
