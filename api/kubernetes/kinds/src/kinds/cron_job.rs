//! CronJob: creates Jobs on a schedule.

use kelson_common::cron::CronSchedule;
use kelson_tree::Value;

use super::job;
use crate::Subresource;
use crate::strategy::{Generation, Strategy, SubresourceStrategy};
use crate::table::{Column, Table};
use crate::validate::check::{non_negative, one_of};
use crate::validate::read::{child, text};
use crate::validate::warnings::Warnings;
use crate::validate::{Errors, Path, meta, workload};

pub(crate) const STRATEGY: Strategy = Strategy {
    generation: Generation::Spec,
    pod_template: Some("/spec/jobTemplate/spec/template/spec"),
    validate_spec,
    validate_create,
    validate_skipped: meta::reserved_finalizers,
    validate_update,
    subresources: &[STATUS],
    status_inputs: Some(&[]),
    warn,
    warn_create: workload::warn_name,
    warn_update,
    table: Table::new(COLUMNS),
    ..Strategy::new("batch/v1", "CronJob")
};

/// A write of the status has only the rules for the metadata of all kinds: finalizers need no domain.
const STATUS: SubresourceStrategy = SubresourceStrategy {
    validates_as_update: false,
    validate: meta::of_update,
    ..SubresourceStrategy::new(Subresource::Status)
};

/// Longest name of a CronJob: its Jobs add a suffix of 11 characters.
const CRON_JOB_NAME_MAX: usize = 52;

/// The rules of a CronJob.
fn validate_spec(spec: &Value, path: &Path<'_>, errors: &mut Errors) {
    match text(spec, "schedule") {
        "" => errors.required(&path.field("schedule"), ""),
        schedule => {
            if let Err(why) = check_schedule(schedule) {
                errors.invalid(&path.field("schedule"), schedule, why);
            }
        }
    }
    one_of(spec, "concurrencyPolicy", &["Allow", "Forbid", "Replace"], path, errors);
    let counts = ["startingDeadlineSeconds", "successfulJobsHistoryLimit", "failedJobsHistoryLimit"];
    non_negative(spec, &counts, path, errors);
    if let Some(zone) = spec["timeZone"].as_str() {
        time_zone(zone, &path.field("timeZone"), errors);
    }
    job::validate_template(&spec["jobTemplate"]["spec"], &path.field("jobTemplate.spec"), errors);
}

/// A schedule, which may start with a time zone.
fn check_schedule(schedule: &str) -> Result<(), String> {
    let zoned = schedule.strip_prefix("TZ=").or_else(|| schedule.strip_prefix("CRON_TZ="));
    let fields = match zoned.and_then(|rest| rest.split_once(' ')) {
        Some((zone, _)) if !is_known_zone(zone) => {
            return Err(format!("provided bad location {zone}: unknown time zone {zone}"));
        }
        Some((_, fields)) => fields.trim(),
        None => schedule,
    };
    CronSchedule::parse(fields).map(drop).map_err(|error| error.to_string())
}

fn is_known_zone(zone: &str) -> bool {
    matches!(zone, "" | "Local") || zone.parse::<chrono_tz::Tz>().is_ok()
}

fn has_zone_in_schedule(object: &Value) -> bool {
    text(child(object, "spec"), "schedule").contains("TZ")
}

fn validate_create(object: &Value, errors: &mut Errors) {
    validate_update(object, &Value::Null, errors);
    let name = text(child(object, "metadata"), "name");
    if name.len() > CRON_JOB_NAME_MAX {
        let detail = format!("must be no more than {CRON_JOB_NAME_MAX} characters");
        errors.invalid(&Path::ROOT.field("metadata.name"), name, detail);
    }
}

/// Only a schedule that names a time zone already may do so.
fn validate_update(object: &Value, old: &Value, errors: &mut Errors) {
    let spec = child(object, "spec");
    let detail = match (has_zone_in_schedule(object), has_zone_in_schedule(old)) {
        (true, false) => "cannot use TZ or CRON_TZ in schedule, use timeZone field instead",
        (true, true) if spec.get("timeZone").is_some() => {
            "cannot use both timeZone field and TZ or CRON_TZ in schedule"
        }
        _ => return,
    };
    errors.invalid(&Path::ROOT.field("spec.schedule"), text(spec, "schedule"), detail);
}

/// A name in the IANA database.
fn time_zone(zone: &str, path: &Path<'_>, errors: &mut Errors) {
    if zone.is_empty() {
        return errors.invalid(path, zone, "timeZone must be nil or non-empty string");
    }
    if zone.eq_ignore_ascii_case("Local") {
        let detail = "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones";
        errors.invalid(path, zone, detail);
    }
    if !is_known_zone(zone) {
        errors.invalid(path, zone, format!("unknown time zone {zone}"));
    }
}

fn warn(object: &Value, warnings: &mut Warnings) {
    job::warn_spec(&object["spec"]["jobTemplate"]["spec"], &Path::ROOT.field("spec.jobTemplate.spec"), warnings);
}

fn warn_update(object: &Value, _old: &Value, warnings: &mut Warnings) {
    if has_zone_in_schedule(object) {
        warnings.push(
            "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see \
             https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details",
        );
    }
}

const COLUMNS: &[Column] = &[
    Column::NAME,
    Column::string("Schedule").with(|row| row.text("/spec/schedule")),
    Column::string("Timezone").with(|row| row.or("/spec/timeZone", "<none>")),
    Column::boolean("Suspend").with(|row| Value::from(if row.flag("/spec/suspend") { "True" } else { "False" })),
    Column::integer("Active").with(|row| row.count("/status/active")),
    Column::string("Last Schedule").with(|row| match row.object.pointer("/status/lastScheduleTime") {
        Some(_) => row.since("/status/lastScheduleTime"),
        None => "<none>".into(),
    }),
    Column::AGE,
    Column::string("Containers")
        .wide()
        .with(|row| row.each("/spec/jobTemplate/spec/template/spec/containers", "/name")),
    Column::string("Images").wide().with(|row| row.each("/spec/jobTemplate/spec/template/spec/containers", "/image")),
    Column::string("Selector").wide().with(|row| row.selector("/spec/jobTemplate/spec/selector")),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(schedule: &str) -> bool {
        let mut errors = Errors::default();
        validate_spec(&kelson_tree::json!({"schedule": schedule}), &Path::ROOT.field("spec"), &mut errors);
        errors.0.iter().any(|error| error.field == "spec.schedule")
    }

    #[test]
    fn schedules_are_read_as_the_controller_reads_them() {
        assert!(is_refused("@every junk") && !is_refused("1,,2 * * * *"));
    }

    #[test]
    fn schedules_are_checked() {
        for good in ["*/5 * * * *", "0 0 1 jan mon-fri", "@hourly", "@every 5m", "1,2,3-9/2 ? * * 0"] {
            assert!(!is_refused(good), "{good}");
        }
        for bad in ["", "* * * *", "60 * * * *", "* * 0 * *", "5-1 * * * *", "x * * * *", "*/0 * * * *", "@sometimes"] {
            assert!(is_refused(bad), "{bad}");
        }
    }
}
