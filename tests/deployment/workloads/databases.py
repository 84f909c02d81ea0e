"""The examples of backups, and Valkey with a replica."""

import re

from hosts import documented, wait_for
from recovery import serve_sftp

from . import user

PAGE = "packaging/manual/data-backups.md"
VALKEY = """
server = Service(env={'PATH': '/opt/conda/bin:/usr/bin'})
start = 'valkey-server --port $PORT --protected-mode no --repl-diskless-sync-delay 0'
backup = Backup(to=Secret('backups'), dump='valkey-cli -p $PORT save >&2; cat {{data[keys]}}/dump.rdb',
                restore='cat > {{data[keys]}}/dump.rdb', offline=True)
jobs = [server(name='primary', expose=Expose('kv', 6379), data=Data('keys', backup=backup),
               command=start + ' --dir {{data[keys]}}'),
        server(name='replica', expose=Expose('kv', 6380), command=start + ' --replicaof 127.0.0.1 6379')]
"""
# Only root is an administrator, and its password comes from the environment.
MARIADB_LIKE_ITS_IMAGE = """
start = '''
cd {{data[db]}}
if [ ! -d mysql ]; then
  mariadb-install-db --no-defaults --datadir=$PWD --skip-test-db --auth-root-authentication-method=normal
  echo "SET PASSWORD FOR root@localhost = PASSWORD('$MARIADB_ROOT_PASSWORD');" > /tmp/init
  first=--init-file=/tmp/init
fi
exec /usr/sbin/mariadbd --no-defaults --datadir=$PWD --socket /tmp/s --port=$PORT $first
'''
jobs = [Service(name='maria', command=start, expose=Expose('sql', 3307), env={'MARIADB_ROOT_PASSWORD': 'SECRET'},
                data=Data('db', backup=Backup(to=Secret('backups'), SETTINGS)))]
"""


def repository_is_set(cluster):
    host = user.install(cluster, "backups", ["postgres:17", "redis:7"])
    user.path(cluster, "backups.env").write_text(serve_sftp(host, "shop"))
    user.run(cluster, "aurora secret set backups < backups.env; echo secret | aurora secret set db")


def check_example(cluster, job, client, more=None):
    def sql(statement):
        return user.run(cluster, f"echo '{statement};' | aurora exec {job} -- sh -c '{client}'")

    sql("CREATE TABLE orders AS SELECT 42 AS id")
    if more:
        sql(more[0])
    user.run(cluster, f"aurora data backup {job}")
    sql("UPDATE orders SET id = 0")
    user.run(cluster, f"aurora data restore {job} --yes")
    assert sql("SELECT id FROM orders") == "42"
    assert not more or sql(more[1]) == "1"


def postgres_is_restored(cluster):
    user.deploy(cluster, "postgres.aurora")
    others = "CREATE USER reports; GRANT SELECT ON orders TO reports; CREATE DATABASE blog; CREATE EXTENSION citext"
    found = "SELECT count(*) FROM pg_database, pg_user WHERE datname = $$blog$$::citext AND usename = $$reports$$"
    check_example(cluster, "postgres", "psql -U postgres -At", (others, found))


def mariadb_is_restored(cluster):
    user.deploy(cluster, "mariadb.aurora")
    user.run(cluster, "aurora exec mariadb -- mariadb -S /tmp/socket -e 'CREATE DATABASE shop'")
    others = "CREATE USER reports; CREATE DATABASE blog; CREATE TABLE blog.a (a int); GRANT ALL ON blog.a TO reports"
    # Its dump exceeds the default packet size, and the text is not Latin-1.
    others += "; CREATE TABLE blog.b (b longblob, t text)"
    others += "; INSERT blog.b VALUES (repeat(char(0), 10000000), _utf8mb4 0xF09F9880)"
    found = 'SELECT count(*) FROM mysql.tables_priv LEFT JOIN blog.a ON true WHERE user = "reports"'
    check_example(cluster, "mariadb", "mariadb -S /tmp/socket -N shop", (others, found))


def mariadb_restores_the_old_recipe_and_keeps_the_password_of_root(cluster):
    def deploy(password, settings):
        source = MARIADB_LIKE_ITS_IMAGE.replace("SETTINGS", settings).replace("SECRET", password)
        user.path(cluster, "maria.aurora").write_text(source)
        user.deploy(cluster, "maria.aurora")

    def sql(statement):
        client = "MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb -uroot -h127.0.0.1 -P$PORT -N"
        return user.run(cluster, f"echo \"{statement}\" | aurora exec maria -- sh -c '{client}'")

    dump = "mariadb-dump -S /tmp/s -uroot -pfirst --all-databases --single-transaction --routines --events"
    deploy("first", f"dump='{dump}', restore='false'")
    sql("CREATE DATABASE shop; CREATE TABLE shop.orders WITH SYSTEM VERSIONING AS SELECT 42 AS id")
    user.run(cluster, "aurora data backup maria")
    sql("DROP DATABASE shop; SET PASSWORD = PASSWORD('second')")
    deploy("second", "database='mariadb'")
    user.run(cluster, "aurora data restore maria --yes")
    assert sql("SELECT id FROM shop.orders; UPDATE shop.orders SET id = 43") == "42"
    user.run(cluster, "aurora data backup maria; aurora data restore maria --yes")
    assert sql("SELECT count(*) FROM shop.orders FOR SYSTEM_TIME ALL") == "2"


def postgres_is_upgraded(cluster):
    def sql(statement):
        return shop(f'aurora exec db -- psql -Atc "{statement}"')

    def shop(script):
        return host.run(f"cd shop; {script}", "shop")

    [host] = cluster.hosts
    user.run(cluster, "aurora remove postgres.aurora --yes")
    host.run(f"cp -r {user.EXAMPLES}/shop .", "shop")
    shop("sed -i \"s/Data('pg')/Data('pg', backup=offsite)/; /name='worker'/d\" shop.aurora; aurora deploy shop.aurora")
    shop("curl -fsS -d hat localhost:8000/orders")
    old = sql("SHOW server_version_num")
    shop(documented(PAGE, "aurora stop web"))
    version = host.run("/opt/conda/bin/postgres --version").split()[-1].split(".")[0]
    host.run(f"ln -s /opt/conda /usr/lib/postgresql/{version}")
    output = shop(documented(PAGE, "--file=shop").replace("\n", " --yes\n", 1))
    assert int(sql("SHOW server_version_num")) // 10000 == int(version) > int(old) // 10000
    assert "hat" in shop("curl -fsS localhost:8000/orders; aurora data backup db").split()
    [undo] = re.findall("To undo the restore, run: (.*)", output)
    shop(f"aurora stop db; {undo} --yes; aurora deploy shop.aurora")
    assert sql("SHOW server_version_num") == old


def sqlite_is_restored(cluster):
    user.deploy(cluster, "sqlite.aurora")
    check_example(cluster, "sqlite", 'sqlite3 -cmd ".timeout 60000" $DATABASE')


def redis_survives_a_crash_and_is_restored(cluster):
    def call(command):
        return user.run(cluster, f"aurora exec redis -- redis-cli -e {command}")

    user.run(cluster, "echo secret | aurora secret set redis")
    user.deploy(cluster, "redis.aurora")
    call("set order 42")
    user.run(cluster, "aurora data backup redis")
    call("set order 43")
    cluster.hosts[0].run("pkill -KILL -x redis-server")
    assert wait_for("the restart", lambda: call("get order")) == "43"
    user.run(cluster, "aurora data restore redis --yes; aurora restart redis")
    assert wait_for("the restart", lambda: call("get order")) == "42"
    user.run(cluster, "aurora remove redis.aurora --yes")


def valkey_is_restored_before_it_can_empty_its_replica(cluster):
    def call(port, command):
        return user.run(cluster, f"/opt/conda/bin/valkey-cli -p {port} {command}")

    user.path(cluster, "valkey.aurora").write_text(VALKEY)
    user.deploy(cluster, "valkey.aurora")
    call(6379, "set order 42")
    user.run(cluster, "aurora data backup primary")
    user.run(cluster, "aurora stop primary; aurora data remove primary --yes")
    user.run(cluster, "aurora data restore primary --yes; aurora start primary")
    call(6379, "set later 1")
    wait_for("the replica", lambda: call(6380, "get later") == "1")
    assert call(6380, "get order") == "42"


STEPS = [
    repository_is_set,
    postgres_is_restored,
    mariadb_is_restored,
    mariadb_restores_the_old_recipe_and_keeps_the_password_of_root,
    postgres_is_upgraded,
    sqlite_is_restored,
    redis_survives_a_crash_and_is_restored,
    valkey_is_restored_before_it_can_empty_its_replica,
]
