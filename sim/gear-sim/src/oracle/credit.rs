//! Credit is neither created nor lost. On each channel, the receiver has processed no more than
//! arrived, no more arrived than was sent, and no more credit was granted than the window allows.
//! Each frame is acknowledged at most once.
//!
//! The engine compares both ends itself, at each barrier. This rule is written separately, and sees
//! both ends at the same moment, which the engine cannot.

use gear_core::common::limits::CHANNEL_WINDOW_BYTES;
use gear_core::protocol::link::{ReceiverFigures, SenderFigures};

/// Judges the counts of both ends of a channel, of the same attempt and at the same moment.
///
/// # Errors
/// The rule that is broken.
pub fn judge(sender: &SenderFigures, receiver: &ReceiverFigures) -> Result<(), String> {
    let wrong = |what: &str| Err(format!("credit: {what}: {sender:?}, {receiver:?}"));
    if receiver.consumed > receiver.received {
        return wrong("more was processed than arrived");
    }
    if receiver.received > sender.sent || receiver.frames > sender.frames {
        return wrong("more arrived than was sent");
    }
    if sender.acknowledged > receiver.frames {
        return wrong("more was acknowledged than arrived");
    }
    if sender.granted > receiver.granted {
        return wrong("more credit arrived than was given");
    }
    // The receiver may grant at most what it has processed, plus its window.
    let room = CHANNEL_WINDOW_BYTES as u64 + receiver.granted;
    if room > receiver.consumed + receiver.window {
        return wrong("more credit was granted than the window allows");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use gear_core::id::{Attempt, ChannelId};

    use super::*;

    fn accounts() -> (SenderFigures, ReceiverFigures) {
        let (channel, attempt) = (ChannelId::default(), Attempt(1));
        let window = CHANNEL_WINDOW_BYTES as u64;
        let sender =
            SenderFigures { channel, attempt, frames: 9, acknowledged: 7, sent: 900, granted: 300 };
        let receiver = ReceiverFigures {
            channel,
            attempt,
            frames: 8,
            received: 800,
            consumed: 400,
            granted: 400,
            window,
        };
        (sender, receiver)
    }

    #[test]
    fn each_figure_is_bounded_by_the_next() {
        let (sender, receiver) = accounts();
        judge(&sender, &receiver).unwrap();
        let wrong_sender = |sender: SenderFigures| judge(&sender, &receiver).is_err();
        assert!(wrong_sender(SenderFigures { granted: 401, ..sender }), "credit from nowhere");
        assert!(wrong_sender(SenderFigures { acknowledged: 9, ..sender }));
        assert!(wrong_sender(SenderFigures { sent: 799, ..sender }));
        let wrong = |receiver: ReceiverFigures| judge(&sender, &receiver).is_err();
        assert!(wrong(ReceiverFigures { consumed: 801, ..receiver }));
        assert!(wrong(ReceiverFigures { frames: 10, ..receiver }));
        assert!(wrong(ReceiverFigures { granted: 401, ..receiver }), "more than there is room for");
    }
}
