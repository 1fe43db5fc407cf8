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

/// What the service of a prerequisite answers.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub enum PrerequisiteAnswer {
    /// The sink may take records.
    Start {
        /// What the user should know.
        warnings: Vec<String>,
    },
    /// The job stops for this reason.
    Stop(String),
}

impl PrerequisiteAnswer {
    /// The bytes that the service returns.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("postcard encodes texts")
    }
}

/// A request that is repeated until it has a [`PrerequisiteAnswer`].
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
            Ok(answer) => match postcard::from_bytes(&answer)
                .map_err(|_| "the client's answer cannot be decoded")?
            {
                PrerequisiteAnswer::Start { warnings } => {
                    warnings.into_iter().for_each(|text| cx.io.warn(text));
                    Ok(Answered::Done)
                }
                PrerequisiteAnswer::Stop(reason) => Err(reason),
            },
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
