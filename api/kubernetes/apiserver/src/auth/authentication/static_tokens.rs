//! Tokens of a file that the administrator writes: lines `token,user,uid,"group1,group2"`.

use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::{Error, User};

/// Users by the hash of their token: looking one up takes the same time for any wrong token.
#[derive(Default)]
pub struct StaticTokens(Vec<([u8; 32], Arc<User>)>);

impl StaticTokens {
    /// # Errors
    /// If a line has no token, user or uid.
    pub fn parse(text: &str) -> Result<StaticTokens, Error> {
        let mut tokens = StaticTokens::default();
        for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.is_empty()) {
            let fields = fields(line);
            let [token, name, uid, rest @ ..] = &fields[..] else {
                let message = format!(
                    "token file: line {} must have at least 3 columns (token, user name, user uid), found {}",
                    number + 1,
                    fields.len()
                );
                return Err(Error::Authentication(message));
            };
            if token.is_empty() {
                tracing::warn!(line = number + 1, "the token file has an empty token, which is skipped");
                continue;
            }
            let groups = rest.first().map(String::as_str).unwrap_or("").split(',');
            let groups = groups.filter(|group| !group.is_empty()).map(String::from).collect();
            let user = User { name: name.clone(), uid: uid.clone(), groups, ..User::default() };
            let hash = Sha256::digest(token).into();
            // The last line of a token counts, as in kube-apiserver.
            tokens.0.retain(|(other, _)| *other != hash);
            tokens.0.push((hash, Arc::new(user.authenticated())));
        }
        Ok(tokens)
    }

    /// The user of a token.
    pub fn user(&self, token: &str) -> Option<Arc<User>> {
        if self.0.is_empty() {
            return None;
        }
        let hash: [u8; 32] = Sha256::digest(token).into();
        self.0.iter().find(|(other, _)| *other == hash).map(|(_, user)| user.clone())
    }
}

/// The columns of a CSV line. A quoted column may contain commas, and two quotes for one.
fn fields(line: &str) -> Vec<String> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut quoted = false;
    let mut letters = line.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if quoted && letters.peek() == Some(&'"') => {
                letters.next();
                field.push('"');
            }
            '"' => quoted = !quoted,
            ',' if !quoted => fields.push(std::mem::take(&mut field)),
            other => field.push(other),
        }
    }
    fields.push(field);
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_name_users_and_groups() {
        let tokens =
            StaticTokens::parse("abc,ada,1,\"dev,ops\"\n\nxyz,\"bob \"\"b\"\"\",2\r\n,no,4\nabc,eve,3\n").unwrap();
        let user = tokens.user("xyz").unwrap();
        assert_eq!((&*user.name, &*user.uid), ("bob \"b\"", "2"));
        assert_eq!(user.groups, ["system:authenticated"]);
        assert_eq!(tokens.user("abc").unwrap().name, "eve");
        assert!(tokens.user("ab").is_none());
        assert!(tokens.user("").is_none());
        let groups = StaticTokens::parse("abc,ada,1,\"dev,ops\"").unwrap().user("abc").unwrap().groups.clone();
        assert_eq!(groups, ["dev", "ops", "system:authenticated"]);
    }

    #[test]
    fn incomplete_lines_are_errors() {
        let error = StaticTokens::parse("a,b,c\na,b").err().unwrap().to_string();
        assert!(error.contains("line 2 must have at least 3 columns"), "{error}");
    }
}
