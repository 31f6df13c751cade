//! Errors of the API and of its actions.

use kit_model::ErrorClass;
use kit_provider::CloudError;
use serde::Deserialize;

/// Codes with which Hetzner refuses a server for lack of hardware, or in a closed location.
const SOLD_OUT: [&str; 3] = [
    "resource_unavailable",
    "placement_error",
    "no_space_left_in_location",
];

/// Message of an `invalid_input` for a type that is retired or sold out. Source: issue 16 of
/// paperclipinc/karpenter-provider-hetzner, 2026.
const UNSUPPORTED_LOCATION: &str = "unsupported location for server type";

/// Codes that end when another action does. A deleted server leaves the listing at once, and keeps
/// its addresses and its volume for some more seconds.
const NOT_YET: [&str; 15] = [
    "locked",
    "resource_locked",
    "conflict",
    "maintenance",
    "unavailable",
    "resource_in_use",
    "ip_not_available",
    "primary_ip_assigned",
    "primary_ip_already_assigned",
    "volume_already_attached",
    "server_already_attached",
    "target_already_defined",
    // Hetzner's Terraform provider repeats the attachment of a network after these.
    "service_error",
    "no_subnet_available",
    // An earlier request with the same name has arrived. The next listing shows its object.
    "uniqueness_error",
];

/// The error in an answer or in an action.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ApiError {
    pub(crate) code: String,
    pub(crate) message: String,
    details: serde_json::Value,
}

impl ApiError {
    /// Classifies the error of a request with this HTTP status.
    pub(crate) fn into_refusal(self, status: u16) -> CloudError {
        let class = match self.class() {
            Some(class) if status < 500 || self.code != "service_error" => class,
            None if self.code == "not_found" => return CloudError::NotFound(self.message),
            // A proxy may have answered after the API got the request.
            _ if status >= 500 || self.code.is_empty() => {
                let why = format!("Hetzner answered with status {status} {}", self.message);
                return CloudError::unknown(why.trim_end());
            }
            _ => ErrorClass::Fatal,
        };
        CloudError::refused(class, &self.code, self.message)
    }

    /// Classifies the error of an action. The request was valid, so a repetition may succeed.
    pub(crate) fn into_failure(self, command: &str) -> CloudError {
        let class = self.class().unwrap_or(ErrorClass::Capacity);
        let why = format!("the action {command} failed at Hetzner: {}", self.message);
        CloudError::refused(class, &self.code, why)
    }

    fn class(&self) -> Option<ErrorClass> {
        match self.code.as_str() {
            code if NOT_YET.contains(&code) => Some(ErrorClass::NotYet),
            code if SOLD_OUT.contains(&code) => Some(ErrorClass::Capacity),
            "invalid_input"
                if self.message.contains(UNSUPPORTED_LOCATION)
                    || self.details.to_string().contains(UNSUPPORTED_LOCATION) =>
            {
                Some(ErrorClass::Capacity)
            }
            "resource_limit_exceeded" => Some(ErrorClass::Quota),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn refusal(status: u16, code: &str) -> CloudError {
        let code = code.to_owned();
        ApiError {
            code,
            ..ApiError::default()
        }
        .into_refusal(status)
    }

    #[test]
    fn only_an_answer_of_the_api_proves_that_nothing_has_changed() {
        for (status, code) in [
            (504, "timeout"),
            (500, "server_error"),
            (502, ""),
            (404, ""),
        ] {
            let error = refusal(status, code);
            assert_matches!(error, CloudError::Unknown(_), "{status}: {error}");
        }
        assert_matches!(refusal(404, "not_found"), CloudError::NotFound(_));
    }
}
