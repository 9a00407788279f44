//! The runbooks and the troubleshooting guide, which are part of the binary so that they work offline.
//!
//! The browser accepts no markup from strings, so a section is sent as a tree of elements.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Context, Result};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use serde::Serialize;

/// Each name is that of a file in the manual, and of a page of the console.
const PAGES: [(&str, &str); 2] = [
    ("runbooks", include_str!("../../docs/guides/runbooks.md")),
    (
        "troubleshoot",
        include_str!("../../docs/guides/troubleshoot.md"),
    ),
];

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

/// A parsed page.
struct Page {
    name: &'static str,
    events: Vec<Event<'static>>,
    /// The events of each section, by its anchor. The empty anchor names the whole page.
    sections: BTreeMap<String, Range<usize>>,
}

/// Returns a section with its heading and its subsections.
pub(crate) fn section(page: &str, anchor: &str) -> Result<Vec<Node>> {
    let pages = PAGES.map(Page::parse);
    let (page, range) =
        find(&pages, page, anchor).context("this version of the manual has no such section")?;
    let mut events = page.events[range].iter();
    Ok(nodes(&mut events, "td", &|url| {
        link(&pages, page.name, url)
    }))
}

fn find<'a>(pages: &'a [Page], name: &str, anchor: &str) -> Option<(&'a Page, Range<usize>)> {
    let page = pages.iter().find(|page| page.name == name)?;
    Some((page, page.sections.get(anchor)?.clone()))
}

impl Page {
    fn parse((name, markdown): (&'static str, &'static str)) -> Self {
        let events = Vec::from_iter(Parser::new_ext(markdown, Options::ENABLE_TABLES));
        let headings = Vec::from_iter(events.iter().enumerate().filter_map(|it| match it {
            (at, Event::Start(Tag::Heading { level, .. })) => Some((at, *level)),
            _ => None,
        }));
        let mut sections = BTreeMap::from([(String::new(), 0..events.len())]);
        for &(start, level) in &headings {
            let next = headings.iter().find(|it| it.0 > start && it.1 <= level);
            let range = start..next.map_or(events.len(), |it| it.0);
            sections.entry(anchor(&events[start..])).or_insert(range);
        }
        Self {
            name,
            events,
            sections,
        }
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

/// Returns the element, and its attribute, for a link on the page `from`. A link to a page that the binary lacks
/// becomes text that names that page.
fn link(pages: &[Page], from: &str, url: &str) -> (&'static str, (&'static str, String)) {
    let (file, anchor) = url.split_once('#').unwrap_or((url, ""));
    let name = match file.trim_end_matches(".md") {
        "" => from,
        name => name,
    };
    match find(pages, name, anchor) {
        Some(_) => ("a", ("href", format!("#{name}/{anchor}"))),
        None => {
            let path =
                (name.strip_prefix("../")).map_or_else(|| format!("guides/{name}"), str::to_owned);
            ("span", ("data-manual", path))
        }
    }
}

/// Converts the events up to the end of the current element. `cell` is the element for the cells of a table.
fn nodes<'a>(
    events: &mut impl Iterator<Item = &'a Event<'static>>,
    cell: &'static str,
    link: &impl Fn(&str) -> (&'static str, (&'static str, String)),
) -> Vec<Node> {
    let element = |name, attribute: Option<_>, children| Node::Element {
        name,
        attributes: attribute.into_iter().collect(),
        children,
    };
    let mut all = Vec::new();
    while let Some(event) = events.next() {
        all.push(match event {
            Event::Start(tag) => {
                let (name, attribute) = match tag {
                    Tag::Heading { .. } => ("h2", None),
                    Tag::Paragraph => ("p", None),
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
                        let (name, attribute) = link(dest_url);
                        (name, Some(attribute))
                    }
                    _ => ("span", None),
                };
                let cell = if *tag == Tag::TableHead { "th" } else { "td" };
                element(name, attribute, nodes(events, cell, link))
            }
            Event::End(_) => break,
            Event::Text(text) => Node::Text(text.to_string()),
            Event::Code(code) => element("code", None, vec![Node::Text(code.to_string())]),
            Event::SoftBreak | Event::HardBreak => Node::Text(" ".to_owned()),
            // The manual uses HTML only for anchors and comments.
            _ => continue,
        });
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_ends_at_the_next_heading_of_its_level() {
        let markdown = "## A\n### Slow `disks`: why?\n#### C\ntext\n### D\n";
        let page = Page::parse(("page", markdown));
        let mut events = page.events[page.sections["slow-disks-why"].clone()].iter();
        let found = nodes(&mut events, "td", &|url| link(&[], "page", url));
        let json = serde_json::to_value(found).unwrap();
        let starts = json.as_array().unwrap().iter().map(|it| &it["children"][0]);
        assert_eq!(Vec::from_iter(starts), ["Slow ", "C", "text"]);
        assert!(section("runbooks", "no-such-heading").is_err());
    }

    #[test]
    fn only_sections_in_the_binary_are_linked() {
        let pages = [("one", "# First"), ("two", "# Second")].map(Page::parse);
        for (url, element, target) in [
            ("#first", "a", "#one/first"),
            ("two.md", "a", "#two/"),
            ("two.md#second", "a", "#two/second"),
            ("two.md#third", "span", "guides/two"),
            ("../healing.md#scores", "span", "healing"),
        ] {
            let (name, (_, value)) = link(&pages, "one", url);
            assert_eq!((name, &*value), (element, target));
        }
    }
}
