//! What the errors of object stores mean. Their client gives most of them only as text.

use crate::common::errors::with_causes;

/// True if a store reports a conflict with another request, such as one that is just creating or
/// deleting the same object. Whether the object will exist is then unknown, although the client
/// library reports that it does. Only Azure answers 409 to say so; the others answer 412.
#[must_use]
pub fn is_undecided(error: &dyn std::error::Error) -> bool {
    let text = with_causes(error);
    text.contains("409 Conflict") && !text.contains("BlobAlreadyExists")
}

/// True if a server has said that an object is too large for it.
#[must_use]
pub fn is_too_large(text: &str) -> bool {
    TOO_LARGE.iter().any(|says| text.contains(says))
}

/// The kind of an error that the client has not classified, as it does not for lists.
#[cfg(feature = "cloud")]
pub(super) fn kind_of_text(text: &str) -> gear_core::effect::IoErrorKind {
    use gear_core::effect::IoErrorKind::{Denied, Other, Unavailable};

    let kinds = [
        ("403 Forbidden", Denied),
        ("401 Unauthorized", Denied),
        ("//169.254.169.254/", Denied),
        (METADATA_TOKEN, Denied),
        ("ExpiredToken", Denied),
        ("404 Not Found", Other),
        // S3 says so if the bucket is in another region.
        ("redirect without LOCATION", Other),
        (NO_LENGTH, Other),
        (NO_RANGE, Other),
    ];
    kinds.into_iter().find(|(says, _)| text.contains(says)).map_or(Unavailable, |(_, kind)| kind)
}

/// An error with its causes, and advice for the user, in one line.
#[must_use]
pub fn describe(error: &dyn std::error::Error) -> String {
    let text = with_causes(error);
    without_page(&text) + advice(&text)
}

/// The same without advice.
#[cfg(feature = "cloud")]
pub(super) fn without_advice(error: &dyn std::error::Error) -> String {
    without_page(&with_causes(error))
}

/// What the user can do about an error with this text, to be put behind it.
fn advice(text: &str) -> &'static str {
    if let Some(&(_, advice)) = ADVICE.iter().find(|(says, _)| text.contains(says)) {
        advice
    } else if is_too_large(text) {
        "; the store does not accept an object of this size: run the job with a higher \
         --parallelism, so that each task has less state, or raise the limit of the store"
    } else if text.contains(BULK_DELETE) && text.contains("Server returned") {
        "; if this server cannot delete several objects in one request, set \
         AWS_DISABLE_BULK_DELETE=true"
    } else {
        ""
    }
}

/// What errors say, and what the user can do. The first that fits counts.
const ADVICE: [(&str, &str); 17] = [
    // With this address, a machine on EC2 begins to get its own access keys.
    (
        METADATA_TOKEN,
        "; the environment has no access keys, and this machine has none of its own. For those of \
         a login, run `aws configure export-credentials --format env`. A container \
         on EC2 only gets those of its machine if the hop limit of the metadata service is 2",
    ),
    (
        "//169.254.169.254/",
        "; the environment has no access keys, and this machine has none of its own",
    ),
    ("NoSuchBucket", "; create the bucket, or correct its name or the region"),
    ("ContainerNotFound", "; create the container, or correct its name or the account"),
    ("RequestTimeTooSkewed", WRONG_CLOCK),
    // This is the wording of Azure.
    ("Request date header too old", WRONG_CLOCK),
    (
        "ExpiredTokenException",
        "; the token in the file that AWS_WEB_IDENTITY_TOKEN_FILE names has expired: renew it, or \
         correct the clock of this machine",
    ),
    ("ExpiredToken", "; the session token in the environment has expired: start with a new one"),
    (
        "Signature not valid in the specified time frame",
        "; the shared access signature in the environment has expired or is not valid yet: start \
         with a new one",
    ),
    ("InvalidObjectState", ARCHIVED),
    ("BlobArchived", ARCHIVED),
    ("QuotaExceeded", "; the quota of the store is used up: make room, or raise the quota"),
    (NO_LENGTH, TRANSCODED),
    (NO_RANGE, TRANSCODED),
    (
        "contained empty path segment",
        "; Gear cannot list a folder with `//` in the name of an object: rename that object, or \
         name the folders beside it",
    ),
    ("403 Forbidden", LOOK_AT_KEYS),
    ("401 Unauthorized", LOOK_AT_KEYS),
];
const METADATA_TOKEN: &str = "/latest/api/token";
const NO_LENGTH: &str = "Content-Length Header missing";
const NO_RANGE: &str = "non-partial response when range requested";
const TRANSCODED: &str = "; the store does not send the object as it is stored. Google's does so \
    if the object has `Content-Encoding: gzip`: remove that from its metadata";
const WRONG_CLOCK: &str = "; the clock of this machine is wrong: set it, best with a time server";
const ARCHIVED: &str = "; a rule of the store has moved the object to an archive: restore it from \
                        there, and leave Gear's folder out of that rule";
const LOOK_AT_KEYS: &str = "; look at the keys in the environment and their permissions";

/// What servers say about an object that is too large: S3 and Google, Azure, and proxies.
const TOO_LARGE: [&str; 3] = ["EntityTooLarge", "RequestBodyTooLarge", "413 Payload Too Large"];
/// The address at which several objects are deleted in one request.
const BULK_DELETE: &str = "?delete";

/// Reduces a server's XML error page to its code and message: for a wrong signature, the page has a
/// dozen lines about how to compute it.
fn without_page(text: &str) -> String {
    let Some(begin) = text.find("<?xml").or_else(|| text.find("<Error>")) else {
        return text.to_owned();
    };
    let (before, page) = text.split_at(begin);
    let part = |name: &str| {
        let (_, rest) = page.split_once(&format!("<{name}>"))?;
        Some(rest.split_once('<')?.0.split_whitespace().collect::<Vec<_>>().join(" "))
    };
    let said: Vec<String> = ["Code", "Message"].into_iter().filter_map(part).collect();
    format!("{before}{}", said.join(": "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_conflict_that_names_the_object_as_existing_is_decided() {
        let answer = |status: &str, code: &str| {
            let page = format!("<Error><Code>{code}</Code></Error>");
            is_undecided(&std::io::Error::other(format!("status code: {status}: {page}")))
        };
        assert!(answer("409 Conflict", "OperationAborted"));
        assert!(answer("409 Conflict", "ConditionalRequestConflict"));
        assert!(!answer("409 Conflict", "BlobAlreadyExists"));
        assert!(!answer("412 Precondition Failed", "PreconditionFailed"));
    }

    #[cfg(feature = "cloud")]
    #[test]
    fn an_object_that_the_store_decompresses_is_not_tried_again() {
        let error = std::io::Error::other("Header: Content-Length Header missing from response");
        assert!(describe(&error).contains("`Content-Encoding: gzip`"));
        assert_eq!(kind_of_text(&describe(&error)), gear_core::effect::IoErrorKind::Other);
    }

    #[test]
    fn a_page_that_is_cut_off_is_left_out() {
        assert_eq!(without_page("403: <Error><Code>No</Code><Message>a\nb<"), "403: No: a b");
        assert_eq!(without_page("<Error><Code>Busy"), "");
        assert_eq!(without_page("no page"), "no page");
    }
}
