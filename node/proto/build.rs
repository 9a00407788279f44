//! Generates the protocols' types with a compiler written in Rust: no system protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "proto/rpc.proto",
        "proto/auth.proto",
        "proto/lock.proto",
        "proto/election.proto",
        "proto/imports.proto",
        "proto/peer.proto",
        "proto/admin.proto",
    ];
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(files, ["proto"])?;
    tonic_prost_build::configure()
        // Values and entries are slices of what arrived, not copies.
        .bytes(".")
        .codec_path("crate::codec::LeanCodec")
        .compile_fds(descriptors)?;
    Ok(())
}
