//! Go's formats of times. A layout writes the time 2006-01-02 15:04:05 -0700 in the wanted format.

use jiff::Zoned;
use jiff::tz::TimeZone;

use tumen_gotemplate::Value;
use tumen_model::time::Timestamp;

pub(super) const RFC3339: &str = "2006-01-02T15:04:05Z07:00";
/// How Go prints a time.
const PLAIN: &str = "2006-01-02 15:04:05.999999999 -0700 MST";

/// Parts of layouts, with their formats for `strftime`. Longer ones come first.
const PARTS: &[(&str, &str)] = &[
    ("January", "%B"),
    ("Jan", "%b"),
    ("Monday", "%A"),
    ("Mon", "%a"),
    ("MST", "%Z"),
    ("2006", "%Y"),
    ("002", "%j"),
    ("__2", "%_j"),
    ("01", "%m"),
    ("02", "%d"),
    ("03", "%I"),
    ("04", "%M"),
    ("05", "%S"),
    ("06", "%y"),
    ("_2", "%e"),
    ("15", "%H"),
    ("PM", "%p"),
    ("pm", "%P"),
    ("-07:00", "%:z"),
    ("-0700", "%z"),
    ("1", "%-m"),
    ("2", "%-d"),
    ("3", "%-I"),
    ("4", "%-M"),
    ("5", "%-S"),
];

fn utc(time: Timestamp) -> Zoned {
    let time = jiff::Timestamp::from_nanosecond(i128::from(time.0));
    time.unwrap_or_default().to_zoned(TimeZone::UTC)
}

/// Formats a time in UTC.
pub(super) fn format(time: Timestamp, layout: &str) -> String {
    format_zoned(&utc(time), layout)
}

pub(super) fn format_zoned(time: &Zoned, layout: &str) -> String {
    let mut out = String::new();
    let mut rest = layout;
    'next: while let Some(c) = rest.chars().next() {
        if let Some(after) = rest
            .strip_prefix("Z07:00")
            .or_else(|| rest.strip_prefix("Z0700"))
        {
            let colon = rest.starts_with("Z07:");
            out.push_str(&if time.offset().is_zero() {
                "Z".to_string()
            } else {
                time.strftime(if colon { "%:z" } else { "%z" }).to_string()
            });
            rest = after;
            continue;
        }
        if let Some(after) = fraction(time, rest, &mut out) {
            rest = after;
            continue;
        }
        for (part, format) in PARTS {
            if let Some(after) = rest.strip_prefix(part) {
                // "Monday" and "Mon" must not be found in longer words.
                let is_word = after.starts_with(|c: char| c.is_ascii_lowercase());
                if matches!(*part, "Jan" | "Mon") && is_word {
                    continue;
                }
                out.push_str(&time.strftime(format).to_string());
                rest = after;
                continue 'next;
            }
        }
        out.push(c);
        rest = &rest[c.len_utf8()..];
    }
    out
}

/// Parses a time in a layout. Without an offset, it is in UTC.
pub(super) fn parse(layout: &str, text: &str) -> Result<Timestamp, String> {
    let (mut format, mut rest) = (String::new(), layout);
    while let Some(c) = rest.chars().next() {
        let part = [("Z07:00", "%:z")].iter().chain(PARTS);
        let part = part.filter_map(|(part, format)| Some((rest.strip_prefix(part)?, *format)));
        (rest, format) = match part.into_iter().next() {
            Some((after, part)) => (after, format + &part.replace(['-', '_'], "")),
            None if c == '%' => (&rest[1..], format + "%%"),
            None => (&rest[c.len_utf8()..], format + c.encode_utf8(&mut [0; 4])),
        };
    }
    let text = match text.strip_suffix('Z') {
        Some(text) if layout.ends_with("Z07:00") => format!("{text}+00:00"),
        _ => text.to_string(),
    };
    let invalid = |_| format!("the time does not have the layout {layout:?}");
    let parsed = jiff::fmt::strtime::parse(&format, &text).map_err(invalid)?;
    let time = parsed.to_timestamp().or_else(|_| {
        let day = parsed.to_date()?;
        let time = parsed.to_time().unwrap_or_default();
        Ok(day.to_datetime(time).to_zoned(TimeZone::UTC)?.timestamp())
    });
    let nanos = time
        .map_err(|error: jiff::Error| error.to_string())?
        .as_nanosecond();
    i64::try_from(nanos)
        .map(Timestamp)
        .map_err(|_| "the time is too far".to_string())
}

/// `.000` writes as many digits of the second, `.999` without zeros at the end.
fn fraction<'l>(time: &Zoned, layout: &'l str, out: &mut String) -> Option<&'l str> {
    let digits = layout.strip_prefix(['.', ','])?;
    let digit = digits.chars().next().filter(|c| matches!(c, '0' | '9'))?;
    let after = digits.trim_start_matches(digit);
    let count = digits.len() - after.len();
    if count > 9 || after.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let nanos = format!("{:09}", time.subsec_nanosecond());
    let shown = match digit {
        '0' => &nanos[..count],
        _ => nanos[..count].trim_end_matches('0'),
    };
    if !shown.is_empty() {
        out.push_str(&layout[..1]);
        out.push_str(shown);
    }
    Some(after)
}

/// A time, which prints as in Go.
pub(super) fn value(time: Timestamp) -> Value {
    let zoned = utc(time);
    let seconds = time.0.div_euclid(1_000_000_000);
    let format = Value::method(move |arguments, _| {
        let [layout] = super::arguments::texts(arguments)?;
        Ok(format(time, layout).into())
    });
    let fields = vec![("UnixNano", time.0.into())];
    let methods = vec![
        ("Day", i64::from(zoned.day()).into()),
        ("Format", format),
        ("Hour", i64::from(zoned.hour()).into()),
        ("Minute", i64::from(zoned.minute()).into()),
        ("Month", zoned.strftime("%B").to_string().into()),
        ("Second", i64::from(zoned.second()).into()),
        ("Unix", seconds.into()),
        ("Weekday", zoned.strftime("%A").to_string().into()),
        ("Year", i64::from(zoned.year()).into()),
    ];
    let text = format_zoned(&zoned, PLAIN);
    Value::structure_with("Time", fields, methods, Some(text.into()))
}
