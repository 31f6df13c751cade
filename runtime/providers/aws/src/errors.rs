//! Classification of AWS errors. One table maps each error code to the way in which the call is
//! retried. A code that is not in the table is fatal if EC2 refused the call. If EC2 itself failed,
//! the result of the call is unknown.

use aws_sdk_ec2::error::{ProvideErrorMetadata, SdkError};
use kit_model::{ErrorClass, Kitc, ProviderError};
use kit_provider::CloudError;

/// Meaning of an error code for the call that got it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorMeaning {
    /// The call had no effect and never will. The class says how to retry.
    Refused(ErrorClass),
    /// Nothing to do: another call, or an earlier attempt of this one, did it already.
    AlreadySo,
    /// The call may have had an effect, or may still have one. Its token finds what it created.
    Unknown,
}

use ErrorMeaning::{AlreadySo, Refused, Unknown};

/// Error codes by meaning. Each code occurs once, below the name of the page of the AWS
/// documentation that describes it:
///
/// - Error codes: "Error codes for the Amazon EC2 API",
///   docs.aws.amazon.com/AWSEC2/latest/APIReference/errors-overview.html
/// - Throttling: "Request throttling for the Amazon EC2 API",
///   docs.aws.amazon.com/ec2/latest/devguide/ec2-api-throttling.html
/// - Idempotency: "Ensuring idempotency in Amazon EC2 API requests",
///   docs.aws.amazon.com/ec2/latest/devguide/ec2-api-idempotency.html
/// - Consistency: "Eventual consistency in the Amazon EC2 API",
///   docs.aws.amazon.com/ec2/latest/devguide/eventual-consistency.html
/// - Launching: "Troubleshoot launch issues", about capacity and limits,
///   docs.aws.amazon.com/AWSEC2/latest/UserGuide/troubleshooting-launch.html
/// - IAM: "Common errors" of IAM, docs.aws.amazon.com/IAM/latest/APIReference/CommonErrors.html
/// - Load balancing: errors of each action in the Elastic Load Balancing API Reference,
///   docs.aws.amazon.com/elasticloadbalancing/latest/APIReference
const CODES: &[(ErrorMeaning, &[&str])] = &[
    // Retried later: EC2 did not process the call.
    (
        Refused(ErrorClass::Throttled),
        &[
            // Throttling:
            "RequestLimitExceeded",
            "EC2ThrottledException",
            // IAM:
            "Throttling",
            "ThrottlingException",
        ],
    ),
    // Retried later, and not counted as a failure: EC2 has no capacity now.
    (
        Refused(ErrorClass::Capacity),
        &[
            // Launching:
            "InsufficientInstanceCapacity",
            "InsufficientHostCapacity",
            "InsufficientReservedInstanceCapacity",
            // Error codes:
            "InsufficientAddressCapacity",
            "InsufficientVolumeCapacity",
            "SpotMaxPriceTooLow",
        ],
    ),
    // The same, but the termination of an instance makes room.
    (
        Refused(ErrorClass::Quota),
        &[
            // Launching:
            "InstanceLimitExceeded",
            "VcpuLimitExceeded",
            // Error codes:
            "InsufficientFreeAddressesInSubnet",
            "VolumeLimitExceeded",
            "MaxSpotInstanceCountExceeded",
        ],
    ),
    // Retried after the next listing: a resource is not ready yet, or EC2 does not show it yet.
    (
        Refused(ErrorClass::NotYet),
        &[
            // Error codes:
            "IncorrectState",
            "IncorrectInstanceState",
            "InvalidAttachment.NotFound",
            // An Elastic IP needs an internet gateway.
            "Gateway.NotAttached",
            "DependencyViolation",
            "ConcurrentTagAccess",
            // The clock of this machine is wrong by more than five minutes. It may be corrected.
            "RequestExpired",
            // Consistency:
            "InvalidInstanceID.NotFound",
            "InvalidVolume.NotFound",
            "InvalidVpcID.NotFound",
            "InvalidSubnetID.NotFound",
            "InvalidGroup.NotFound",
            "InvalidGroupId.NotFound",
            "InvalidInternetGatewayID.NotFound",
            "InvalidRouteTableID.NotFound",
            "InvalidNetworkInterfaceID.NotFound",
            // Load balancing:
            "LoadBalancerNotFound",
            "TargetGroupNotFound",
            "InvalidTarget",
            "ResourceInUse",
            // IAM:
            "ConcurrentModification",
            "EntityTemporarilyUnmodifiable",
            // Idempotency:
            "ConcurrentIdempotentRequest",
        ],
    ),
    // In use by something else.
    (
        Refused(ErrorClass::Conflict),
        &[
            // Error codes:
            "InvalidIPAddress.InUse",
            "InvalidNetworkInterface.InUse",
            "VolumeInUse",
            "InvalidSubnet.Conflict",
            "InvalidGroup.Duplicate",
        ],
    ),
    // Done already. For an Elastic IP, it only says that something uses it: the caller checks what.
    (
        AlreadySo,
        &[
            // Error codes:
            "Resource.AlreadyAssociated",
            "RouteAlreadyExists",
            "InvalidPermission.Duplicate",
            // Idempotency:
            // The machine that was created with this token is terminated. The next listing shows
            // it.
            "IdempotentInstanceTerminated",
        ],
    ),
    // EC2 itself failed: the call may have had an effect.
    (
        Unknown,
        &[
            // Error codes:
            "InternalError",
            "ServiceUnavailable",
            "Unavailable",
            // IAM:
            "InternalFailure",
            "ServiceFailure",
        ],
    ),
    // The same request always fails.
    (
        Refused(ErrorClass::Fatal),
        &[
            // Idempotency:
            "IdempotentParameterMismatch",
            // Error codes:
            "InvalidVolume.ZoneMismatch",
            "InvalidAllocationID.NotFound",
            "InvalidKeyPair.NotFound",
            "InvalidAMIID.NotFound",
            "InvalidAMIID.Malformed",
            "InvalidParameterValue",
            "InvalidParameterCombination",
            "InvalidZone.NotFound",
            "OperationNotPermitted",
            "UnauthorizedOperation",
            "AuthFailure",
            "Blocked",
            "Unsupported",
            "UnsupportedOperation",
            "OptInRequired",
            "PendingVerification",
        ],
    ),
];

/// Returns all known error codes, with their meanings.
pub fn known_codes() -> impl Iterator<Item = (&'static str, ErrorMeaning)> {
    CODES
        .iter()
        .flat_map(|(meaning, codes)| codes.iter().map(|code| (*code, *meaning)))
}

/// Returns the meaning of a code with this HTTP status and message.
#[must_use]
pub fn meaning_of(code: &str, status: u16, message: &str) -> ErrorMeaning {
    // EC2 does not know a new instance profile at once, and has no code of its own for that.
    if code == "InvalidParameterValue" && message.contains("IAM Instance Profile") {
        return Refused(ErrorClass::NotYet);
    }
    let known = known_codes()
        .find(|(known, _)| *known == code)
        .map(|(_, meaning)| meaning);
    known.unwrap_or(if status >= 500 {
        Unknown
    } else {
        Refused(ErrorClass::Fatal)
    })
}

/// Returns what a person must do about an error with this code.
pub(crate) fn remedy(code: &str) -> Option<String> {
    let remedy = match code {
        "RequestLimitExceeded" => return None,
        "VcpuLimitExceeded" | "InstanceLimitExceeded" => {
            "use fewer or smaller machines, or raise the account's vCPU quota in the Service Quotas console (L-1216C47A for most instance types)"
        }
        "MaxSpotInstanceCountExceeded" => {
            "use fewer spot machines, or raise their vCPU quota in the Service Quotas console"
        }
        quota if quota.ends_with("LimitExceeded") => {
            "delete unused resources of this kind, or raise the account's quota in the Service Quotas console"
        }
        // Reasons of an instance that ends at its launch. Source: EC2 user guide, "Instance
        // terminates immediately".
        "Client.InternalError" | "Client.InvalidKMSKey.InvalidState" => {
            "the KMS key of the disks must be enabled, and its policy must let the operators and the managers' role use it. Without \
             `disk_key`, it is the account's default key for EBS"
        }
        "Client.InvalidSnapshot.NotFound" => {
            "choose another `image`: the snapshot of this one no longer exists"
        }
        "InsufficientFreeAddressesInSubnet" => "use fewer machines, or add a subnet to the network",
        "UnauthorizedOperation" | "AccessDenied" => &format!(
            "`{}` prints the policy that operators need, and `{}` updates the managers' role",
            Kitc::AwsPolicy,
            Kitc::AwsUpdateRole
        ),
        "AuthFailure" | "ExpiredToken" | "InvalidClientTokenId" | "SignatureDoesNotMatch" => {
            "renew your AWS credentials, such as with `aws sso login` or `aws login`"
        }
        "Unsupported" | "InvalidParameterCombination" => {
            "choose another instance type or zone, or correct the field that the message names"
        }
        "Blocked" | "OptInRequired" | "PendingVerification" => {
            "the account needs a confirmation by AWS: see its e-mail, or contact AWS Support"
        }
        _ => return None,
    };
    Some(remedy.to_owned())
}

/// Reason why a call failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    /// AWS answered with an error.
    Answered {
        code: String,
        message: String,
        meaning: ErrorMeaning,
    },
    /// No answer, or an unreadable one.
    Silent(String),
}

impl<E: ProvideErrorMetadata + std::error::Error + 'static> From<SdkError<E>> for Failure {
    fn from(error: SdkError<E>) -> Self {
        let Some(code) = error.as_service_error().and_then(E::code) else {
            return Self::Silent(in_words(&error));
        };
        let status = error
            .raw_response()
            .map_or(0, |response| response.status().as_u16());
        let message = error.message().unwrap_or_default();
        Self::Answered {
            code: code.to_owned(),
            message: message.to_owned(),
            meaning: meaning_of(code, status, message),
        }
    }
}

impl Failure {
    /// True if AWS answered with this code.
    pub(crate) fn is(&self, wanted: &str) -> bool {
        matches!(self, Self::Answered { code, .. } if code == wanted)
    }

    /// True if the call may have had an effect.
    pub(crate) const fn may_have_worked(&self) -> bool {
        matches!(
            self,
            Self::Silent(_)
                | Self::Answered {
                    meaning: Unknown,
                    ..
                }
        )
    }

    /// True if EC2 has no capacity of this instance type in this zone, or the account reached its
    /// limit. Another type or zone may have some.
    pub(crate) fn is_insufficient_capacity(&self) -> bool {
        let codes = [
            "InsufficientFreeAddressesInSubnet",
            "InsufficientInstanceCapacity",
            "InstanceLimitExceeded",
            "VcpuLimitExceeded",
        ];
        codes.iter().any(|code| self.is(code))
    }

    /// True if no resource has this ID.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Answered { code, .. } if code.ends_with("NotFound") || code == "NoSuchEntity")
    }

    /// True if there was nothing to do.
    pub(crate) const fn is_already_so(&self) -> bool {
        matches!(
            self,
            Self::Answered {
                meaning: AlreadySo,
                ..
            }
        )
    }
}

impl From<Failure> for CloudError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Answered {
                code,
                message,
                meaning,
            } => match meaning {
                // The next listing shows it.
                AlreadySo => Self::not_yet(&code, message),
                Refused(class) => Self::refused(class, &code, message),
                Unknown => Self::unknown(format!("{code}: {message}")),
            },
            Failure::Silent(why) => Self::unknown(why),
        }
    }
}

/// Error of a request that only reads.
impl From<Failure> for ProviderError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Answered {
                code,
                message,
                meaning,
            } => Self {
                code,
                message,
                is_permanent: meaning == Refused(ErrorClass::Fatal),
            },
            Failure::Silent(message) => Self::new("", message),
        }
    }
}

/// Returns the outcome of a call that was not sent, because a request before it failed.
pub(crate) fn not_sent(failure: impl Into<Failure>) -> CloudError {
    match failure.into() {
        Failure::Answered { code, message, .. } => {
            CloudError::NotSent(format!("{code}: {message}"))
        }
        Failure::Silent(why) => CloudError::NotSent(why),
    }
}

/// Returns `None` if the resource does not exist.
pub(crate) fn if_found<T>(response: Result<T, impl Into<Failure>>) -> Result<Option<T>, Failure> {
    match response.map_err(Into::into) {
        Ok(answer) => Ok(Some(answer)),
        Err(failure) if failure.is_not_found() => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// Beginning of the SDK's error if no source has credentials. The error of each source follows.
const NO_CREDENTIALS: &str = "no credentials found in chain";

/// Joins the causes of an SDK error, which its own text shows only in part. Absent credentials have
/// a text of their own.
fn in_words(error: &(dyn std::error::Error + 'static)) -> String {
    let mut reply = error.to_string();
    let mut cause = error.source();
    while let Some(next) = cause {
        let text = next.to_string();
        if !reply.contains(&text) {
            reply = format!("{reply}: {text}");
        }
        cause = next.source();
    }
    match reply.split_once(NO_CREDENTIALS) {
        Some((_, sources)) => no_credentials(sources),
        None => reply,
    }
}

/// Text for absent credentials. `sources` has the errors of the SDK's sources, which name a profile
/// that does not exist.
fn no_credentials(sources: &str) -> String {
    let missing = sources
        .split_once("profile `")
        .and_then(|(_, rest)| rest.split_once("` was not defined: could not find"));
    let profile = match missing {
        Some((name, _)) if name != "default" => format!(": profile `{name}` does not exist"),
        _ => String::new(),
    };
    format!(
        "no AWS credentials found{profile}. Set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_code_is_in_the_table_once() {
        let mut codes: Vec<&str> = known_codes().map(|(code, _)| code).collect();
        codes.sort_unstable();
        let all = codes.len();
        codes.dedup();
        assert_eq!(codes.len(), all);
    }

    #[test]
    fn unknown_code_is_fatal_only_for_refused_calls() {
        assert_eq!(
            meaning_of("NeverHeardOf", 400, ""),
            Refused(ErrorClass::Fatal)
        );
        assert_eq!(meaning_of("NeverHeardOf", 500, ""), Unknown);
        assert_eq!(
            meaning_of("RequestLimitExceeded", 503, ""),
            Refused(ErrorClass::Throttled)
        );
        let message = "Value (kit-demo) for parameter iamInstanceProfile.name is invalid. Invalid IAM Instance Profile name";
        assert_eq!(
            meaning_of("InvalidParameterValue", 400, message),
            Refused(ErrorClass::NotYet)
        );
        assert_eq!(
            meaning_of("InvalidParameterValue", 400, "x"),
            Refused(ErrorClass::Fatal)
        );
    }

    #[test]
    fn absent_credentials_are_one_sentence() {
        let error = |profile: &str| {
            let sources = format!(
                "the credential provider was not enabled: no credentials found in chain. Attempted:\n  \
                 Environment: the credential provider was not enabled: environment variable not set\n  \
                 Profile: the credential provider was not enabled{profile}"
            );
            in_words(&std::io::Error::other(sources))
        };
        let help = "Set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        assert_eq!(error(""), format!("no AWS credentials found. {help}"));
        let missing = ": profile `ops` was not defined: could not find source profile ops referenced from the root profile";
        assert_eq!(
            error(missing),
            format!("no AWS credentials found: profile `ops` does not exist. {help}")
        );
        assert_eq!(error(&missing.replace("ops", "default")), error(""));
        assert_eq!(
            in_words(&std::io::Error::other("connection refused")),
            "connection refused"
        );
    }
}
