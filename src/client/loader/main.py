"""The loader of `.aurora` files: it runs them, because they are Python, and returns their jobs as data.

The client starts `python3 -s -b -c <boot.py> INPUT OUTPUT` and talks to it in lines of JSON, a request
and an answer each, until it closes the pipe. Nothing but answers is written to the pipe: whatever the
user's file prints goes to standard error. INPUT and OUTPUT are the descriptors of the client's own
input and output, for hooks that ask somebody, and for plug-ins that print.

Request:

    {"version": 1,
     "file": PATH,                   the job file, named in errors as given
     "source": TEXT | null,          its text, if it is not a file; then include() does not work
     "bindings": [[NAME, VALUE], ...],
     "exports": {FIELD: VALUE} | null}   to be given the tasks that the file exports, as jobs with
                                         these fields, if it sets no jobs

Answer:

    {"version": 1,
     "jobs": null | [                null: the file sets none
       {"job": {...},                as in a JSON job file; null stands for Empty
        "places": {FIELD: [FILE, LINE], ...},
        "edition": NUMBER | TEXT | false,     only if the file has that variable; false for other types
        "problem": [FIELD, TEXT] | null}, ...],     a reference that cannot be followed
     "hooks": [NAME, ...],
     "mistakes": [TEXT, ...],        warnings that the client shows unless a job is Apache Aurora's
     "application": TEXT | null}     the file's variable `application`; empty unless it is an ASCII string

FIELD is a path such as ".task.resources.cpu", whose line gave the attribute; with a dot at its end it
is that of a struct, whose line made it. Text still has its `{{&escapes}}`, and the references that have
no value here. Or:

    {"version": 1,
     "error": {"kind": KIND,         see FileErrorKind in jobfile/mod.rs
               "message": TEXT,
               "file": PATH | null,
               "line": N | null,
               "field": "Task.resources.cpu" | null,
               "included_from": ["FILE:LINE", ...]}}            the innermost include first

A request with "do" completes keys, or runs hooks or plug-ins; `_DEEDS` lists them. A job whose key was completed has
"omits_key": true.

Before it answers, the loader may send {"convert": JOB, "user": NAME}, with JOB as in "jobs" above. The client
responds with {"converted": JobConfiguration} or {"invalid": TEXT}.
"""

import json
import os
import sys
from typing import Any, Dict, Optional

from . import config, files, given, handover, hints, hooks, place, plugins, schema
from .errors import LoadError

VERSION = 1
STACK = 5000


class Loader(object):
    """One client's loader: what it has loaded stays, because hooks run later."""

    def __init__(self, terminal=None, output=2):
        self._terminal = terminal
        self._plugins = plugins.Plugins(output)
        self._plugin_files = []  # type: list
        self._jobs = []  # type: list
        self._hooks = []  # type: list
        self._are_made = False
        self._config: Optional[config.AuroraConfig] = None
        files.offer(plugins.modules())

    def load(self, request):
        """Runs a job file."""
        place.forget_all()
        plugins.keep(self._plugin_files)
        file = request["file"]
        runner = files.Runner()
        exported = []  # type: list
        if request.get("exports"):
            runner.names["export"] = exported.append
        try:
            names = runner.run(file, request.get("source"))
        finally:
            # Depending on its content, a file in another format fails in any way, or not at all.
            if runner.names.get("jobs") is None and not exported:
                _reject_other_format(file)
        if exported and names.get("jobs") is None:
            names["jobs"] = handover.jobs_around(exported, request["exports"], file)
        self._hooks = hooks.listed(names.get("hooks"), file)
        self._are_made = False
        handover.set_edition(names.get("edition"))
        for warning in hints.misspelled_setting(names, "edition", int):
            sys.stderr.write("Warning: %s: %s\n" % (file, warning))
        jobs = handover.jobs_of(names, file, request.get("bindings") or [])
        self._jobs = jobs or []
        mistakes = []
        if jobs:
            unused = hints.unused(place.source_of(file), schema.Job._fields)
            mistakes = ["%s:%d: %s" % (file, line, warning) for line, warning in unused]
            mistakes += ["%s: %s" % (file, it) for it in hints.misspelled_setting(names, "application", str)]
        application = names.get("application")
        # Files of Apache Aurora may use the variable for something else, which must not fail their loading.
        is_name = type(application) is str and all(ord(char) < 128 for char in application)
        return {
            "application": application if is_name or application is None else "",
            "jobs": None if jobs is None else [handover.of_job(job) for job in jobs],
            "hooks": [hooks.name_of(hook) for hook in self._hooks],
            "mistakes": mistakes,
        }

    def complete(self, request: Dict[str, Any]) -> Dict[str, Any]:
        """Returns the jobs again with complete keys, on which their references may depend."""
        self._jobs = [handover.with_key(job, key) for job, key in zip(self._jobs, request["keys"])]
        return {"jobs": [handover.of_job(job) for job in self._jobs], "hooks": []}

    def plug_in(self, request):
        """Runs the plug-ins' files, and gives them the command line."""
        self._plugin_files = request["files"]
        self._plugins.load(self._plugin_files)
        answer = self._plugins.dispatch(request["args"])
        names = [hooks.name_of(hook) for hook in hooks.GlobalHookRegistry.get_hooks()]
        return dict(answer, hooks=names)

    def begin(self, request):
        """Runs what plug-ins have before a command."""
        asked = ("noun", "verb", "options", "args", "skipped")
        return self._plugins.begin(*[request[name] for name in asked])

    def finish(self, request):
        """Runs what plug-ins have after a command."""
        return self._plugins.finish(request["result"])

    def hook(self, request):
        """Runs the hooks of a call of the API."""
        if not self._are_made and request.get("enabled"):
            # Not before: a file may have hooks that none of its jobs enables.
            self._hooks = hooks.made(self._hooks)
            self._are_made = True
        if request["event"] == "pre":
            # The hooks after the call see the changes of those before it.
            self._config = self._config_for(request)
        chosen = hooks.GlobalHookRegistry.get_hooks()
        if request.get("enabled"):
            chosen += self._hooks
        skipped = request["skipped"]
        if plugins.ALL_HOOKS in skipped:
            chosen = []
        chosen = [hook for hook in chosen if hooks.name_of(hook) not in skipped]
        result = given.reply(request.get("reply"))
        if request["event"] == "err":
            lost = request.get("lost")
            result = given.NoReply(lost) if lost else given.APIError(result)
        call = hooks.Call(request["method"], request["values"], self._config)
        answer = {"objections": hooks.run(call, request["event"], result, chosen, files.log)}
        if request["event"] == "pre" and self._config is not None:
            pairs = (call.named.get("metadata") or {}).items()
            metadata = {str(key): str(value) for key, value in pairs}
            answer["changes"] = dict(config.changes(self._config), update_metadata=metadata)
        return answer

    def _config_for(self, request: Dict[str, Any]) -> Optional[config.AuroraConfig]:
        converted = request.get("converted")
        if request.get("job") is not None:
            return config.for_hooks(self._jobs[request["job"]], converted, self._hooks)
        if request.get("json") is not None:
            return config.for_hooks(request["json"], converted, ())
        return None

    def answer_to(self, request):
        """The answer to one request, as plain data."""
        try:
            if not isinstance(request, dict) or request.get("version") != VERSION:
                text = "the loader speaks version %d of its protocol" % VERSION
                raise LoadError("exception", text)
            sys.setrecursionlimit(max(sys.getrecursionlimit(), STACK))
            answer = self._do(request)
            answer["version"] = VERSION
            return answer
        except LoadError as error:
            return {"version": VERSION, "error": error.to_json()}
        except RecursionError:
            error = LoadError("exception", "values are nested too deep", request.get("file"))
            return {"version": VERSION, "error": error.to_json()}
        except Exception as error:
            # Values of the user's own classes may raise anything long after their file has run.
            located = files.located(error)
            located.file = located.file or request.get("file")
            return {"version": VERSION, "error": located.to_json()}

    def _do(self, request):
        if "do" not in request:
            return self.load(request)
        if self._terminal is not None:
            # Hooks may ask somebody. Job files read nothing, as nobody expects them to.
            os.dup2(self._terminal, 0)
        try:
            return _DEEDS[request["do"]](self, request)
        finally:
            if self._terminal is not None:
                _read_nothing()


_DEEDS = {
    "complete": Loader.complete,
    "plug_in": Loader.plug_in,
    "begin": Loader.begin,
    "hook": Loader.hook,
    "finish": Loader.finish,
}


def _reject_other_format(file: str) -> None:
    message = hints.for_format(place.source_of(file))
    if message:
        raise LoadError("syntax", message, file)


def _read_nothing():
    nothing = os.open(os.devnull, os.O_RDONLY)
    os.dup2(nothing, 0)
    os.close(nothing)


def serve():
    """Answers requests from standard input until it ends."""
    requests = os.fdopen(os.dup(0), "r", encoding="utf-8")
    answers = os.fdopen(os.dup(1), "w", encoding="utf-8")
    _read_nothing()
    os.dup2(2, 1)
    # What hooks say must be there before they ask.
    old = sys.stdout
    sys.stdout = open(1, "w", 1, encoding=old.encoding, errors=old.errors, closefd=False)
    loader = Loader(*[int(number) for number in sys.argv[1:3]])
    del sys.argv[1:]

    def send(message: Dict[str, Any]) -> None:
        sys.stdout.flush()
        answers.write(json.dumps(message) + "\n")
        answers.flush()

    def call_client(request: Dict[str, Any]) -> Any:
        send(dict(request, version=VERSION))
        return json.loads(requests.readline())

    config.connect(call_client)
    try:
        for line in requests:
            send(loader.answer_to(json.loads(line)))
    except KeyboardInterrupt:
        sys.exit(130)
