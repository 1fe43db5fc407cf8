//! What a Kafka sink needs from another server before it takes a record.

use std::sync::Arc;

use gear_core::api::sink::{Answered, SinkContext};
use gear_core::effect::{Blob, IoError, IoRequest, Question};
use gear_core::id::Token;
use gear_core::request::Service;
use gear_core::time::Duration;

use crate::kit::Outage;

/// The limit for one try, which may be several requests.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A request that is repeated until it has an answer. An answer that is not empty is the reason
/// for which the job stops.
pub(super) struct Prerequisite {
    request: Question,
    token: Option<Token>,
    outage: Outage,
}

impl Prerequisite {
    pub(super) fn new(service: Arc<dyn Service>) -> Self {
        let (operator, content) = ("".into(), Blob::default());
        let request =
            Question { operator, content, timeout: TIMEOUT, failures: 0, is_last: false, service };
        Self { request, token: None, outage: Outage::default() }
    }

    pub(super) fn ask(&mut self, cx: &mut SinkContext<'_>) {
        self.token = Some(cx.io.submit(IoRequest::Ask(self.request.clone())));
    }

    pub(super) fn has_asked(&self, token: Token) -> bool {
        self.token == Some(token)
    }

    pub(super) fn answered(
        &mut self,
        result: Result<Vec<u8>, IoError>,
        cx: &mut SinkContext<'_>,
    ) -> Result<Answered, String> {
        match result {
            Ok(refusal) if refusal.is_empty() => Ok(Answered::Done),
            Ok(refusal) => Err(String::from_utf8_lossy(&refusal).into_owned()),
            Err(IoError { reason, .. }) => {
                let (at, warns) = self.outage.fail(cx.now);
                if warns {
                    cx.io.warn(format!("{reason}; the sink keeps trying, and records wait"));
                }
                Ok(Answered::Again { request: IoRequest::Ask(self.request.clone()).into(), at })
            }
        }
    }
}
