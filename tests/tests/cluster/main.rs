//! Clusters of real `gear-node` processes.

mod at_most_once;
mod autoscaling;
mod backfill;
mod bad_input;
mod bad_versions;
mod chaos;
mod declared;
mod documents;
mod full_disk;
mod job_ports;
mod metrics;
mod namespaces;
mod new_masters;
mod node_start;
mod operations;
mod other_users;
mod processes;
mod quarantine;
mod released;
mod rolling;
mod state;
mod strategies;
