//! Errors of the REST API, as problem details of RFC 9457.

use axum::body::Body;
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use gear_core::cluster::host::process::Answer;
use gear_core::protocol::control::{Reason, ReasonKind, Reply};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::runtime::advice::for_cluster;

/// What went wrong, for programs. The meaning of a code never changes; new codes may be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    /// The request does not have the form that the endpoint expects.
    BadRequest,
    /// The request has no token, or an unknown one.
    NoToken,
    /// The role of the token does not allow the request.
    NotAllowed,
    /// The request comes from a web page of another origin.
    ForeignOrigin,
    /// The request has no token, and names a host that a web page could have chosen.
    UnknownHost,
    /// The app, node, process or endpoint does not exist.
    NotFound,
    /// The endpoint does not support the method.
    NoSuchMethod,
    /// The request cannot be fulfilled in the current state; it may succeed later.
    Refused,
    /// Another change of the app's parallelism is under way: try again.
    ScalingUnderWay,
    /// The app gets another parallelism only by a restart. The node that has forwarded the request
    /// carries that out.
    NeedsRestart,
    /// The body is larger than allowed.
    TooLarge,
    /// The binary cannot run on this node, or its content does not match its name.
    BadBinary,
    /// The job cannot be described with these arguments.
    BadJob,
    /// The masters have no leader, or it cannot be reached: try again.
    NoLeader,
    /// A node that is needed for the request does not answer.
    NodeUnreachable,
    /// The request took too long; it may still take effect.
    Timeout,
    /// An internal error of the node.
    Internal,
    /// A code that this version does not know.
    #[serde(other)]
    Unknown,
}

impl Code {
    const fn status(self) -> StatusCode {
        match self {
            Self::BadRequest => StatusCode::BAD_REQUEST,
            Self::NoToken => StatusCode::UNAUTHORIZED,
            Self::NotAllowed | Self::ForeignOrigin => StatusCode::FORBIDDEN,
            Self::UnknownHost => StatusCode::MISDIRECTED_REQUEST,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::NoSuchMethod => StatusCode::METHOD_NOT_ALLOWED,
            Self::Refused | Self::ScalingUnderWay | Self::NeedsRestart => StatusCode::CONFLICT,
            Self::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::BadBinary | Self::BadJob => StatusCode::UNPROCESSABLE_ENTITY,
            Self::NoLeader => StatusCode::SERVICE_UNAVAILABLE,
            Self::NodeUnreachable => StatusCode::BAD_GATEWAY,
            Self::Timeout => StatusCode::GATEWAY_TIMEOUT,
            Self::Internal | Self::Unknown => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    const fn title(self) -> &'static str {
        match self {
            Self::BadRequest => "The request is malformed",
            Self::NoToken => "A token is needed",
            Self::NotAllowed => "Not allowed",
            Self::ForeignOrigin => "Sent by a web page of another origin",
            Self::UnknownHost => "Sent to an unknown host name",
            Self::NotFound => "Not found",
            Self::NoSuchMethod => "No such method",
            Self::Refused => "Refused",
            Self::ScalingUnderWay => "The app is being scaled",
            Self::NeedsRestart => "The app needs a restart",
            Self::TooLarge => "Too large",
            Self::BadBinary => "The binary cannot be used",
            Self::BadJob => "The job cannot be described",
            Self::NoLeader => "The masters have no leader",
            Self::NodeUnreachable => "A node does not answer",
            Self::Timeout => "The request took too long",
            Self::Internal | Self::Unknown => "Internal error of the node",
        }
    }
}

/// Why a request failed, as `application/problem+json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema, thiserror::Error)]
#[error("{}", if detail.is_empty() { title } else { detail })]
pub struct Problem {
    /// `urn:gear:problem:` and the code.
    #[serde(rename = "type", default)]
    pub kind: String,
    /// The code in words.
    #[serde(default)]
    pub title: String,
    /// The HTTP status of the response.
    #[serde(default)]
    pub status: u16,
    /// What went wrong, for programs.
    pub code: Code,
    /// A sentence for users: what happened, and what to do.
    #[serde(default)]
    pub detail: String,
}

impl Problem {
    /// A problem with a sentence that says what happened and what to do.
    #[must_use]
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        let mut detail = detail.into();
        for_cluster(&mut detail);
        let name = serde_json::to_value(code).ok();
        let name = name.as_ref().and_then(serde_json::Value::as_str).unwrap_or("unknown");
        Self {
            kind: format!("urn:gear:problem:{name}"),
            title: code.title().into(),
            status: code.status().as_u16(),
            code,
            detail,
        }
    }

    /// A problem with [`Code::NotFound`].
    #[must_use]
    pub(crate) fn not_found(detail: impl Into<String>) -> Self {
        Self::new(Code::NotFound, detail)
    }

    /// The problem of a request with too much JSON.
    pub(crate) fn body_too_large() -> Self {
        Self::new(Code::TooLarge, "the request body is larger than this endpoint accepts")
    }

    /// The problem for a reply of the masters that is not the expected one.
    #[must_use]
    pub(crate) fn of_reply(reply: &Reply) -> Self {
        match reply {
            Reply::Refused { reason } => Self::new(Code::Refused, reason),
            Reply::NotLeader { .. } => Self::new(
                Code::NoLeader,
                "the masters have no leader at the moment: try again; if this persists, check with \
                 `gear-node nodes` that a majority of the masters is running",
            ),
            other => Self::unexpected(other),
        }
    }

    /// The problem for an answer of a process that is not the expected one.
    #[must_use]
    pub(crate) fn of_answer(answer: &Answer) -> Self {
        match answer {
            Answer::Reply(reply) => Self::of_reply(reply),
            Answer::Refused { reason } => Self::of_reason(reason),
            other => Self::unexpected(other),
        }
    }

    /// The problem for a command that a process has refused.
    pub(crate) fn of_reason(reason: &Reason) -> Self {
        let code = match reason.kind {
            ReasonKind::ScalingUnderWay => Code::ScalingUnderWay,
            ReasonKind::NeedsRestart => Code::NeedsRestart,
            _ => Code::Refused,
        };
        Self::new(code, &reason.text)
    }

    fn unexpected(said: &impl std::fmt::Debug) -> Self {
        tracing::error!(target: "gear::api", ?said, "unexpected answer");
        Self::new(
            Code::Internal,
            "the node received an unexpected answer; this is a defect of Gear: please report it, \
             with the node's log",
        )
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = self.code.status();
        let body = serde_json::to_vec(&self).unwrap_or_default();
        let mut response = Response::new(Body::from(body));
        *response.status_mut() = status;
        let json = HeaderValue::from_static("application/problem+json");
        response.headers_mut().insert(header::CONTENT_TYPE, json);
        if status == StatusCode::UNAUTHORIZED {
            let scheme = HeaderValue::from_static("Bearer");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
        }
        response
    }
}

impl From<JsonRejection> for Problem {
    fn from(rejection: JsonRejection) -> Self {
        if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE {
            return Self::body_too_large();
        }
        Self::new(Code::BadRequest, format!("{}: see /api/v1/openapi.json", rejection.body_text()))
    }
}

impl From<PathRejection> for Problem {
    fn from(rejection: PathRejection) -> Self {
        Self::new(Code::BadRequest, rejection.body_text())
    }
}

impl From<QueryRejection> for Problem {
    fn from(rejection: QueryRejection) -> Self {
        Self::new(Code::BadRequest, rejection.body_text())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_says_the_same_to_programs_and_to_people() {
        let problem = Problem::new(Code::NoLeader, "ask again");
        let response = problem.clone().into_response();
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(response.headers()[header::CONTENT_TYPE], "application/problem+json");
        let json = serde_json::to_value(&problem).expect("plain data");
        assert_eq!(json["code"], "no_leader");
        assert_eq!(json["type"], "urn:gear:problem:no_leader");
        assert_eq!(json["status"], 503);
        let back: Problem = serde_json::from_value(json).expect("it was written by us");
        assert_eq!(back, problem);
    }

    #[test]
    fn a_code_of_a_later_version_is_read() {
        let text = r#"{"code": "moon_in_the_way", "detail": "wait"}"#;
        let problem: Problem = serde_json::from_str(text).expect("it is a problem");
        assert_eq!((problem.code, problem.to_string().as_str()), (Code::Unknown, "wait"));
    }
}
