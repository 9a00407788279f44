//! History, leases and users arrive, also those that change during the move.

use anyhow::{Context, Result};
use raftery_e2e::environment::seed;
use raftery_e2e::outcome::Outcome;

use super::TIMEOUT;
use super::rig::Rig;
use super::tap::{Moment, Tap};
use crate::snapshots::etcds::Etcd;
use crate::snapshots::history::{compact, write_random};
use crate::snapshots::view::View;

const ROOT: &str = "--user=root:s3cret";

/// Runs commands of etcdctl as root.
async fn administer(rig: &Rig, commands: &[&str]) -> Result<()> {
    for command in commands {
        let arguments = Vec::from_iter([ROOT].into_iter().chain(command.split(' ')));
        rig.etcd.etcdctl().run(&arguments).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn history_and_leases_equal_those_of_etcd() -> Outcome {
    let seed = seed()?;
    for etcd in Etcd::all().await? {
        let mut rig = Rig::plain(&etcd, 1).await?;
        let tap = Tap::insert(&mut rig).await?;
        write_random(&rig.etcd.nodes[0], seed).await?;
        let mut client = rig.etcd.nodes[0].client().await?;
        let revoked = client.lease_grant(3_600, None).await?.id();
        client.lease_grant(3_601, None).await?;

        // Once the mover has received this write, its watch is current, and no compaction can overtake it.
        let (mut mover, _) = tap.hold(&mut rig, Moment::Comparing).await?;
        client.put("followed", "", None).await?;
        tap.advance(&mut mover, Moment::Holding).await?;
        // The last changes come after the mover has read the leases, and some leave no event.
        client.lease_revoke(revoked).await?;
        write_random(&rig.etcd.nodes[0], seed.wrapping_add(1)).await?;
        let put = client.put("last", "", None).await?;
        compact(&mut client, put.header().context("no header")?.revision()).await?;
        client.lease_grant(3_602, None).await?;
        let view = View::of(&rig.etcd.nodes[0]).await?;
        tap.release();
        assert!(mover.ended(TIMEOUT).await?.success(), "{}", mover.output());
        view.check(&rig.target.nodes).await?;
        println!("figure: etcd {}: history and leases", etcd.version);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_etcd_moves() -> Outcome {
    let mut rig = Rig::plain(&Etcd::pinned()?, 1).await?;
    rig.complete().await?;
    assert_eq!(rig.compare_with_fenced_etcd().await?, 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_that_is_compacted_during_an_interruption_is_noticed() -> Outcome {
    let mut rig = Rig::plain(&Etcd::pinned()?, 1).await?;
    let tap = Tap::insert(&mut rig).await?;
    let mut client = rig.etcd.nodes[0].client().await?;
    client.put("deleted", "", None).await?;
    tap.hold(&mut rig, Moment::Comparing).await?.0.kill()?;
    client.delete("deleted", None).await?;
    let put = client.put("kept", "", None).await?;
    compact(&mut client, put.header().context("no header")?.revision()).await?;
    let switch = rig.switch()?;
    let output = rig.run(&[&switch], 1).await?;
    assert!(output.contains("compacted"), "{output}");
    assert!(!rig.is_fenced().await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn users_arrive_with_their_last_passwords() -> Outcome {
    for etcd in Etcd::all().await? {
        let mut rig = Rig::plain(&etcd, 1).await?;
        let tap = Tap::insert(&mut rig).await?;
        let commands = [
            "put /app/a 1",
            "role add app",
            "role grant-permission app read /app/ --prefix",
            "user add app:old",
            "user grant-role app app",
            "user add root:s3cret",
            "user grant-role root root",
            "auth enable",
        ];
        administer(&rig, &commands).await?;
        for login in [&[][..], &["--from-user=app:old"]] {
            let output = rig.run(&[login, &["--check"]].concat(), 1).await?;
            assert!(output.contains("needs a user with the role root"));
        }

        rig.options = vec!["--from-user=root:s3cret".to_owned()];
        let change = [
            "user delete app",
            "user add app:new",
            "user grant-role app app",
        ];
        // etcd 3.4 doesn't tell when users change.
        let (early, late) = change.split_at(if etcd.version == "3.4" { 3 } else { 0 });
        let (mut mover, _) = tap.hold(&mut rig, Moment::Comparing).await?;
        administer(&rig, early).await?;
        tap.advance(&mut mover, Moment::Holding).await?;
        administer(&rig, late).await?;
        tap.release();
        assert!(mover.ended(TIMEOUT).await?.success(), "{}", mover.output());
        assert!(!mover.output().contains("s3cret"));

        let target = rig.target.etcdctl();
        for (request, expected) in [
            ("--user=app:new get /app/a", "exit code 0\n/app/a\n1\n"),
            ("--user=app:new put /app/a 2", "permission denied"),
            ("--user=app:old get /app/a", "authentication failed"),
            ("get /app/a", "user name is empty"),
            ("--user=root:s3cret user list", "exit code 0\napp\nroot\n"),
        ] {
            let arguments = Vec::from_iter(request.split(' ').map(str::to_owned));
            let output = target.output(&arguments, "").await?;
            assert!(output.contains(expected), "{request}: {output}");
        }
        // The target wants a login now, so it shows only that it is open.
        rig.run(&["--finish"], 0).await?;
        println!("figure: etcd {}: users and passwords", etcd.version);
    }
    Ok(())
}
