# shellcheck shell=sh
# The commands of Backup(database='mariadb'). They run in the server's task, which may have only BusyBox.

fail() {
    echo "$@" >&2
    exit 1
}

# Runs a client program with the settings that `connect` has found.
client() {
    program=$1
    shift
    case $address in
        default) set -- --host=localhost --protocol=socket "$@" ;;
        /*) set -- --host=localhost --protocol=socket --socket="$address" "$@" ;;
        *) set -- --host=127.0.0.1 --port="$address" "$@" ;;
    esac
    MYSQL_PWD=$password "$program" --user="$user" --max-allowed-packet=1G "$@"
}

query() {
    client "$shell" --batch --skip-column-names --execute="$1"
}

# Prints the sockets that the command lines of this user's processes name.
sockets() {
    for process in /proc/[0-9]*; do
        # shellcheck disable=SC3067
        if [ -O "$process" ]; then
            tr '\0' '\n' 2> /dev/null < "$process/cmdline" | sed -n 's/^--socket=//p' || true
        fi
    done
}

# Returns whether `user` and `password` are those of an administrator of a server whose files are below $1.
is_administrator() {
    if ! found=$(query 'SELECT @@datadir FROM mysql.user LIMIT 1' 2>&1); then
        case ${error:-} in *denied*) ;; *) error=$found ;; esac
        return 1
    fi
    # The default socket may be that of another server.
    case $(realpath "$(printf '%s\n' "$found" | tail -n 1)" 2> /dev/null)/ in "$1"/*) return 0 ;; esac
    error="The server at the usual address keeps its files elsewhere."
    return 1
}

log_in() {
    for address in $(sockets) default ${PORT:-}; do
        for user in "$(id -un 2> /dev/null || echo root)" root; do
            for password in "$root_password" ''; do
                if is_administrator "$1"; then
                    return 0
                fi
            done
        done
    done
    return 1
}

connect() {
    shell=$(command -v mariadb || command -v mysql) || fail 'The task has no client: install mariadb-client.'
    file=${MARIADB_ROOT_PASSWORD_FILE:-${MYSQL_ROOT_PASSWORD_FILE:-/dev/null}}
    root_password=${MYSQL_PWD:-${MARIADB_ROOT_PASSWORD:-${MYSQL_ROOT_PASSWORD:-$(cat "$file")}}}
    for _ in $(seq 15); do
        if log_in "$(realpath "$1")"; then
            return
        fi
        case $error in *denied*) break ;; esac
        sleep 2
    done
    fail "Cannot log in as an administrator to a MariaDB server in $1. MARIADB_ROOT_PASSWORD in the job's env must" \
        "be the password that root has now; a new value does not change that password. $error"
}

dump() {
    dumper=$(command -v mariadb-dump || command -v mysqldump) || fail 'The task has no mariadb-dump.'
    set -- --all-databases --single-transaction --routines --events
    versioned=$(query "SELECT count(*) FROM information_schema.tables WHERE table_type = 'SYSTEM VERSIONED'")
    case $versioned:$("$dumper" --help) in 0:*) ;; *--dump-history*) set -- "$@" --dump-history ;; esac
    client "$dumper" "$@"
}

restore() {
    query 'SET GLOBAL max_allowed_packet = 1073741824'
    # The administrator keeps its password, and so does the image's health check. Older servers skip these statements.
    {
        echo "/*M!100400 CREATE TEMPORARY TABLE mysql.aurora_kept SELECT * FROM mysql.global_priv
              WHERE User IN (substring_index(current_user(), '@', 1), 'healthcheck') */;"
        cat
        echo '/*M!100400 REPLACE INTO mysql.global_priv SELECT * FROM mysql.aurora_kept */;'
    } | client "$shell"
}
