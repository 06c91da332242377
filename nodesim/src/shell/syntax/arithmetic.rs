//! Integer expressions of `$((…))` and `expr`.

/// Evaluates an expression with `+ - * / %`, comparisons and parentheses. Returns `None` for invalid syntax.
pub(crate) fn evaluate(text: &str, value: &dyn Fn(&str) -> String) -> Option<i64> {
    let mut evaluator = Evaluator { text: text.as_bytes(), at: 0, depth: 0, value };
    let result = evaluator.comparison()?;
    evaluator.skip_blanks();
    (evaluator.at == evaluator.text.len()).then_some(result)
}

/// The sign of a binary operator, and its function, which fails on an overflow or a division by zero.
type Operator = (&'static str, fn(i64, i64) -> Option<i64>);

struct Evaluator<'a> {
    text: &'a [u8],
    at: usize,
    depth: u32,
    value: &'a dyn Fn(&str) -> String,
}

impl Evaluator<'_> {
    fn skip_blanks(&mut self) {
        while self.text.get(self.at).is_some_and(u8::is_ascii_whitespace) {
            self.at += 1;
        }
    }

    fn eat(&mut self, operator: &str) -> bool {
        self.skip_blanks();
        let found = self.text[self.at.min(self.text.len())..].starts_with(operator.as_bytes());
        self.at += if found { operator.len() } else { 0 };
        found
    }

    fn comparison(&mut self) -> Option<i64> {
        let left = self.terms()?;
        for (operator, holds) in [
            ("<=", i64::le as fn(&i64, &i64) -> bool),
            (">=", i64::ge),
            ("==", i64::eq),
            ("!=", i64::ne),
            ("<", i64::lt),
            (">", i64::gt),
        ] {
            if self.eat(operator) {
                return Some(i64::from(holds(&left, &self.terms()?)));
            }
        }
        Some(left)
    }

    fn terms(&mut self) -> Option<i64> {
        self.chain(&[("+", i64::checked_add), ("-", i64::checked_sub)], Self::factors)
    }

    fn factors(&mut self) -> Option<i64> {
        self.chain(&[("*", i64::checked_mul), ("/", i64::checked_div), ("%", i64::checked_rem)], Self::atom)
    }

    /// Applies operators of one precedence from left to right.
    fn chain(&mut self, operators: &[Operator], operand: fn(&mut Self) -> Option<i64>) -> Option<i64> {
        let mut left = operand(self)?;
        while let Some((_, apply)) = operators.iter().find(|(sign, _)| self.eat(sign)) {
            left = apply(left, operand(self)?)?;
        }
        Some(left)
    }

    fn atom(&mut self) -> Option<i64> {
        self.depth += 1;
        if self.depth > 64 {
            return None;
        }
        let value = if self.eat("(") {
            let inner = self.comparison()?;
            self.eat(")").then_some(inner)?
        } else if self.eat("-") {
            self.atom()?.checked_neg()?
        } else {
            self.eat("$");
            let start = self.at;
            while self.text.get(self.at).is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_') {
                self.at += 1;
            }
            let word = std::str::from_utf8(&self.text[start..self.at]).ok()?;
            if word.starts_with(|c: char| c.is_ascii_digit()) {
                word.parse().ok()?
            } else {
                (!word.is_empty()).then(|| (self.value)(word).trim().parse().unwrap_or(0))?
            }
        };
        self.depth -= 1;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_are_evaluated_and_invalid_ones_rejected() {
        let value = |text: &str| evaluate(text, &|name| if name == "i" { "4".into() } else { String::new() });
        assert_eq!(value("1 + 2*3 - -i"), Some(11));
        assert_eq!(value("(i+1) % 3 == 2"), Some(1));
        assert_eq!(value("$i / 0"), None);
        assert_eq!(value("unknown"), Some(0));
        for bad in ["", "1 +", "(1", "1 2", "9223372036854775807*2"] {
            assert_eq!(value(bad), None, "{bad}");
        }
        assert_eq!(value(&"(".repeat(1_000)), None);
    }
}
