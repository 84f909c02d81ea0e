"""Remedies for common mistakes, especially the habits of other tools.

equivalents.json, which the client's Rust rules also read, maps each struct to space-separated words and their remedy.
The remedy of an attribute that exists is shown for a value of the wrong type.
"""

import ast
import difflib
import glob
import json
import os
import re
import sys
from typing import Any, Container, Dict, Iterable, Iterator, Mapping, Optional, Tuple

_EXAMPLE = "jobs = [Service(name='web', files='.', command='./serve --port $PORT', expose=8000)]"
_INIT = 'Run "aurora init" to create one, or write app.aurora like this:\n    ' + _EXAMPLE
_CRON = "jobs = [Job(name='report', cron_schedule='0 3 * * *', files='.', command='./report')]"
_IMAGE = (
    "Write app.aurora like this:\n"
    "    jobs = [Service(name='web', image='nginx:1.27', expose=Expose('http', 8000, target=80))]"
)

# The pattern of a line, the format that it indicates, and the remedy. The first match wins.
_FORMATS = (
    (r'\A[\s\[]*\{\s*"', "JSON", "If it describes aurora jobs, pass --read-json."),
    (r"(@[a-z]+|[\d*][\d*/,-]*( +[\w*/,-]+){4}) +\S", "a crontab", "Write app.aurora like this:\n    " + _CRON),
    (r"#!.*\b(ba)?sh\b", "a shell script", _INIT),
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

# Patterns of the messages of all supported Python versions. The first match wins.
_SYNTAX = (
    ("repeated", "set each field once; several values go into one list or dictionary"),
    ("invalid (non-printable )?character", "retype that character: only straight quotes and plain spaces work"),
    ("string literal", "close the quote; text with quotes or several lines goes between triple quotes"),
    ("never closed|unmatched|does not match|EOF", "close each (, [ and { exactly once, the innermost first"),
    ("indent", "start a statement in the first column, and indent a block evenly with spaces"),
    ("positional argument", "give each value its field, and put several values into a list, as in files=['a', 'b']"),
    ("f-string", "omit the f before the quote, or double each literal brace"),
)

_EXCEPTIONS = (
    (ImportError, "remove the import, or install the module for python3; include('FILE') runs a file of your own"),
    (OSError, "correct the path: the job file runs on this machine, in the current directory"),
    (AttributeError, "check the name; to change a field of a job, make a copy, as in web(instances=2)"),
    (TypeError, "check for a missing comma, convert values with str() or int(), and list jobs as in jobs = [web, db]"),
)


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
        return "the port is known only when the task starts: write $PORT in the command's quotes, with no f before them"
    guess = "add: import %s" % name if name in sys.modules else nearest(name, known)
    return "%s or write %r in quotes if it is text" % (guess or "define it first,", name)


def for_exception(error: BaseException) -> Optional[str]:
    """Returns the remedy for a class of exceptions."""
    if isinstance(error, (TypeError, ValueError)) and re.search("format (string|character)", str(error)):
        return "give one value for each %s, and write %% for a literal percent sign"
    return next((remedy for kind, remedy in _EXCEPTIONS if isinstance(error, kind)), None)


def code_of(line: str) -> str:
    """Empties the strings and comments of a line."""
    return re.sub(r"'[^']*'?|\"[^\"]*\"?|#.*", "''", line)


def for_syntax(line: str, message: str) -> str:
    """Returns the remedy for a line with a syntax error."""
    for pattern, remedy in _SYNTAX:
        if re.search(pattern, message):
            return remedy
    general = "put text in quotes and commas between fields, as in Service(name='web', env={'A': 'b'}, expose=8000)"
    return _for_notation(code_of(line)) or general


def _for_notation(code: str) -> Optional[str]:
    if re.search(r"\{ *[\w']+ *=[^=]", code):
        return "a dictionary has colons and quotes, as in {'NAME': 'value'}"
    if re.search(r"''\w", code):
        return "put a comma after the text; if it contains quotes, enclose it in the other kind"
    if re.search(r"_secs *= *\d+[a-z]", code):
        return "write a number of seconds, without a unit"
    if re.search(r"\bcpu *= *\d+m", code):
        return equivalent("Job", "cpus")
    if re.search(r"(^|[(,]) *\w+-[\w-]+ *=", code):
        return "names have underscores instead of hyphens"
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


def for_missing_file(file: str) -> str:
    """Returns the remedy for a job file that does not exist."""
    found = glob.glob(os.path.join(glob.escape(os.path.dirname(file)), "*.aurora")) or glob.glob("*.aurora")
    if found:
        return "choose from " + ", ".join(sorted(found))
    return 'change to the directory of your job file, or create one with "aurora init"'


def misspelled_setting(names: Mapping[str, Any], setting: str, kind: type) -> Iterator[str]:
    """Yields a warning for each variable that differs only in case from a setting that the file lacks."""
    for name, value in names.items():
        if name.lower() == setting and type(value) is kind and setting not in names:
            yield "%s does not set the file's %s; write %s = %r" % (name, setting, setting, value)


def unused(source: str, fields: Container[str]) -> Iterator[Tuple[int, str]]:
    """Yields the line and a warning for each top-level job or job field that has no effect."""
    try:
        tree = ast.parse(source)
    except SyntaxError:
        # The file has run, so it only has another encoding than UTF-8.
        return
    read = {node.id for node in ast.walk(tree) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load)}
    if read & {"include", "globals", "locals", "vars"}:
        return
    assigned: Dict[str, int] = {}
    for node in tree.body:
        if not isinstance(node, (ast.Assign, ast.Expr)):
            continue
        target = node.targets[0] if isinstance(node, ast.Assign) else None
        name = getattr(target, "id", "")
        if name in read or isinstance(target, ast.Subscript):
            continue
        if isinstance(target, ast.Attribute):
            if target.attr in fields:
                yield node.lineno, "an assignment does not change a job; write %s=... inside it" % target.attr
        elif isinstance(node.value, ast.Call) and getattr(node.value.func, "id", "") in ("Job", "Service"):
            yield node.lineno, "this job is ignored; to deploy it, add it to jobs = [...]"
        elif name in fields:
            yield node.lineno, "%s has no effect here; write %s=... inside the job" % (name, name)
        elif name == "jobs" and name in assigned:
            yield node.lineno, "this replaces the jobs of line %d; to add to them, write jobs += [...]" % assigned[name]
        assigned[name] = node.lineno
