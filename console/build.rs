//! Lists the pages and the images of the manual for `src/manual.rs`, which embeds them.

use std::fmt::Write;
use std::path::Path;
use std::{env, fs, io};

const MANUAL: &str = "../docs";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={MANUAL}");
    // The table of contents also lists pages outside the directory.
    let contents = fs::read_to_string(format!("{MANUAL}/README.md"))?;
    let links = contents
        .split("](")
        .filter_map(|it| it.split([')', '#']).next());
    let mut files = Vec::from_iter(links.filter(|it| it.starts_with("../")).map(str::to_owned));
    list_files("", &mut files)?;
    files.sort();
    let (mut pages, mut images) = (String::new(), String::new());
    for file in &files {
        let path = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/{MANUAL}/{file}\")");
        let _ = match file.rsplit_once('.') {
            Some((name, "md")) => writeln!(pages, "({name:?}, include_str!({path})),"),
            Some((_, "png" | "svg")) => {
                writeln!(images, "(\"docs/{file}\", include_bytes!({path})),")
            }
            _ => Ok(()),
        };
    }
    let directory = env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?;
    let directory = Path::new(&directory);
    fs::write(directory.join("pages.rs"), format!("&[\n{pages}]\n"))?;
    fs::write(directory.join("images.rs"), format!("&[\n{images}]\n"))
}

/// `directory` is empty or ends with a slash.
fn list_files(directory: &str, files: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(format!("{MANUAL}/{directory}"))? {
        let entry = entry?;
        let path = format!("{directory}{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            list_files(&format!("{path}/"), files)?;
        } else if entry.path().is_file() {
            files.push(path);
        }
    }
    Ok(())
}
