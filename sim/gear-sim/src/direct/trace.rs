//! How the trace records the inputs and effects of the machines in the embedded process.

use gear_core::effect::{Effect, IoRequest, StoreReply, StoreRequest};
use gear_core::protocol::message::{Input, Item, Message};
use gear_core::protocol::wire::encode_message;
use gear_core::protocol::wire::stream::kind;
use gear_core::time::Time;

use crate::trace::{Trace, shown};

/// Records an input of a machine.
pub(super) fn input(trace: &mut Trace, now: Time, process: u64, place: u64, input: &Input) {
    trace.numbers(&[now.0, 1, process, place]);
    match input {
        Input::Message { message: heard, .. } => message(trace, heard),
        Input::Stored { token, reply } => {
            trace.numbers(&[token.0]);
            match reply {
                StoreReply::Bytes(bytes) => trace.bytes(bytes),
                StoreReply::Names(names) => trace.numbers(&[names.len() as u64]),
                other => trace.debug(other),
            }
        }
        Input::IoDone { token, result, .. } => {
            trace.numbers(&[token.0, u64::from(result.is_ok())]);
        }
        other => trace.debug(other),
    }
    trace.write(now, || format!("process {process} place {place} gets {}", shown(input)));
}

/// Records an effect of a machine.
pub(super) fn effect(trace: &mut Trace, now: Time, process: u64, place: u64, effect: &Effect) {
    trace.numbers(&[now.0, 2, process, place]);
    match effect {
        Effect::Send { message: said, .. } => message(trace, said),
        Effect::Store { token, request } => {
            trace.numbers(&[token.0]);
            request_to_store(trace, request);
        }
        Effect::Io { token, request, .. } => {
            trace.numbers(&[token.0]);
            request_to_disk(trace, request);
        }
        Effect::Notice(notice) => trace.bytes(notice.text.as_bytes()),
    }
    trace.write(now, || format!("process {process} place {place} asks for {}", shown(effect)));
}

/// Adds a request to the checkpoint store to the trace's hash only.
pub(crate) fn request_to_store(trace: &mut Trace, request: &StoreRequest) {
    match request {
        StoreRequest::Put { name, bytes } | StoreRequest::Create { name, bytes } => {
            trace.bytes(name.as_bytes());
            trace.bytes(bytes);
        }
        StoreRequest::Get { name } | StoreRequest::Delete { name } => {
            trace.bytes(name.as_bytes());
        }
        StoreRequest::ReadRanges(read) => {
            for object in &read.objects {
                trace.bytes(object.name.as_bytes());
                object.ranges.iter().for_each(|it| trace.bytes(&it.start.to_le_bytes()));
            }
        }
        StoreRequest::List { prefix } => trace.bytes(prefix.as_bytes()),
        StoreRequest::Copy { from, to } => {
            trace.bytes(from.as_bytes());
            trace.bytes(to.as_bytes());
        }
    }
}

/// Adds a request to the connectors' disk to the trace's hash only.
pub(crate) fn request_to_disk(trace: &mut Trace, request: &IoRequest) {
    match request {
        IoRequest::Write { path, bytes, .. } => {
            trace.bytes(path.as_bytes());
            trace.bytes(bytes);
        }
        IoRequest::Call { service, command, body } => {
            trace.bytes(service.as_bytes());
            trace.bytes(command);
            trace.bytes(body);
        }
        IoRequest::Ask(question) => {
            trace.numbers(&[u64::from(question.failures)]);
            trace.bytes(question.operator.as_bytes());
            trace.bytes(&question.content);
        }
        other => trace.debug(other),
    }
}

fn message(trace: &mut Trace, message: &Message) {
    match message {
        Message::Item { channel, attempt, item } => {
            trace.numbers(&[
                u64::from(channel.edge),
                u64::from(channel.from),
                u64::from(channel.to),
                attempt.0,
            ]);
            match item {
                Item::Batch(batch) => trace.bytes(batch.bytes()),
                Item::Watermark(at) => trace.numbers(&[at.0 as u64]),
                other => trace.debug(other),
            }
        }
        Message::Credit { channel, bytes, .. } => {
            trace.numbers(&[u64::from(channel.edge), *bytes]);
        }
        // The debug format of a snapshot takes many times as long as its encoding.
        other => {
            let encoded = encode_message(kind::LINK_MESSAGE, other);
            trace.bytes(&encoded.expect("only items have no encoding"));
        }
    }
}
