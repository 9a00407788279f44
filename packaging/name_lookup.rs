//! Build script of the node and the command line: adds `name_lookup.c` to static programs.

use std::path::PathBuf;

const SOURCE: &str = include_str!("name_lookup.c");

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Without such a line, every change in the package runs this script again.
    println!("cargo:rerun-if-env-changed=CARGO_CFG_TARGET_FEATURE");
    let cfg = |name: &str| std::env::var(format!("CARGO_CFG_TARGET_{name}")).unwrap_or_default();
    if cfg("OS") == "linux" && cfg("ENV") == "gnu" && cfg("FEATURE").contains("crt-static") {
        let path = PathBuf::from(std::env::var("OUT_DIR")?).join("name_lookup.c");
        std::fs::write(&path, SOURCE)?;
        // The linker is the C compiler.
        for argument in ["-fPIE", &path.to_string_lossy(), "-l:libc.a"] {
            println!("cargo:rustc-link-arg-bins={argument}");
        }
    }
    Ok(())
}
