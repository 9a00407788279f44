//! Reads a time as people type it, and as programs print it. Never guesses a zone.

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{self, AmbiguousOffset, Offset, TimeZone};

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
    let (mut words, mut zones) = (Vec::new(), Vec::new());
    for word in text.split_whitespace().map(|it| it.trim_end_matches(',')) {
        let lower = word.to_lowercase();
        let is_in =
            |names: &str| lower.len() >= 3 && names.split(' ').any(|it| it.starts_with(&lower));
        if is_in(MONTHS) {
            words.push(&word[..3]);
        } else if word.starts_with(|c: char| c.is_ascii_digit()) || lower == "am" || lower == "pm" {
            words.push(word);
        } else if !is_in(WEEKDAYS) {
            zones.push(word.trim_matches(['(', ')', '[', ']']));
        }
    }
    let civil = words.join(" ");
    let (time, mut offset) = match Pieces::parse(&civil) {
        Ok(pieces) => {
            if let Some(zone) = pieces.to_time_zone().map_err(|_| EXPECTED)?
                && pieces.offset().is_none()
            {
                return in_zone(date_time(&pieces), &zone);
            }
            (date_time(&pieces), pieces.to_numeric_offset())
        }
        Err(_) => (other_form(&civil).ok_or(EXPECTED)?, None),
    };
    // Go prints an offset and a name: `+0100 CET`. Other words may change the meaning.
    if zones.len() + usize::from(offset.is_some()) > 2 {
        return Err(EXPECTED.to_owned());
    }
    offset = offset.or(zones.iter().find_map(|word| numeric_offset(word)));
    match (offset, &zones[..]) {
        (Some(offset), _) => at_offset(time, offset),
        (None, []) => Err(format!("it has no zone. {}", readings(time, local)?)),
        (None, [name]) => in_named_zone(time, name, local),
        (None, _) => Err(EXPECTED.to_owned()),
    }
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
    if ["UTC", "GMT", "Z"].contains(&name.to_uppercase().as_str()) {
        return at_offset(time, Offset::UTC);
    }
    if name.contains('/') {
        let zone = tz::db().get(name).map_err(|_| {
            format!("this machine doesn't know the zone {name:?}; write an offset such as +01:00")
        })?;
        return in_zone(time, &zone);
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
