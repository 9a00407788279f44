//! Reads a time as people type it, and as programs print it. Never guesses a zone.

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::{Pieces, TimeZoneAnnotation, TimeZoneAnnotationKind};
use jiff::tz::{self, AmbiguousOffset, Offset, TimeZone};

use super::amounts::has_months;

const EXPECTED: &str = "expected a date, a time and a zone, such as '2027-01-05 10:00 UTC', \
    2027-01-05T11:00:00+01:00 or '2027-01-05 11:00 Europe/Berlin', or an age such as '10m ago'";
/// The clock of the process that writes the backup may be ahead of this machine's.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(60);
/// The forms besides ISO 8601, without weekday and zone. None has day and month as numbers before the year.
const DATES: [&str; 6] = [
    "%Y-%m-%d CLOCK",
    "%Y/%m/%d CLOCK",
    "%b %d CLOCK %Y",
    "%d %b CLOCK %Y",
    "%b %d %Y CLOCK",
    "%d %b %Y CLOCK",
];
const CLOCKS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";
const MONTHS: &str =
    "january february march april may june july august september october november december";

/// Returns a time that isn't in the future.
pub(super) fn past_time(text: &str) -> Result<Timestamp, String> {
    // Backups have whole milliseconds, and messages repeat the time.
    let now = Timestamp::now()
        .round(jiff::Unit::Millisecond)
        .map_err(|error| error.to_string())?;
    parse(text, now, &TimeZone::system())
}

fn parse(text: &str, now: Timestamp, local: &TimeZone) -> Result<Timestamp, String> {
    let text = text.trim().trim_matches(['"', '\'']);
    let time = if let Some(age) = text.strip_suffix("ago") {
        if has_months(age) {
            return Err("the unit M is ambiguous; write m for minutes, or months".to_owned());
        }
        let age = humantime::parse_duration(age.trim()).ok();
        age.and_then(|age| now.checked_sub(age).ok())
            .ok_or(EXPECTED)?
    } else if let Some(seconds) = text.strip_prefix('@') {
        Timestamp::strptime("%s%.f", seconds).map_err(|_| EXPECTED)?
    } else if text.eq_ignore_ascii_case("now") {
        return Err("expected a time in the past, such as '10m ago'".to_owned());
    } else {
        absolute(text, local)?
    };
    if time > now + CLOCK_DIFFERENCE_MAX {
        return Err(format!(
            "{time} is in the future: it is {now:.0} now. Check the date and the zone"
        ));
    }
    Ok(time)
}

fn absolute(text: &str, local: &TimeZone) -> Result<Timestamp, String> {
    let (mut words, mut offsets, mut names, mut weekdays) =
        (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for word in text.split_whitespace().map(|it| it.trim_end_matches(',')) {
        let (lower, zone) = (word.to_lowercase(), word.trim_matches(['(', ')', '[', ']']));
        let find = |all: &str| {
            all.split(' ')
                .position(|it| lower.len() >= 3 && it.starts_with(&lower))
        };
        // Go appends the reading of its monotonic clock.
        let is_monotonic = (word.strip_prefix("m=")).is_some_and(|it| it.parse::<f64>().is_ok());
        if find(MONTHS).is_some() {
            words.push(&word[..3]);
        } else if word.starts_with(|c: char| c.is_ascii_digit()) || lower == "am" || lower == "pm" {
            words.push(word);
        } else if let Some(weekday) = find(WEEKDAYS) {
            weekdays.push(weekday);
        } else if let Some(offset) = numeric_offset(zone) {
            offsets.push(offset);
        } else if !is_monotonic {
            names.push(zone);
        }
    }
    let civil = words.join(" ");
    let pieces = Pieces::parse(&civil).ok();
    let time = pieces
        .as_ref()
        .map(date_time)
        .or_else(|| other_form(&civil));
    let time = time.ok_or(EXPECTED)?;
    let annotation = pieces.as_ref().and_then(Pieces::time_zone_annotation);
    match annotation.map(TimeZoneAnnotation::kind) {
        Some(TimeZoneAnnotationKind::Named(name)) => names.push(name.as_str()),
        Some(TimeZoneAnnotationKind::Offset(offset)) => offsets.push(*offset),
        Some(_) => return Err(EXPECTED.to_owned()),
        None => {}
    }
    offsets.extend(pieces.as_ref().and_then(Pieces::to_numeric_offset));
    offsets.dedup();
    let weekday = time.weekday().to_monday_zero_offset().unsigned_abs();
    if weekdays.iter().any(|it| *it != usize::from(weekday)) {
        return Err(format!("{} is a {}", time.date(), time.strftime("%A")));
    }
    match (&offsets[..], &names[..]) {
        ([], []) => Err(format!("it has no zone. {}", readings(time, local)?)),
        ([], [name]) => in_named_zone(time, name, local),
        ([offset], []) => at_offset(time, *offset),
        ([offset], [name]) => beside_name(time, *offset, name),
        ([_, _, ..], _) => Err("it has several different offsets; keep one".to_owned()),
        (_, [..]) => Err(format!(
            "cannot understand {:?}; {EXPECTED}",
            names.join(" ")
        )),
    }
}

/// Go prints an offset and an abbreviation: `+0100 CET`. Any other word, such as `p.m.`, may change the meaning.
fn beside_name(time: DateTime, offset: Offset, name: &str) -> Result<Timestamp, String> {
    let moment = at_offset(time, offset)?;
    let is_abbreviation = name == "ChST"
        || ((3..=5).contains(&name.len()) && name.bytes().all(|it| it.is_ascii_uppercase()));
    let of_name = if is_utc(name) {
        Offset::UTC
    } else if name.contains('/') {
        named_zone(name)?.to_offset(moment)
    } else if is_abbreviation {
        offset
    } else {
        return Err(format!("cannot understand {name:?}; {EXPECTED}"));
    };
    match of_name == offset {
        true => Ok(moment),
        false => Err(format!(
            "the offset {offset} contradicts {name}; keep one of them"
        )),
    }
}

fn is_utc(name: &str) -> bool {
    ["UTC", "GMT", "Z"].contains(&name.to_uppercase().as_str())
}

fn named_zone(name: &str) -> Result<TimeZone, String> {
    tz::db().get(name).map_err(|_| {
        format!("this machine doesn't know the zone {name:?}; write an offset such as +01:00")
    })
}

fn date_time(pieces: &Pieces<'_>) -> DateTime {
    pieces
        .date()
        .to_datetime(pieces.time().unwrap_or(Time::MIN))
}

fn other_form(text: &str) -> Option<DateTime> {
    let formats = DATES
        .iter()
        .flat_map(|date| CLOCKS.map(|clock| date.replace("CLOCK", clock)));
    let mut times = formats.filter_map(|format| DateTime::strptime(format, text).ok());
    // `27/01/05` must not pass for a date of the year 27.
    times.find(|time| time.year() >= 1970)
}

/// Reads `+01:00`, `+0100`, `+1` and `UTC+1`.
fn numeric_offset(word: &str) -> Option<Offset> {
    let word = word.to_uppercase();
    let (sign, digits) = word
        .trim_start_matches("UTC")
        .trim_start_matches("GMT")
        .split_at_checked(1)?;
    let sign = [("+", 1), ("-", -1)].into_iter().find(|it| it.0 == sign)?.1;
    let (hours, minutes) = match digits.split_once(':') {
        Some(both) => both,
        None if digits.len() == 4 => digits.split_at_checked(2)?,
        None => (digits, "0"),
    };
    let hours = hours.parse::<u8>().ok()?;
    let minutes = minutes.parse::<u8>().ok().filter(|it| *it < 60)?;
    Offset::from_seconds(sign * (i32::from(hours) * 3_600 + i32::from(minutes) * 60)).ok()
}

fn in_named_zone(time: DateTime, name: &str, local: &TimeZone) -> Result<Timestamp, String> {
    if is_utc(name) {
        return at_offset(time, Offset::UTC);
    }
    if name.contains('/') {
        return in_zone(time, &named_zone(name)?);
    }
    // An abbreviation such as IST or CST has several meanings, so only the local one counts.
    let ambiguous = local.to_ambiguous_timestamp(time);
    let fits = |it: &Timestamp| {
        let info = local.to_offset_info(*it);
        info.abbreviation().eq_ignore_ascii_case(name) && local.to_datetime(*it) == time
    };
    let candidates = [ambiguous.earlier(), ambiguous.later()];
    match candidates.into_iter().flatten().find(fits) {
        Some(found) => Ok(found),
        None => Err(format!(
            "{name:?} is not this machine's zone at that time, and abbreviations are ambiguous; write UTC, \
             an offset such as +01:00, or a name such as Europe/Berlin"
        )),
    }
}

fn in_zone(time: DateTime, zone: &TimeZone) -> Result<Timestamp, String> {
    match zone.to_ambiguous_timestamp(time).offset() {
        AmbiguousOffset::Unambiguous { offset } => at_offset(time, offset),
        AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after } => {
            Err(format!(
                "the clocks of that zone were changed then. Write one of these:\n  {}\n  {}",
                at_offset(time, before)?.display_with_offset(before),
                at_offset(time, after)?.display_with_offset(after)
            ))
        }
    }
}

/// Returns the spellings for UTC and for this machine's zone.
fn readings(time: DateTime, local: &TimeZone) -> Result<String, String> {
    let offsets = match local.to_ambiguous_timestamp(time).offset() {
        AmbiguousOffset::Unambiguous { offset } => vec![offset],
        AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after } => {
            vec![before, after]
        }
    };
    let mut text = format!(
        "Write one of these:\n  {}        for UTC",
        at_offset(time, Offset::UTC)?
    );
    for offset in offsets {
        text += &format!(
            "\n  {}   for this machine's local time",
            at_offset(time, offset)?.display_with_offset(offset)
        );
    }
    Ok(text)
}

fn at_offset(time: DateTime, offset: Offset) -> Result<Timestamp, String> {
    offset.to_timestamp(time).map_err(|_| EXPECTED.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_berlin(text: &str) -> Result<String, String> {
        let local = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2027-01-05T09:10:00Z".parse().unwrap();
        parse(text, now, &local).map(|time| time.to_string())
    }

    #[test]
    fn times_are_read_as_people_and_programs_write_them() {
        let named = [
            "2027-01-05 10:00 Europe/Berlin",
            "2027-01-05T10:00[Europe/Berlin]",
            "2027-01-05T10:00+01:00[Europe/Berlin]",
        ];
        let has_zones = tz::db().get("Europe/Berlin").is_ok();
        for text in [
            "2027-01-05T09:00:00Z",
            "2027-01-05T09:00:00.000Z",
            " \"2027-01-05t09:00z\"\r\n",
            "20270105T090000.000Z",
            "2027-01-05 9:00 utc",
            "2027-01-05 10:00+01:00",
            "2027-01-05 14:30 +05:30",
            "2027/01/05 04:00 UTC-5",
            "2027-01-05T10:00:00,000000000+01:00",
            "2027-01-05 10:00:00 +0100 CET",
            "2027-01-05 09:00:00 +0000 UTC",
            "2027-01-05 13:00:00 +0400 +04",
            "2027-01-05 18:00:00 +0900 JST m=+0.000012345",
            "Tue 2027-01-05 10:00:00 CET",
            "Tue Jan  5 09:00:00 UTC 2027",
            "Tue Jan  5 10:00:00 AM CET 2027",
            "Tue Jan  5 01:00:00 PM +04 2027",
            "Tue 05 Jan 2027 09:00:00 AM UTC",
            "Tue  5 Jan 09:00:00 GMT 2027",
            "Tue, 05 Jan 2027 10:00:00 +0100",
            "January 5, 2027, 9:00\u{202f}AM (UTC)",
            "@1799139600",
            "10m ago",
            "9m60s ago",
            "10 minutes ago",
        ]
        .into_iter()
        .chain(named.into_iter().filter(|_| has_zones))
        {
            assert_eq!(
                in_berlin(text).as_deref(),
                Ok("2027-01-05T09:00:00Z"),
                "{text}"
            );
        }
    }

    #[test]
    fn a_time_without_a_zone_is_refused_with_its_readings() {
        for (text, expected) in [
            (
                "2027-01-05 09:00",
                "2027-01-05T09:00:00Z 2027-01-05T08:00:00Z",
            ),
            ("2026-07-01", "2026-07-01T00:00:00Z 2026-06-30T22:00:00Z"),
            (
                "2026-10-25 02:30",
                "2026-10-25T02:30:00Z 2026-10-25T00:30:00Z 2026-10-25T01:30:00Z",
            ),
        ] {
            let error = in_berlin(text).unwrap_err();
            let options = error.lines().filter_map(|line| line.strip_prefix("  "));
            let pasted = options.map(|rest| in_berlin(rest.split(' ').next().unwrap()).unwrap());
            assert_eq!(Vec::from_iter(pasted).join(" "), expected, "{error}");
        }
    }

    #[test]
    fn an_abbreviation_decides_about_a_repeated_hour() {
        assert_eq!(
            in_berlin("2026-10-25 02:30 CEST").unwrap(),
            "2026-10-25T00:30:00Z"
        );
        assert_eq!(
            in_berlin("2026-10-25 02:30 CET").unwrap(),
            "2026-10-25T01:30:00Z"
        );
    }

    #[test]
    fn unclear_times_are_refused() {
        for (text, expected) in [
            ("2027-01-05 10:00 UTC", "is in the future"),
            ("2026-07-01 10:00 CET", "ambiguous"),
            ("2027-01-05 01:00 IST", "ambiguous"),
            ("2027-01-05 01:00 Europe/Atlantis", "doesn't know the zone"),
            ("2026-12-01 3:00 p.m. +01:00", r#"understand "p.m.""#),
            ("2026/12/01 下午 3:00 +08:00", r#"understand "下午""#),
            ("2026-12-01 오후 3:00 GMT+9", r#"understand "오후""#),
            ("2026-12-01 3:00 p.m. UTC", "cannot understand"),
            ("2026-12-01T03:00[UTC] evening", "cannot understand"),
            ("2026-12-01T15:00:00Z +02:00", "several different offsets"),
            ("2026-12-01 15:00 +02:00 UTC", "contradicts"),
            ("Mon 2027-01-05 08:00 UTC", "is a Tuesday"),
            ("10M ago", "m for minutes"),
            ("1h 10 M ago", "m for minutes"),
            ("now", "in the past"),
            ("01/02/2026 10:00 UTC", "expected"),
            ("26/01/02 10:00 UTC", "expected"),
            ("2026-02-30 10:00 UTC", "expected"),
            ("09:00 UTC", "expected"),
            ("10m", "expected"),
            ("99999 years ago", "expected"),
            ("", "expected"),
        ] {
            let error = in_berlin(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
            assert!(!error.contains("--"), "several flags take a time: {error}");
        }
    }
}
