"""The web server: GET / greets, POST /orders stores an order, GET /orders lists them."""

import configparser
from collections.abc import Callable
from pathlib import Path
from typing import Any

from database import execute

settings = configparser.ConfigParser()
settings.read(Path(__file__).resolve().parents[1] / "shop.ini")
GREETING = settings["shop"]["greeting"]


def respond(request: dict[str, Any]) -> tuple[str, str]:
    path = request["PATH_INFO"]
    if path == "/":
        return "200 OK", f"{GREETING}\n"
    if path == "/up":
        return "200 OK", "ok\n"
    if path == "/orders" and request["REQUEST_METHOD"] == "POST":
        execute("INSERT INTO orders (item) VALUES (%s)", request["wsgi.input"].read(200).decode())
        return "201 Created", "ordered\n"
    if path == "/orders":
        orders = execute("SELECT item, state FROM orders ORDER BY id")
        return "200 OK", "".join(f"{item} {state}\n" for item, state in orders)
    return "404 Not Found", "not found\n"


def app(request: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    status, text = respond(request)
    body = text.encode()
    start_response(status, [("Content-Type", "text/plain; charset=utf-8"), ("Content-Length", str(len(body)))])
    return [body]
