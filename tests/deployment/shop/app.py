"""A WSGI application that stores orders in PostgreSQL."""

from contextlib import closing

import psycopg2


def respond(environ):
    table = {"/orders": "orders", "/reports": "reports"}.get(environ["PATH_INFO"])
    if table is None:
        return "ok"
    with closing(psycopg2.connect(host="three", dbname="postgres")) as database, database, database.cursor() as cursor:
        if environ["REQUEST_METHOD"] == "POST":
            cursor.execute(f"INSERT INTO {table} VALUES (%s)", [environ["wsgi.input"].read().decode()])
            return "ok"
        cursor.execute(f"SELECT value FROM {table}")
        return "\n".join(value for (value,) in cursor)


def app(environ, start_response):
    body = respond(environ).encode()
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
