from pathlib import Path


def app(_request, start_response):
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [Path("text").read_bytes()]
