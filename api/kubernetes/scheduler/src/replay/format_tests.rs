//! Tests of `sacct`, mapped columns and dates. Each compares a file with the same jobs in Kelson's own columns.

use chrono::DateTime;
use proptest::prelude::*;

use crate::replay::WorkloadReader;
use crate::replay::dates::{self, DateOrder};
use crate::replay::job::PodSource;
use crate::replay::workload::Workload;

const NODES: &str = "node,count,gpus,cpu,memory\ngpu,2,8,96,1Ti";

fn read(mapping: &str, text: &str) -> Result<Workload, String> {
    let mut reader = WorkloadReader::default();
    if !mapping.is_empty() {
        reader.map_job_columns(mapping)?;
    }
    reader.add_file("nodes", NODES.as_bytes())?;
    reader.add_file("file", text.as_bytes())?;
    reader.finish(&|_| None)
}

/// Returns the notes.
#[track_caller]
fn assert_reads_as(mapping: &str, text: &str, plain: &str) -> String {
    let workload = read(mapping, text).unwrap_or_else(|error| panic!("{error}\n{text}"));
    assert_eq!(format!("{:?}", workload.jobs), format!("{:?}", read("", plain).unwrap().jobs), "{text}");
    workload.notes.join("\n")
}

const SACCT: &str = "\
JobID|JobName|Account|State|Submit|Eligible|Start|End|Elapsed|Timelimit|ReqTRES|AllocTRES
11|\"tune\" a|Vision|COMPLETED|2026-03-01T08:00:00|2026-03-01T08:00:00|2026-03-01T08:10:00|2026-03-02T09:10:00|1-01:00:00|2-00:00:00|cpu=2,mem=1G,node=2|billing=64,cpu=64,gres/gpu:a100=16,gres/gpu=16,gres/gpumem=80G,mem=1T,node=2
11.batch|batch|Vision|COMPLETED|2026-03-01T08:10:00|2026-03-01T08:10:00|2026-03-01T08:10:00|2026-03-02T09:10:00|1-01:00:00|||cpu=32,gres/gpu=8,mem=512G,node=1
11.0|python|Vision|COMPLETED|2026-03-01T08:10:00|2026-03-01T08:10:00|2026-03-01T08:10:00|2026-03-02T09:10:00|1-01:00:00|||cpu=64,gres/gpu=16,mem=1T,node=2
12_3|sweep|speech|TIMEOUT|2026-03-01T08:00:30|2026-03-01T08:01:00|2026-03-01T08:01:00|2026-03-01T09:01:20|01:00:20|01:00:00|cpu=4,node=1|cpu=4,gres/gpu:t4=1,mem=62.50G,node=1
13|gone|speech|CANCELLED by 1007|2026-03-01T08:02:00|2026-03-01T08:02:00|None|2026-03-01T08:03:00|00:00:00|01:00:00|cpu=4,gres/gpu=1,node=1|
14|old|speech|CANCELLED by 1007|2026-03-01T08:02:00|2026-03-01T08:02:00|2026-03-01T08:03:00|2026-03-01T08:03:00|00:00:00|01:00:00|cpu=4,gres/gpu=1,node=1|
15|stopped|speech|CANCELLED by 1007|2026-03-01T08:04:00|2026-03-01T08:04:00|2026-03-01T08:04:00|2026-03-01T08:09:00|00:05:00|UNLIMITED|cpu=1,node=1|cpu=1,mem=4000M,node=1
16+0|server|speech|RUNNING|2026-03-01T08:05:00|2026-03-01T08:05:00|2026-03-01T08:05:00|Unknown|02:00:00|Partition_Limit|cpu=1,node=1|cpu=8,gres/gpu=2,mem=8G,node=1
17_[1-9]|later|speech|PENDING|2026-03-01T08:06:00|Unknown|Unknown|Unknown|00:00:00|01:00:00|cpu=4,gres/gpu=1,node=1|
";
const SACCT_JOBS: &str = "arrival,duration,time_limit,pods,gpus,cpu,memory,queue
0,25h,2d,2,8,32,512Gi,vision
60,3620,3620,1,1,4,64000Mi,speech
240,5m,,1,0,1,4000Mi,speech
300,2h,,1,2,8,8Gi,speech";

/// Writes the aligned form: values are cut to a width, and the header is underlined.
fn aligned(width_of: &dyn Fn(&str) -> usize) -> String {
    let widths: Vec<usize> = SACCT.lines().next().unwrap().split('|').map(width_of).collect();
    let cell = |(value, width): (&str, &usize)| match value.len() > *width {
        true => format!("{}+ ", &value[..width - 1]),
        false => format!("{value:>width$} "),
    };
    let mut lines: Vec<String> = SACCT.lines().map(|line| line.split('|').zip(&widths).map(cell).collect()).collect();
    lines.insert(1, widths.iter().map(|width| "-".repeat(*width) + " ").collect());
    lines.join("\n")
}

#[test]
fn sacct_gives_the_jobs_that_ran_in_each_of_its_forms() {
    let notes = assert_reads_as("", SACCT, SACCT_JOBS);
    assert!(notes.contains("never started: 3") && notes.contains("had so far: 1"), "{notes}");

    let width_of = |column: &str| match column {
        "AllocTRES" => 90,
        "Submit" | "Eligible" | "Start" | "End" => 19,
        _ => 10,
    };
    assert_reads_as("", &format!("$ sacct -a\n{}", aligned(&width_of)), SACCT_JOBS);
    assert_reads_as("", &SACCT.replace('\n', "|\r\n"), SACCT_JOBS);
    assert_reads_as("", &SACCT.replace("sweep", "a|b"), SACCT_JOBS);
    let constrained = SACCT.replace('\n', "|a100|h100\n").replacen("a100|h100", "Constraints", 1);
    assert_reads_as("", &constrained, SACCT_JOBS);
    let saved: Vec<String> =
        SACCT.replace('"', "").lines().map(|line| format!("\"{}\"", line.replace('|', "\",\""))).collect();
    assert_reads_as("", &saved.join("\n"), SACCT_JOBS);
    assert!(assert_reads_as("", &SACCT.repeat(2), SACCT_JOBS).contains("an earlier row has them: 4"));

    let raw = "JobIDRaw|Partition|Submit|Start|End|TimelimitRaw|ReqTRES\n1|gpu|1772352000|1772352060|1772352160|2|gres/gpu=16";
    assert_reads_as("", raw, "arrival,duration,time_limit,pods,gpus,queue\n0,100,120,2,8,gpu");

    let older = "JobID|Submit|Elapsed|NNodes|NCPUS|ReqMem|ReqGRES\n\
                 1|2021-02-11T22:36:19|00:00:15|2|8|1Gc|gpu:k80:2\n2|2021-02-11T22:36:20|00:00:15|2|2|3Gn|";
    assert_reads_as("", older, "arrival,duration,pods,cpu,memory,gpus\n0,15,2,4,4Gi,2\n1,15,2,1,3Gi,0");

    let error = read("", &aligned(&|column| width_of(column).min(19))).unwrap_err();
    assert!(error.contains("line 3, column alloctres") && error.contains("--parsable2"), "{error}");
}

#[test]
fn a_mapping_gives_names_units_and_defaults() {
    let mapping =
        "arrival=Sent At:ms,start=began:ms,end=ended:ms,gpus=plan_gpu:%,cpu=plan_cpu:%,memory=mem:GiB,gpus:=0";
    let text = "sent at,began,ended,plan_gpu,plan_cpu,mem,queue\n\
                1000,3000,5000,700,600,1.5,9\n2000,2000,NaN,25,50,2,9\n3000,,,100,100,2,9\n4000,4000,5000,,100,2,9";
    let notes = assert_reads_as(
        mapping,
        text,
        "arrival,duration,gpus,cpu,memory\n0,2,7,6,1536Mi\n1,,0.25,0.5,2Gi\n3,1,0,1,2Gi",
    );
    assert!(notes.contains("without effect: queue") && notes.contains("never started: 1"), "{notes}");

    let own = "arrival,duration,gpus\n0,90,2";
    assert_reads_as("duration=duration:min,queue:=a", own, "arrival,duration,gpus,queue\n0,1.5h,2,a");
}

#[test]
fn totals_are_divided_by_the_pods_or_by_the_largest_node() {
    let text = "at,all,cores,hosts\n0,32,64,\n1,12,6,3\n2,9,2,\n3,0,2,";
    let plain = "arrival,pods,gpus,cpu\n0,4,8,16\n1,3,4,2\n2,2,5,1\n3,1,0,2";
    let notes = assert_reads_as("arrival=at,total_gpus=all,cpu=cores,pods=hosts", text, plain);
    assert!(notes.contains("all pods of a job are equal: 1"), "{notes}");
}

#[test]
fn nodes_can_be_mapped_too() {
    let mut reader = WorkloadReader::default();
    reader.map_node_columns("node=machineId,gpus=number of GPUs,cpu:=24,memory:=256Gi").unwrap();
    reader.add_file("nodes", b"machineId,number of GPUs,single GPU mem\nm1,8, 24GB\nm2,2, 12GB").unwrap();
    reader.add_file("jobs", b"arrival,gpus\n0,1").unwrap();
    let workload = reader.finish(&|_| None).unwrap();
    assert_eq!((workload.capacity.gpu, workload.capacity.cpu), (10_000, 48_000));
    assert!(matches!(workload.jobs[0].source, PodSource::Trace(_)));
}

#[test]
fn common_forms_of_dates_give_the_same_arrivals() {
    for (mapping, first, second) in [
        ("", "2026-01-31", "2026-02-01 13:30"),
        ("", "2026-01-31T01:00:00+01:00", "2026-02-01 08:30:00.000 -0500"),
        ("", "2026-01-31 00:00:00 UTC", "2026-02-01 13:30:00+00"),
        ("", "2026/1/31 0:00", "2026/02/01 13:30:00"),
        ("", "31.01.2026 00:00", "1.2.26 13:30"),
        ("", "1/31/2026 12:00 AM", "2/1/2026 1:30:00 PM"),
        ("", "1/31/26 0:00", "2/1/26 13:30"),
        ("", "31/01/2026 00:00", "01/02/2026 13:30"),
        ("", "31-Jan-2026", "1 February 2026 13:30"),
        ("", "Jan 31, 2026", "Sun Feb  1 13:30:00 UTC 2026"),
        ("", "Sat, 31 Jan 2026 00:00:00 GMT", "20260201T133000Z"),
        ("", "1769817600", "1769952600"),
        ("", "0 days 00:00:00", "1 day, 13:30:00"),
        ("arrival=arrival:ms", "1769817600000", "1769952600000"),
        ("arrival=arrival:serial", "46053", "46054.5625"),
        ("arrival=arrival:dmy", "01/02/2026", "02/02/2026 13:30"),
        ("arrival=arrival:ymd", "20260131", "20260201133000"),
    ] {
        assert_reads_as(mapping, &format!("arrival,gpus\n\"{first}\",1\n\"{second}\",2"), "arrival,gpus\n0,1\n37.5h,2");
    }
}

#[test]
fn what_could_be_misread_is_refused_with_the_remedy() {
    for (mapping, text, wanted) in [
        ("", "arrival,gpus\n46053,1\n46054.5625,1", "--job-columns arrival=arrival:serial or arrival=arrival:s"),
        ("arrival=at", "at;gpus\n46053,25;1", "line 2, column at: \"46053,25\" looks like the date of a spreadsheet"),
        ("", "arrival,duration\n0,0.0625\n60,0.5", "duration=duration:d"),
        ("arrival=arrival:serial", "arrival,duration\n46053,1.5", "duration=duration:d"),
        ("", "arrival,gpus\n20260131,1\n20260201,1", "arrival=arrival:ymd"),
        ("", "arrival,gpus\n01/01/2026,1\n01/02/2026,1", "line 3, column arrival: \"01/02/2026\" is ambiguous"),
        ("", "arrival,gpus\n26/01/31,1", "arrival=arrival:dmy or arrival=arrival:ymd"),
        ("", "arrival,gpus\n31/01/2026,1\n01/31/2026,1", "line 3, column arrival: \"01/31/2026\" has day and month"),
        ("", "arrival,gpus\n2026-01-31 08:00 CET,1", "is not a time"),
        ("", "arrival,gpus\n1769817600000,1", "a unit such as ms"),
        ("", "JobID|JobName|State\n1|a|RUNNING", "the column Submit is missing; run `sacct"),
        (
            "",
            "JobID|Submit|Elapsed|AllocTRES\n1|46053.25|00:01:00|cpu=1",
            "column submit: \"46053.25\" is not as sacct",
        ),
        ("", "JobID|Submit|Elapsed|AllocTRES\n1|2026-01-31|0.0625|cpu=1", "column elapsed: \"0.0625\" is not as sacct"),
        ("", "1|a|RUNNING", "no header"),
        ("", "JobID|Submit|Elapsed|AllocTRES\n1|2026-01-31T08:00:00|00:01:00|cpu=many", "line 2, column alloctres"),
        ("arrival=at,gpus=cards", "at,gpu\n0,1", "no column \"cards\"; there are at, gpu"),
        ("arrival=at,gpus=cards", "arrival,gpus\n0,1", "no CSV file has all of the columns at, cards"),
        ("arrival=at,end=to", "at,to\n5,4", "column to: \"4\" is before the start"),
        ("arival=at", "", "did you mean arrival?"),
        ("memory=ram:G", "", "the unit must be one of B, kB"),
        ("duration=a,end=b", "", "either duration or end"),
    ] {
        let error = read(mapping, text).map(drop).unwrap_err();
        assert!(error.contains(wanted), "{text:?}: {error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn a_written_date_is_read_back(seconds in 0..3_000_000_000_i64) {
        let at = DateTime::from_timestamp(seconds, 0).unwrap();
        for (format, order) in [
            ("%F %T", None),
            ("%-d.%-m.%Y %T", None),
            ("%d.%m.%y %T", None),
            ("%a %b %e %T %Y", None),
            ("%-m/%-d/%y %-I:%M:%S %p", Some(DateOrder::MonthDayYear)),
            ("%d-%m-%Y %T", Some(DateOrder::DayMonthYear)),
        ] {
            let text = at.format(format).to_string();
            prop_assert_eq!(dates::date(&text, order), Some(1000 * seconds as u64), "{}", text);
        }
    }

    #[test]
    fn damaged_output_of_sacct_is_read_or_refused(at in 0..SACCT.len(), length in 0..9_usize, new in "[-|=,.+:\n\"äKT0-9 ]{0,9}") {
        let damaged = [&SACCT[..at], &new, &SACCT[SACCT.len().min(at + length)..]].concat();
        match read("", &damaged) {
            Ok(workload) => prop_assert!(workload.jobs.len() <= 9),
            Err(error) => prop_assert!(error.contains("line ") || error.contains("no "), "{}", error),
        }
    }
}
