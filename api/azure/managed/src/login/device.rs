//! Device codes: a client shows a short code, and a user approves it on a page.

use std::collections::HashMap;

use parking_lot::Mutex;

/// How long a code is valid, in seconds.
pub const LIFE: u64 = 900;
/// Codes that may wait at a time.
const MAX_CODES: usize = 1000;

struct Code {
    user_code: String,
    expires: u64,
    approved: bool,
}

/// Codes that wait for their approval, by device code.
#[derive(Default)]
pub struct DeviceCodes(Mutex<HashMap<String, Code>>);

impl DeviceCodes {
    /// A new device code and its user code; `None` if too many wait.
    pub fn create(&self, now: u64) -> Option<(String, String)> {
        let mut codes = self.0.lock();
        codes.retain(|_, code| code.expires > now);
        if codes.len() >= MAX_CODES {
            return None;
        }
        let device_code = uuid::Uuid::new_v4().to_string();
        let random = uuid::Uuid::new_v4().simple().to_string();
        let user_code = random[..9].to_uppercase();
        codes.insert(device_code.clone(), Code { user_code: user_code.clone(), expires: now + LIFE, approved: false });
        Some((device_code, user_code))
    }

    /// Approves a user code; false if there is none.
    pub fn approve(&self, user_code: &str, now: u64) -> bool {
        let mut codes = self.0.lock();
        let found = codes.values_mut().find(|code| code.user_code == user_code && code.expires > now);
        found.map(|code| code.approved = true).is_some()
    }

    /// Uses an approved code up.
    ///
    /// # Errors
    /// The error code of RFC 8628.
    pub fn redeem(&self, device_code: &str, now: u64) -> Result<(), &'static str> {
        let mut codes = self.0.lock();
        match codes.get(device_code) {
            Some(code) if code.expires <= now => Err("expired_token"),
            Some(code) if !code.approved => Err("authorization_pending"),
            Some(_) => {
                codes.remove(device_code);
                Ok(())
            }
            None => Err("expired_token"),
        }
    }
}
