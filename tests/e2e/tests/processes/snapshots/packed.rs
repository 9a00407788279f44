//! Snapshots that are packed with gzip, zip or zstd are used as they are.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment;
use raftery_e2e::outcome::Outcome;
use raftery_import::{UnpackError, Unpacker};

use super::etcds::Etcd;
use super::refusals::{check_import_fails, check_start_fails, save_random};
use super::view::View;
use super::{import, isolated, run, start, start_waiting, text};

const GOOD: [&str; 6] = ["gzip", "zstd", "k3s", "rke", "stored", "zip64"];
/// Packs the file `plain`. k3s and RKE stream their archives, so the sizes follow the data.
const PACK: &str = r#"
import gzip, pathlib, tarfile, types, zipfile
data = pathlib.Path("plain").read_bytes()
pathlib.Path("gzip").write_bytes(gzip.compress(data[:999]) + gzip.compress(data[999:]))
with tarfile.open("tar", "w:gz") as archive:
    archive.add("plain")
def pack(name, files, method=zipfile.ZIP_DEFLATED):
    with open(name, "wb") as out:
        with zipfile.ZipFile(types.SimpleNamespace(write=out.write, flush=out.flush), "w", method) as archive:
            archive.comment = name.encode()
            for file in files.items():
                archive.writestr(*file)
pack("k3s", {"on-demand-server-1700000000": data})
pack("rke", {"/backup/daily": data, "/etc/kubernetes/daily.rkestate": "{}"})
pack("stored", {"backup/": "", "backup/daily": data}, zipfile.ZIP_STORED)
pack("none", {"notes": "text"})
pack("two", {"a": data, "b": data})
zipfile.ZIP64_LIMIT = 20
pack("zip64", {"notes": "text", "daily": data})
"#;

#[tokio::test(flavor = "multi_thread")]
async fn each_packing_is_described_and_imported() -> Outcome {
    let (source, view) = save_and_pack().await?;
    let expected = status(&source.directory().join("plain")).await?;
    for name in GOOD {
        assert_eq!(
            status(&source.directory().join(name)).await?,
            expected,
            "{name}"
        );
    }
    for name in ["gzip", "zstd", "rke"] {
        let file = source.directory().join(name);
        let (mut sent, mut copied) = (Cluster::new(1)?, Cluster::new(1)?);
        copied.set("import-file", &text(&file));
        tokio::try_join!(start_waiting(&mut sent), start(&mut copied))?;
        import(&sent.nodes[0], &file, &[]).await?;
        view.check(&sent.nodes).await?;
        view.check(&copied.nodes).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_and_oversized_packings_are_refused() -> Outcome {
    let (source, _) = save_and_pack().await?;
    let path = |name: &str| source.directory().join(name);
    let limited = |bytes_max| Unpacker {
        bytes_max,
        ..Unpacker::default()
    };
    let bytes = path("plain").metadata()?.len();
    for name in GOOD {
        limited(bytes).open(&path(name), |_, _| {})?;
        let opened = limited(bytes - 1).open(&path(name), |_, _| {});
        assert!(matches!(opened, Err(UnpackError::TooLarge(_))), "{name}");
        let packed = fs::read(path(name))?;
        fs::write(path("cut"), &packed[..packed.len() / 2])?;
        let opened = limited(bytes).open(&path("cut"), |_, _| {});
        assert!(matches!(opened, Err(UnpackError::Packing(_))), "{name}");
    }
    // A changed byte in the last data or in the directory is noticed, or does no harm.
    for name in ["stored", "zip64"] {
        let packed = fs::read(path(name))?;
        for at in packed.len() - 300..packed.len() {
            let mut changed = packed.clone();
            changed[at] ^= 0xff;
            fs::write(path("changed"), changed)?;
            if let Ok(file) = limited(bytes).open(&path("changed"), |_, _| {}) {
                assert_eq!(file.file_bytes(), bytes);
                file.verify_checksum(|_| {})?;
            }
        }
    }

    let (mut blank, mut waiting) = (Cluster::new(1)?, Cluster::new(1)?);
    start_waiting(&mut waiting).await?;
    for (name, cause) in [
        ("cut", "truncated"),
        ("none", "with 0 snapshots"),
        ("two", "with 2 snapshots"),
        ("tar", "tar archive"),
    ] {
        blank.set("import-file", &text(&path(name)));
        check_start_fails(&mut blank.nodes[0], cause).await?;
        check_import_fails(&waiting.nodes[0], &path(name), cause).await?;
    }
    Ok(())
}

/// The files are in the directory of the returned cluster.
async fn save_and_pack() -> Result<(Cluster, View)> {
    let etcd = Etcd::pinned()?;
    let source = etcd.single(None).await?;
    let (plain, view) = save_random(&etcd, &source, "plain", 1).await?;
    fs::write(
        plain.with_file_name("zstd"),
        zstd::encode_all(fs::File::open(&plain)?, 0)?,
    )?;
    let mut python = Command::new("python3");
    python.args(["-c", PACK]).current_dir(source.directory());
    run(python).await?;
    Ok((source, view))
}

async fn status(file: &Path) -> Result<String> {
    let mut command = isolated(&environment::raftery()?);
    command
        .args(["snapshot", "status", "--output=json"])
        .arg(file);
    run(command).await
}
