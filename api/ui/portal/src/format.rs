//! Text of numbers, titles and CSV fields.

use serde_json::Value;

use crate::resource::Resource;

/// Thousands separated by commas.
pub fn number(value: usize) -> String {
    let digits = value.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// `1 pod`, `1,200 pods`, for a noun whose plural ends in `s`.
pub fn count(value: usize, noun: &str) -> String {
    counted(value, noun, &format!("{noun}s"))
}

/// A number with the words that follow 1, or any other number: `1 node is`, `2 nodes are`.
pub fn counted(value: usize, one: &str, other: &str) -> String {
    format!("{} {}", number(value), if value == 1 { one } else { other })
}

/// The first five names, and how many more there are.
pub fn named(names: &[&str]) -> String {
    let more = names.len().saturating_sub(5);
    let first = names[..names.len() - more].join(", ");
    if more > 0 { format!("{first} and {} more", number(more)) } else { first }
}

/// A number with at most `digits` digits behind the point.
pub fn decimal(value: f64, digits: usize) -> String {
    let text = format!("{value:.digits$}");
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').into() } else { text }
}

/// Thousandths of a core: `250m`, `1.5 cores`.
pub fn cpu(millicores: f64) -> String {
    match decimal(millicores / 1000.0, 2) {
        _ if millicores < 1000.0 => format!("{}m", decimal(millicores, 1)),
        cores if cores == "1" => "1 core".into(),
        cores => format!("{cores} cores"),
    }
}

/// Bytes: `512 MiB`.
pub fn memory(bytes: f64) -> String {
    let units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let power = ((bytes.max(1.0).log2() / 10.0) as usize).min(units.len() - 1);
    format!("{} {}", decimal(bytes / 1024_f64.powi(power as i32), 1), units[power])
}

/// `Pods`, `Deployments`.
pub fn title(resource: &Resource) -> String {
    // The plural of the kind, in the kind's capitals: NetworkPolicy and networkpolicies make NetworkPolicies.
    let kind = &resource.kind;
    let plural = &resource.plural;
    let common = kind.bytes().zip(plural.bytes()).take_while(|(a, b)| a.eq_ignore_ascii_case(b)).count();
    let end = plural.get(common..).unwrap_or_default();
    format!("{}{end}", kind.get(..common).unwrap_or(kind))
}

/// A quoted field of a CSV file. A leading sign would make a spreadsheet run the text as a formula.
pub fn spreadsheet_text(text: &str) -> String {
    let guard = if text.starts_with(['=', '+', '-', '@']) { "'" } else { "" };
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
}

/// A JSON value as text: a string without its quotes, and null as nothing.
pub fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn titles_are_the_plural_in_the_kinds_capitals() {
        for (kind, plural, expected) in [
            ("Pod", "pods", "Pods"),
            ("NetworkPolicy", "networkpolicies", "NetworkPolicies"),
            ("Endpoints", "endpoints", "Endpoints"),
            ("ConfigMap", "configmaps", "ConfigMaps"),
        ] {
            let resource = Resource { kind: kind.into(), plural: plural.into(), ..Resource::default() };
            assert_eq!(title(&resource), expected);
        }
    }

    #[test]
    fn amounts_have_their_unit_and_plural() {
        assert_eq!([0, 1, 1200].map(|pods| count(pods, "pod")), ["0 pods", "1 pod", "1,200 pods"]);
        assert_eq!([0.0, 250.0, 1000.0, 10_500.0].map(cpu), ["0m", "250m", "1 core", "10.5 cores"]);
        assert_eq!([0.0, 1536.0, 1_073_741_824.0].map(memory), ["0 B", "1.5 KiB", "1 GiB"]);
    }

    #[test]
    fn thousands_are_separated_by_commas() {
        assert_eq!(["0", "999", "1,000", "1,234,567"], [0, 999, 1000, 1_234_567].map(number));
    }
}
