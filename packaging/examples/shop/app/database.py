"""Database access. libpq reads the host and the password from the environment."""

import getpass
import itertools
import time
from contextlib import closing
from typing import Any

import psycopg2

NAME = getpass.getuser()
CONNECT_TIMEOUT = 20


def connect() -> Any:
    """Retries while PostgreSQL starts. During a password rotation, the old password belongs to "previous"."""
    deadline = time.monotonic() + CONNECT_TIMEOUT
    users = itertools.cycle([NAME, "previous"])
    while True:
        try:
            return psycopg2.connect(dbname=NAME, user=next(users))
        except psycopg2.OperationalError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def execute(statement: str, *values: str) -> list[tuple[Any, ...]]:
    """Commits one statement and returns its rows."""
    with closing(connect()) as connection, connection, connection.cursor() as cursor:
        cursor.execute(statement, values)
        return list(cursor) if cursor.description else []
