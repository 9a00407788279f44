//! Generates the protocols' types with a compiler written in Rust: no system protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "proto/rpc.proto",
        "proto/auth.proto",
        "proto/lock.proto",
        "proto/election.proto",
        "proto/imports.proto",
        "proto/insight.proto",
        "proto/quotas.proto",
        "proto/recovery.proto",
        "proto/upgrade.proto",
        "proto/peer.proto",
        "proto/admin.proto",
    ];
    println!("cargo:rerun-if-changed=proto");
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_imports(true).open_files(files)?;
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(
        out.join("descriptors.bin"),
        compiler.encode_file_descriptor_set(),
    )?;
    tonic_prost_build::configure()
        // Values and entries are slices of what arrived, not copies.
        .bytes(".")
        .include_file("packages.rs")
        .codec_path("crate::codec::LeanCodec")
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
