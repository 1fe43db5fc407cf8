//! What a server refuses, and whether another try can help.

use std::fmt;

use gear_connectors::kit::Failure;
use gear_core::common::escape::one_line;

use crate::sqlstate::*;

/// How much of each part of a server's message is kept. It can quote a whole row.
const CHARACTERS_MAX: usize = 400;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug)]
pub(crate) enum Error {
    /// The server's own message, with its SQLSTATE.
    Server {
        code: String,
        /// The name of the constraint that a row has broken, if it has.
        constraint: String,
        text: String,
    },
    Other(Failure),
}

pub(crate) fn stop<T>(reason: impl fmt::Display) -> Result<T> {
    Err(Error::Other(Failure::stop(reason)))
}

pub(crate) fn again<T>(reason: impl fmt::Display) -> Result<T> {
    Err(Error::Other(Failure::again(reason)))
}

/// The error for a message that the protocol does not allow.
pub(crate) fn unexpected() -> Error {
    Error::Other(Failure::again("the server's answer is not one of PostgreSQL's protocol"))
}

impl Error {
    /// Decodes the server's message `ErrorResponse`.
    pub(crate) fn of(body: &[u8]) -> Self {
        let field = |kind: u8| {
            let found = body.split(|byte| *byte == 0).find_map(|it| it.strip_prefix(&[kind]))?;
            let text: String =
                String::from_utf8_lossy(found).chars().take(CHARACTERS_MAX).collect();
            Some(one_line(text))
        };
        // The message, its detail, where it happened, and the hint.
        let parts: Vec<_> = b"MDWH".iter().filter_map(|kind| field(*kind)).collect();
        let [code, constraint] = b"Cn".map(|kind| field(kind).unwrap_or_default());
        Self::Server { code, constraint, text: parts.join("; ") }
    }

    /// True if the server has refused with one of these codes, or classes of codes.
    pub(crate) fn is(&self, codes: &[&str]) -> bool {
        matches!(self, Self::Server { code, .. } if codes.iter().any(|it| code.starts_with(it)))
    }

    /// True if the fault is in a row: a wrong value, a broken constraint, a value too large for an
    /// index, the exception of a trigger, or two rows whose keys only the server finds equal.
    pub(crate) fn is_of_row(&self) -> bool {
        self.is(&[
            DATA_CLASS,
            CONSTRAINT_CLASS,
            PROGRAM_LIMIT_EXCEEDED,
            RAISE_EXCEPTION,
            CARDINALITY_VIOLATION,
        ])
    }

    /// True if another row has a unique value, or excludes this one.
    pub(crate) fn is_of_other_row(&self) -> bool {
        self.is(&[UNIQUE_VIOLATION, EXCLUSION_VIOLATION])
    }

    pub(crate) fn is_of_right(&self) -> bool {
        self.is(&[INSUFFICIENT_PRIVILEGE])
    }

    pub(crate) fn advise_on_right(self, remedy: &str) -> Self {
        if self.is_of_right() { self.advise(remedy) } else { self }
    }

    /// True if a statement has waited too long for a lock.
    pub(crate) fn is_of_lock(&self) -> bool {
        self.is(&[LOCK_NOT_AVAILABLE])
    }

    /// The error for a wait that this side has given up.
    pub(crate) fn of_lock(text: &str) -> Self {
        Self::Server {
            code: LOCK_NOT_AVAILABLE.into(),
            constraint: String::new(),
            text: text.into(),
        }
    }

    /// Adds what to do.
    pub(crate) fn advise(mut self, remedy: impl fmt::Display) -> Self {
        if let Self::Server { text, .. } = &mut self {
            *text = format!("{text}; {remedy}");
        }
        self
    }

    pub(crate) fn advise_on_lock(self, remedy: &str) -> Self {
        if self.is_of_lock() { self.advise(remedy) } else { self }
    }

    /// A refused login ends the job, unless it has worked before: a password can be renewed.
    pub(crate) fn failure(self, has_worked: bool) -> Failure {
        // An intervention is a server that stops or starts, and a read-only one is a standby.
        let passes = self.is(&[
            CONNECTION_CLASS,
            ROLLBACK_CLASS,
            RESOURCES_CLASS,
            INTERVENTION_CLASS,
            READ_ONLY_TRANSACTION,
            OBJECT_IN_USE,
            LOCK_NOT_AVAILABLE,
            IDLE_IN_TRANSACTION_TIMEOUT,
            TRANSACTION_TIMEOUT,
        ]) || has_worked && self.is(&[AUTHORIZATION_CLASS]);
        match self {
            Self::Other(failure) => failure,
            Self::Server { text, .. } if passes => Failure::again(text),
            Self::Server { text, .. } => Failure::stop(text),
        }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::Other(error.into())
    }
}
