"""Converts the `jobs` of a file to plain data, in the format of JSON job files.

References that have a value are resolved here: only Python knows what was bound where. The client does
everything else: it gives the values their types, finds missing ones, checks and converts.
"""

from typing import Any, Dict

from . import place, refs
from .containers import ChoiceBase, ListBase
from .errors import EndlessReplacement, FieldError, InvalidReference, LoadError
from .schema import MB, Job, Resources, Task
from .structs import Struct
from .values import Empty, Environment, Run, String

_STANDARD = {"mesos.role": "{{role}}", "mesos.cluster": "{{cluster}}", "thermos.user": "{{role}}"}

_DEFAULT_DEPENDS_ON_JOB = ("batch_size", "lifecycle", "watch_secs")
"""Attributes that are omitted unless the file sets them: the client chooses their defaults."""


_file: Dict[str, Any] = {}
"""What every job gets from the file that was run last, also after a hook has changed it."""


def set_edition(edition: Any) -> None:
    """Records the file's variable `edition`, which files of Apache Aurora may use for any kind of value."""
    _file.clear()
    if edition is not None:
        is_number = type(edition) in (int, float) and abs(edition) < 2**53
        is_text = type(edition) is str and all(ord(char) < 128 for char in edition)
        _file["edition"] = edition if is_number or is_text else False


def jobs_of(names, file, bindings):
    """The jobs in the namespace of a file that has run, or None if it sets none."""
    bound = _bindings(bindings)
    if names.get("jobs") is None:
        return None
    jobs = [_job(one, file, at) for at, one in enumerate(_listed(names["jobs"], file))]
    return [job.bind(*bound).in_scope(_STANDARD) for job in jobs]


def jobs_around(tasks, fields, file):
    """A job for each task; a task without resources gets some, as its job must have them."""
    jobs = []
    for at, value in enumerate(tasks):
        try:
            task = Task._coerce(value)
        except FieldError as error:
            field = "export[%d]%s" % (at, "".join(error.path))
            raise LoadError("type", error.reason, file, None, field)
        if not task.has_resources():
            task = task(resources=Resources(cpu=1.0, ram=256 * MB, disk=256 * MB))
        jobs.append(Job(task=task, **fields))
    return jobs


def with_key(job: Any, key: Dict[str, str]) -> Any:
    """Sets the parts of the key that a job omits, and keeps its source locations."""
    omitted = {name: String(key[name]) for name in ("cluster", "role", "environment") if job._values[name] is Empty}
    twin = job.copy()
    twin._values = dict(job._values, **omitted)
    twin._omits_key = bool(omitted)
    return twin


def of_job(job):
    """A job as plain data."""
    return _Handover(job).answer


def _listed(jobs, file):
    if isinstance(jobs, Job):
        raise LoadError("selection", "`jobs` is a single Job; write jobs = [...]", file)
    if isinstance(jobs, dict) and any(isinstance(key, str) for key in jobs):
        raise LoadError("selection", "`jobs` is a dictionary; write jobs = [Service(name='web', ...)]", file)
    try:
        return list(jobs)
    except TypeError:
        raise LoadError("selection", "`jobs` is not a list of Jobs; write jobs = [Service(name='web', ...)]", file)


def _job(value, file, at):
    try:
        return Job._coerce(value)
    except FieldError as error:
        if not error.path:
            error.reason += "; write jobs = [web, db] after web = Service(...), without quotes or a comma after it"
        raise LoadError("type", error.reason, file, None, "jobs[%d]%s" % (at, "".join(error.path)))


def _bindings(pairs):
    bound = []
    for name, value in pairs:
        try:
            bound.append(Environment({str(name): str(value)}))
        except ValueError as error:
            raise LoadError("type", "--bind %s=%s: %s" % (name, value, error))
    return bound


class _Handover(object):
    """One job as plain data, with the lines that its fields come from."""

    def __init__(self, job):
        self._run = Run()
        self._places = {}
        self._problem = None
        data = self._value(job, Job, refs.NOTHING, "")
        self.answer = {"job": data, "places": self._places, "problem": self._problem}
        self.answer.update(_file)
        if getattr(job, "_omits_key", False):
            self.answer["omits_key"] = True

    def _value(self, value, kind, chain, path):
        """None stands for Empty."""
        if value is Empty:
            return None
        if value._is_simple:
            return self._simple(value, chain, path)
        inner = chain.within(value)
        if value._is_struct:
            return self._struct(value, kind, inner, path)
        if isinstance(value, ListBase):
            declared = value if issubclass(kind, ChoiceBase) else kind
            return [
                self._value(item, declared._item, inner, "%s[%d]" % (path, at))
                for at, item in enumerate(value)
            ]
        data = {}
        for key, one in value.items():
            field = "%s[%s]" % (path, key)
            name = str(self._simple(key, inner, field))
            data[name] = self._value(one, kind._value, inner, field)
        return data

    def _struct(self, value, kind, inner, path):
        if issubclass(kind, ChoiceBase):
            structs = [one for one in kind._alternatives if issubclass(one, Struct)]
            kind = next(one for one in structs if one._is_type_of(value))
        if value._place:
            self._places[path + "."] = value._place
        data = {}
        # A file's own kind of Process may have attributes that only the file knows.
        for name, field in kind._fields.items():
            is_inherited = type(value)._fields.get(name) is field
            if field.is_extension and not is_inherited:
                continue
            if name in _DEFAULT_DEPENDS_ON_JOB and is_inherited and name not in value._places:
                continue
            given = "%s.%s" % (path, name)
            where = place.narrowed(value._places.get(name), name)
            if where:
                self._places[given] = where
            data[name] = self._value(value._values[name], field.type, inner, given)
        return data

    def _simple(self, value, chain, path):
        raw = value._raw
        if isinstance(raw, str) and "{{" in raw:
            try:
                return refs.resolve(raw, chain.within(value), self._run)[0]
            except (InvalidReference, EndlessReplacement) as error:
                self._problem = self._problem or [path, str(error)]
        if isinstance(value, String) or raw in (float("inf"), float("-inf")) or raw != raw:
            return str(raw)
        return raw
