# Builds from a source archive created by `git archive` or `packaging/build srpm`. `packaging/build rpm` defines
# aurora_programs to package prebuilt binaries.
%{!?aurora_version: %global aurora_version 0.10.0}
%{!?aurora_release: %global aurora_release 1}
# packaging/notices.py checks this list against the linked crates.
%global linked_licenses Apache-2.0 AND 0BSD AND BSD-3-Clause AND BSL-1.0 AND CDLA-Permissive-2.0 AND ISC AND LGPL-2.1-or-later AND MIT AND MPL-2.0 AND Unicode-3.0 AND Zlib
# Scriptlets share these scripts with the Debian packages.
%define shared_script() %([ ! -e "%{SOURCE0}" ] || tar -xOf "%{SOURCE0}" "%{name}-%{version}/packaging/bin/%1")
# No scriptlet runs if a dependency is missing, so the name in the package manager's error must be the remedy.
%global tools_remedy aurora-tools(add-its-rpm-file-to-this-command)
%global debug_package %{nil}
# The binaries are already stripped.
%global __os_install_post %{nil}
%global lib_dir %{_prefix}/lib
%global unit_dir %{lib_dir}/systemd/system
%global init_dir %{lib_dir}/aurora/init.d
%global link_init_script %{lib_dir}/aurora/link-init-script
%global _binary_payload %{?aurora_payload}%{!?aurora_payload:w9.xzdio}

Name:           aurora
Version:        %{aurora_version}
Release:        %{aurora_release}
Summary:        Job scheduler for single hosts and small clusters
License:        Apache-2.0
Source0:        %{name}-%{version}.tar.gz
Group:          System Environment/Daemons
Requires:       aurora-tools = %{version}-%{release}
Requires:       aurora-scheduler = %{version}-%{release}
Requires:       aurora-executor = %{version}-%{release}
%if %{undefined aurora_programs}
BuildRequires:  cargo >= 1.100
BuildRequires:  gcc
BuildRequires:  glibc-static
BuildRequires:  python3
%endif

%description
Aurora runs long-lived services, batch jobs and cron jobs, and keeps them
running. It consists of a scheduler with a built-in replicated log, an agent on
each host and a small executor per task. It needs no JVM, ZooKeeper or Mesos.

This package installs all components.

%package tools
Summary:        Binaries and documentation for the Aurora job scheduler
License:        %{linked_licenses}
Group:          Applications/System
Provides:       %{tools_remedy} = %{version}-%{release}
Requires:       gawk
Recommends:     python3
Suggests:       krb5-libs
Suggests:       openssh-clients
Suggests:       restic

%description tools
The client, the admin client, the replicated log tool, and the binaries used by
aurora-scheduler and aurora-executor. This package starts no service. Python
job files require python3.

%package scheduler
# An older systemd does not know the unit's groups of system calls, and would allow almost none.
Conflicts:      systemd < 239
BuildArch:      noarch
Requires(pre):  shadow-utils
Summary:        Scheduler service for the Aurora job scheduler
Group:          System Environment/Daemons
Requires:       aurora-tools = %{version}-%{release}
Requires:       %{tools_remedy} = %{version}-%{release}

%description scheduler
The service, configuration and user of the scheduler, which assigns tasks to
hosts. The replicated log of a new cluster must be initialized once.

%package executor
Conflicts:      systemd < 239
BuildArch:      noarch
Requires(post): shadow-utils
Summary:        Agent service for the Aurora job scheduler
Group:          System Environment/Daemons
Requires:       aurora-tools = %{version}-%{release}
Requires:       %{tools_remedy} = %{version}-%{release}
Recommends:     nftables
Recommends:     slirp4netns
Suggests:       caddy

%description executor
The service and configuration of the agent, which starts an executor for each
task on its host and serves the task pages.

%prep
%setup -q

%build
%if %{undefined aurora_programs}
packaging/build programs
%endif

%install
packaging/install "%{?aurora_programs}%{!?aurora_programs:target/packages/programs}" %{buildroot} rpm
# The directories that the packages own.
mkdir -p %{buildroot}/var/lib/aurora/scheduler %{buildroot}/var/lib/aurora/agent \
    %{buildroot}/var/log/aurora %{buildroot}/var/log/thermos
for package in aurora aurora-tools aurora-scheduler aurora-executor; do
    install -D -m 0644 LICENSE %{buildroot}/usr/share/licenses/$package/LICENSE
    [ -e %{buildroot}/usr/share/doc/$package/README.md ] ||
        install -D -m 0644 %{buildroot}/usr/share/doc/aurora-tools/README.md %{buildroot}/usr/share/doc/$package/README.md
done

%pre
%{shared_script refuse-old-daemons}

%pre tools
%{shared_script refuse-old-daemons}

%post tools
# Apache Mesos installs a binary with this name, which must not be replaced.
if [ ! -e /usr/bin/mesos-log ] && [ ! -L /usr/bin/mesos-log ]; then
    ln -s aurora-log /usr/bin/mesos-log
fi
:

%preun tools
if [ "$1" = 0 ] && [ "$(readlink /usr/bin/mesos-log 2>/dev/null)" = aurora-log ]; then
    rm -f /usr/bin/mesos-log
fi
:

%pre scheduler
%{shared_script refuse-old-daemons}
init_script=%{init_dir}/aurora-scheduler
%{shared_script close-old-defaults}
if ! getent group aurora >/dev/null 2>&1; then
    groupadd --system aurora >/dev/null 2>&1 || :
fi
if ! getent passwd aurora >/dev/null 2>&1; then
    useradd --system --gid aurora --home-dir /var/lib/aurora --no-create-home \
        --shell /sbin/nologin --comment "Aurora scheduler" aurora >/dev/null 2>&1 || :
fi
:

%post scheduler
[ "$1" = 1 ] || %{link_init_script} aurora-scheduler before
# The log's directory may be a new disk that was mounted before the installation.
has_no_log() {
    [ -z "$(ls -A -I lost+found /var/lib/aurora/scheduler/db 2>/dev/null)" ]
}
# Retry in case the user database did not exist yet when the earlier scriptlet ran.
if ! getent passwd aurora >/dev/null 2>&1 && command -v systemd-sysusers >/dev/null 2>&1; then
    systemd-sysusers aurora-scheduler.conf || :
fi
if [ "$1" = 1 ] && getent passwd aurora >/dev/null 2>&1; then
    chown aurora:aurora /var/lib/aurora/scheduler /var/log/aurora
    # Only on a new host: an existing log needs its original keys.
    if has_no_log; then
        %{lib_dir}/aurora/make-keys /var/lib/aurora/scheduler aurora
        [ ! -d /var/lib/aurora/scheduler/db ] || chown -h aurora:aurora /var/lib/aurora/scheduler/db
    fi
fi
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload >/dev/null 2>&1 || :
fi
if [ "$1" = 1 ] && command -v systemctl >/dev/null 2>&1; then
    systemctl preset aurora-scheduler.service >/dev/null 2>&1 || :
fi
if [ "$1" = 1 ] && has_no_log; then
    cat <<END

The Aurora scheduler's replicated log is not initialized. To create a new cluster on this host
(not to rejoin an existing one), run:

    sudo aurora-log initialize
    sudo systemctl enable --now aurora-scheduler aurora-agent

To add this host to an existing cluster instead, run "sudo aurora host invite" on one of its
schedulers (with --scheduler for another scheduler), and run the command that it prints here.

END
fi
:

%preun scheduler
if [ "$1" = 0 ]; then
    if [ -d /run/systemd/system ]; then
        systemctl disable --now aurora-scheduler.service >/dev/null 2>&1 || :
    else
        %{init_dir}/aurora-scheduler stop >/dev/null 2>&1 || :
    fi
    %{link_init_script} aurora-scheduler remove
fi
:

%postun scheduler
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload >/dev/null 2>&1 || :
    if [ "$1" -ge 1 ]; then
        # A scheduler that is waiting for its peers must not block the package manager.
        timeout 30 systemctl try-restart aurora-scheduler.service >/dev/null 2>&1 || :
    fi
elif [ "$1" -ge 1 ]; then
    %{init_dir}/aurora-scheduler try-restart >/dev/null 2>&1 || :
fi
:

%posttrans scheduler
%{link_init_script} aurora-scheduler update || :

%triggerin scheduler -- chkconfig
%{link_init_script} aurora-scheduler link || :

%triggerun scheduler -- chkconfig
[ "$2" != 0 ] || %{link_init_script} aurora-scheduler withdraw || :

%pre executor
%{shared_script refuse-old-daemons}

%post executor
[ "$1" = 1 ] || %{link_init_script} aurora-agent before
if ! getent passwd aurora-edge >/dev/null 2>&1; then
    useradd --system --user-group --home-dir /nonexistent --no-create-home \
        --shell /sbin/nologin --comment "Aurora HTTPS proxy" aurora-edge >/dev/null 2>&1 || :
fi
rm -f /var/lib/aurora/agent/end-tasks /var/lib/aurora/agent/delete-state
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload >/dev/null 2>&1 || :
fi
if [ "$1" = 1 ] && command -v systemctl >/dev/null 2>&1; then
    systemctl preset aurora-agent.service >/dev/null 2>&1 || :
fi
:

%preun executor
# Tasks keep running, so leave behind the script that stops them.
if [ "$1" = 0 ]; then
    if [ -d /var/lib/aurora/agent/tasks ]; then
        cp %{lib_dir}/aurora/end-tasks /var/lib/aurora/agent/end-tasks || :
        cat > /var/lib/aurora/agent/delete-state <<'END'
%{shared_script delete-state}
END
        cat <<END

Tasks on this host keep running, and a reinstalled agent recovers them. To stop them and delete
everything except the job data in /var/lib/aurora/data:

    sudo sh /var/lib/aurora/agent/end-tasks &&
        sudo sh /var/lib/aurora/agent/delete-state /var/lib/aurora/agent /var/lib/aurora/scheduler /var/lib/aurora/restore /var/log/aurora /var/log/thermos /etc/aurora/joined /etc/aurora/agent.d /etc/aurora/scheduler.d

END
        users=$(ls /var/lib/aurora/agent/lingering 2>/dev/null | paste -sd ' ')
        if [ -n "$users" ]; then
            echo "Once they have stopped, undo the lingering that the agent enabled: sudo loginctl disable-linger $users"
        fi
    fi
    if [ -d /run/systemd/system ]; then
        systemctl disable --now aurora-agent.service aurora-tasks.service >/dev/null 2>&1 || :
    else
        %{init_dir}/aurora-agent stop >/dev/null 2>&1 || :
    fi
    %{link_init_script} aurora-agent remove
fi
:

%postun executor
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload >/dev/null 2>&1 || :
    if [ "$1" -ge 1 ]; then
        timeout 30 systemctl try-restart aurora-agent.service >/dev/null 2>&1 || :
    fi
elif [ "$1" -ge 1 ]; then
    %{init_dir}/aurora-agent try-restart >/dev/null 2>&1 || :
fi
:

%posttrans executor
%{link_init_script} aurora-agent update || :

%triggerin executor -- chkconfig
%{link_init_script} aurora-agent link || :

%triggerun executor -- chkconfig
[ "$2" != 0 ] || %{link_init_script} aurora-agent withdraw || :

%files
%license /usr/share/licenses/aurora/LICENSE
%doc /usr/share/doc/aurora/README.md

%files tools
%license /usr/share/licenses/aurora-tools/LICENSE
%license /usr/share/licenses/aurora-tools/THIRD-PARTY-NOTICES
%doc /usr/share/doc/aurora-tools
%dir /etc/aurora
%config(noreplace) /etc/aurora/clusters.json
/usr/bin/aurora
/usr/bin/aurora-admin
/usr/bin/aurora-agent
/usr/bin/aurora-executor
/usr/bin/aurora-log
/usr/bin/aurora-scheduler
/usr/bin/aurora_admin
/usr/bin/thermos
/usr/bin/thermos_executor
/usr/bin/thermos_observer
%dir %{lib_dir}/firewalld
%{lib_dir}/firewalld/services
%dir %{lib_dir}/aurora
%{lib_dir}/aurora/aurora-executor
%{lib_dir}/aurora/check-variables
%{lib_dir}/aurora/end-tasks
%{lib_dir}/aurora/init-functions
%{link_init_script}
%{lib_dir}/aurora/make-keys
%{lib_dir}/aurora/package-flags
%{lib_dir}/aurora/read-config
%{lib_dir}/aurora/setup-monit
%{lib_dir}/aurora/stop-tasks-at-shutdown
%dir /usr/share/aurora
/usr/share/aurora/bin
%dir /usr/share/aurora/monit
/usr/share/aurora/monit/aurora-doctor
%dir /usr/share/aurora/supervisor
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/_aurora
%doc /usr/share/man/man1/*
%doc /usr/share/man/man5/*
%doc /usr/share/man/man8/aurora-agent.8.gz
%doc /usr/share/man/man8/aurora-executor.8.gz
%doc /usr/share/man/man8/aurora-scheduler.8.gz
%doc /usr/share/man/man8/thermos_executor.8.gz
%doc /usr/share/man/man8/thermos_observer.8.gz

%files scheduler
%license /usr/share/licenses/aurora-scheduler/LICENSE
%doc /usr/share/doc/aurora-scheduler/README.md
%dir /etc/aurora/scheduler.d
%config(noreplace) /etc/sysconfig/aurora-scheduler
%config(noreplace) /etc/logrotate.d/aurora-scheduler
/usr/bin/aurora-scheduler-startup
%dir %{init_dir}
%{init_dir}/aurora-scheduler
%{unit_dir}/aurora-scheduler.service
%{unit_dir}/aurora.service
%{lib_dir}/sysusers.d/aurora-scheduler.conf
%{lib_dir}/tmpfiles.d/aurora-scheduler.conf
/usr/share/aurora/grafana
/usr/share/aurora/monit/aurora-scheduler
%dir /usr/share/aurora/nginx
/usr/share/aurora/nginx/aurora.conf
/usr/share/aurora/private-by-default
/usr/share/aurora/prometheus
/usr/share/aurora/protected-by-default
/usr/share/aurora/supervisor/aurora-scheduler.conf
/usr/share/aurora/supervisor/health.py
%doc /usr/share/man/man8/aurora-scheduler-startup.8.gz
%dir /var/lib/aurora
%dir %attr(0750, aurora, aurora) /var/lib/aurora/scheduler
%dir %attr(0750, aurora, aurora) /var/log/aurora

%files executor
%license /usr/share/licenses/aurora-executor/LICENSE
%doc /usr/share/doc/aurora-executor/README.md
%dir /etc/aurora/agent.d
%config(noreplace) /etc/sysconfig/thermos-observer
%config(noreplace) /etc/logrotate.d/aurora-executor
/usr/bin/aurora-agent-startup
%dir %{init_dir}
%{init_dir}/aurora-agent
%{unit_dir}/aurora-agent.service
%{unit_dir}/aurora-tasks.service
%dir %{unit_dir}/mount.d
%{unit_dir}/mount.d/aurora-tasks.conf
%dir %{unit_dir}/user-.slice.d
%{unit_dir}/user-.slice.d/aurora-tasks.conf
%{unit_dir}/thermos.service
%{lib_dir}/tmpfiles.d/aurora-executor.conf
/usr/share/aurora/monit/aurora-agent
/usr/share/aurora/supervisor/aurora-agent.conf
%doc /usr/share/man/man8/aurora-agent-startup.8.gz
%dir /var/lib/aurora
%dir /var/lib/aurora/agent
%dir /var/log/thermos

%changelog
* Sat Jan 09 2027 The Aurora developers <aurora@aurora.invalid> - 0.10.0-1
- Feature level 10. Read upgrade.md in the manual first.
- This release runs beside 0.9.0, and can be downgraded to it until the level
  rises. Older schedulers and agents are rejected, and the packages refuse an
  upgrade while one runs. Install 0.9.0 first, or stop the daemons on every
  host, upgrade all hosts, and start the daemons. Older logs, backups and data
  still open. A log below level 9 rises to 9 at once.
- An upgraded installation is as closed as a new one. The upgrade deletes the
  marker files in /etc/aurora, and the open values that joins and restores have
  copied. It prints what it has closed, and the command that opens each again.
  Your settings and the flags that you wrote on that host stay.
- The marker unrotated-task-logs becomes scheduler.d/00-upgrade.flags. To rotate
  task logs, delete that file.
- A restore brings back no marker file, and no open value that an operator did
  not write. To open one again, follow the advice that it prints.
- A job with command or image gets the defaults of edition 3, with or without
  that line, and edition = 2 means the same. Deployed jobs change at their next
  deploy: read its plan, and the table in upgrade.md.
- Such a job is rejected with edition = 1: delete that line. Where a new default
  could lose something, the plan of a deployed job is rejected until the file
  states the field: isolate if the job is not isolated, gitignore if deployed
  files would be left out, and clean_workdir if it has Data without a path. If
  it links to that data, give the Data the link's path instead.
- Every upload leaves out the job file and what Git ignores, also that of a job
  with only a task. Name an ignored path in files to upload it.
  clean_upload=False is rejected: remove it, and list the job file with ! in
  .auroraignore if the job needs it.
- A client before 0.10.0 is rejected if it would take today's defaults from a
  job, and at level 10 also if it would deploy a job with any of aurora's
  defaults but without clean_workdir. Upgrade the clients. This client needs
  schedulers of 0.9.0 or later.
- On Mesos, a job with command or image gets only the defaults that Mesos can
  run. Upgrade the schedulers before the clients.
- GET /backup never wraps a backup, so clients before 0.7.0 cannot save one.
  Wrapped backups still restore.
- The client's User-Agent is aurora/VERSION instead of Aurora V2. Adapt proxy
  rules that match it.
- A build that startBuild began is canceled 30 seconds after the last call with
  awaited, even if there never was one. Repeat that call while you wait.
- /logconfig no longer accepts aurora_http and aurora_site. Use aurora_routes
  and aurora_middleware.
- The executor that a wrapper starts, and an observer on Mesos, must be of 0.9.0
  or later. The upgrade closes the connections of a forwarder of 0.6.0 or
  earlier that is still running.
- A batch job or cron run that ends while its host is cut off keeps its result,
  and is not repeated, unless another host has taken it over.
- Placement prefers hosts on which a version has not just failed. status and
  doctor name a host on which a job fails while it works elsewhere. An agent
  that has disconnected gets no more tasks.
- At level 10, a drain moves a service that deploys side by side in the same
  way. It waits while the job has an active update, or the new task fails. Use
  --force to stop the task first.
- Without a leader, a host restarts a crashed service by itself. This applies to
  tasks that start at level 10: run aurora restart to include older ones.
- A tolerated failure of a health check no longer leaves a service without
  traffic, and tasks in system containers and images start at a random PID.
  Running tasks gain both when they are replaced.
- A release is rolled back if its probed page worked before, and now answers
  400, 404 or a redirect loop. To remove a home page, give the port a check.
- One client's failing requests no longer roll back a release while other
  requests succeed, and a crawler no longer hides a broken page.
- A scheduler that has missed an election can take over from a leader that
  declines its term.
- The scheduler's log names lost and timed-out tasks, and explains slow writes,
  high load and status 500.
- Without systemd, monit replaces a hung daemon with its default timeouts. The
  init script kills a scheduler after 20 seconds, and its status action exits
  with 4 if an ordinary user cannot tell.
- An exposed port that is neither HTTP nor public admits only its role and root,
  from the upgrade on. A port whose target is 80, 443 or 8080 counts as HTTP. If
  other roles or users connect to another port, follow the steps in upgrade.md,
  which add users=[...] or http=True to its Expose. aurora doctor lists the
  rejected users. Other hosts reach the task's own port only if it equals the
  exposed port or is announced, and images in a private network must use
  localhost. The ports of aurora run admit only its role and root.
- At level 10, the next deploy that changes an isolated job closes the TCP ports
  that it neither exposes nor announces to machines outside the cluster. aurora
  doctor lists them beforehand. Give those that must stay open an Expose with
  target and public=True.
- An upload with an env file or a private key that Git does not track is
  rejected, also outside a checkout and for an unchanged job. Exclude the file
  in .auroraignore, or name it in files. Change credentials that were uploaded.
- A sparse checkout that lacks files of the upload is rejected: disable it, or
  exclude them. With Git 2.30 or earlier, ignored files in an untracked
  directory are no longer uploaded.
- With an authentication mechanism, the output and files of tasks need a login
  with the permission taskOutput, and port 1338 denies task pages. Grant that
  permission, or set -public_reads=true on every scheduler.
- A file without role is rejected if another role has that application with
  those jobs. Write the role into the file, and upgrade the clients: older ones
  get neither this error nor the former warning.
- start, scale, run and revert keep the deployed values of secrets. aurora
  restart --new-secrets applies the latest ones without a job file, and is
  rolled back like a deploy. Use it in scripts that applied a secret with stop
  and start, or with revert. A permission that lists methods needs applySecrets.
  secret remove rejects a secret of a job that is scaled to zero.
- NAME= in an env file is an empty value, and replaces a stored one. secret set
  --empty stores one too. A # before a space starts a comment, backticks quote,
  and \${NAME} without quotes is an error. Once the schedulers are upgraded,
  import files with such lines again, and add the empty names to env. The
  settings of restic repositories are read as before.
- At level 10, schedules accept the syntax of crontab(5), apart from @reboot.

* Mon Jan 04 2027 The Aurora developers <aurora@aurora.invalid> - 0.9.0-1
- Feature level 9. Read upgrade.md in the manual first: it lists the changes
  that an existing job file or script can notice.
- Edition 3 keeps logs and HOME outside the working directory, leaves out what
  Git ignores, and sends only a part of the files after an edit.
- Data('site', '.') keeps a service's whole working directory, and aurora init
  writes it for most single services. New data starts with the files of
  the running service.
- Backups copy SQLite databases consistently, and Backup(database=...) dumps
  PostgreSQL and MariaDB. aurora data backup saves an application now, and a
  restore brings all its directories back to one point.
- Only requests that have worked before count as failed, so bots cause fewer
  alarms. aurora status lists the failing requests.
- A deploy lets requests finish, watches each service before the next job, and
  prints most warnings only once.
- New installations close the web UI to anonymous callers on the internet.
- Failed deploys and the edge's log no longer show the secrets of requests.
- aurora task run never runs a command outside the sandbox.
- aurora doctor reports a cluster in which no host can run a task, and a service
  whose program has been removed.

* Sun Jan 03 2027 The Aurora developers <aurora@aurora.invalid> - 0.8.0-1
- Feature level 8. Read upgrade.md in the manual first.
- aurora status, the job page and /metrics show HTTP requests. A service that
  fails them is a problem, and a release that does is rolled back, even on a
  quiet site.
- A failed deploy returns each job to exactly what it had, or says why not.
  aurora revert shows a plan.
- Plans point out changes of domains, public ports, data, isolation and database
  passwords. They reject a staging copy that leaves a job in production, and an
  image tag that does not exist.
- aurora init declares databases, uploads and migrations, uses production
  settings, and knows more frameworks.
- Data can be a file or a directory in the project's tree. A database or users'
  files outside a data directory are a problem.
- aurora data restore --from undoes a restore, or takes another job's backups.
  Restores keep owners and ACLs, and name the migrations to run again.
- Backups are retried and caught up. The database recipes cover all databases
  and users: copy them again.
- Downloads and uploads finish after a switch, and a domain moves between jobs
  without an outage.
- The edge removes forged spellings of its headers. aurora doctor names open
  ports that a job does not declare.
- Services stay spread after a reboot of all hosts, and tasks with data stop
  last at a shutdown.
- The manual starts with your own application, and has recipes for staging,
  Docker, Socket.IO and uninstalling.

* Wed Dec 30 2026 The Aurora developers <aurora@aurora.invalid> - 0.7.0-1
- Backups with restic: Data(backup=Backup(...)) and aurora data restore for data; aurora backup setup and backup
  restore --from for the cluster
- aurora data move copies, verifies and syncs the data
- A scheduler that returns after a restore stands down. A trial copy of a running cluster needs backup restore
  --rehearse
- Other users of a host can no longer reach a job's sandboxes, logs, builds or data, whatever modes the job or an
  archive sets. The upgrade closes existing directories; a program that read them as another user needs a bind mount
- The ports of aurora run, and a job's targets during runs and builds, are closed to other machines
- A target no longer cuts off other services of the host, or replies to outbound UDP
- A new hardware ID alone no longer makes a host a clone. A one-host cluster that is restored onto other hardware
  starts its jobs. doctor advises deleting a copy of data only after it has seen the current one
- A backup with tar no longer fails on unchanged data
- Older clients can save the backups of a cluster at a higher feature level
- The packaged cluster example is an alias of local
- Percent-encoded credentials in URLs are decoded
- The Cargo profile release builds the packaged binaries, and replaces dist
- edition = 2 in a job file selects new defaults. Its updates switch traffic at once, keep the old tasks as a standby,
  and are rolled back if the new version fails its requests. A bare port number means HTTP
- In edition 2, a failed deploy rolls back its other services too, and aurora revert without a job undoes a file's
  last deploy. aurora deploy has --no-watch
- A host that is lost during a guarded update no longer rolls it back
- A job with a writable host volume no longer overlaps by default
- A drain stops per-host jobs last, and warns about public ports
- In edition 2, a build has steps and runs on one host. Every task gets the whole result, writable and at the same
  path. aurora deploy has --rebuild
- aurora init writes builds for pip, uv, npm, pnpm, Yarn, Bundler, Composer and Go
- Builds and runs appear as tasks of their job, and end with it. aurora stop exits with 4 while another job still uses
  the data
- In edition 2, a task without an image sees only the system, its own files and its paths. -require_isolation enforces
  that
- In edition 2, an image reaches neither its host nor link-local addresses, unless network_allow lists them
- TCP keepalive and a changed name server take effect in running images
- Secret files of an image that starts as root are readable by all its users. A private key for ssh needs chmod 600
- Closed task ports survive a flush of the rules, and are open to the cluster's hosts
- Clients escape newlines in text from jobs
- A large upload waits for a starting scheduler
- Feature level 7

* Sat Dec 26 2026 The Aurora developers <aurora@aurora.invalid> - 0.6.0-1
- Tasks keep their shared memory and semaphores after their user logs out: the agent makes that user linger
- A client of a public port no longer appears to the service as 127.0.0.1, but under another address of the host. A
  service with proxy_protocol must accept the header from that address too
- Anonymous requests can no longer exhaust the scheduler's memory. Large requests wait for a budget, and may get a
  retryable 503
- Recommended flags work when pasted into the packages' configuration. The last value of a repeated flag applies
- The RPMs no longer create /etc/init.d. Their init scripts are in /usr/lib/aurora/init.d, and the upgrade updates
  monit's recipes
- flag_max_schedule_attempts_per_sec is in /vars again
- The scheduler rolls back a deploy without a client. A deploy counts instances that are down against the batch size,
  and starts new instances together. UpdateConfig(overlap=True) starts a replacement before the old task stops
- One job state in status, doctor, metrics and the web UI, which can stop, start and scale a job
- A job file is an application: deploy --prune and --rerun, and job remove. A revert that changes nothing exits with
  status 10
- A deploy or revert is rejected if the job fits no host, and rolled back if a process keeps failing within its task. A
  revert skips a version that was in a crash loop when it was replaced
- Replicas spread across hosts. New field stop_timeout_secs. Successful runs of a daemon process are unlimited
- An active update is no longer lost when a snapshot is loaded. One that was lost and then superseded is aborted
- Traffic to exposed ports is encrypted between hosts, over the highest port of each agent's range. Servers may listen
  on loopback only. Resets are passed on, and a request that has reached an instance is not retried
- New installations close the task ports behind Expose, and give images a private network. This needs nftables and
  slirp4netns
- Images with an init system run as process 1. New fields network, init and instances='per-host'. A process may bind an
  allowed target below 1024
- A stopped job keeps its ports against other roles
- New stored data needs feature level 6
- Each host has its own key, and a clone is a new host. host remove revokes the host's keys and token; host rotate-keys
  replaces the shared keys
- Data directories have an identity and a generation, so an older copy or an unmounted disk does not start. Data(of=...)
  shares one between jobs
- doctor reports lost uploads, unreadable secrets and unusable data. An incomplete backup fails save and verify
- The log keeps a reserve, so that a job can be stopped on a full disk
- A job file needs only a name and a command. Cluster, role, environment and resources have defaults
- Build installs dependencies on each host before a deploy changes anything
- Secrets reach env values and files. New: Files(to=..., render=True), Secret(file=...) and secret import. A secret of
  several lines keeps its final line break
- Uploaded files have one modification time per version. The plan warns about credentials, links, shebangs and CRLF
  scripts in an upload, and rejects one that exceeds the task's disk
- Stale Python bytecode is no longer uploaded. The next deploy of a tree that has some restarts its services and runs
  its batch jobs again
- New commands run and init. Every command accepts short job names, and the common ones exist at the top level
- Secret values are masked wherever output of a task is quoted
- The client waits for the local socket, and sends no plain HTTP to a local port of another user or of a job unless
  AURORA_SCHEDULER_SOCKET=/dev/null. systemd holds the ports across restarts
- Roles have shares of all bounded pools in limits.md. The job versions of a role are limited by -max_role_storage, and
  so are its secrets
- One .netrc entry covers a cluster; a default entry does not follow a redirect out of it. Clients learn the schedulers
  from their agent. New flag -local_users_own_roles. doctor reports schedulers whose flags differ
- A long formula in a request for time series no longer crashes the scheduler
- Flags can be set in drop-in files in /etc/aurora/scheduler.d and agent.d. aurora host config and doctor check the
  configuration. A file in /etc/default or /etc/sysconfig that the daemon cannot read now prevents its start instead of
  being skipped, unless that was already so at the upgrade
- A client-only binary, also cross-built for macOS. Release binaries need glibc 2.17, and the services systemd 239
- Notifications honor Retry-After, and have formats for ntfy, Google Chat and Teams. Agents serve /metrics
- Permissions that match nothing, truncated numbers and duplicate keys in job files cause warnings. A purge works with
  mounted state directories
- The sandbox of a terminated task no longer keeps unmodified uploads. A plain command starts without a shell
- A restore can no longer be ignored, or corrupt the log, when an SLA coordinator responds during it
- The manual is reorganized around aurora deploy, and starts at index.md

* Sat Dec 26 2026 The Aurora developers <aurora@aurora.invalid> - 0.5.0-1
- Container jobs without processes run the image as built, in a user namespace and with Docker's isolation. Expose can
  target a fixed port. Pulls retry and resume; aurora deploy pins tags to digests
- Mesos: master failover through ZooKeeper, TLS, containers, task logs and task cp, and takeover of a framework with a
  principal
- aurora doctor, notifications, labeled metrics with alert rules and a dashboard, usage graphs, and aurora backup
  save, verify and restore
- New defaults: no placement rate limit, and a restart delay that starts at 1 s. Health checks probe early until a
  task is healthy
- License notices, firewall profiles and arm64 packages. --version and the package version include the commit
- The manual has guides and generated reference pages. Help and messages are reworded; upstream's texts and
  machine-readable output are unchanged
- The new job fields and stored notifications need feature level 5

* Sat Dec 26 2026 The Aurora developers <aurora@aurora.invalid> - 0.4.0-1
- aurora host invite, join, list, drain, activate and remove. Agents learn the member list. Invitations need feature
  level 4
- Followers forward local and browser requests to the leader. ssh:// addresses and aurora ui. The web UI serves task
  logs and files, also behind a reverse proxy
- New installations restrict anonymous reads and rotate task logs; upgraded ones keep their behavior. With
  -require_login_to_read, the configuration of a job needs a permission
- Task output can be reopened by name and has timestamps. Fixes to task exec, task cp, webhooks, port assignment and
  plans of cron jobs

* Fri Dec 25 2026 The Aurora developers <aurora@aurora.invalid> - 0.3.0-1
- aurora deploy, aurora status, and job versions with revert, scale, stop and start
- Job fields env, files, data, expose, cron_timezone and timeout_secs, secrets, and stop_signal (feature level 3)
- A drain moves one instance of a job at a time; unhealthy and stopping tasks leave /endpoints

* Fri Dec 25 2026 The Aurora developers <aurora@aurora.invalid> - 0.2.0-1
- Feature level 2: new versions of the log records, agent protocol and executor order
- Task events record the actor, cause, exit status and signal
- Agents advertise their capabilities

* Sun Nov 22 2026 The Aurora developers <aurora@aurora.invalid> - 0.1.0-1
- First packages
