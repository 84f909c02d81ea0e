"""A cron job backs up the SQLite database of a service while that is deployed."""

from hosts import wait_for
from tutorial import host_of

SERVICE = """
import sqlite3, sys, time
db = sqlite3.connect(sys.argv[1] + '/live.db', isolation_level=None, timeout=60)
db.execute('PRAGMA journal_mode=WAL')
db.execute('CREATE TABLE IF NOT EXISTS rows (release)')
while True:
    db.execute('INSERT INTO rows VALUES (?)', [sys.argv[2]])
    open(sys.argv[1] + '/written', 'w').close()
    time.sleep(0.05)
"""

# It keeps the database open until the next release has written, so a deploy that waited for it would never end.
BACKUP = """
import pathlib, sqlite3, sys, time
db = sqlite3.connect(f'file:{sys.argv[1]}/live.db?mode=rw', uri=True, timeout=60)
pathlib.Path(sys.argv[1], 'began').touch()
while not db.execute("SELECT count(*) FROM rows WHERE release = 'second'").fetchone()[0]:
    time.sleep(0.1)
db.backup(sqlite3.connect(sys.argv[2] + '/copy.db'))
"""

JOBS = """
def job(name, arguments, **fields):
    main = Process(name='main', cmdline='exec python3 code/%s.py %s' % (name, arguments))
    return Job(cluster='local', role='shop', environment='prod', name=name, files=[Files('code')],
               task=Task(processes=[main], resources=Resources(cpu=0.05, ram=64*MB, disk=16*MB)), **fields)

jobs = [
    job('ledger', '{{data[rows]}} first', service=True, data=[Data('rows')], update_config=UpdateConfig(watch_secs=1)),
    job('snapshot', '{{data[rows]}} {{data[copies]}}', cron_schedule='0 3 29 2 *',
        data=[Data('rows', of='ledger'), Data('copies')]),
]
"""

DATA = "/var/lib/aurora/data/shop/prod"
READ = "import sqlite3; print(*sqlite3.connect('copy.db').execute('SELECT DISTINCT release FROM rows'))"


def cron_job_backs_up_sqlite_during_a_deploy(cluster):
    client = cluster.follower()
    client.run("mkdir -p ledger/code", "shop")
    for name, text in {"code/ledger.py": SERVICE, "code/snapshot.py": BACKUP, "ledger.aurora": JOBS}.items():
        client.write(f"/home/shop/ledger/{name}", text)
    client.run("cd ledger; aurora deploy ledger.aurora", "shop")
    host = host_of(cluster, "ledger")
    wait_for("the first row", host.path(f"{DATA}/ledger/0/rows/written").exists)
    client.run("aurora cron start local/shop/prod/snapshot", "shop")
    wait_for("the backup to begin", host.path(f"{DATA}/ledger/0/rows/began").exists)
    client.run("cd ledger; sed -i 's/} first/} second/' ledger.aurora; aurora deploy ledger.aurora", "shop")
    wait_for("the backup", lambda: cluster.tasks("snapshot", "FINISHED"))
    assert host.run(f'cd {DATA}/snapshot/0/copies; python3 -c "{READ}"', "shop") == "('first',) ('second',)"
