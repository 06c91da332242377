//! Sets of code points, and the sets that have names.

use std::sync::LazyLock;

use regex_syntax::hir::{self, ClassUnicode, ClassUnicodeRange, HirKind};

const LAST: u32 = char::MAX as u32;

/// The scripts that Go finds. It removes separators from a name before it looks it up, so none with two words is here.
const SCRIPTS: &str = "adlam ahom arabic armenian avestan balinese bamum batak bengali bhaiksuki bopomofo brahmi \
    braille buginese buhid carian chakma cham cherokee chorasmian common coptic cuneiform cypriot cyrillic deseret \
    devanagari dogra duployan elbasan elymaic ethiopic georgian glagolitic gothic grantha greek gujarati gurmukhi han \
    hangul hanunoo hatran hebrew hiragana inherited javanese kaithi kannada katakana kawi kharoshthi khmer khojki \
    khudawadi lao latin lepcha limbu lisu lycian lydian mahajani makasar malayalam mandaic manichaean marchen \
    medefaidrin miao modi mongolian mro multani myanmar nabataean nandinagari newa nko nushu ogham oriya osage osmanya \
    palmyrene phoenician rejang runic samaritan saurashtra sharada shavian siddham sinhala sogdian soyombo sundanese \
    syriac tagalog tagbanwa takri tamil tangsa tangut telugu thaana thai tibetan tifinagh tirhuta toto ugaritic vai \
    vithkuqi wancho yezidi yi";

/// Each code point with each other case of it, sorted.
static OTHER_CASES: LazyLock<Vec<(u32, u32)>> = LazyLock::new(|| {
    let mut pairs = Vec::new();
    let cased = table("Cased").unwrap_or_default();
    for letter in cased.0.iter().flat_map(|&(first, last)| first..=last).filter_map(char::from_u32) {
        let mut cases = ClassUnicode::new([ClassUnicodeRange::new(letter, letter)]);
        if cases.try_case_fold_simple().is_ok() {
            let others = cases.iter().flat_map(|range| range.start()..=range.end()).filter(|other| *other != letter);
            pairs.extend(others.map(|other| (u32::from(letter), u32::from(other))));
        }
    }
    pairs
});

/// Inclusive ranges, sorted, with gaps between them.
#[derive(Clone, Debug, Default)]
pub struct Class(Vec<(u32, u32)>);

impl Class {
    pub fn new(mut ranges: Vec<(u32, u32)>) -> Class {
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1 + 1;
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        Class(ranges)
    }

    pub fn ranges(&self) -> &[(u32, u32)] {
        &self.0
    }

    pub fn contains(&self, point: u32) -> bool {
        let at = self.0.partition_point(|range| range.1 < point);
        self.0.get(at).is_some_and(|range| range.0 <= point)
    }

    /// The class with all cases of its letters if `ignores_case`, and then its complement if `is_negated`.
    pub fn adjusted(self, ignores_case: bool, is_negated: bool) -> Class {
        let class = if ignores_case { self.with_all_cases() } else { self };
        if is_negated { class.complement() } else { class }
    }

    fn with_all_cases(self) -> Class {
        let mut ranges = self.0.clone();
        for &(first, last) in &self.0 {
            let pairs = &OTHER_CASES[OTHER_CASES.partition_point(|pair| pair.0 < first)..];
            let others = pairs.iter().take_while(|pair| pair.0 <= last).map(|pair| pair.1);
            ranges.extend(others.filter(|other| !(first..=last).contains(other)).map(|other| (other, other)));
        }
        Class::new(ranges)
    }

    fn complement(self) -> Class {
        let starts = std::iter::once(0).chain(self.0.iter().map(|range| range.1 + 1));
        let ends = self.0.iter().map(|range| range.0).chain([LAST + 1]);
        Class(starts.zip(ends).filter(|(start, end)| start < end).map(|(start, end)| (start, end - 1)).collect())
    }

    /// A class such as `alpha` of `[[:alpha:]]`.
    pub fn posix(name: &str) -> Option<Class> {
        Some(Class::of_pairs(match name {
            "alnum" => b"09AZaz",
            "alpha" => b"AZaz",
            "ascii" => b"\0\x7f",
            "blank" => b"\t\t  ",
            "cntrl" => b"\0\x1f\x7f\x7f",
            "digit" => b"09",
            "graph" => b"!~",
            "lower" => b"az",
            "print" => b" ~",
            "punct" => b"!/:@[`{~",
            "space" => b"\t\r  ",
            "upper" => b"AZ",
            "word" => b"09AZ__az",
            "xdigit" => b"09AFaf",
            _ => return None,
        }))
    }

    /// The class of `\d`, `\s` or `\w`, by its letter in either case.
    pub fn perl(letter: u8) -> Option<Class> {
        match letter.to_ascii_lowercase() {
            b'd' => Class::posix("digit"),
            b's' => Some(Class::of_pairs(b"\t\n\x0c\r  ")),
            b'w' => Class::posix("word"),
            _ => None,
        }
    }

    /// A general category or script of Unicode. Case, spaces, `_` and `-` in the name do not count.
    pub fn unicode(name: &str) -> Option<Class> {
        let name = name.replace([' ', '_', '-'], "").to_ascii_lowercase();
        match name.as_str() {
            "cs" | "surrogate" => Some(Class::default()),
            // The library ignores this prefix.
            _ if name.starts_with("is") || !name.bytes().all(|byte| byte.is_ascii_lowercase()) => None,
            _ if SCRIPTS.split(' ').any(|script| script == name) => table(&format!("sc={name}")),
            _ => table(&format!("gc={name}")),
        }
    }

    fn of_pairs(bounds: &[u8]) -> Class {
        Class(bounds.as_chunks::<2>().0.iter().map(|[first, last]| (u32::from(*first), u32::from(*last))).collect())
    }
}

/// The code points with a property, from the tables of the library.
fn table(property: &str) -> Option<Class> {
    match regex_syntax::parse(&format!("\\p{{{property}}}")).ok()?.into_kind() {
        HirKind::Class(hir::Class::Unicode(class)) => {
            Some(Class(class.iter().map(|range| (range.start().into(), range.end().into())).collect()))
        }
        HirKind::Literal(only) => {
            let point = u32::from(std::str::from_utf8(&only.0).ok()?.chars().next()?);
            Some(Class(vec![(point, point)]))
        }
        _ => None,
    }
}
