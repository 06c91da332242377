//! The YAML editor of an object: a server-side dry run and a comparison come before every change.

use http::Method;
use kelson_objects::Object;
use maud::{Html, html};

use super::frame::frame;
use super::rollout;
use crate::any_object::AnyObject;
use crate::api::MERGE_PATCH;
use crate::manifest::{self, Manifest, Problem, merge};
use crate::pages::editor;
use crate::reply::{Failure, Reply};
use crate::subject::Subject;

/// Writes of one edit. A controller may change the status between a read and a write.
const ATTEMPTS: usize = 8;

/// The tab `Edit`. Nothing refreshes it, so typed text is never lost.
pub fn page(subject: &Subject) -> Result<Reply, Failure> {
    if !subject.may("edit") {
        return Err(Failure::forbidden(format!("You may not patch {} {}.", subject.resource.kind, subject.name)));
    }
    let query = &subject.request.query;
    let body = if manifest::is_secret(&subject.object) && query.get("reveal") != "1" {
        html! {
            p { "The editor shows the values of this Secret in base64. Values under " code { "stringData" } " are taken as plain text." }
            a.button.primary href=(query.with("reveal", "1").to_url(&subject.url())) { "Reveal and edit" }
        }
    } else {
        let text = manifest::print(&manifest::editable(&subject.object));
        form(subject, &text, &text, &[])
    };
    Ok(frame(subject, "edit", body, Vec::new()))
}

/// The editor. `base` is the object as it was when the user began.
fn form(subject: &Subject, base: &str, text: &str, problems: &[Problem]) -> Html {
    html! {
        form.editor action=(subject.url()) method="post" {
            input type="hidden" name="do" value="edit";
            input type="hidden" name="base" value=(base);
            (editor::field(subject.request, text, problems))
            div.tools {
                button.primary type="submit" { "Review changes" }
                a.button href=(subject.url()) { "Cancel" }
                span.muted { "Status and generated fields are hidden, and will not be changed." }
                span.grow {}
                (editor::keys())
            }
        }
    }
}

/// Checks the text and shows what it changes, or applies what was reviewed.
pub async fn submit(subject: &mut Subject<'_>) -> Result<Reply, Failure> {
    let base = editor::sent(subject.request, "base");
    let text = editor::sent(subject.request, "text");
    let is_reviewed = subject.request.form.get("reviewed") == "1";
    let result = match (manifest::parse(&base), manifest::parse(&text)) {
        (Ok(before), Ok(after)) => write(subject, &before.object, &after, !is_reviewed).await,
        (_, Err(problem)) | (Err(problem), _) => Err(vec![problem]),
    };
    Ok(match result {
        Ok(_) if is_reviewed => Reply::Redirect(subject.url()),
        Ok(result) => review(subject, &base, &text, &result),
        Err(problems) => frame(subject, "edit", form(subject, &base, &text, &problems), Vec::new()),
    })
}

/// Sends what differs between `before` and `after`, unless the same fields were changed meanwhile.
async fn write(
    subject: &mut Subject<'_>,
    before: &AnyObject,
    after: &Manifest,
    is_dry_run: bool,
) -> Result<AnyObject, Vec<Problem>> {
    let identity = [
        ("apiVersion", before.api_version(), after.object.api_version()),
        ("kind", before.kind(), after.object.kind()),
        ("metadata.name", before.metadata().name(), after.object.metadata().name()),
    ];
    if let Some((path, ..)) = identity.into_iter().find(|(_, old, new)| old != new) {
        return Err(vec![after.problem(path, &format!("{path} cannot be changed."))]);
    }

    let changes = merge::patch(before.json(), after.object.json())
        .ok_or_else(|| vec![Problem::new(None, "Nothing was changed.")])?;
    let api = &subject.request.account.api;
    let path = format!("{}?fieldValidation=Strict{}", subject.path(), if is_dry_run { "&dryRun=All" } else { "" });
    for _ in 0..ATTEMPTS {
        let conflicts = merge::conflicts(before.json(), subject.object.json(), &changes);
        if !conflicts.is_empty() {
            let why = "was changed by another user since you began. Open Edit again to see it.";
            let problem = |path: &String| after.problem(path, &format!("{path} {why}"));
            return Err(conflicts.iter().map(problem).collect());
        }
        // If the object changes between the check above and the write, the API server refuses.
        let mut patch = AnyObject::from(changes.clone());
        patch.metadata_mut().set_resource_version(subject.object.metadata().resource_version());
        match api.write(Method::PATCH, &path, MERGE_PATCH, patch.json()).await {
            Ok(result) => return Ok(result.into()),
            Err(refusal) if refusal.code == 409 => {
                subject.object =
                    api.get(&subject.path()).await.map_err(|error| vec![Problem::new(None, &error.to_string())])?;
            }
            Err(refusal) => return Err(manifest::explain(api, &refusal, after).await),
        }
    }
    Err(vec![Problem::new(None, "The object is changing right now. Try again.")])
}

fn review(subject: &Subject, base: &str, text: &str, result: &AnyObject) -> Reply {
    let before = manifest::editable(&manifest::without_secrets(&subject.object, None));
    let after = manifest::editable(&manifest::without_secrets(result, Some(&subject.object)));
    let body = html! {
        section.review aria-labelledby="review" {
            h2 #review { "Apply these changes?" }
            p { "The dry run succeeded. These are the changes, including defaults:" }
            (rollout::comparison(&before, &after))
            form.buttons action=(subject.url()) method="post" {
                input type="hidden" name="do" value="edit";
                input type="hidden" name="reviewed" value="1";
                input type="hidden" name="base" value=(base);
                input type="hidden" name="text" value=(text);
                button.primary type="submit" { "Apply" }
                a.button href=(subject.url()) { "Cancel" }
            }
        }
        details { summary { "Edit further" } (form(subject, base, text, &[])) }
    };
    frame(subject, "edit", body, Vec::new())
}
