//! Retries of API requests without a definite answer.

use std::future::Future;
use std::time::Duration;

use kelson_wire::clock::{self, Instant};
use kelson_wire::kube::ApiError;

/// Pause after the first attempt. It doubles with each further one, up to [`MAX_PAUSE`].
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Repeats a request while the answer leaves open whether it was carried out: no answer, an overload or a server error.
/// `max_attempts` is at least 1; `None` repeats it until there is a definite answer.
///
/// # Errors
/// Returns the last error.
pub async fn retry<T, F: Future<Output = Result<T, ApiError>>>(
    max_attempts: Option<u32>,
    request: impl Fn() -> F,
) -> Result<T, ApiError> {
    let mut pause = MIN_PAUSE;
    let mut attempts = 1;
    loop {
        let answer = request().await;
        match &answer {
            Err(ApiError::Status { code: 408 | 429 | 500.., .. } | ApiError::Transport(_))
                if max_attempts.is_none_or(|max| attempts < max) => {}
            _ => return answer,
        }
        if let Err(error) = answer {
            tracing::debug!(%error, attempts, "no definite answer, request is repeated");
        }
        clock::sleep_until("scheduler", Instant::now() + pause).await;
        pause = (pause * 2).min(MAX_PAUSE);
        attempts = attempts.saturating_add(1);
    }
}

/// Returns the message of the API server, or else the description of the error.
pub fn error_message(error: ApiError) -> String {
    match error {
        ApiError::Status { message, .. } => message,
        error => error.to_string(),
    }
}
