"""Deployment scenarios. Each has its own hosts, and stops at its first failure.

Usage: main.py STAGE lists the scenarios of a stage, and main.py DIRECTORY SCENARIO runs one.
"""

import os
import shutil
import sys
import traceback
from pathlib import Path

import domains
import etcd
import flood
import grow
import health
import held_ports
import images
import isolation
import log_disk
import logout
import network
import operations
import public_addresses
import recovery
import restore
import roles
import setup
import shared_data
import single
import switch
import tutorial
import upgrade
import upgrade_application
import upgrade_cluster
import upgrade_data
import upgrade_refusal
import upgrade_web
import workloads
import zookeeper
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
    operations.events_keep_their_actor_after_the_failover,
    operations.database_host_reboots,
    operations.packages_are_upgraded,
    operations.backup_is_restored_onto_new_disks,
    operations.anonymous_changes_are_rejected,
    operations.cron_job_runs_on_schedule,
]
SCENARIOS = {
    "health": [
        *INSTALL,
        health.healthy_cluster_has_no_problems,
        health.every_dashboard_query_returns_data,
        health.failing_jobs_and_hosts_are_reported,
        health.stopped_job_is_not_a_problem,
        health.lost_leader_is_reported_after_the_failover,
        health.outage_and_missed_cron_run_are_reported,
        health.version_skew_is_reported,
        health.everything_has_cleared,
    ],
    "grow": [
        grow.one_host_runs_the_shop,
        grow.two_hosts_join_under_load,
        grow.installation_is_private,
        grow.laptop_works_through_ssh,
        grow.every_survivor_deploys,
        grow.dead_host_is_replaced,
        grow.renamed_scheduler_does_not_split_the_cluster,
        grow.cluster_shrinks_to_one,
        grow.removed_hosts_can_do_nothing,
    ],
    "restore": [
        restore.lost_scheduler_is_restored_on_another_host,
        restore.returned_host_is_told_to_keep_its_data,
        restore.certificate_of_another_host_is_reported,
        restore.job_continues_with_its_data,
        restore.joined_host_moves_to_a_cluster_with_other_keys,
    ],
    "rescue": [
        *INSTALL,
        setup.enable_tls_and_authentication,
        recovery.storage_is_prepared,
        recovery.files_are_backed_up_to_sftp,
        recovery.full_repository_is_a_problem,
        recovery.power_cut_during_a_backup_loses_nothing,
        recovery.power_cuts_during_and_after_a_restore_lose_nothing,
        recovery.power_cuts_during_and_after_a_move_lose_nothing,
        recovery.host_that_is_down_does_not_stop_the_other_backups,
        tutorial.application_is_deployed,
        recovery.s3_server_starts,
        recovery.shop_and_cluster_are_backed_up_to_s3_under_writes,
        recovery.migration_is_deployed_after_the_backup,
        recovery.every_host_is_lost_and_a_new_one_takes_over,
        recovery.backup_from_the_middle_of_a_deploy_runs_no_migration,
    ],
    "upgrade3": [
        upgrade_cluster.old_release_runs_the_tutorial_with_markers,
        upgrade_cluster.rolling_upgrade_closes_the_cluster_and_changes_no_job,
        upgrade_cluster.upgraded_cluster_deploys,
        upgrade_cluster.downgrade_opens_nothing,
        upgrade_cluster.mixed_cluster_deploys,
        upgrade_cluster.raised_level_changes_no_job,
    ],
    "refusal": [
        upgrade_refusal.forgotten_worker_prevents_the_upgrade,
        upgrade_refusal.skipped_configuration_prevents_the_upgrade,
        upgrade_refusal.upgrade_succeeds_once_both_are_corrected,
    ],
    "upgrade-app": [
        upgrade_application.open_installation_of_the_first_release_runs_a_job,
        upgrade_application.later_release_adds_markers_and_runs_the_application,
        upgrade_application.upgrade_is_refused_while_the_daemons_run,
        upgrade_application.upgrade_closes_the_installation_and_keeps_the_tasks,
        upgrade_application.services_restart_with_their_build_and_data,
        upgrade_application.events_have_their_causes_after_a_restart,
        upgrade_application.deploy_moves_the_jobs_once_the_file_states_their_isolation,
        upgrade_application.version_of_the_old_release_is_reverted_to,
        upgrade_application.backups_of_both_releases_are_restored,
    ],
    "upgrade-web": [
        upgrade_web.old_release_serves_the_site,
        upgrade_web.old_release_backs_up_the_data_and_the_cluster,
        upgrade_data.next_release_serves_the_album,
        upgrade_data.next_release_backs_up_the_album_and_the_cluster,
        upgrade_web.upgrade_changes_no_task,
        upgrade_web.raised_level_changes_no_task,
        upgrade_data.album_is_unchanged,
        upgrade_web.stopped_job_starts,
        upgrade_web.old_data_backup_is_restored_and_the_old_build_reused,
        upgrade_web.deploy_moves_the_site_with_its_data,
        upgrade_data.old_backups_of_the_album_are_restored,
        upgrade_data.album_is_reverted_and_then_moved_with_its_data,
        upgrade_data.cluster_backup_with_the_album_is_restored_on_an_empty_host,
        upgrade_web.oldest_cluster_backup_is_restored_on_an_empty_host,
    ],
    "shop3": [
        *INSTALL,
        setup.enable_tls_and_authentication,
        tutorial.application_is_deployed,
        tutorial.repeated_deploy_changes_nothing,
        tutorial.deploy_fails_no_request,
        tutorial.broken_deploy_is_rolled_back,
        tutorial.revert_restores_the_code,
        tutorial.secret_is_rotated,
        tutorial.daemons_restart_without_failed_requests,
        tutorial.daily_commands_work,
        tutorial.failures_quote_no_secret,
        tutorial.secrets_appear_nowhere,
        tutorial.orders_survive_a_reboot,
        tutorial.orders_survive_a_restore,
        tutorial.web_host_is_drained,
        shared_data.cron_job_backs_up_sqlite_during_a_deploy,
    ],
    "shop1": [
        tutorial.install_one_host,
        tutorial.application_runs_under_quickstart,
        tutorial.missing_secret_and_user_are_explained,
        tutorial.application_is_deployed,
        tutorial.deploy_fails_no_request,
        tutorial.revert_restores_the_code,
        tutorial.secret_is_rotated,
        tutorial.daemons_restart_without_failed_requests,
        tutorial.daily_commands_work,
        tutorial.copy_with_other_ports_has_its_own_database,
        tutorial.failures_quote_no_secret,
        tutorial.secrets_appear_nowhere,
        tutorial.orders_survive_a_reboot,
        tutorial.orders_survive_a_restore,
        tutorial.packages_are_upgraded,
        domains.tutorial_adds_https,
        tutorial.database_is_backed_up_and_restored,
        isolation.isolated_task_cannot_do_what_a_plain_one_can,
        isolation.isolated_task_outlives_its_agent,
        tutorial.purge_keeps_the_data,
    ],
    "default": [*INSTALL, *OPERATE],
    "secure": [*INSTALL, setup.enable_tls_and_authentication, flood.anonymous_requests_take_bounded_memory, *OPERATE],
    "single": [
        single.readme_commands_work_for_root,
        operations.anonymous_changes_are_rejected,
        single.stopping_the_units_keeps_tasks,
        single.reboot_notifies_the_local_scheduler,
        single.reboot_stops_tasks_of_a_stopped_agent,
        single.privileged_roles_are_rejected_with_the_reason,
        single.rejection_ends_the_wait_for_a_pending_task,
        single.readme_example_works_for_an_ordinary_user,
        single.flag_is_set_as_documented,
        single.installed_manual_has_no_broken_links,
        held_ports.ports_are_held_until_the_scheduler_is_stopped,
        single.agent_moves_to_another_disk,
        single.host_is_restored_on_other_hardware,
    ],
    "log-disk": [
        log_disk.upstream_steps_work_in_a_directory_on_the_disk,
        log_disk.disabled_agent_is_reported_until_it_is_enabled,
        log_disk.manual_steps_work_on_the_mount_point,
        log_disk.upstream_recovery_keeps_the_keys,
        log_disk.scheduler_joins_with_its_log_on_the_mount_point,
    ],
    "public": [
        public_addresses.new_installation_serves_only_health_checks_to_the_internet,
        public_addresses.only_a_trusted_proxy_speaks_for_its_visitor,
        public_addresses.hosts_join_from_public_addresses_and_may_read,
        public_addresses.setting_admits_a_network_on_every_host,
        public_addresses.agent_stays_closed_without_a_scheduler,
        public_addresses.removed_host_is_a_stranger,
        public_addresses.new_host_cannot_copy_the_marker_of_an_old_leader,
        public_addresses.upgrade_closes_both_hosts_and_its_command_opens_them,
    ],
    "images": [
        images.install_one_host,
        images.four_images_serve,
        images.root_in_an_image_is_not_root_on_the_host,
        images.data_survives_an_update,
        images.containers_outlive_a_package_upgrade,
        images.data_survives_a_reboot_without_the_registry,
    ],
    "network": [
        network.install_three_hosts,
        network.only_public_ports_are_reachable,
        network.per_host_job_sees_its_clients_and_stays_on_its_hosts,
        network.ports_are_closed_again_after_a_flush_of_the_rules,
        network.traffic_continues_without_agents,
        network.the_same_holds_beside_docker,
        network.the_same_holds_with_ufw,
        roles.ports_admit_only_their_role,
        roles.the_same_holds_after_a_reboot_and_a_restart_of_the_agent,
        network.firewall_that_blocks_links_is_reported,
        network.open_port_is_reported_and_purge_removes_the_rules,
    ],
    "domains": [
        domains.three_hosts_join,
        domains.plan_names_the_missing_edge,
        domains.every_host_serves_the_domain,
        domains.second_domain_interrupts_nothing,
        domains.visitor_cannot_forge_headers,
        domains.refused_name_is_a_problem_until_a_request_succeeds,
        domains.domain_moves_to_another_job_and_back_under_load,
        domains.request_crashes_only_one_instance,
        domains.role_cannot_take_the_name_of_another,
        domains.deploy_fails_no_request_and_a_broken_one_is_rolled_back,
        domains.failed_certificate_is_reported_until_one_is_supplied,
        domains.later_host_pulls_a_private_image_and_serves_both_names,
        domains.power_cut_fails_no_request_and_keeps_the_certificates,
    ],
    "etcd": [
        *INSTALL,
        etcd.members_form_a_cluster,
        etcd.update_fails_no_write,
        etcd.update_with_a_host_down_keeps_the_quorum,
    ],
    "switch": [
        *INSTALL,
        setup.enable_tls_and_authentication,
        switch.puma_with_a_syntax_error_leaves_the_old_release,
        switch.gunicorn_with_a_view_that_raises_is_rolled_back,
        switch.open_websocket_delays_neither_the_switch_nor_the_way_back,
        switch.requests_on_a_host_that_was_cut_off_still_count,
        switch.host_that_dies_while_it_builds_is_replaced,
        switch.rebuild_repeats_the_build_and_stop_ends_a_run,
        switch.host_that_stays_down_does_not_roll_back_a_good_release,
    ],
    "logout": [
        tutorial.install_one_host,
        logout.tutorial_is_deployed_through_ssh,
        logout.user_without_tasks_loses_its_objects,
        logout.launch_does_not_depend_on_logind,
        logout.database_accepts_connections_a_minute_after_the_logout,
        logout.disabled_lingering_is_restored,
        logout.change_of_the_policy_is_followed,
        logout.objects_remain_while_tasks_stop_at_shutdown,
        logout.purge_disables_only_the_lingering_that_the_agent_enabled,
    ],
    "zookeeper": [zookeeper.three_schedulers_find_each_other, zookeeper.clients_follow_a_failover],
}
# Other tests cover these rules, and the scenarios repeat them with more hosts. `secure` has the steps of `default`.
LONG_ONLY = {"default", "etcd", "health", "shop3", "switch"}
STAGES = {"deployment": SCENARIOS, "workloads": workloads.SCENARIOS}


def missing_requirement(name):
    if name in workloads.SCENARIOS:
        return workloads.missing_requirement(name)
    if name in LONG_ONLY and os.environ.get("AURORA_LONG") != "1":
        return "long mode only"
    requirements = {
        "upgrade3": (
            upgrade.packages("0.9.0") and shutil.which("restic"),
            "no packages of 0.9.0 in $AURORA_RELEASES, or no restic",
        ),
        "upgrade-app": (
            all(map(upgrade.packages, upgrade_application.RELEASES)) and images.is_available(),
            "no packages of 0.1.0 and 0.6.0 in $AURORA_RELEASES, no docker-registry, or no test images",
        ),
        "upgrade-web": (
            all(map(upgrade.packages, upgrade_web.RELEASES)) and shutil.which("pebble") and shutil.which("restic"),
            "no packages of 0.7.0 and 0.8.0 in $AURORA_RELEASES, no pebble, or no restic",
        ),
        "refusal": (
            upgrade.packages("0.8.0") and upgrade.packages("0.9.0"),
            "no packages of 0.8.0 and 0.9.0 in $AURORA_RELEASES",
        ),
        "public": (upgrade.packages("0.9.0"), "no packages of 0.9.0 in $AURORA_RELEASES"),
        "zookeeper": (zookeeper.JAR.exists(), "ZooKeeper is not installed"),
        "rescue": (recovery.is_available(), "no restic, or no SeaweedFS from conda-forge"),
        "shop1": (shutil.which("pebble") and shutil.which("restic"), "no pebble or restic"),
        "domains": (shutil.which("pebble") and images.is_available(), "no pebble, docker-registry or test images"),
        "health": (shutil.which("prometheus"), "prometheus is not installed"),
        "images": (images.is_available(), "no docker-registry, or no images in $AURORA_TEST_IMAGES"),
        "network": (network.is_available(), "no dockerd, iptables, docker-registry, or images in $AURORA_TEST_IMAGES"),
    }
    is_met, reason = requirements.get(name, (True, None))
    return None if is_met else reason


def run_scenario(work, name):
    if reason := missing_requirement(name):
        print(f"skipped: {name}: {reason}")
        return True
    os.umask(0o022)
    shell("mount -t tmpfs tmpfs /run; ip link set lo up")
    cluster = Cluster(Network(Path(work), name, workloads.layers(name)))
    try:
        for step in (SCENARIOS | workloads.SCENARIOS)[name]:
            title = step.__name__.replace("_", " ")
            step(cluster)
            print(f"ok {title}")
        return True
    except Exception:
        print(f"FAILED: {title}\n{traceback.format_exc()}")
        return False
    finally:
        for host in cluster.network.hosts:
            host.destroy()
        cluster.network.stop_servers()


if __name__ == "__main__":
    if sys.argv[2:]:
        sys.exit(0 if run_scenario(*sys.argv[1:]) else 1)
    print(*STAGES[sys.argv[1]])
