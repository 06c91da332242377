//! Queries on small tables that they write out themselves.

use std::time::Duration;

use super::*;

struct Nothing;

impl Source for Nothing {
    fn columns(&self, table: &str) -> Option<Vec<Column>> {
        let column = |name: &str, kind| Column { name: name.into(), kind };
        (table == "Lines").then(|| vec![column("TimeGenerated", Type::DateTime), column("Text", Type::String)])
    }

    fn tables(&self) -> Vec<&str> {
        vec!["Lines"]
    }

    /// One line a second, without end.
    fn scan(&self, _: &str, range: TimeRange, row: OnRow) -> Result<(), KqlError> {
        let mut at = range.from.max(0);
        while row(vec![Value::Time(at), Value::text(format!("line {at}"))])?.is_continue() {
            at += TICKS_PER_SECOND;
        }
        Ok(())
    }
}

const NOON: &str = "2026-03-01T12:00:00Z";

fn answer(query: &str) -> Result<Answer, KqlError> {
    let limits = Limits { time: Duration::from_secs(5), memory: 1 << 20 };
    let now = parse_datetime(NOON).unwrap();
    run(&Nothing, query, &Options { now, range: TimeRange::ALL, limits })
}

/// The answer as text: a line of columns, then a line for each row.
fn shown(query: &str) -> String {
    let answer = answer(query).unwrap_or_else(|error| panic!("{query}\n{error}"));
    let columns = answer.columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>().join(" ");
    let rows = answer.rows.iter().map(|row| row.iter().map(|value| value.to_text()).collect::<Vec<_>>().join(" "));
    std::iter::once(columns).chain(rows).collect::<Vec<_>>().join("\n")
}

fn failure(query: &str) -> String {
    answer(query).err().unwrap_or_else(|| panic!("accepted: {query}")).to_string()
}

/// The single value of `print EXPRESSION`.
fn value(expression: &str) -> String {
    shown(&format!("print x = {expression}")).strip_prefix("x\n").unwrap().to_owned()
}

const PETS: &str = "let pets = datatable(Name:string, Kind:string, Age:long)\
                    ['Ada', 'cat', 3, 'Bo', 'dog', 5, 'Cy', 'cat', 7, 'Di', 'fox', long(null)];\n";

fn pets(operators: &str) -> String {
    shown(&format!("{PETS}pets | {operators}"))
}

#[test]
fn scalars_have_kustos_values() {
    for (expression, wanted) in [
        ("1 + 2 * 3 - 4", "3"),
        ("7 / 2", "3"),
        ("7 / 2.0", "3.5"),
        ("7 / 2.", "3.5"),
        ("-7 % 3", "2"),
        ("1 / 0", ""),
        ("'a' == 'A'", "false"),
        ("'a' =~ 'A' and 'b' !~ 'c'", "true"),
        ("'connection timeout!' has 'Timeout'", "true"),
        ("'timeouts' has 'timeout'", "false"),
        ("'timeouts' contains 'OUT' and 'x' !contains 'y'", "true"),
        ("'kube-system' startswith 'KUBE' and 'kube-system' endswith 'tem'", "true"),
        ("'pod web-1 failed' has_any ('gone', 'failed')", "true"),
        ("'a1b2' matches regex '[a-z][0-9]b'", "true"),
        ("'B' in ('a', 'b')", "false"),
        ("'B' in~ ('a', 'b') and 'c' !in ('a', 'b')", "true"),
        ("5 between (1 .. 5) and 6 !between (1 .. 5)", "true"),
        ("ago(1h)", "2026-03-01T11:00:00Z"),
        ("now() - datetime(2026-02-27 10:30)", "2.01:30:00"),
        ("bin(datetime(2026-03-01 08:07:09), 5m)", "2026-03-01T08:05:00Z"),
        ("startofday(now(), -1)", "2026-02-28T00:00:00Z"),
        ("startofweek(now())", "2026-03-01T00:00:00Z"),
        ("endofmonth(now())", "2026-03-31T23:59:59.9999999Z"),
        ("datetime_diff('hour', datetime(2026-03-01 11:01), datetime(2026-03-01 10:59))", "1"),
        ("datetime_add('month', 1, datetime(2026-01-31))", "2026-02-28T00:00:00Z"),
        ("format_datetime(now(), 'yyyy-MM-dd HH:mm')", "2026-03-01 12:00"),
        ("1h / 5m", "12"),
        ("tostring(parse_json('{\"a\":[{\"b\":5}]}').a[0].b)", "5"),
        ("parse_json('{\"a\":{\"b c\":1}}').a['b c'] + 1", "2"),
        ("todynamic('[1,2]')[-1]", "2"),
        ("split('a/b/c', '/')[1]", "b"),
        ("split('a/b/c', '/', 2)", "[\"c\"]"),
        ("strcat('a', 1, true)", "a1true"),
        ("iff(isempty(''), 'none', 'some')", "none"),
        ("case(1 > 2, 'a', 2 > 1, 'b', 'c')", "b"),
        ("round(2.345, 2)", "2.35"),
        ("toint('12') + todouble('0.5')", "12.5"),
        ("extract('id=([0-9]+)', 1, 'x id=42 y')", "42"),
        ("replace_regex('a-b', '([a-z])-([a-z])', @'\\2-\\1')", "b-a"),
        ("replace_string('a-b', '-', '+')", "a+b"),
        ("trim('[ ]+', '  a b ')", "a b"),
        ("indexof('abcab', 'ab', 1)", "3"),
        ("substring('abcdef', 1, 3)", "bcd"),
        ("array_length(dynamic([1,2,3]))", "3"),
        ("bag_keys(dynamic({\"a\":1,\"b\":2}))", "[\"a\",\"b\"]"),
        ("base64_decode_tostring('aGk=')", "hi"),
        ("extractjson('$.a[1]', '{\"a\":[1,2]}')", "2"),
        ("coalesce('', 'b')", "b"),
        ("format_bytes(1536, 1)", "1.5 KB"),
        ("isnull(toint('x')) and isnotnull(1)", "true"),
        ("not(1 == 1)", "false"),
        ("0x1f", "31"),
        ("\"a\\tb\" == 'a\tb'", "true"),
        ("@'C:\\temp'", "C:\\temp"),
    ] {
        assert_eq!(value(expression), wanted, "{expression}");
    }
}

#[test]
fn operators_choose_and_order() {
    assert_eq!(pets("where Age > 3 | project Name"), "Name\nBo\nCy");
    assert_eq!(pets("order by Age | project Name"), "Name\nCy\nBo\nAda\nDi");
    assert_eq!(pets("sort by Kind asc, Name desc | project Name"), "Name\nCy\nAda\nBo\nDi");
    assert_eq!(pets("top 2 by Age asc nulls last | project Name"), "Name\nAda\nBo");
    assert_eq!(
        pets("extend Age = Age * 2, Old = Age > 9 | take 2"),
        "Name Kind Age Old\nAda cat 6 false\nBo dog 10 true"
    );
    assert_eq!(pets("project-away Ki* | limit 1"), "Name Age\nAda 3");
    assert_eq!(pets("project-rename Years = Age | project-reorder Years | limit 1"), "Years Name Kind\n3 Ada cat");
    assert_eq!(pets("distinct Kind"), "Kind\ncat\ndog\nfox");
    assert_eq!(pets("count"), "Count\n4");
    assert_eq!(shown("range n from 1 to 9 step 4"), "n\n1\n5\n9");
    assert_eq!(shown("Lines | take 1 | project Text"), "Text\nline 0");
}

#[test]
fn summaries_have_kustos_names() {
    assert_eq!(pets("summarize count(), max(Age) by Kind"), "Kind count_ max_Age\ncat 2 7\ndog 1 5\nfox 1 ");
    assert_eq!(pets("summarize N = dcount(Kind), avg(Age), sumif(Age, Kind == 'cat')"), "N avg_Age sumif_Age\n3 5 10");
    assert_eq!(pets("summarize arg_max(Age, *) by Kind"), "Kind Age Name\ncat 7 Cy\ndog 5 Bo\nfox  Di");
    assert_eq!(pets("summarize arg_max(Age, Name)"), "Age Name\n7 Cy");
    assert_eq!(pets("summarize Half = sum(Age) / 2.0 by Kind | take 1"), "Kind Half\ncat 5");
    assert_eq!(
        pets("summarize make_set(Kind), make_list(Age)"),
        "set_Kind list_Age\n[\"cat\",\"dog\",\"fox\"] [3,5,7]"
    );
    assert_eq!(pets("summarize percentiles(Age, 50, 100)"), "percentile_Age_50 percentile_Age_100\n5 7");
    assert_eq!(pets("where Age > 99 | summarize count(), max(Age)"), "count_ max_Age\n0 ");
    assert_eq!(pets("where Age > 99 | summarize count() by Kind"), "Kind count_");
    assert_eq!(pets("summarize by Kind | count"), "Count\n3");
    assert_eq!(pets("summarize hint.strategy=shuffle take_any(Name) by Kind | take 1"), "Kind Name\ncat Ada");
}

#[test]
fn joins_follow_their_kinds() {
    let join = |kind: &str| {
        let sounds = "let sounds = datatable(Kind:string, Sound:string)['cat', 'meow', 'cat', 'purr', 'cow', 'moo'];\n";
        shown(&format!("{PETS}{sounds}pets | join {kind} sounds on Kind | project-away Age"))
    };
    let header = "Name Kind Kind1 Sound\n";
    assert_eq!(join(""), format!("{header}Ada cat cat meow\nAda cat cat purr"));
    assert_eq!(join("kind=inner").lines().count(), 5);
    assert_eq!(join("kind=leftouter").lines().count(), 7);
    assert!(join("kind=fullouter").ends_with("\n  cow moo"));
    assert_eq!(join("kind=leftanti"), "Name Kind\nBo dog\nDi fox");
    let other = "pets | join kind=inner (pets | project Kind2 = Kind, Age) on $left.Kind == $right.Kind2 | count";
    assert_eq!(shown(&format!("{PETS}{other}")), "Count\n6");
    let lookup = "pets | lookup (datatable(Kind:string, Legs:long)['cat', 4]) on Kind | project Name, Legs | take 2";
    assert_eq!(shown(&format!("{PETS}{lookup}")), "Name Legs\nAda 4\nBo ");
}

#[test]
fn lists_neighbours_series_and_unions_work() {
    assert_eq!(shown("print a = dynamic([1,2]) | mv-expand with_itemindex=i a to typeof(long)"), "a i\n1 0\n2 1");
    assert_eq!(pets("order by Name asc | extend Before = prev(Name) | project Before | take 2"), "Before\n\nAda");
    assert_eq!(pets("serialize n = row_number() | where prev(Kind) == 'cat' | project Name, n"), "Name n\nBo 2\nDi 4");
    assert_eq!(
        shown(&format!(
            "{PETS}union pets, (print Name = 'Ed', Legs = 4) | project Name, Kind, Legs | order by Name desc | take 2"
        )),
        "Name Kind Legs\nEd  4\nDi fox "
    );
    assert_eq!(pets("union (pets | where Age > 6) | count"), "Count\n5");
    let series = "datatable(T:datetime, V:long)[datetime(2026-03-01 10:00), 1, datetime(2026-03-01 10:50), 4, \
                  datetime(2026-03-01 12:10), 5] | make-series S = sum(V) default = 0 on T \
                  from datetime(2026-03-01 10:00) to datetime(2026-03-01 13:00) step 1h | project S, N = array_length(T)";
    assert_eq!(shown(series), "S N\n[5,0,5] 3");
    let parse = "print t = 'GET /a took 12 ms' | parse t with Verb ' ' * ' took ' Ms:long ' ms' | project Verb, Ms";
    assert_eq!(shown(parse), "Verb Ms\nGET 12");
    assert_eq!(shown(&format!("{PETS}print x = toscalar(pets | summarize max(Age)) + 1")), "x\n8");
    assert_eq!(
        shown(&format!(
            "{PETS}let cats = pets | where Kind == 'cat' | project Name; pets | where Name in (cats) | count"
        )),
        "Count\n2"
    );
}

#[test]
fn mistakes_are_named_with_their_place() {
    for (query, wanted) in [
        (
            "Lines | where Txt == 'a'",
            "line 1, column 15: Lines has no column Txt here (did you mean Text?); it has TimeGenerated, Text",
        ),
        ("Lines\n| where Text = 'a'", "line 2, column 14: = gives a name; to compare, write =="),
        ("Line | count", "there is no table Line; did you mean Lines?"),
        ("Lines | wher Text == 'a'", "wher is not an operator; did you mean where?"),
        ("Lines | where contains(Text, 'a')", "there is no function contains()"),
        ("Lines | where tostrin(Text) == ''", "did you mean tostring()?"),
        ("Lines | where substring(Text) == ''", "substring() takes 2 to 3 arguments, not 1"),
        ("Lines | where count() > 1", "count() is an aggregate"),
        ("Lines | summarize Text by TimeGenerated", "Text has many values for each row"),
        ("Lines | extend a = prev(Text)", "needs an ordered table"),
        ("Lines | where Text has {Word}", "a placeholder in braces has to be filled in"),
        ("Lines | where Text matches regex '('", "regular expression: "),
        ("Lines | where (Text == 'a'", "expected )"),
        ("Lines | where Text == 'a", "this text has no closing quote"),
        ("Lines | where TimeGenerated > datetime(yesterday)", "is not a datetime literal"),
        ("let a = 5;", "the query is missing"),
        ("let f = (x:long) { x + 1 }; print f(1)", "functions made with let are not supported"),
        ("Lines | join kind=outer Lines on Text", "outer is not a join kind"),
        ("", "the query is missing"),
        ("Lines | take 5 5", "expected the end of the query"),
    ] {
        let found = failure(query);
        assert!(found.contains(wanted), "{query}\n{found}");
    }
}

#[test]
fn queries_have_limits() {
    assert!(failure("Lines | sort by Text").contains("needs more than 1 MiB"));
    assert!(failure("Lines | summarize make_list(Text)").contains("needs more than 1 MiB"));
    let limits = Limits { time: Duration::from_millis(20), memory: 1 << 20 };
    let endless = run(&Nothing, "Lines | count", &Options { now: 0, range: TimeRange::ALL, limits });
    assert!(endless.unwrap_err().to_string().contains("takes longer than 0.02 s"));
    assert!(failure(&format!("print {}1{}", "(".repeat(5000), ")".repeat(5000))).contains("levels"));
    assert!(failure(&format!("Lines {}", "| take 5 ".repeat(5000))).contains("operators"));
}

#[test]
fn a_time_filter_limits_what_is_read() {
    // The source has no end, but everything behind the range is passed over by `take`.
    let query = "Lines | where TimeGenerated between (datetime(2026-01-01) .. 1h) | project TimeGenerated | take 1";
    assert_eq!(shown(query), "TimeGenerated\n2026-01-01T00:00:00Z");
}

#[test]
fn durations_of_the_api_are_read() {
    let span = |text| parse_iso_duration(text).map(|ticks| ticks / TICKS_PER_SECOND);
    assert_eq!((span("PT3600.0S"), span("P1DT2H"), span("P7D")), (Some(3600), Some(93_600), Some(604_800)));
    assert_eq!((span("P"), span("1H"), span("PT"), span("P1H")), (None, None, None, None));
}

#[test]
fn the_name_of_a_bound_table_is_a_query() {
    assert_eq!(shown("let T = datatable(A:long)[1, 2]; T"), "A\n1\n2");
}

#[test]
fn a_rename_applies_to_a_table_in_memory() {
    assert_eq!(shown("datatable(A:long)[1] | project-rename B = A"), "B\n1");
    assert_eq!(shown("let T = print A = 1 | project-rename B = A; T | project B"), "B\n1");
}

#[test]
fn chains_of_operators_have_a_limit() {
    let chain = "+1".repeat(100);
    assert_eq!(value(&format!("strcat(0{chain}, 1{chain}, 2{chain})")), "100101102");
    assert!(failure(&format!("print ((0{chain}){chain}){chain}")).contains("operators"));
    for link in ["+1", "*1", " or 1", " and 1"] {
        assert!(failure(&format!("print 1{}", link.repeat(40_000))).contains("operators"), "{link}");
    }
}

#[test]
fn the_longest_pipeline_fits_the_stack_of_a_thread() {
    for (operator, rows) in
        [("| take 5 ", 1), ("| extend A = A + 1 ", 1), ("| lookup (T) on A ", 1), ("| union T ", 257)]
    {
        let query = format!("let T = print A = 1; T {}", operator.repeat(256));
        assert_eq!(answer(&query).unwrap().rows.len(), rows, "{operator}");
    }
}

#[test]
fn all_operators_count_toward_the_limit() {
    let takes = "| take 5 ".repeat(200);
    for operators in [
        "| union T ".repeat(257),
        format!("{takes} | union T {takes}"),
        format!("| union (T {takes}) {takes}"),
        format!("{takes} | join (T {takes}) on A"),
        // Each `distinct` adds two stages, so their number is never exactly 256.
        format!("| take 5 {}", "| distinct A ".repeat(256)),
    ] {
        assert!(failure(&format!("let T = print A = 1; T {operators}")).contains("more than 256 operators"));
    }
}

#[test]
fn a_range_counts_toward_the_memory_limit() {
    assert_eq!(shown("range x from 1 to 1000 step 1 | count"), "Count\n1000");
    assert!(failure("range x from 1 to 100000 step 1 | count").contains("needs more than 1 MiB"));
}
