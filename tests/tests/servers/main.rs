//! Jobs and clusters that talk to a real Kafka, HDFS, S3, PostgreSQL or catalog (see
//! `tests/services`).

#[path = "../shared/accounts.rs"]
mod accounts;
mod documents;
mod hdfs;
mod kafka_access;
mod kafka_autoscaling;
mod kafka_cluster;
mod kafka_company;
mod kafka_examples;
mod kafka_hdfs;
mod kafka_sink;
mod kafka_source;
mod kafka_updates;
mod services;
mod stores;
mod tables;
