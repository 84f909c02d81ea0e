# shellcheck shell=sh
# The commands of Backup(database='postgres'). They run in the server's task, which may have only BusyBox.

fail() {
    echo "$@" >&2
    exit 1
}

query() {
    psql -X -w -Atq -c "$1" postgres
}

# Prints the directories below $1 in which a server is ready.
ready_directories() {
    find "$1/" -maxdepth 4 -name postmaster.pid 2> /dev/null | while read -r file; do
        case $(sed -n 8p "$file") in starting* | stopping*) ;; *) dirname "$file" ;; esac
    done || true
}

# Looks for a superuser of the server that runs in the directory $1, and exports its settings.
log_in() {
    # Another version's dump may not load into this server.
    PATH=$(dirname "$(sed -n '1{s/ ".*//;p;}' "$1/postmaster.opts")"):$PATH
    PGPORT=$(sed -n 4p "$1/postmaster.pid")
    address=$(sed -n 6p "$1/postmaster.pid")
    case $address in '*' | 0.0.0.0 | ::) address=localhost ;; esac
    export PGPORT PGHOST PGUSER
    for PGHOST in "$(sed -n 5p "$1/postmaster.pid")" "$address"; do
        for PGUSER in "$given_user" "$image_user" "$(stat -c %U "$1/postmaster.pid")" postgres; do
            [ -n "$PGHOST" ] && [ -n "$PGUSER" ] || continue
            found=$(query "SELECT current_setting('data_directory') FROM pg_user WHERE usename = user AND usesuper" \
                2>&1) || error=${error:-$found}
            # The file may be left from a crash, and its port be that of another server.
            # shellcheck disable=SC3013
            if [ "$(printf '%s\n' "$found" | tail -n 1)" -ef "$1" ]; then
                return 0
            fi
        done
    done
    return 1
}

connect() {
    given_user=${PGUSER:-}
    image_user=${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-/dev/null}")}
    password=${POSTGRES_PASSWORD:-${POSTGRESQL_PASSWORD:-$(cat "${POSTGRES_PASSWORD_FILE:-/dev/null}")}}
    export PGPASSWORD="${PGPASSWORD:-${POSTGRESQL_POSTGRES_PASSWORD:-$password}}" PGCONNECT_TIMEOUT=20
    # A database can make every session switch to a role that cannot read or create all of it.
    export PGOPTIONS="${PGOPTIONS:-} -c role=none"
    unset PGHOSTADDR PGSERVICE
    for _ in $(seq 30); do
        directories=$(ready_directories "$1")
        [ -z "$directories" ] || break
        sleep 1
    done
    [ -n "$directories" ] || fail "No PostgreSQL server runs in $1. Give the Backup to the Data that has its files."
    while read -r directory; do
        if log_in "$directory" < /dev/null; then
            return
        fi
    done << END
$directories
END
    fail "Cannot log in to PostgreSQL as a superuser. Set PGUSER and PGPASSWORD in the job's env. ${error:-}"
}

dump() {
    pg_dumpall -w --clean --if-exists
}

restore() {
    read -r _ || true
    read -r title || true
    case $title in
        *' cluster dump') ;;
        # The output of pg_dump has no users, and belongs into the default database.
        *' database dump') exec psql -X -w -v ON_ERROR_STOP=1 ;;
        *) fail 'This is no plain dump of PostgreSQL. Load it with the restore command that it was made for.' ;;
    esac
    # The dump applies the settings of a database before it loads the rows.
    export PGOPTIONS="${PGOPTIONS:-} -c client_min_messages=warning -c default_transaction_read_only=off"
    me=$(query 'SELECT quote_ident(user)')
    users=$(query "SELECT string_agg(quote_ident(rolname), '|') FROM pg_roles")
    # A template that an image has created could not be dropped.
    query "UPDATE pg_database SET datistemplate = false WHERE datname !~ '^template[01]$'"
    # Existing users stay, and the current one keeps its password.
    LC_ALL=C sed -E "1,/^-- Databases/{/^(DROP ROLE |CREATE ROLE ($users);|ALTER ROLE $me WITH )/d}" |
        psql -X -w -v ON_ERROR_STOP=1 postgres
}
