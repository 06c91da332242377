//! A limit of a rate, with bursts.

use std::time::{Duration, Instant};

pub(crate) struct TokenBucket {
    per_second: f64,
    burst: f64,
    tokens: f64,
    /// When a token was last asked for.
    pub used: Instant,
}

impl TokenBucket {
    /// A full bucket. `per_second` is positive.
    pub fn new(per_second: f64, burst: u32, now: Instant) -> TokenBucket {
        TokenBucket { per_second, burst: burst.into(), tokens: burst.into(), used: now }
    }

    /// Takes a token, or returns the time until there is one.
    pub fn take(&mut self, now: Instant) -> Result<(), Duration> {
        let gained = now.saturating_duration_since(self.used).as_secs_f64() * self.per_second;
        (self.tokens, self.used) = (self.burst.min(self.tokens + gained), now.max(self.used));
        if self.tokens < 1.0 {
            return Err(Duration::try_from_secs_f64((1.0 - self.tokens) / self.per_second).unwrap_or(Duration::MAX));
        }
        self.tokens -= 1.0;
        Ok(())
    }
}
