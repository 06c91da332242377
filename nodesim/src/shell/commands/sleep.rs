//! Arguments of `sleep`.

use crate::Millis;

/// Returns the duration of `sleep` with these arguments, in milliseconds. `None` for an infinite one. Invalid arguments
/// count as 0.
pub(crate) fn sleep_duration(args: &[String]) -> Option<Millis> {
    let mut total: Millis = 0;
    for text in args {
        if text.starts_with("inf") {
            return None;
        }
        let number = text.strip_suffix(['s', 'm', 'h', 'd']).unwrap_or(text);
        let factor = match &text[number.len()..] {
            "m" => 60_000.0,
            "h" => 3_600_000.0,
            "d" => 86_400_000.0,
            _ => 1_000.0,
        };
        let length = number.parse::<f64>().unwrap_or(0.0).max(0.0) * factor;
        // The conversion saturates. Longer durations are infinite in practice.
        total = total.saturating_add(length as Millis);
    }
    Some(total)
}
