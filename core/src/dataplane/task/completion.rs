//! How a task handles the answers to its requests: I/O, commits, and objects of the store.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::error::{TaskError, kind_of};
use super::store::{ObjectCall, misdirected};
use super::{RunState, StepOutcome, Task, World};
use crate::api::sink::{Answered, ObjectRef, ObjectRequest};
use crate::common::fault::{Fault, Faults};
use crate::dataplane::flow::logic::TaskInfo;
use crate::dataplane::flow::outputs::observer::preparing;
use crate::dataplane::flow::state::lsm::{Manifest, is_lsm};
use crate::dataplane::flow::state::{SnapshotError, SnapshotReader};
use crate::effect::Effect;
use crate::id::{Epoch, Token};
use crate::protocol::message::Message;
use crate::request::{IoError, IoErrorKind, Level, Notice, Place, StoreReply};
use crate::time::{Duration, Time};

/// How often a task asks whether it may start, while a slow file system has not answered.
const START_POLL: Duration = Duration::from_millis(20);

/// The sink of a new version fails if its server is away for this long before its first epoch.
/// Otherwise a wrong address would keep the version before from returning.
const PROBATION_OUTAGE_MAX: Duration = Duration::from_secs(30);

/// A sink of a new version that has not shown yet that it reaches its server.
#[derive(Debug, Default)]
pub(super) struct SinkProbation {
    /// When the first of the requests failed that have failed in a row.
    failing_since: Option<Time>,
}

impl SinkProbation {
    /// Takes the result of a request. The error says why the version does not work.
    fn judge(&mut self, error: Option<&IoError>, now: Time) -> Result<(), TaskError> {
        self.failing_since = error.map(|_| self.failing_since.unwrap_or(now));
        match error.zip(self.failing_since) {
            Some((error, since)) if now.since(since) >= PROBATION_OUTAGE_MAX => {
                Err(TaskError::lasting(format!(
                    "this version has not reached its server for {} seconds: {error}. Correct the \
                     job, or repeat the update when the server works",
                    PROBATION_OUTAGE_MAX.as_secs()
                )))
            }
            _ => Ok(()),
        }
    }
}

impl<F: Faults> Task<F> {
    /// A request of the sink was performed, or has failed.
    pub fn io_done(
        &mut self,
        token: Token,
        result: Result<Vec<u8>, IoError>,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) {
        if self.phase == RunState::Failed || !self.io.is_outstanding(token) {
            return;
        }
        self.probation.take_if(|_| self.io.passed() > self.restored);
        if let Some(probation) = &mut self.probation
            && let Err(error) = probation.judge(result.as_ref().err(), world.now)
        {
            return self.fail(error, fx);
        }
        let kind = result.as_ref().err().map(kind_of).unwrap_or_default();
        let mut cx = world.cx(&mut self.io);
        match self.logic.answered(token, result, &mut cx) {
            Ok(Answered::Done) => {
                self.io.done(token);
            }
            Ok(Answered::Again { request, at }) => self.io.again(token, request, at),
            Err(reason) => {
                self.fail(TaskError { kind, reason }, fx);
                return;
            }
        }
        self.submit_requests(world.now, fx);
        self.snapshots.send_and_report(world.now, &self.io, fx);
    }

    /// Sends the requests of the sink to the driver and the store.
    pub(super) fn submit_requests(&mut self, now: Time, fx: &mut Vec<Effect>) {
        let task = self.info.task;
        self.io.resume(now);
        let warned = self.io.take_warnings().into_iter();
        fx.extend(warned.map(|text| {
            let text = format!("`{}` (task {}): {text}", self.info.uid, task.index);
            Effect::Notice(Notice { level: Level::Warning, text })
        }));
        for (token, request) in self.io.take_objects() {
            let (object, bytes) = match request {
                ObjectRequest::Keep(object, bytes) => (object, Some(bytes)),
                ObjectRequest::Fetch(object) => (object, None),
            };
            let name = object.name.clone();
            self.objects.add(self.snapshots.new_token(), (token, object), name, bytes);
        }
        self.objects.send(now, fx);
        self.send_for_lsm(now, fx);
        fx.extend(self.io.take().into_iter().map(|(token, request)| Effect::Io {
            task,
            token,
            request,
        }));
    }

    /// This epoch has committed.
    pub fn committed(&mut self, epoch: Epoch, world: &mut World<'_>, fx: &mut Vec<Effect>) {
        if matches!(self.phase, RunState::Failed | RunState::Restoring { .. }) {
            return;
        }
        let mut cx = world.cx(&mut self.io);
        let was_held_back = self.logic.is_held_back();
        let has_waited = self.logic.waits_for_epoch();
        if let Err(reason) = self.logic.committed(epoch, &mut cx) {
            self.fail(reason, fx);
            return;
        }
        if has_waited {
            self.waits_until = None;
        }
        if was_held_back
            && self.phase == RunState::Running
            && !self.is_past_stop()
            && let Err(error) = self.advance_clock(Some(self.clock.current()), world)
        {
            self.fail(error, fx);
            return;
        }
        self.replays.on_committed(epoch);
        self.snapshots.on_committed(epoch, self.is_sink.then(|| self.io.mark()));
        self.submit_requests(world.now, fx);
        self.snapshots.send_and_report(world.now, &self.io, fx);
    }

    /// The store answered a request of this task.
    pub fn stored(
        &mut self,
        token: Token,
        reply: StoreReply,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) {
        let now = world.now;
        if self.objects.owns_token(token) {
            let ended =
                self.objects.on_reply(now, token, &reply, || self.snapshots.new_token(), fx);
            if let Some(ObjectCall { purpose: (token, object), bytes, .. }) = ended {
                self.io_done(token, for_sink(&object, bytes.is_some(), reply), world, fx);
            }
            return;
        }
        let result = match &mut self.phase {
            RunState::Failed => return,
            RunState::Restoring(reads) if reads.owns_token(token) => {
                reads.on_reply(now, token, reply);
                self.restore_objects().map_err(TaskError::from)
            }
            _ if self.replays.on_reply(token, &reply, now) => Ok(()),
            _ => self.stored_for_lsm(now, token, reply, fx).and_then(|other| {
                other.map_or(Ok(()), |reply| self.snapshots.on_reply(token, reply, now, fx))
            }),
        };
        if let Err(error) = result {
            self.fail(error, fx);
            return;
        }
        self.snapshots.send_and_report(now, &self.io, fx);
    }

    /// Reads the objects that have come, in the order of the chains.
    fn restore_objects(&mut self) -> Result<(), String> {
        while let RunState::Restoring(reads) = &mut self.phase
            && let Some((object, is_last, reply)) = reads.next_read()
        {
            if !(is_last && F::has(Fault::ForgetStateOnRestore)) {
                self.restore_object(object, reply)?;
            }
        }
        Ok(())
    }

    fn restore_object(&mut self, object: ObjectRef, reply: StoreReply) -> Result<(), String> {
        let bytes = match reply {
            StoreReply::Bytes(bytes) => bytes,
            StoreReply::Missing => return Err(describe_damage(&object, "is missing")),
            StoreReply::Failed { reason, .. } => {
                return Err([&object.name, " cannot be read: ", &reason].concat());
            }
            _ => return Err(describe_damage(&object, "has no content")),
        };
        if !object.is_intact(&bytes) {
            return Err(describe_damage(&object, "is not what was written"));
        }
        let unreadable = |error| match error {
            // A backup would have the same format.
            SnapshotError::Version { .. } => format!("{} cannot be read: {error}", object.name),
            _ => describe_damage(&object, &error.to_string()),
        };
        let manifest =
            is_lsm(&bytes).then(|| Manifest::decode(&bytes)).transpose().map_err(unreadable)?;
        let meta = {
            let snapshot = manifest.as_ref().map_or(&bytes, |manifest| &manifest.snapshot);
            let reader = SnapshotReader::open(snapshot).map_err(unreadable)?;
            preparing(self.logic.as_mut(), |logic| logic.restore(&reader, self.restored))?;
            reader.meta_digest()
        };
        match manifest {
            Some(manifest) => self.large.restore(manifest, self.logic.as_mut()),
            None => self.snapshots.on_restored(object, meta, || bytes.into()),
        }
        Ok(())
    }

    pub(super) fn restore_step(
        &mut self,
        world: &mut World<'_>,
        fx: &mut Vec<Effect>,
    ) -> Result<StepOutcome, TaskError> {
        let RunState::Restoring(reads) = &mut self.phase else {
            return Ok(StepOutcome::Waits(None));
        };
        reads.request_objects(world.now, || self.snapshots.new_token(), fx);
        if !reads.is_done() {
            return Ok(StepOutcome::Waits(reads.next_retry()));
        }
        if self.large.finish_restore(self.logic.as_mut()) {
            self.snapshots.begin_lsm();
        } else if !self.logic.continues_chain() {
            self.snapshots.forget_chains();
        }
        let assignment = core::mem::take(&mut self.assignment);
        let is_operator = !self.is_source && !self.is_sink;
        let forgets = F::has(Fault::ForgetTimers) && is_operator && self.restored > Epoch(0);
        let mut is_started = forgets;
        self.call_logic(world, |logic, _, cx| {
            if forgets || !logic.may_start(&assignment, cx)? {
                return Ok(());
            }
            is_started = true;
            preparing(logic, |logic| logic.start(&assignment, cx))
        })?;
        if !is_started {
            self.assignment = assignment;
            return Ok(StepOutcome::Waits(Some(world.now + START_POLL)));
        }
        self.phase = RunState::Ready;
        self.begin_in_test();
        let TaskInfo { task, attempt, .. } = self.info;
        let message = Message::Ready { task, attempt };
        fx.push(Effect::Send { to: Place::AppMaster, message });
        Ok(StepOutcome::Waits(None))
    }
}

/// What the sink gets for the last answer to its write or read of an object.
fn for_sink(object: &ObjectRef, is_write: bool, reply: StoreReply) -> Result<Vec<u8>, IoError> {
    let (kind, reason) = match (is_write, reply) {
        (true, StoreReply::Done) => return Ok(Vec::new()),
        (false, StoreReply::Bytes(bytes)) if object.is_intact(&bytes) => return Ok(bytes),
        (false, StoreReply::Bytes(_)) => (IoErrorKind::Damaged, "is not what was written".into()),
        (false, StoreReply::Missing) => (IoErrorKind::NotFound, "is missing".into()),
        (_, StoreReply::Failed { reason, .. }) => (IoErrorKind::Other, reason),
        (_, other) => (IoErrorKind::Other, misdirected(&other)),
    };
    Err(IoError { path: format!("the checkpoint object {}", object.name), reason, kind })
}

fn describe_damage(object: &ObjectRef, how: &str) -> String {
    format!(
        "the checkpoint object {} {how}; restore it from a backup, or start over with --fresh",
        object.name
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::seconds;

    #[test]
    fn the_sink_of_a_new_version_fails_after_30_seconds_without_an_answer() {
        let (path, reason) = ("the server".into(), "refused".into());
        let error = IoError { path, reason, kind: IoErrorKind::Unavailable };
        let mut probation = SinkProbation::default();
        let mut goes_on = |second, has_failed: bool| {
            probation.judge(has_failed.then_some(&error), Time::ZERO + seconds(second)).is_ok()
        };
        assert!(goes_on(0, true) && goes_on(29, true) && goes_on(30, false));
        assert!(goes_on(40, true) && goes_on(69, true) && !goes_on(70, true));
    }
}
