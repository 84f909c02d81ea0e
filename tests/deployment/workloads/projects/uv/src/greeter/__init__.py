from importlib.metadata import version


def app(environ, start_response):
    start_response("200 OK", [])
    return [f"greeter {version('greeter')}".encode()]
