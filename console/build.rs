//! Lists the pages of the manual for `src/manual.rs`, which embeds them.

use std::path::Path;
use std::{env, fs, io};

const MANUAL: &str = "../docs";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={MANUAL}");
    let mut pages = Vec::new();
    list_pages("", &mut pages)?;
    pages.sort();
    let entries = String::from_iter(pages.iter().map(|page| {
        let file = format!("/{MANUAL}/{page}.md");
        format!("({page:?}, include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {file:?}))),\n")
    }));
    let directory = env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?;
    let file = Path::new(&directory).join("pages.rs");
    fs::write(file, format!("&[\n{entries}]\n"))
}

/// `directory` is empty or ends with a slash.
fn list_pages(directory: &str, pages: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(format!("{MANUAL}/{directory}"))? {
        let entry = entry?;
        let path = format!("{directory}{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            list_pages(&format!("{path}/"), pages)?;
        } else if entry.path().is_file() {
            pages.extend(path.strip_suffix(".md").map(str::to_owned));
        }
    }
    Ok(())
}
