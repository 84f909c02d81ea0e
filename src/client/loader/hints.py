"""Remedies for common mistakes, especially the habits of other tools.

equivalents.json, which the client's Rust rules also read, maps each struct to space-separated words and their remedy.
The remedy of an attribute that exists is shown for a value of the wrong type.
"""

import difflib
import json
import os
import re
import sys
from typing import Any, Iterable, Optional

_EXAMPLE = "jobs = [Service(name='web', files='.', command='./serve --port $PORT', expose=8000)]"
_INIT = 'Run "aurora init" to create one, or write app.aurora like this:\n    edition = 2\n    ' + _EXAMPLE
_IMAGE = (
    "Write app.aurora like this:\n"
    "    edition = 2\n"
    "    jobs = [Service(name='web', image='nginx:1.27', expose=Expose('http', 8000, target=80))]"
)

# The pattern of a line, the format that it indicates, and the remedy. The first match wins.
_FORMATS = (
    (r'\A[\s\[]*\{\s*"', "JSON", "If it describes aurora jobs, pass --read-json."),
    (r"FROM \S", "a Dockerfile", "aurora builds no images, but runs those of a registry. " + _IMAGE),
    (r"\[(Unit|Service)\]", "a systemd unit", _INIT),
    (r"\[\[?[\w.-]+\]\]?\s*$", "TOML", _INIT),
    (r"(web|worker|release): *\S", "a Procfile", 'Run "aurora init", which converts the Procfile of this directory.'),
    (r"[ -]*image: \S", "YAML", _IMAGE),
    (r"(- )?[\w-]+:(\s|$)", "YAML", _INIT),
)
_PYTHON = r"\b(Job|Service|Task|include)\(|^(jobs *=|(import|from|def|class) |try:)"

_NAMES = {
    "true TRUE yes on": "job files are Python: write True",
    "false FALSE no off": "job files are Python: write False",
    "null NULL nil none": "job files are Python: write None, or omit the field",
    "Cron CronJob Timer": "write Job(cron_schedule='0 3 * * *', ...)",
    "App Deployment Pod StatefulSet Daemon Worker": "write Service(...)",
    "M Mi MiB G Gi GiB": "write a size as in ram='512MB'",
}


def read_data(name: str) -> Any:
    """Reads a JSON file of this package through its import loader."""
    loader: Any = globals()["__spec__"].loader
    directory = os.path.dirname(globals().get("__file__") or "")
    return json.loads(loader.get_data(os.path.join(directory, name)).decode("utf-8"))


def equivalent(struct: str, name: str) -> Optional[str]:
    """Looks up an attribute in any spelling: env_file, envFile or EnvFile."""
    wanted = re.sub("[-_]", "", name).lower()
    if struct == "Expose" and wanted.isdigit():
        return equivalent("Job", "expose")
    for words, remedy in read_data("equivalents.json").get(struct, {}).items():
        if wanted in words.replace("_", "").split():
            return str(remedy)
    return None


def nearest(name: str, known: Iterable[str]) -> Optional[str]:
    """Suggests a name only for a likely typo, because a merely similar word misleads."""
    by_lower = {one.lower(): one for one in known}
    close = difflib.get_close_matches(name.lower(), list(by_lower), 1, 0.75)
    return "did you mean %r?" % by_lower[close[0]] if close else None


def for_name(name: str, known: Iterable[str]) -> str:
    """Returns the remedy for an undefined name."""
    for words, remedy in _NAMES.items():
        if name in words.split():
            return remedy
    if name == "PORT":
        return "the port is known only when the task starts: write $PORT inside the command's quotes"
    if name in sys.modules:
        return "add: import %s" % name
    return nearest(name, known) or "define it first, or write %r in quotes if it is text" % name


def for_syntax(line: str) -> Optional[str]:
    """Returns the remedy for a line with a syntax error."""
    code = re.sub(r"'[^']*'?|\"[^\"]*\"?|#.*", "''", line)
    size = re.search(r"= *([\d.]+) *([KMGT])i?B?\b", code, re.IGNORECASE)
    if size:
        return "write the size in quotes: '%s%sB'" % (size.group(1), size.group(2).upper())
    if re.search(r"\b(expose|ports?) *= *\[?\d+:\d", code):
        return equivalent("Job", "expose")
    field = re.search(r"(?:^|[(,]) *(?!else|try|except|finally|lambda)(\w+): *\S", code)
    if field:
        return "fields are set with =, as in %s=..." % field.group(1)
    if code.lstrip().startswith("//"):
        return "comments start with #"
    return None


def for_format(source: str) -> Optional[str]:
    """Returns the error for a file that has produced no jobs, if it is not Python at all."""
    if re.search(_PYTHON, source, re.MULTILINE):
        return None
    for pattern, name, remedy in _FORMATS:
        if re.search("^" + pattern, source, re.MULTILINE):
            return "this looks like %s, but job files are Python. %s" % (name, remedy)
    return None
