//! What a network client connects to, by its command line, and what it prints.
//!
//! A command line that is not understood has no destination, so that its result is guessed and never a wrong failure.

use http::Uri;

use crate::Millis;
use crate::shell::{program_name, unescape};

/// Duration of a failed call. Endpoints that appear in this time count, because the watch may be behind.
const FAILURE_TIME: Millis = 1_000;
/// The same for a client with an option for retries.
const RETRY_TIME: Millis = 60_000;

/// The options of a client. Lists of long options are separated by spaces.
struct Syntax {
    /// Options that take a value.
    short: &'static str,
    long: &'static str,
    /// Options with which the operands do not say where a TCP connection goes.
    indirect_short: &'static str,
    indirect_long: &'static str,
}

const CURL: Syntax = Syntax {
    short: "AbcCdDeEFHmoruTwXyYz",
    long: "cacert cert connect-timeout cookie data data-binary data-raw data-urlencode form header json key max-time \
        output request retry retry-delay retry-max-time user user-agent write-out",
    indirect_short: "xK",
    indirect_long: "abstract-unix-socket config connect-to preproxy proxy resolve socks5 socks5-hostname unix-socket",
};
const WGET: Syntax = Syntax {
    short: "aoOPtTUwY",
    long: "header output-document password post-data timeout tries user user-agent",
    indirect_short: "bei",
    indirect_long: "background config execute input-file",
};
const NETCAT: Syntax =
    Syntax { short: "ipqsw", long: "wait", indirect_short: "luUx", indirect_long: "listen proxy udp" };

impl Syntax {
    /// The arguments that are neither options nor their values. The value of an unknown option is among them.
    fn operands<'a>(&self, args: &'a [String]) -> Option<Vec<&'a str>> {
        let mut operands = Vec::new();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            let mut takes_next = false;
            if let Some(option) = arg.strip_prefix("--") {
                let name = option.split_once('=').map_or(option, |(name, _)| name);
                if self.indirect_long.split(' ').any(|known| known == name) {
                    return None;
                }
                takes_next = self.long.split(' ').any(|known| known == option);
            } else if let Some(letters) = arg.strip_prefix('-') {
                let with_value = letters.find(|letter| self.short.contains(letter));
                if letters[..with_value.unwrap_or(letters.len())].contains(|one| self.indirect_short.contains(one)) {
                    return None;
                }
                takes_next = with_value.is_some_and(|at| at + 1 == letters.len());
            } else {
                operands.push(arg.as_str());
            }
            if takes_next {
                args.next();
            }
        }
        Some(operands)
    }

    /// Host and port of the only operand, which is a URL.
    fn url(&self, args: &[String]) -> Option<(String, u16)> {
        let operands = self.operands(args)?;
        let [url] = operands[..] else { return None };
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let default_port = match scheme {
            "http" => 80,
            "https" => 443,
            _ => return None,
        };
        let authority: Uri = rest.split(['/', '?', '#']).next()?.parse().ok()?;
        Some((authority.host()?.into(), authority.port_u16().unwrap_or(default_port)))
    }
}

/// The value of `-addr` of `grpc_health_probe`, which has Go's flags.
fn probe_address(args: &[String]) -> Option<(String, u16)> {
    let mut words = args.iter().flat_map(|arg| arg.splitn(2, '='));
    words.find(|word| matches!(*word, "-addr" | "--addr"))?;
    let (host, port) = words.next()?.split_once(':')?;
    Some((host.into(), port.parse().ok()?))
}

/// A connection that a client opens.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ClientCall {
    /// In lower case.
    pub host: String,
    pub port: u16,
    /// Time after which the client gives up.
    pub duration: Millis,
    /// Exit codes if the host is unknown, and if it does not accept the connection.
    pub exit_codes: (i32, i32),
    /// Standard output without a connection.
    pub output: String,
}

impl ClientCall {
    /// The connection of a command, also behind `timeout DURATION`.
    pub fn parse(name: &str, args: &[String]) -> Option<ClientCall> {
        let (name, args) = match (name, args) {
            ("timeout", [_, client, args @ ..]) => (program_name(client), args),
            _ => (name, args),
        };
        let ((host, port), exit_codes) = match name {
            "curl" => (CURL.url(args)?, (6, 7)),
            "wget" => (WGET.url(args)?, (1, 1)),
            "grpc_health_probe" => (probe_address(args)?, (2, 2)),
            "nc" | "ncat" | "netcat" => match NETCAT.operands(args)?[..] {
                [host, port] => ((host.into(), port.parse().ok()?), (1, 1)),
                _ => return None,
            },
            _ => return None,
        };
        let retries = args.iter().any(|arg| arg.starts_with("--retry"));
        let duration = if retries { RETRY_TIME } else { FAILURE_TIME };
        let output = if name == "curl" { curl_output(args, false) } else { String::new() };
        Some(ClientCall { host: host.to_ascii_lowercase(), port, duration, exit_codes, output })
    }
}

/// The result of a call that is known to fail.
pub(crate) struct FailedCall {
    pub exit_code: i32,
    pub duration: Millis,
    /// The line for the log.
    pub message: String,
    /// Standard output of the client.
    pub output: String,
    /// Whether all later calls fail too, as far as is known.
    pub is_lasting: bool,
}

fn has_option(args: &[String], options: &[&str]) -> bool {
    args.iter().any(|arg| options.contains(&arg.as_str()))
}

/// What `wget` prints for an empty response with the status 200, or without any.
pub(crate) fn wget_output(args: &[String], is_answered: bool) -> String {
    if is_answered && has_option(args, &["-S", "--server-response"]) { "  HTTP/1.1 200 OK\n" } else { "" }.into()
}

/// The same for `curl`.
pub(crate) fn curl_output(args: &[String], is_answered: bool) -> String {
    let prints_status = is_answered && has_option(args, &["-I", "--head", "-i", "--include"]);
    let status_line = if prints_status { "HTTP/1.1 200 OK\n" } else { "" };
    let mut from_format = args.iter().skip_while(|arg| *arg != "-w" && *arg != "--write-out");
    let format = from_format.nth(1).map(|format| unescape(format)).unwrap_or_default();
    let code = if is_answered { "200" } else { "000" };
    status_line.to_owned() + &format.replace("%{http_code}", code).replace("%{response_code}", code)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        line.split(' ').map(String::from).collect()
    }

    fn destination(line: &str) -> Option<String> {
        let words = words(line);
        ClientCall::parse(&words[0], &words[1..]).map(|call| format!("{}:{}", call.host, call.port))
    }

    #[test]
    fn the_destination_is_found_among_the_options() {
        for (line, expected) in [
            ("wget web:8080", Some("web:8080")),
            ("wget -qO- -T 2 http://Web/a:1", Some("web:80")),
            ("curl -sd test --header a:b -XPOST https://user:secret@web.shop?a", Some("web.shop:443")),
            ("timeout 5 /bin/nc -zw 1 db 5432", Some("db:5432")),
            ("grpc_health_probe -tls -addr=web.shop:9999", Some("web.shop:9999")),
            ("grpc_health_probe --addr web:1", Some("web:1")),
            ("curl -sx proxy:1 web", None),
            ("curl --resolve=web:80:192.0.2.1 web", None),
            ("curl --unknown value web", None),
            ("curl ftp://web", None),
            ("nc -l 0.0.0.0 80", None),
            ("psql -h db", None),
        ] {
            assert_eq!(destination(line).as_deref(), expected, "{line}");
        }
    }

    #[test]
    fn clients_print_the_status_of_the_response() {
        let curl = words("-s -o /dev/null -w %{http_code} http://web");
        assert_eq!([true, false].map(|is_answered| curl_output(&curl, is_answered)), ["200", "000"]);
        assert_eq!(wget_output(&words("-S web"), true), "  HTTP/1.1 200 OK\n");
    }

    proptest::proptest! {
        #[test]
        fn any_arguments_are_read(line in "(curl|wget|nc|grpc_health_probe|timeout)( [-=:/@a-z0-9é]{0,8}){0,5}") {
            destination(&line);
        }

        #[test]
        fn the_value_of_an_option_is_never_the_destination(value in "[-=:/@a-z0-9é]{0,12}") {
            assert_eq!(destination(&format!("curl -sH {value} web --data {value}")).as_deref(), Some("web:80"));
        }
    }
}
