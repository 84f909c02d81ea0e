//! Human-readable formatting of tables, sizes, durations and numbers.
//!
//! Several styles coexist because the output of each command and page is stable.

use std::time::Duration;

/// Cuts `text` after `chars_max` characters, and marks the cut.
pub fn shorten(text: &str, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// Aligns rows in columns that are two spaces apart. Returns one line per row.
pub fn table<const N: usize>(rows: &[[String; N]]) -> Vec<String> {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
    let widths: [usize; N] = std::array::from_fn(|column| width(column).unwrap_or(0));
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(widths);
        let line: String = cells
            .map(|(cell, width)| format!("{cell:width$}  "))
            .collect();
        line.trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Formats a duration in its two largest units: `2h 5m`.
pub fn duration(duration: Duration) -> String {
    two_units(duration, " ", 1)
}

/// Like [`duration`], but for table columns: `2h05m`.
pub fn compact_duration(duration: Duration) -> String {
    two_units(duration, "", 2)
}

fn two_units(duration: Duration, gap: &str, digits: usize) -> String {
    let secs = duration.as_secs();
    match (secs / 86_400, secs / 3600 % 24, secs / 60 % 60, secs % 60) {
        (0, 0, 0, s) => format!("{s}s"),
        (0, 0, m, s) => format!("{m}m{gap}{s:0digits$}s"),
        (0, h, m, _) => format!("{h}h{gap}{m:0digits$}m"),
        (d, h, _, _) => format!("{d}d{gap}{h:0digits$}h"),
    }
}

/// Formats seconds in the largest unit that leaves no remainder: `90 secs`, `36 hrs`.
pub fn exact_duration(secs: u64) -> String {
    let units = [(86_400, "days"), (3_600, "hrs"), (60, "mins")];
    let exact = |(size, _): &(u64, &str)| secs > 0 && secs.is_multiple_of(*size);
    let (size, name) = units.into_iter().find(exact).unwrap_or((1, "secs"));
    format!("{} {name}", secs / size)
}

/// Formats a measured size, rounded: `1.5 KB`, `120 MB`.
pub fn bytes(bytes: u64) -> String {
    let mut amount = bytes as f64;
    for unit in ["B", "KB", "MB", "GB"] {
        if amount < 1024.0 {
            let digits = usize::from(unit != "B" && amount < 10.0);
            return format!("{amount:.digits$} {unit}");
        }
        amount /= 1024.0;
    }
    format!("{amount:.1} TB")
}

/// Formats a configured size given in mebibytes: `512 MB`, `1.25 GB`.
pub fn megabytes(mb: i64) -> String {
    match mb.unsigned_abs() {
        0..1024 => format!("{mb} MB"),
        1024..0x10_0000 => format!("{} GB", decimal(mb as f64 / 1024.0)),
        _ => format!("{} TB", decimal(mb as f64 / 1_048_576.0)),
    }
}

/// Formats a number with at most two decimal places and no trailing zeros.
pub fn decimal(value: f64) -> String {
    let text = format!("{value:.2}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats events per second, or per minute if they are rare: `12.5/s`, `3/min`.
pub fn rate(per_second: f64) -> String {
    let (value, unit) = if per_second < 1.0 {
        (per_second * 60.0, "min")
    } else {
        (per_second, "s")
    };
    let digits = if value < 100.0 { 10.0 } else { 1.0 };
    format!("{}/{unit}", decimal((value * digits).round() / digits))
}

/// Formats a fraction as a percentage. Never rounds to `0%` or `100%`.
pub fn percent(part: u64, whole: u64) -> String {
    let percent = 100.0 * part as f64 / whole.max(1) as f64;
    if part > 0 && percent < 1.0 {
        return "<1%".to_owned();
    }
    format!(
        "{}%",
        if part < whole {
            percent.round().min(99.0)
        } else {
            percent
        }
    )
}

/// Lists inclusive ranges: `0-3, 7`.
pub fn range_list(ranges: impl IntoIterator<Item = (u32, u32)>) -> String {
    let show = |(first, last): (u32, u32)| {
        if first == last {
            first.to_string()
        } else {
            format!("{first}-{last}")
        }
    };
    Vec::from_iter(ranges.into_iter().map(show)).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_columns_are_aligned_by_characters() {
        let rows = [["A", "B", ""], ["\u{e4}bc", "", "d"]].map(|row| row.map(str::to_owned));
        assert_eq!(table(&rows), ["A    B", "\u{e4}bc     d"]);
    }

    #[test]
    fn durations_show_two_units() {
        for (secs, spaced, compact) in [
            (0, "0s", "0s"),
            (192, "3m 12s", "3m12s"),
            (7_500, "2h 5m", "2h05m"),
            (273_600, "3d 4h", "3d04h"),
        ] {
            assert_eq!(duration(Duration::from_secs(secs)), spaced);
            assert_eq!(compact_duration(Duration::from_secs(secs)), compact);
        }
    }

    #[test]
    fn sizes_use_the_largest_unit() {
        assert_eq!(
            [5, 1536, 120 << 20, 1 << 40].map(bytes),
            ["5 B", "1.5 KB", "120 MB", "1.0 TB"]
        );
        assert_eq!(
            [512, 1536, 3 << 20].map(megabytes),
            ["512 MB", "1.5 GB", "3 TB"]
        );
    }

    #[test]
    fn single_numbers_are_not_shown_as_ranges() {
        assert_eq!(range_list([]), "");
        assert_eq!(range_list([(0, 2), (5, 5), (7, 8)]), "0-2, 5, 7-8");
    }
}
