//! Markdown tables.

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
