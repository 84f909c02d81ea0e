//! End-to-end tests of the real binaries, with real files, ports and signals.
#![expect(
    clippy::disallowed_types,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "process tests use the real clock, print skips and panic on errors"
)]

mod application;
mod backup;
mod chaos;
mod config_files;
mod confinement;
mod containers;
mod cron;
mod daemons;
mod data;
mod deploy;
mod discovery;
mod docker_engine;
mod engine;
mod ensemble;
mod escapes;
mod examples;
mod exec;
mod expose;
mod failing;
mod files;
mod forward;
mod growth;
mod health;
mod host_faults;
mod host_keys;
mod hosts;
mod https;
mod image_jobs;
mod interfaces;
mod isolation;
mod job;
mod job_files;
mod job_secrets;
mod job_versions;
mod join;
mod kerberos;
mod keys;
mod limits;
mod maintenance;
mod manual;
mod membership;
mod metric_names;
mod metrics;
mod monit;
mod off_host_backups;
mod outage;
mod partitions;
mod per_host;
mod private_network;
mod program;
mod programs;
mod prometheus;
mod pulls;
mod read_policy;
mod readiness;
mod registry_proxy;
mod releases;
mod remote;
mod remote_clients;
mod reporting;
mod request_memory;
mod responses;
mod reverts;
mod secrets;
mod security;
mod statistics;
mod task_access;
mod task_output;
mod thermos;
mod troubleshooting;
mod updates;
mod upgrade;
mod upstream;
mod verbs;
mod versions;
mod wire;
mod world;
mod zookeeper;
mod zookeeper_servers;
mod zookeeper_setup;
