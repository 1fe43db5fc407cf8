//! Authenticates requests, and checks their roles.

use axum::extract::{Request, State};
use axum::http::{HeaderMap, header};
use axum::middleware::Next;
use axum::response::Response;
use gear_core::protocol::control::JobArguments;

use super::origins;
use crate::cluster::api::Api;
use crate::cluster::security::{Principal, Role};
use crate::cluster::types::errors::{Code, Problem};
use crate::dashboard::confidential::IS_HIDDEN;

/// Authenticates the sender of a request, and attaches the result to the request.
///
/// # Errors
/// If the token is unknown, or the request comes from a web page of another origin.
pub(crate) async fn authenticate(
    State(api): State<Api>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    api.origins().check_page(request.method(), request.headers())?;
    let token = bearer(request.headers());
    let principal = api.access().principal(token);
    if principal.is_none() && token.is_some() {
        return Err(Problem::new(
            Code::NoToken,
            "this node does not know the token: it was revoked, it belongs to another cluster, or \
             the file of tokens was not copied to this node",
        ));
    }
    if let Some(principal) = principal {
        let unknown = api.origins().unknown_host(request.uri(), request.headers());
        match unknown.filter(|_| token.is_none()) {
            Some(host) => drop(request.extensions_mut().insert(UnknownHost(host))),
            None => drop(request.extensions_mut().insert(principal)),
        }
    }
    Ok(next.run(request).await)
}

/// The arguments of a job as this user may see them.
pub(crate) fn shown_arguments(arguments: Vec<String>, to: &Principal) -> Vec<String> {
    if to.role > Role::Viewer {
        arguments
    } else {
        JobArguments::parse(&arguments).without_values()
    }
}

/// The token of a request.
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// The host that a request without a token names, if a web page could have chosen it. Endpoints
/// that never need a token answer all the same.
#[derive(Clone, Debug)]
struct UnknownHost(String);

/// The problem of a request that names an unknown host, for pages that need no token.
pub(crate) fn unknown_host(request: &Request) -> Option<Problem> {
    let UnknownHost(host) = request.extensions().get()?;
    Some(origins::unknown_host(host))
}

/// Accepts requests whose token has at least this role.
///
/// # Errors
/// If the request has no token, one of a lower role, or names an unknown host instead.
pub(crate) async fn require(
    State(least): State<Role>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if let Some(problem) = unknown_host(&request) {
        return Err(problem);
    }
    match request.extensions().get::<Principal>() {
        None => Err(Problem::new(
            Code::NoToken,
            "this cluster requires a token: give one with --token-file or in GEAR_TOKEN, or in the \
             header `Authorization: Bearer TOKEN`; on 127.0.0.1, the commands of the user who has \
             started the node find one by themselves",
        )),
        Some(it) if it.role < least => Err(Problem::new(
            Code::NotAllowed,
            format!(
                "the token `{}` has the role {}, but this request requires the role {least} or \
                 higher",
                it.name, it.role
            ),
        )),
        Some(it) => Ok(IS_HIDDEN.scope(it.role == Role::Viewer, next.run(request)).await),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn headers(of: &[(header::HeaderName, &'static str)]) -> HeaderMap {
        of.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value))).collect()
    }

    #[test]
    fn a_token_is_taken_from_its_header_only_if_it_is_one() {
        let token = |value| bearer(&headers(&[(header::AUTHORIZATION, value)])).map(str::to_owned);
        assert_eq!(token("Bearer gear_1").as_deref(), Some("gear_1"));
        assert_eq!(token("bearer  gear_1").as_deref(), Some("gear_1"));
        assert_eq!(token("Basic Zm9v"), None);
        assert_eq!(token("gear_1"), None);
    }
}
