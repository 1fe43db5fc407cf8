//! How typed values look in the messages of earlier versions.
