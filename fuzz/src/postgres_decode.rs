//! Messages of `pgoutput`, lines of `COPY`, and the values in both are decoded or refused.

/// Decodes the bytes as each of them.
pub fn run(bytes: &[u8]) {
    gear_postgres::decode_anything(bytes);
}
