//! The parts that both pages are made of. Each ends with a line break.

/// Formats a table whose first `text_columns` are aligned left, and the others right.
pub(super) fn table(
    head: &[&str],
    text_columns: usize,
    rows: impl IntoIterator<Item = Vec<String>>,
) -> String {
    let rule = "|---".repeat(text_columns) + &"|--:".repeat(head.len() - text_columns);
    let mut text = format!("| {} |\n{rule}|\n", head.join(" | "));
    for row in rows {
        text += &format!("| {} |\n", row.join(" | "));
    }
    text
}

/// Formats a section with what went wrong during the measurements, if anything did.
pub(super) fn problems(problems: impl Iterator<Item = String>) -> String {
    let list: String = problems.map(|problem| format!("- {problem}\n")).collect();
    match list.is_empty() {
        true => list,
        false => format!("\n## Problems\n\n{list}"),
    }
}
