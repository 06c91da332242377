//! Reviews: resources that clients create to ask something. The answer is the response; nothing is stored.

mod access;
mod identity;
mod rules;

use http::StatusCode;

use crate::cluster::system_fields;
use crate::request::ApiRequest;
use crate::status::{Answer, StatusError};
use crate::{admission, handlers};

/// `POST` of a review.
pub(crate) async fn create(request: &ApiRequest<'_>) -> Answer {
    handlers::check_options(request)?;
    let mut review = handlers::decode(request)?;
    system_fields::set_namespace(request.resource(), &request.target.namespace, &mut review)?;
    let mut attributes = admission::Attributes::unstored(request, &review, request.query.dry_run()?);
    admission::mutate(&mut attributes, &mut review).await?;
    admission::validate(&attributes, &review).await?;
    match request.resource().plural.as_str() {
        "tokenreviews" => identity::token(request, &mut review).await?,
        "selfsubjectreviews" => identity::own(request.user, &mut review),
        "subjectaccessreviews" => access::subject(request, &mut review).await?,
        "localsubjectaccessreviews" => access::local(request, &mut review).await?,
        "selfsubjectaccessreviews" => access::own(request, &mut review).await?,
        "selfsubjectrulesreviews" => rules::own(request, &mut review)?,
        _ => return Err(StatusError::method_not_allowed()),
    }
    handlers::finish(request, StatusCode::CREATED, review.to_string().into())
}
