//! The manual, which is part of the binary so that the runbooks, and the pages that they link to, work offline.
//!
//! The browser accepts no markup from strings, so a section is sent as a tree of elements.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context, Result};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use serde::Serialize;

/// The name and the text of each page. A name is a path from `docs/` without `.md`, such as `guides/runbooks`.
static PAGES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/pages.rs"));
/// The path in the repository and the content of each image.
pub(crate) static IMAGES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/images.rs"));

/// Follows the types `Tag` and `Content` of the browser.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Node {
    Text(String),
    Element {
        name: &'static str,
        attributes: BTreeMap<&'static str, String>,
        children: Vec<Node>,
    },
}

struct Page {
    events: Vec<Event<'static>>,
    /// The events of each section, by its anchors. The empty anchor names the whole page.
    sections: BTreeMap<String, Range<usize>>,
}

/// Returns a section with its heading and its subsections.
pub(crate) fn section(name: &str, anchor: &str) -> Result<Vec<Node>> {
    let page = Page::parse(markdown(name).context("this version of the manual has no such page")?);
    let range = page.sections.get(anchor);
    let range = range.context("this version of the manual has no such section")?;
    Ok(nodes(&mut page.events[range.clone()].iter(), "td", name))
}

fn markdown(name: &str) -> Option<&'static str> {
    PAGES.iter().find(|page| page.0 == name).map(|page| page.1)
}

impl Page {
    fn parse(markdown: &'static str) -> Self {
        let events = Vec::from_iter(Parser::new_ext(markdown, Options::ENABLE_TABLES));
        let headings = Vec::from_iter(events.iter().enumerate().filter_map(|it| match it {
            (at, Event::Start(Tag::Heading { level, .. })) => Some((at, *level)),
            _ => None,
        }));
        let mut current = 0..events.len();
        let mut sections = BTreeMap::from([(String::new(), current.clone())]);
        // An `<a id>` belongs to the section of the next text, which may be a heading.
        let mut ids = Vec::new();
        for (start, event) in events.iter().enumerate() {
            match event {
                Event::Start(Tag::Heading { level, .. }) => {
                    let next = headings.iter().find(|it| it.0 > start && it.1 <= *level);
                    current = start..next.map_or(events.len(), |it| it.0);
                    let first = anchor(&events[start..]);
                    let (mut unique, mut repeats) = (first.clone(), 0);
                    while sections.contains_key(&unique) {
                        repeats += 1;
                        unique = format!("{first}-{repeats}");
                    }
                    sections.insert(unique, current.clone());
                }
                Event::Html(html) | Event::InlineHtml(html) => ids.extend(html_anchors(html)),
                _ => {}
            }
            if matches!(event, Event::Text(_) | Event::Code(_)) || start + 1 == events.len() {
                sections.extend(ids.drain(..).map(|id| (id.to_owned(), current.clone())));
            }
        }
        Self { events, sections }
    }
}

/// Returns the anchor of the heading with which the events begin, as the manual's site derives it.
fn anchor(events: &[Event]) -> String {
    let heading = (events.iter()).take_while(|it| !matches!(it, Event::End(TagEnd::Heading(_))));
    let texts = heading.filter_map(|event| match event {
        Event::Text(text) | Event::Code(text) => Some(text.to_lowercase().replace(' ', "-")),
        _ => None,
    });
    String::from_iter(texts).replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

fn html_anchors(html: &str) -> impl Iterator<Item = &str> {
    (html.split("<a id=\"").skip(1)).filter_map(|rest| rest.split('"').next())
}

/// Returns the element, and its attribute, for a link on the page `from`. A link to another file of the repository
/// becomes plain text, with the file's path as its tooltip.
fn link(from: &str, url: &str) -> (&'static str, (&'static str, String)) {
    if url.starts_with("https://") {
        return ("a", ("href", url.to_owned()));
    }
    let (file, anchor) = url.split_once('#').unwrap_or((url, ""));
    let path = match file {
        "" => format!("docs/{from}.md"),
        _ => normalise(&format!("docs/{from}/../{file}")),
    };
    let name = (path.strip_prefix("docs/")).map_or_else(|| format!("../{path}"), str::to_owned);
    let name = (name.strip_suffix(".md")).map_or_else(|| format!("{name}/README"), str::to_owned);
    match markdown(&name) {
        Some(_) => ("a", ("href", format!("#manual/{name}/{anchor}"))),
        None => ("span", ("title", path)),
    }
}

fn normalise(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => parts.truncate(parts.len().saturating_sub(1)),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// Converts the events up to the end of the current element. `cell` is the element for the cells of a table.
fn nodes<'a>(
    events: &mut impl Iterator<Item = &'a Event<'static>>,
    cell: &'static str,
    page: &str,
) -> Vec<Node> {
    let element = |name, attribute: Option<_>, children| Node::Element {
        name,
        attributes: attribute.into_iter().collect(),
        children,
    };
    let mut all = Vec::new();
    while let Some(event) = events.next() {
        all.push(match event {
            Event::Start(Tag::Image { dest_url, .. }) => {
                let texts = nodes(events, cell, page).into_iter().map(|it| match it {
                    Node::Text(text) => text,
                    Node::Element { .. } => String::new(),
                });
                let path = normalise(&format!("docs/{page}/../{dest_url}"));
                Node::Element {
                    name: "img",
                    attributes: [("src", path), ("alt", texts.collect())].into(),
                    children: Vec::new(),
                }
            }
            Event::Start(tag) => {
                let (name, attribute) = match tag {
                    Tag::Heading { .. } => ("h2", None),
                    Tag::Paragraph => ("p", None),
                    Tag::BlockQuote(_) => ("blockquote", None),
                    Tag::CodeBlock(_) => ("pre", Some(("tabindex", "0".to_owned()))),
                    Tag::List(Some(first)) => ("ol", Some(("start", first.to_string()))),
                    Tag::List(None) => ("ul", None),
                    Tag::Item => ("li", None),
                    Tag::Table(_) => ("table", None),
                    Tag::TableHead | Tag::TableRow => ("tr", None),
                    Tag::TableCell => (cell, None),
                    Tag::Emphasis => ("i", None),
                    Tag::Strong => ("strong", None),
                    Tag::Link { dest_url, .. } => {
                        let (name, attribute) = link(page, dest_url);
                        (name, Some(attribute))
                    }
                    _ => ("span", None),
                };
                let cell = if *tag == Tag::TableHead { "th" } else { "td" };
                element(name, attribute, nodes(events, cell, page))
            }
            Event::End(_) => break,
            Event::Text(text) => Node::Text(text.to_string()),
            Event::Code(code) => element("code", None, vec![Node::Text(code.to_string())]),
            Event::SoftBreak | Event::HardBreak => Node::Text(" ".to_owned()),
            // The manual uses HTML only for anchors and comments.
            Event::Html(html) | Event::InlineHtml(html) => {
                let mark = |id: &str| element("span", Some(("data-anchor", id.to_owned())), vec![]);
                all.extend(html_anchors(html).map(mark));
                continue;
            }
            _ => continue,
        });
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first text of each element of a section.
    fn starts(page: &Page, anchor: &str) -> Vec<String> {
        let mut events = page.events[page.sections[anchor].clone()].iter();
        let json = serde_json::to_value(nodes(&mut events, "td", "page")).unwrap();
        let starts = json.as_array().unwrap().iter().map(|it| &it["children"][0]);
        Vec::from_iter(starts.filter_map(|it| Some(it.as_str()?.to_owned())))
    }

    #[test]
    fn a_section_ends_at_the_next_heading_of_its_level() {
        let page = Page::parse("## A\n### Slow `disks`: why?\n#### C\ntext\n### D\n");
        assert_eq!(starts(&page, "slow-disks-why"), ["Slow ", "C", "text"]);
        assert!(section("guides/runbooks", "no-such-heading").is_err());
        assert!(section("no-such-page", "").is_err());
    }

    #[test]
    fn an_html_anchor_leads_to_the_text_that_follows() {
        let page = Page::parse(concat!(
            "## A\none <a id=\"inside\"></a>more\n\n",
            "<a id=\"old\"></a>\n<a id=\"older\"></a>\n## B\ntwo\n",
            "## B\nthree <a id=\"last\"></a>"
        ));
        for (anchor, expected) in [
            ("inside", ["A", "one "]),
            ("old", ["B", "two"]),
            ("older", ["B", "two"]),
            ("b-1", ["B", "three "]),
            ("last", ["B", "three "]),
        ] {
            assert_eq!(starts(&page, anchor), expected, "{anchor}");
        }
    }

    #[test]
    fn only_pages_in_the_binary_are_linked() {
        for (url, element, target) in [
            ("#first", "a", "#manual/guides/runbooks/first"),
            ("undo.md", "a", "#manual/guides/undo/"),
            ("../guarantees.md#a", "a", "#manual/guarantees/a"),
            ("../adr/", "a", "#manual/adr/README/"),
            ("https://etcd.io/#a", "a", "https://etcd.io/#a"),
            ("../../examples/demo.yaml", "span", "examples/demo.yaml"),
            ("../../README.md#a", "span", "README.md"),
            ("../../CHANGELOG.md#a", "a", "#manual/../CHANGELOG/a"),
        ] {
            let (name, (_, value)) = link("guides/runbooks", url);
            assert_eq!((name, &*value), (element, target));
        }
    }

    #[test]
    fn every_link_of_every_page_leads_to_a_section() {
        let pages = BTreeMap::from_iter(PAGES.iter().map(|it| (it.0, Page::parse(it.1))));
        let (mut count, mut dead) = (0, Vec::new());
        for (from, page) in &pages {
            for event in &page.events {
                let Event::Start(Tag::Link { dest_url, .. }) = event else {
                    continue;
                };
                let (element, (_, target)) = link(from, dest_url);
                let is_right = match target.strip_prefix("#manual/") {
                    Some(path) => {
                        let (name, anchor) = path.rsplit_once('/').unwrap();
                        count += 1;
                        pages[name].sections.contains_key(anchor)
                    }
                    // Only a link that leaves the manual may be external, or plain text.
                    None if element == "a" => target.starts_with("https://"),
                    None => !target.starts_with("docs/") || !target.ends_with(".md"),
                };
                dead.extend((!is_right).then(|| format!("docs/{from}.md: {dest_url}")));
            }
        }
        assert!(dead.is_empty(), "{}", dead.join("\n"));
        assert!(count > 400, "{count}");
    }
}
