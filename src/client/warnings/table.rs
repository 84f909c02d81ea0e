//! The table of warnings. The manual's `warnings.md` is generated from it.

use super::{Check, Output, Warning};
use super::{command, cron, data, database, fields, file_server, isolation, network, ports};

/// All warnings, in the order in which they are printed.
pub const TABLE: &[Warning] = &[
    Warning {
        name: "notify-format",
        text: "the `notify` URL belongs to a service that expects another `format`",
        output: Output::Plain,
        check: Check::One(fields::notify_format),
    },
    Warning {
        name: "command-port",
        text: "`command` uses `$port` or an unset `$PORT`, or has the number of the exposed port",
        output: Output::Sentence,
        check: Check::One(command::wrong_port),
    },
    Warning {
        name: "literal-variable",
        text: "a value in `env` has `$NAME`, which nothing expands; not in edition 1",
        output: Output::Sentence,
        check: Check::Many(command::literal_variables),
    },
    Warning {
        name: "list-command",
        text: "`command` is a list that seems to need a shell",
        output: Output::Sentence,
        check: Check::One(command::list_without_shell),
    },
    Warning {
        name: "cron-without-files",
        text: "a cron job runs a script, and uploads no files",
        output: Output::Sentence,
        check: Check::One(cron::missing_upload),
    },
    Warning {
        name: "database-without-data",
        text: "the image or the port is that of a database, and no data directory keeps its files",
        output: Output::Sentence,
        check: Check::One(database::without_data),
    },
    Warning {
        name: "served-directory",
        text: "a public file server shows a directory that has secret files, data or logs",
        output: Output::Sentence,
        check: Check::One(file_server::serves_private_files),
    },
    Warning {
        name: "scheduled-service",
        text: "a `Service` has a `cron_schedule`",
        output: Output::Sentence,
        check: Check::One(fields::scheduled_service),
    },
    Warning {
        name: "batch-server",
        text: "a batch job exposes a port, and has no `timeout_secs`",
        output: Output::Sentence,
        check: Check::One(fields::batch_server),
    },
    Warning {
        name: "variable-name",
        text: "a name in `env` contains `=`",
        output: Output::Sentence,
        check: Check::One(command::assignment_as_name),
    },
    Warning {
        name: "numeric-port-name",
        text: "the name of an `Expose` is a number",
        output: Output::Sentence,
        check: Check::Many(ports::numeric_names),
    },
    Warning {
        name: "unused-port",
        text: "no command, variable or template passes an exposed port to the task",
        output: Output::AfterKey,
        check: Check::Many(ports::unused),
    },
    Warning {
        name: "unused-announced-port",
        text: "nothing uses the `primary_port` of `announce`",
        output: Output::Plain,
        check: Check::One(ports::unused_announced),
    },
    Warning {
        name: "production",
        text: "`production` is set without a `tier`",
        output: Output::AfterKey,
        check: Check::One(fields::production),
    },
    Warning {
        name: "personal-path",
        text: "`paths` has a home directory, or a user's keys",
        output: Output::AfterKey,
        check: Check::Many(isolation::personal_paths),
    },
    Warning {
        name: "mail-queue",
        text: "`paths` has the queue of a mail server, which an isolated task cannot use",
        output: Output::AfterKey,
        check: Check::One(isolation::mail_queue),
    },
    Warning {
        name: "hidden-programs",
        text: "`PATH` has a directory that an isolated task does not see",
        output: Output::AfterKey,
        check: Check::Many(isolation::hidden_programs),
    },
    Warning {
        name: "hidden-cron-path",
        text: "the command of an isolated cron job has a path that the task does not see",
        output: Output::AfterKey,
        check: Check::One(cron::hidden_path),
    },
    Warning {
        name: "hidden-backup-failure",
        text: "`dump` or `restore` ignores a failure before `&&`",
        output: Output::AfterKey,
        check: Check::Many(data::hidden_backup_failures),
    },
    Warning {
        name: "partial-dump",
        text: "`dump` runs `pg_dump`, which omits users and other databases",
        output: Output::AfterKey,
        check: Check::Many(data::partial_dumps),
    },
    Warning {
        name: "overwritten-data",
        text: "an upload or a secret file is written into a data directory",
        output: Output::AfterKey,
        check: Check::Many(data::overwritten),
    },
    Warning {
        name: "single-file-data",
        text: "a `Data` is a single file, and not a SQLite database",
        output: Output::AfterKey,
        check: Check::Many(data::single_files),
    },
    Warning {
        name: "ignored-field",
        text: "a field of Apache Aurora has no effect, such as `task_links`",
        output: Output::AfterKey,
        check: Check::Many(fields::ignored),
    },
    Warning {
        name: "dump-without-service",
        text: "the file has no service in which a `dump` can run",
        output: Output::AfterKey,
        check: Check::One(data::dump_without_service),
    },
    Warning {
        name: "shared-network",
        text: "an image with an exposed port uses the host's network by default",
        output: Output::PlanNote,
        check: Check::One(network::shared),
    },
    Warning {
        name: "unreachable-container",
        text: "the Docker parameter `network` makes an exposed port unreachable",
        output: Output::PlanWarning,
        check: Check::One(network::unreachable_container),
    },
    Warning {
        name: "unblocked-network",
        text: "an image's connections are not blocked, because it uses the host's network",
        output: Output::PlanNote,
        check: Check::One(network::unblocked),
    },
    Warning {
        name: "private-proxy",
        text: "a public per-host job in a private network sees neither client addresses nor UDP",
        output: Output::PlanWarning,
        check: Check::One(network::private_proxy),
    },
    Warning {
        name: "unencrypted-peers",
        text: "instances can reach each other's fixed port without encryption",
        output: Output::PlanNote,
        check: Check::Many(network::unencrypted_peers),
    },
    Warning {
        name: "private-port",
        text: "a named port in a private network has no `Expose`",
        output: Output::PlanNote,
        check: Check::Many(network::private_ports),
    },
    Warning {
        name: "closed-announced-port",
        text: "the announced port is behind an `Expose`, so it may be closed",
        output: Output::PlanNote,
        check: Check::One(network::closed_announced_port),
    },
];
