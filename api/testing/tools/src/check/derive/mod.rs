//! Derives the steps and cases of a scenario from a project's samples.

mod changes;
mod trial;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail};
use kelson_wire::kube::PatchKind;
use serde_json::{Value, json};

use self::changes::{Change, Rule};
pub(super) use self::trial::{Verdicts, try_samples};
use super::draft::{Draft, relative};
use super::project::Sample;

/// Adds steps that create the accepted samples, and a case for the deletion and for each change of one.
/// Returns a sentence on each sample: why it is refused, or which of its fields are changed.
pub(super) fn complete(
    draft: &mut Draft,
    folder: &Path,
    samples: &[Sample],
    verdicts: &Verdicts,
) -> Result<Vec<String>> {
    let mut omissions = Vec::new();
    for (index, refusal) in &verdicts.refused {
        let file = relative(&samples[*index].file, folder);
        if verdicts.accepted.is_empty() {
            bail!("the API server refuses {file}: {refusal}; correct the sample, or write a --scenario");
        }
        omissions.push(format!("No step applies {file}, which the API server refuses: {refusal}"));
    }

    let mut steps = Vec::new();
    let mut cases = Vec::new();
    for (index, changes) in &verdicts.accepted {
        let sample = &samples[*index];
        let is_elsewhere = draft.fields.get("namespace").is_none_or(|usual| *usual != sample.namespace);
        let writer = CaseWriter { sample, folder, is_elsewhere, has_prefix: verdicts.accepted.len() > 1 };
        if !steps.contains(&writer.apply()) {
            steps.push(writer.apply());
        }
        cases.push(writer.recreation());
        cases.extend(changes.iter().map(|change| writer.change(change)));
        omissions.push(unchanged_fields(sample, changes));
    }
    draft.set("drift", true);
    draft.set("secondObject", true);
    draft.set("steps", steps);
    draft.set("cases", cases);
    Ok(omissions)
}

fn unchanged_fields(sample: &Sample, changes: &[Change]) -> String {
    let kind = &sample.kind;
    let fields = Vec::from_iter(BTreeSet::from_iter(changes.iter().map(Change::field)));
    if fields.is_empty() {
        return format!("No step changes the spec of the {kind}. Add cases to the scenario that --save writes.");
    }
    format!("No step changes other fields of the {kind} than {}.", fields.join(", "))
}

struct CaseWriter<'a> {
    sample: &'a Sample,
    folder: &'a Path,
    /// Whether the sample has another namespace than the scenario.
    is_elsewhere: bool,
    /// Whether the names of cases begin with that of the kind.
    has_prefix: bool,
}

impl CaseWriter<'_> {
    fn object(&self) -> String {
        format!("{}.{}/{}", self.sample.plural, self.sample.group, self.sample.name)
    }

    fn step(&self, mut step: Value) -> Value {
        if let Some(fields) = step.as_object_mut().filter(|_| self.is_elsewhere) {
            fields.insert("namespace".into(), self.sample.namespace.as_str().into());
        }
        step
    }

    fn case(&self, name: &str, steps: &[Value]) -> Value {
        let prefix = if self.has_prefix { format!("{}-", self.sample.plural) } else { String::new() };
        json!({"name": format!("{prefix}{name}"), "steps": steps})
    }

    fn apply(&self) -> Value {
        self.step(json!({"apply": relative(&self.sample.file, self.folder)}))
    }

    fn recreation(&self) -> Value {
        let delete = self.step(json!({"delete": self.object()}));
        let wait = self.step(json!({"wait": {"object": self.object(), "absent": true}}));
        self.case("recreate", &[delete, wait, self.apply()])
    }

    fn patch(&self, name: &str, (kind, body): (PatchKind, Value)) -> Value {
        let key = if kind == PatchKind::Json { "json" } else { "merge" };
        let patch = json!({"object": self.object(), "version": self.sample.version, key: body});
        self.step(json!({"name": name, "patch": patch}))
    }

    fn change(&self, change: &Change) -> Value {
        let verb = match change.rule {
            Rule::Scale => "scale",
            Rule::Grow => "grow",
            Rule::Toggle => "toggle",
            Rule::Extend => "extend",
            Rule::Shorten => "shorten",
            Rule::Stop => "zero",
            Rule::Image | Rule::Switch | Rule::Raise | Rule::Edit => "change",
        };
        let field = change.field();
        let forth = self.patch(&format!("{verb} {field}"), change.patch(&change.after));

        // Only a later step shows whether the operator repeats the work of a change.
        let annotation = json!({"metadata": {"annotations": {"example.com/checked": "true"}}});
        let next = match change.is_reversible {
            true => self.patch(&format!("restore {field}"), change.patch(&change.before)),
            false => self.patch("add an annotation", (PatchKind::Merge, annotation)),
        };
        self.case(&format!("{verb}-{field}"), &[forth, next])
    }
}
