//! What an update, a scale or a rollback would do.
