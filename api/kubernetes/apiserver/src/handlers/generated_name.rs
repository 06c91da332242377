//! Names from `generateName`.

use rand::Rng;

/// Letters of generated suffixes: no vowels, so no words.
const SUFFIX: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_LENGTH: usize = 5;
/// Longest name that a suffix is added to; a longer one is cut.
const MAX_GENERATED: usize = 63 - SUFFIX_LENGTH;
/// Names tried for one `generateName`.
pub(crate) const MAX_NAMES: usize = 8;

/// A name with a random suffix.
pub(crate) fn generate(base: &str) -> String {
    let mut cut = base.len().min(MAX_GENERATED);
    while !base.is_char_boundary(cut) {
        cut -= 1;
    }
    let mut name = base[..cut].to_string();
    let mut random = rand::rng();
    name.extend((0..SUFFIX_LENGTH).map(|_| char::from(SUFFIX[random.random_range(0..SUFFIX.len())])));
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_fit_and_keep_their_base() {
        let name = generate("web-");
        assert!(name.starts_with("web-") && name.len() == 9);
        assert_eq!(generate(&"ä".repeat(60)).len(), 58 + 5);
        assert_eq!(generate(&"a".repeat(300)).len(), 63);
    }
}
