//! Lexer for shell scripts. It implements the part of POSIX token recognition that is simulated.

/// Part of a word.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Part {
    /// Literal text.
    Text(Box<str>),
    /// `$name`, `${name}` or `${name:-fallback}`.
    Var(Box<str>, Box<str>),
    /// `$(command)` or backquotes.
    Command(Box<str>),
    /// `$((expression))`.
    Arithmetic(Box<str>),
}

/// Word, with its parts, and whether the result of expansions is split at blanks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Word {
    pub parts: Vec<Part>,
    pub quoted: bool,
}

impl Word {
    /// Returns the text of a word without expansions.
    pub fn literal(&self) -> Option<&str> {
        match self.parts.as_slice() {
            [] => Some(""),
            [Part::Text(text)] => Some(text),
            _ => None,
        }
    }
}

/// Token of a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    Word(Word),
    /// `;`, a line's end, `&`, `&&`, `||`, `|`, `(`, `)`.
    Operator(&'static str),
    /// Redirection. The next word is the file, except after a copy of a descriptor.
    Redirect(Redirect),
}

/// Redirection of a file descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Redirect {
    /// `<`.
    Input,
    /// `>` and `>>` for a descriptor.
    Output { descriptor: u8, append: bool },
    /// `&>`: standard output and standard error.
    Both,
    /// `n>&m`.
    Copy { descriptor: u8, from: u8 },
}

impl Redirect {
    /// Whether standard output goes to a file.
    pub fn is_output(self) -> bool {
        matches!(self, Redirect::Output { descriptor: 1, .. } | Redirect::Both)
    }
}

/// Longest script that is read, in bytes; a longer one counts as not understood.
const MAX_SCRIPT: usize = 64 << 10;

/// The tokens of a script. `None` if it is not understood (here-documents, unbalanced quotes).
pub(crate) fn tokens(script: &str) -> Option<Vec<Token>> {
    if script.len() > MAX_SCRIPT {
        return None;
    }
    let mut lexer =
        Lexer { chars: script.chars().collect(), at: 0, tokens: Vec::new(), word: None, text: String::new() };
    lexer.run()?;
    Some(lexer.tokens)
}

struct Lexer {
    chars: Vec<char>,
    at: usize,
    tokens: Vec<Token>,
    word: Option<Word>,
    text: String,
}

impl Lexer {
    fn peek(&self) -> Option<char> {
        self.chars.get(self.at).copied()
    }

    fn next_char(&mut self) -> Option<char> {
        let c = self.peek()?;
        self.at += 1;
        Some(c)
    }

    fn eat(&mut self, wanted: char) -> bool {
        let found = self.peek() == Some(wanted);
        self.at += usize::from(found);
        found
    }

    fn take_while(&mut self, is_wanted: impl Fn(char) -> bool) -> String {
        let start = self.at;
        self.at += self.chars[start..].iter().take_while(|c| is_wanted(**c)).count();
        self.chars[start..self.at].iter().collect()
    }

    /// Takes the text up to `end`, and skips that. `None` if it is missing.
    fn until(&mut self, end: char) -> Option<String> {
        let text = self.take_while(|c| c != end);
        self.eat(end).then_some(text)
    }

    fn run(&mut self) -> Option<()> {
        while let Some(c) = self.next_char() {
            match c {
                ' ' | '\t' | '\r' => self.end_word(),
                '\n' => self.operator("\n"),
                '#' if self.word.is_none() => {
                    self.take_while(|c| c != '\n');
                }
                ';' => {
                    // `;;` ends a case branch, which is not simulated.
                    if self.eat(';') {
                        return None;
                    }
                    self.operator(";");
                }
                '&' if self.eat('&') => self.operator("&&"),
                '&' if self.eat('>') => self.redirect(Redirect::Both),
                '&' => self.operator("&"),
                '|' if self.eat('|') => self.operator("||"),
                '|' => self.operator("|"),
                '(' => self.operator("("),
                ')' => self.operator(")"),
                '>' | '<' => self.redirection(c)?,
                '\'' => {
                    self.mark_quoted();
                    let quoted = self.until('\'')?;
                    self.text.push_str(&quoted);
                }
                '"' => {
                    self.mark_quoted();
                    loop {
                        match self.next_char()? {
                            '"' => break,
                            c => self.word_char(c, true)?,
                        }
                    }
                }
                c => {
                    self.word.get_or_insert_default();
                    self.word_char(c, false)?;
                }
            }
        }
        self.end_word();
        Some(())
    }

    /// `>`, `>>`, `<`, with the file descriptor before it and `&n` behind it.
    fn redirection(&mut self, c: char) -> Option<()> {
        let descriptor = self.word.as_ref().is_some_and(|word| word.parts.is_empty() && !word.quoted)
            && !self.text.is_empty()
            && self.text.chars().all(|c| c.is_ascii_digit());
        let number = if descriptor { self.text.parse().unwrap_or(u8::MAX) } else { 1 };
        if descriptor {
            self.text.clear();
            self.word = None;
        }
        self.end_word();
        if c == '<' {
            // A here-document is not simulated.
            if self.eat('<') {
                return None;
            }
            self.redirect(Redirect::Input);
            return Some(());
        }
        let append = self.eat('>');
        if self.eat('&') {
            let from = self.take_while(|c| c.is_ascii_digit() || c == '-');
            self.redirect(Redirect::Copy { descriptor: number, from: from.parse().unwrap_or(u8::MAX) });
            return Some(());
        }
        self.redirect(Redirect::Output { descriptor: number, append });
        Some(())
    }

    fn redirect(&mut self, redirect: Redirect) {
        self.end_word();
        self.tokens.push(Token::Redirect(redirect));
    }

    fn operator(&mut self, operator: &'static str) {
        self.end_word();
        self.tokens.push(Token::Operator(operator));
    }

    fn mark_quoted(&mut self) {
        self.word.get_or_insert_default().quoted = true;
    }

    fn flush(&mut self) {
        if !self.text.is_empty() {
            let text = std::mem::take(&mut self.text).into();
            self.word.get_or_insert_default().parts.push(Part::Text(text));
        }
    }

    fn end_word(&mut self) {
        self.flush();
        if let Some(word) = self.word.take() {
            self.tokens.push(Token::Word(word));
        }
    }

    fn push_part(&mut self, part: Part) {
        self.flush();
        self.word.get_or_insert_default().parts.push(part);
    }

    /// One character of a word, outside single quotes.
    fn word_char(&mut self, c: char, in_quotes: bool) -> Option<()> {
        match c {
            '\\' => match self.next_char() {
                Some('\n') => {}
                Some(next) if in_quotes && !matches!(next, '$' | '`' | '"' | '\\') => {
                    self.text.push('\\');
                    self.text.push(next);
                }
                Some(next) => self.text.push(next),
                None => self.text.push('\\'),
            },
            '`' => {
                let inner = self.until('`')?;
                self.push_part(Part::Command(inner.into()));
            }
            '$' => self.expansion()?,
            c => self.text.push(c),
        }
        Some(())
    }

    fn expansion(&mut self) -> Option<()> {
        match self.peek() {
            Some('(') => {
                self.at += 1;
                let arithmetic = self.eat('(');
                let mut inner = String::new();
                let mut depth = 1;
                loop {
                    let c = self.next_char()?;
                    match c {
                        '(' => depth += 1,
                        ')' => depth -= 1,
                        _ => {}
                    }
                    if depth == 0 {
                        break;
                    }
                    inner.push(c);
                }
                if arithmetic && !self.eat(')') {
                    return None;
                }
                self.push_part(if arithmetic { Part::Arithmetic(inner.into()) } else { Part::Command(inner.into()) });
            }
            Some('{') => {
                self.at += 1;
                let inner = self.until('}')?;
                let (name, fallback) = inner.split_once(":-").or(inner.split_once('-')).unwrap_or((&inner, ""));
                if !is_name(name) {
                    return None;
                }
                self.push_part(Part::Var(name.into(), fallback.into()));
            }
            Some(c @ ('?' | '$' | '#' | '@' | '*' | '!' | '0'..='9')) => {
                self.at += 1;
                self.push_part(Part::Var(c.to_string().into(), "".into()));
            }
            Some(c) if c.is_ascii_alphabetic() || c == '_' => {
                let name = self.take_while(|c| c.is_ascii_alphanumeric() || c == '_');
                self.push_part(Part::Var(name.into(), "".into()));
            }
            _ => self.text.push('$'),
        }
        Some(())
    }
}

/// Whether a text can name a shell variable.
pub(crate) fn is_name(text: &str) -> bool {
    !text.is_empty()
        && !text.starts_with(|c: char| c.is_ascii_digit())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(script: &str) -> String {
        let show = |token: &Token| match token {
            Token::Word(word) => format!("{:?}", word.literal().unwrap_or("$")),
            Token::Operator(operator) => operator.escape_default().to_string(),
            Token::Redirect(Redirect::Copy { descriptor, from }) => format!("{descriptor}>&{from}"),
            Token::Redirect(Redirect::Output { descriptor: 2, .. }) => "2>".to_string(),
            Token::Redirect(redirect) => if redirect.is_output() { ">" } else { "<" }.to_string(),
        };
        tokens(script).map_or("?".into(), |tokens| tokens.iter().map(show).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn words_operators_and_quotes() {
        assert_eq!(
            settings("echo 'a  b' \"c\"d;true&&false || x # note\ny"),
            r#""echo" "a  b" "cd" ; "true" && "false" || "x" \n "y""#
        );
        assert_eq!(
            settings("echo hi >/tmp/x 2>&1; cat < f 2>/dev/null"),
            r#""echo" "hi" > "/tmp/x" 2>&1 ; "cat" < "f" 2> "/dev/null""#
        );
        assert_eq!(settings("while true; do sleep 1; done &"), r#""while" "true" ; "do" "sleep" "1" ; "done" &"#);
    }

    #[test]
    fn unsupported_syntax_is_rejected() {
        for script in ["cat <<EOF", "echo 'open", "case x in a) ;; esac", "echo ${x%y}", "echo $(date"] {
            assert_eq!(settings(script), "?", "{script}");
        }
    }

    #[test]
    fn expansions_are_parts() {
        let tokens = tokens("\"n=$((i + 1)) $USER ${A:-b} $(date)\"").unwrap();
        let [Token::Word(word)] = tokens.as_slice() else { panic!("{tokens:?}") };
        assert!(word.quoted);
        let parts: Vec<_> = word.parts.iter().filter(|part| !matches!(part, Part::Text(_))).collect();
        assert_eq!(
            parts,
            [
                &Part::Arithmetic("i + 1".into()),
                &Part::Var("USER".into(), "".into()),
                &Part::Var("A".into(), "b".into()),
                &Part::Command("date".into()),
            ]
        );
    }
}
