//! Cron expressions with the rules of Nomad's periodic jobs.
//!
//! Five fields are minute, hour, day of the month, month and day of the week. A sixth one is the
//! year, and with seven the first one is the second. Besides lists, ranges and steps there are names
//! of months and weekdays, `L` (last), `W` (nearest weekday) and `#` (nth weekday of a month), and
//! names for common expressions such as `@daily`.

mod field;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;

use field::{MONTHS, Numbers, WEEKDAYS};

/// The last year in which a job can be launched.
const YEAR_MAX: i16 = 2099;
const YEAR_MIN: i16 = 1970;

/// Why a text is no cron expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CronError(String);

/// A set of times on the clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cron {
    seconds: Numbers,
    minutes: Numbers,
    hours: Numbers,
    days: Days,
    months: Numbers,
    /// `None`: every year.
    years: Option<Vec<i16>>,
}

/// Days of a month. If both the day of the month and the day of the week are restricted, one of
/// them must match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Days {
    of_month: Option<Vec<MonthDay>>,
    of_week: Option<Vec<WeekDay>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MonthDay {
    These(Numbers),
    /// `L`
    Last,
    /// `LW`
    LastWorkday,
    /// `15W`: the weekday nearest to this day, in the same month.
    NearestWorkday(i8),
}

/// Sunday is 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WeekDay {
    These(Numbers),
    /// `5L`: the last Friday of a month.
    Last(i8),
    /// `5#3`: the third Friday of a month.
    Nth(i8, i8),
}

impl Cron {
    /// Parses an expression.
    pub fn parse(text: &str) -> Result<Self, CronError> {
        let text = match text.trim() {
            "@yearly" | "@annually" => "0 0 1 1 *",
            "@monthly" => "0 0 1 * *",
            "@weekly" => "0 0 * * 0",
            "@daily" | "@midnight" => "0 0 * * *",
            "@hourly" => "0 * * * *",
            other => other,
        };
        let fields: Vec<&str> = text.split_whitespace().collect();
        let (second, rest, year) = match fields[..] {
            [ref rest @ .., year] if rest.len() == 5 => ("0", rest, year),
            [second, ref rest @ .., year] if rest.len() == 5 => (second, rest, year),
            ref rest if rest.len() == 5 => ("0", rest, "*"),
            _ => {
                let found = fields.len();
                let text = format!("it has {found} fields, but 5, 6 or 7 are required");
                return Err(CronError(text));
            }
        };
        Ok(Self {
            seconds: field::numbers(second, "second", 0, 59, &[])?,
            minutes: field::numbers(rest[0], "minute", 0, 59, &[])?,
            hours: field::numbers(rest[1], "hour", 0, 23, &[])?,
            days: Days {
                of_month: field::list(rest[2], month_day)?,
                of_week: field::list(rest[4], week_day)?,
            },
            months: field::numbers(rest[3], "month", 1, 12, &MONTHS)?,
            years: years(year)?,
        })
    }

    /// The first time after `after` at which a clock in `zone` shows one of the times.
    ///
    /// When clocks are set forward, the times that they skip do not occur on that day. When they
    /// are set back, the times that they repeat occur twice.
    pub fn next(&self, after: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let mut from = Timestamp::from_second(after.as_second().checked_add(1)?).ok()?;
        loop {
            let clock = zone.to_datetime(from);
            let wait = self.next_on_clock(clock)?.duration_since(clock);
            let at = from.checked_add(wait).ok()?;
            match zone.following(from).next() {
                Some(change) if change.timestamp() <= at => from = change.timestamp(),
                _ => return Some(at),
            }
        }
    }

    /// The first of the times that is not before `from`.
    fn next_on_clock(&self, from: DateTime) -> Option<DateTime> {
        let mut day = self.next_day(from.date())?;
        let mut earliest = if day == from.date() {
            from.time()
        } else {
            Time::midnight()
        };
        loop {
            if let Some(time) = self.next_time(earliest) {
                return Some(day.to_datetime(time));
            }
            day = self.next_day(day.tomorrow().ok()?)?;
            earliest = Time::midnight();
        }
    }

    fn next_day(&self, mut day: Date) -> Option<Date> {
        while day.year() <= YEAR_MAX {
            let year = self.years.as_ref();
            if year.is_some_and(|years| !years.contains(&day.year()))
                || !self.months.contains(day.month())
            {
                day = day.last_of_month().tomorrow().ok()?;
            } else if self.days.contain(day) {
                return Some(day);
            } else {
                day = day.tomorrow().ok()?;
            }
        }
        None
    }

    fn next_time(&self, from: Time) -> Option<Time> {
        for hour in self.hours.from(from.hour()) {
            let same_hour = hour == from.hour();
            let minute = if same_hour { from.minute() } else { 0 };
            for minute in self.minutes.from(minute) {
                let same_minute = same_hour && minute == from.minute();
                let second = if same_minute { from.second() } else { 0 };
                if let Some(second) = self.seconds.from(second).next() {
                    return Time::new(hour, minute, second, 0).ok();
                }
            }
        }
        None
    }
}

impl Days {
    fn contain(&self, day: Date) -> bool {
        let of_month = |list: &Vec<MonthDay>| list.iter().any(|d| d.is(day));
        let of_week = |list: &Vec<WeekDay>| list.iter().any(|d| d.is(day));
        match (&self.of_month, &self.of_week) {
            (None, None) => true,
            (Some(month), None) => of_month(month),
            (None, Some(week)) => of_week(week),
            (Some(month), Some(week)) => of_month(month) || of_week(week),
        }
    }
}

impl MonthDay {
    fn is(self, day: Date) -> bool {
        match self {
            Self::These(days) => days.contains(day.day()),
            Self::Last => day == day.last_of_month(),
            Self::LastWorkday => Some(day) == nearest_workday(day.last_of_month()),
            Self::NearestWorkday(n) => {
                let wanted = Date::new(day.year(), day.month(), n).ok();
                wanted.is_some_and(|wanted| Some(day) == nearest_workday(wanted))
            }
        }
    }
}

impl WeekDay {
    fn is(self, day: Date) -> bool {
        let weekday = day.weekday().to_sunday_zero_offset();
        match self {
            Self::These(days) => days.contains(weekday),
            Self::Last(wanted) => weekday == wanted && day.day() > day.days_in_month() - 7,
            Self::Nth(wanted, n) => weekday == wanted && (day.day() - 1) / 7 + 1 == n,
        }
    }
}

/// The day from Monday to Friday that is nearest to `day` and in the same month.
fn nearest_workday(day: Date) -> Option<Date> {
    let near = |by: i8| Date::new(day.year(), day.month(), day.day() + by).ok();
    match day.weekday().to_sunday_zero_offset() {
        0 => near(1).or_else(|| near(-2)),
        6 => near(-1).or_else(|| near(2)),
        _ => Some(day),
    }
}

fn month_day(item: &str) -> Result<MonthDay, CronError> {
    match item.to_ascii_uppercase().as_str() {
        "L" => Ok(MonthDay::Last),
        "LW" | "WL" => Ok(MonthDay::LastWorkday),
        text => match text.strip_suffix('W') {
            Some(day) => {
                field::number(day, "day of the month", 1, 31, &[]).map(MonthDay::NearestWorkday)
            }
            None => field::numbers(text, "day of the month", 1, 31, &[]).map(MonthDay::These),
        },
    }
}

fn week_day(item: &str) -> Result<WeekDay, CronError> {
    const NAME: &str = "day of the week";
    let day = |text| field::number(text, NAME, 0, 7, &WEEKDAYS).map(|day| day % 7);
    let text = item.to_ascii_uppercase();
    if let Some((weekday, n)) = text.split_once('#') {
        let n = field::number(n, "week of the month", 1, 5, &[])?;
        return Ok(WeekDay::Nth(day(weekday)?, n));
    }
    if let Some(weekday) = text.strip_suffix('L') {
        return Ok(WeekDay::Last(day(weekday)?));
    }
    let days = field::numbers(&text, NAME, 0, 7, &WEEKDAYS)?;
    Ok(WeekDay::These(days.with_sunday_as_zero()))
}

fn years(text: &str) -> Result<Option<Vec<i16>>, CronError> {
    let one = |text: &str| match text.parse::<i16>() {
        Ok(year) if (YEAR_MIN..=YEAR_MAX).contains(&year) => Ok(year),
        _ => Err(CronError(format!(
            "the year {text:?} is not in {YEAR_MIN}-{YEAR_MAX}"
        ))),
    };
    let range = |item: &str| {
        let (range, step) = field::split_step(item)?;
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (one(first)?, one(last)?),
            None if range == "*" => (YEAR_MIN, YEAR_MAX),
            None if item.contains('/') => (one(range)?, YEAR_MAX),
            None => (one(range)?, one(range)?),
        };
        Ok((first..=last).step_by(step).collect::<Vec<i16>>())
    };
    Ok(field::list(text, range)?.map(|ranges| ranges.concat()))
}

#[cfg(test)]
mod tests;
