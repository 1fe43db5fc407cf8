//! The services that operators ask.

use gear_core::cluster::host::Faults;
use gear_core::effect::{IoError, IoRequest, Place, Question};
use gear_core::id::{TaskId, Token};
use gear_core::protocol::message::Input;

use super::guard::catch;
use super::world::{Event, World};
use crate::random::Random;

/// Of 1,000 requests, those that get no answer.
const UNANSWERED: u64 = 100;
/// The state in which an operator has asked a service.
pub(crate) const ASKED: &str = "a service was asked";

/// Answers a request with the function of the job, or not at all. The last request about a record
/// always gets its answer, so the job alone decides which records are refused.
pub(crate) fn answer(question: &Question, random: &mut Random) -> Result<Vec<u8>, IoError> {
    if !question.is_last && random.permille(UNANSWERED) {
        return Err(question.failed("no answer came in time".into()));
    }
    catch(|| question.answer_now()).unwrap_or_else(|panic| Err(question.failed(panic)))
}

impl<F: Faults> World<'_, F> {
    /// A task needs something from outside: the disk, a broker, or a service. Services answer in
    /// any order.
    pub(super) fn ask_outside(
        &mut self,
        number: u64,
        task: TaskId,
        place: Place,
        token: Token,
        request: IoRequest,
    ) {
        match request {
            IoRequest::Ask(question) => {
                self.seen(ASKED);
                let result = answer(&question, &mut self.random);
                let at = self.soon(self.config.slow.store);
                let input = Input::IoDone { task, token, result };
                self.at(at, number, Event::Hear { place, input });
            }
            request => self.ask_disk(number, task, place, token, request),
        }
    }
}
