"""Upstream's `AuroraConfig`: the job that hooks inspect and modify."""

import getpass
import json
from collections import defaultdict
from typing import Any, Callable, Dict, Iterable, List, Optional, Sequence, Set, Tuple

from . import api_types, files, handover
from .given import AuroraJobKey
from .schema import Job, MesosContext
from .values import Empty, Environment

Json = Dict[str, Any]


class AuroraConfig:
    """One job of a job file."""

    class Error(Exception):
        """Base class of configuration errors."""

    class InvalidConfig(Error):
        """The job is incomplete or cannot be converted."""

        def __str__(self) -> str:
            return "The configuration was invalid: %s" % self.args[0]

    # Sends a request to the client, which owns validation and conversion, and returns its response.
    _call_client: Callable[[Json], Json]

    def __init__(self, job: Any) -> None:
        self.validate_job(job)
        self._job = self._original = self.standard_bindings(job)
        self._metadata: List[Tuple[str, str]] = []
        # The client's conversion of `_original`, which includes the tier and image digests.
        self._converted: Optional[Json] = None
        self.binding_dicts: Dict[str, Json] = defaultdict(dict)
        self.hooks: List[Any] = []

    @classmethod
    def plugins(cls) -> Sequence[Callable[[Any, Any], Any]]:
        return []

    @classmethod
    def apply_plugins(cls, config: "AuroraConfig", env: Optional[Json] = None) -> "AuroraConfig":
        for plugin in cls.plugins():
            if not callable(plugin):
                raise cls.Error("the configuration plug-in %r is not callable" % (plugin,))
            plugin(config, env)
        return config

    @classmethod
    def pick(
        cls,
        env: Json,
        name: Optional[str],
        bindings: Optional[Iterable[Any]],
        select_cluster: Optional[str] = None,
        select_role: Optional[str] = None,
        select_env: Optional[str] = None,
    ) -> Any:
        """Returns the only job in `env` that matches; None matches everything."""
        bindings = list(bindings or ())
        jobs = [job.bind(*bindings) for job in env.get("jobs") or ()]
        wanted = (select_cluster, select_role, select_env, name)
        matches = [
            job
            for job in jobs
            if all(part is None or part == own for part, own in zip(wanted, _key_of(job)))
        ]
        if len(matches) != 1:
            pattern = "/".join(part or "*" for part in wanted)
            keys = ", ".join(str(_key_of(job)) for job in jobs) or "no jobs"
            raise ValueError("%d jobs match %s; the file has %s" % (len(matches), pattern, keys))
        return matches[0]

    @classmethod
    def load(cls, filename: str, *args: Any, **selection: Any) -> "AuroraConfig":
        return cls._select(files.Runner().run(filename), *args, **selection)

    @classmethod
    def load_json(cls, filename: str, *args: Any, **selection: Any) -> "AuroraConfig":
        with open(filename, encoding="utf-8") as file:
            return cls.loads_json(file.read(), *args, **selection)

    @classmethod
    def loads_json(cls, string: str, *args: Any, **selection: Any) -> "AuroraConfig":
        data = json.loads(string)
        jobs = [Job._coerce(job) for job in data.get("jobs", [data])]
        return cls._select({"jobs": jobs}, *args, **selection)

    @classmethod
    def _select(
        cls,
        env: Json,
        name: Optional[str] = None,
        bindings: Optional[Iterable[Any]] = None,
        select_cluster: Optional[str] = None,
        select_role: Optional[str] = None,
        select_env: Optional[str] = None,
        use_memoized_env: bool = False,
    ) -> "AuroraConfig":
        config = cls(cls.pick(env, name, bindings, select_cluster, select_role, select_env))
        config.hooks = list(env.get("hooks") or ())
        return cls.apply_plugins(config, env)

    @classmethod
    def validate_job(cls, job: Any) -> None:
        needs_task = not (job.has_command() or job.has_image())
        for field in ("cluster", "task", "role") if needs_task else ("cluster", "role"):
            if not getattr(job, "has_" + field)():
                raise cls.InvalidConfig('%s required for job "%s"' % (field.title(), job.name()))
        if needs_task and not job.task().has_processes():
            raise cls.InvalidConfig('Processes required for task on job "%s"' % job.name())

    @classmethod
    def standard_bindings(cls, job: Any) -> Any:
        return job.in_scope(handover._STANDARD)

    def context(self, instance: Optional[int] = None) -> Any:
        fields = {} if instance is None else {"instance": instance}
        return Environment(mesos=MesosContext(**fields))

    def job(self) -> Any:
        """Returns the Thrift JobConfiguration, with all changes so far. Modifying it has no effect."""
        converted = self._converted
        if converted is None or self._job is not self._original:
            request = {"convert": handover.of_job(self._job), "user": getpass.getuser()}
            response = AuroraConfig._call_client(request)
            if "invalid" in response:
                raise self.InvalidConfig(response["invalid"])
            converted = response["converted"]
        job = api_types.decode("JobConfiguration", converted)
        job.taskConfig.metadata |= {api_types.TYPES["Metadata"](*pair) for pair in self._metadata}
        return job

    def ports(self) -> Set[str]:
        """Returns the names of the ports that the scheduler allocates."""
        return {resource.namedPort for resource in self.job().taskConfig.resources} - {None}

    def has_health_port(self) -> bool:
        job = handover.of_job(self._job)["job"]
        task = [job["task"], job.get("command")]
        return "{{thermos.ports[health]}}" in json.dumps(task)

    def bind(self, binding: Any) -> None:
        self._job = self._job.bind(binding)

    def update_job(self, new_job: Any) -> None:
        self._job = Job._coerce(new_job)

    def add_metadata(self, key: Any, value: Any) -> None:
        self._metadata.append((str(key), str(value)))

    def raw(self) -> Any:
        return self._job

    def job_key(self) -> AuroraJobKey:
        return _key_of(self._job)

    def name(self) -> str:
        return str(self._job.name())

    def role(self) -> str:
        return str(self._job.role())

    def cluster(self) -> str:
        return str(self._job.cluster())

    def environment(self) -> str:
        return str(self._job.environment())

    def instances(self) -> int:
        return int(self._job.instances())

    def task(self, instance: int = 0) -> Any:
        return self._job.bind({"mesos.instance": str(instance)}).task()

    def update_config(self) -> Any:
        return self._job.update_config()

    def health_check_config(self) -> Any:
        return self._job.health_check_config()

    def is_dedicated(self) -> bool:
        constraints = self._job.constraints()
        return constraints is not Empty and "dedicated" in constraints.get()

    def __repr__(self) -> str:
        return "AuroraConfig(%s)" % str(self.job_key())


def _key_of(job: Any) -> AuroraJobKey:
    parts = (job.cluster(), job.role(), job.environment(), job.name())
    return AuroraJobKey(*map(str, parts))


def connect(call_client: Callable[[Json], Json]) -> None:
    """Sets the callback that sends jobs to the client for conversion."""
    AuroraConfig._call_client = call_client


def for_hooks(job: Any, converted: Optional[Json], hooks: Iterable[Any]) -> AuroraConfig:
    """Wraps the job of a command, which the client has already converted."""
    config = AuroraConfig(Job._coerce(job))
    config._converted = converted
    config.hooks = list(hooks)
    return config


def changes(config: AuroraConfig) -> Json:
    """Returns the changes made by hooks, for the client to submit."""
    is_replaced = config._job is not config._original
    return {
        "job": handover.of_job(config._job) if is_replaced else None,
        "metadata": config._metadata,
    }


def get_config(
    jobname: Optional[str],
    config_file: str,
    json: bool = False,
    bindings: Iterable[Any] = (),
    **selection: Any,
) -> AuroraConfig:
    """Loads one job of a file."""
    load = AuroraConfig.load_json if json else AuroraConfig.load
    return load(config_file, jobname, bindings, **selection)
