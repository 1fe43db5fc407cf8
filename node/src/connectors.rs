//! Sources, sinks and formats of records: those of [`gear_connectors`], and those of the packages
//! that features add.

#[doc(inline)]
pub use gear_connectors::*;
/// Needs the feature `iceberg`.
#[cfg(feature = "iceberg")]
#[doc(inline)]
pub use gear_iceberg as iceberg;
/// Needs the feature `postgres`.
#[cfg(feature = "postgres")]
#[doc(inline)]
pub use gear_postgres as postgres;
/// Needs the feature `registry`.
#[cfg(feature = "registry")]
#[doc(inline)]
pub use gear_registry as registry;

/// Files on a disk, on HDFS and in object stores: [`gear_connectors::files`], and Parquet.
pub mod files {
    #[doc(inline)]
    pub use gear_connectors::files::*;
    /// Needs the feature `parquet`.
    #[cfg(feature = "parquet")]
    #[doc(inline)]
    pub use gear_parquet::{ParquetReader, ParquetSource, parquet, parquet_source};
}

/// Topics of Kafka: [`gear_connectors::kafka`], and Avro with a schema registry.
pub mod kafka {
    #[doc(inline)]
    pub use gear_connectors::kafka::*;
    /// Needs the feature `registry`.
    #[cfg(feature = "registry")]
    #[doc(inline)]
    pub use gear_registry::{avro, avro_messages};
}
