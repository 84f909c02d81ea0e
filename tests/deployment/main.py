"""Deployment scenarios. They run in parallel, each on its own hosts, and stop at their first failure."""

import os
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import operations
import setup
import single
from cluster import Cluster
from hosts import Network, shell

INSTALL = [setup.boot_three_hosts, setup.install_ensemble]
OPERATE = [
    setup.enable_monit,
    operations.deploy_application,
    operations.anonymous_changes_are_rejected,
    operations.users_cannot_kill_other_roles,
    operations.audit_log_survives_logrotate,
    operations.cron_job_runs_on_schedule,
    operations.monit_restarts_hung_daemons,
    operations.leader_is_killed,
    operations.database_host_reboots,
    operations.packages_are_upgraded,
    operations.backup_is_restored_onto_new_disks,
    operations.anonymous_changes_are_rejected,
    operations.cron_job_runs_on_schedule,
]
SCENARIOS = {
    "single": [
        single.readme_commands_work_for_root,
        operations.anonymous_changes_are_rejected,
        single.stopping_the_units_keeps_tasks,
        single.reboot_notifies_the_local_scheduler,
        single.reboot_stops_tasks_of_a_stopped_agent,
        single.privileged_roles_are_rejected_with_the_reason,
    ],
    "default": [*INSTALL, *OPERATE],
    "secure": [*INSTALL, setup.enable_tls_and_authentication, *OPERATE],
}


def run_scenario(network):
    cluster = Cluster(network)
    try:
        for step in SCENARIOS[network.name]:
            title, started = f"{network.name}: {step.__name__.replace('_', ' ')}", time.monotonic()
            step(cluster)
            sys.stdout.write(f"ok {title} ({time.monotonic() - started:.0f} s)\n")
        return True
    except Exception:
        sys.stdout.write(f"FAILED: {title}\n{traceback.format_exc()}")
        return False
    finally:
        for host in network.hosts:
            host.destroy()


def main(work, *names):
    if not set(names) <= set(SCENARIOS):
        sys.exit(f"unknown scenario; choose from: {', '.join(SCENARIOS)}")
    os.umask(0o022)
    shell("mount -t tmpfs tmpfs /run")
    networks = [Network(Path(work), name, number) for number, name in enumerate(names or SCENARIOS)]
    with ThreadPoolExecutor(len(networks)) as pool:
        sys.exit(0 if all(list(pool.map(run_scenario, networks))) else 1)


if __name__ == "__main__":
    main(*sys.argv[1:])
