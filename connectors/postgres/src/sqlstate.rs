//! The error codes of PostgreSQL that decide something here. A class is the beginning of its codes.

pub(crate) const CONNECTION_CLASS: &str = "08";
pub(crate) const PROTOCOL_VIOLATION: &str = "08P01";
pub(crate) const CARDINALITY_VIOLATION: &str = "21000";
pub(crate) const DATA_CLASS: &str = "22";
pub(crate) const DATA_EXCEPTION: &str = "22000";
pub(crate) const CONSTRAINT_CLASS: &str = "23";
pub(crate) const FOREIGN_KEY_VIOLATION: &str = "23503";
pub(crate) const UNIQUE_VIOLATION: &str = "23505";
pub(crate) const EXCLUSION_VIOLATION: &str = "23P01";
pub(crate) const READ_ONLY_TRANSACTION: &str = "25006";
pub(crate) const IDLE_IN_TRANSACTION_TIMEOUT: &str = "25P03";
pub(crate) const TRANSACTION_TIMEOUT: &str = "25P04";
pub(crate) const AUTHORIZATION_CLASS: &str = "28";
pub(crate) const ROLLBACK_CLASS: &str = "40";
pub(crate) const INSUFFICIENT_PRIVILEGE: &str = "42501";
pub(crate) const UNDEFINED_OBJECT: &str = "42704";
pub(crate) const RESOURCES_CLASS: &str = "53";
pub(crate) const TOO_MANY_CONNECTIONS: &str = "53300";
pub(crate) const CONFIGURATION_LIMIT_EXCEEDED: &str = "53400";
pub(crate) const PROGRAM_LIMIT_EXCEEDED: &str = "54000";
pub(crate) const OBJECT_IN_USE: &str = "55006";
pub(crate) const LOCK_NOT_AVAILABLE: &str = "55P03";
pub(crate) const INTERVENTION_CLASS: &str = "57";
pub(crate) const RAISE_EXCEPTION: &str = "P0001";
/// A name that is not there, a missing right, or wrong syntax.
pub(crate) const ACCESS_CLASS: &str = "42";
pub(crate) const INVALID_SCHEMA_NAME: &str = "3F000";
/// Such as a lookup of something that has just been dropped.
pub(crate) const INTERNAL_CLASS: &str = "XX";
pub(crate) const NOT_IN_ENCODING: &str = "22021";
