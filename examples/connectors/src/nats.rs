use async_nats::jetstream::consumer::{DeliverPolicy, pull::OrderedConfig};
use futures_util::TryStreamExt as _;
use gear_node::prelude::kit::{Failure, Output, Reader};

/// Reads the payloads of a stream of NATS JetStream.
pub struct JetStream {
    pub url: String,
    pub stream: String,
}

impl Reader for JetStream {
    type Out = Vec<u8>;
    /// The sequence number of a message.
    type Position = u64;

    fn needs_server(&self) -> bool {
        true
    }

    async fn read(&self, _: &str, at: Option<u64>, out: &mut Output<Self>) -> Result<(), Failure> {
        let client = async_nats::jetstream::new(async_nats::connect(&self.url).await?);
        let stream = client.get_stream(&self.stream).await?;
        let state = &stream.cached_info().state;
        let start_sequence = at.map_or(state.first_sequence.max(1), |at| at + 1);
        // The server would begin at its first message without a word.
        if !(state.first_sequence..=state.last_sequence + 1).contains(&start_sequence) {
            let gone = format!("`{}` has lost message {start_sequence}; start over", self.stream);
            return Err(Failure::stop(gone));
        }
        let deliver_policy = DeliverPolicy::ByStartSequence { start_sequence };
        let config = OrderedConfig { deliver_policy, ..OrderedConfig::default() };
        let mut messages = stream.create_consumer(config).await?.messages().await?;
        while let Some(message) = messages.try_next().await? {
            let number = message.info().map_err(Failure::again)?.stream_sequence;
            out.push(number, message.payload.to_vec()).await;
        }
        Err(Failure::again("the server has ended the subscription"))
    }
}
