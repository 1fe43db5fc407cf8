//! The job that counts words from Kafka to Kafka while it is killed. It writes a record for each
//! new count of a word. So a record that is lost, repeated or out of order can be seen.

use std::process::ExitCode;

use gear_node::prelude::*;

/// The variable with the user's password. It is not an argument, because arguments are stored with
/// the job.
const PASSWORD: &str = "SASL_PASSWORD";
/// The variable with the password of the sink's user, if it differs.
const SINK_PASSWORD: &str = "SASL_SINK_PASSWORD";

#[derive(clap::Args, Clone, Debug)]
struct Options {
    /// Brokers
    #[arg(long)]
    brokers: String,

    /// Topic to read
    #[arg(long)]
    from: String,

    /// Topic to write to
    #[arg(long)]
    to: String,

    /// End where the topic ends when the job starts
    #[arg(long)]
    until_end: bool,

    /// Sleep for this long with each word
    #[arg(long, default_value_t = 0)]
    sleep_micros: u64,

    /// User whose password is in the environment as SASL_PASSWORD
    #[arg(long)]
    user: Option<String>,

    /// CA certificate of the brokers. Turns TLS on, and SCRAM, which does not send the password
    #[arg(long, requires = "user")]
    tls_ca: Option<String>,
}

fn main() -> ExitCode {
    let main = gear_node::JobMain::new("kafka-words", job);
    main.connection_option("brokers").connection_option("user").connection_option("tls_ca").run()
}

fn job(app: &mut App<Options>) -> Result<()> {
    let Options { brokers, from, to, until_end, sleep_micros, user, tls_ca } =
        app.options().clone();
    let mut words = kafka::source(&brokers, [from]);
    let mut counts = kafka::sink::<(Ref<str>, u64)>(brokers, to);
    if let Some(user) = user {
        let password = std::env::var(PASSWORD)?;
        let sink_password = std::env::var(SINK_PASSWORD).unwrap_or_else(|_| password.clone());
        let (protocol, mechanism) = match &tls_ca {
            Some(_) => ("SASL_SSL", "SCRAM-SHA-256"),
            None => ("SASL_PLAINTEXT", "PLAIN"),
        };
        let plain = [
            ("security.protocol", protocol),
            ("sasl.mechanism", mechanism),
            ("sasl.username", &user),
        ];
        let authority = tls_ca.as_ref().map(|file| ("ssl.ca.location", file.as_str()));
        for (name, value) in plain.into_iter().chain(authority) {
            words = words.set(name, value);
            counts = counts.set(name, value);
        }
        words = words.set("sasl.password", password);
        counts = counts.set("sasl.password", sink_password);
    }
    if until_end {
        words = words.until_end();
    }
    app.source("words", words.text())
        .inspect("sleep", move |_| std::thread::sleep(Duration::from_micros(sleep_micros)))
        .key_by_ref(|word| *word)
        .count("counts")
        .updates()
        .sink("out", counts);
    Ok(())
}
