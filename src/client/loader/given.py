"""What hooks are given: the job and its key, and the scheduler's replies, by upstream's names."""

import re
from typing import Any, Dict, Iterable, NamedTuple, Optional

from .schema import Job
from .values import Empty


class RestartSettings(NamedTuple):
    """How a restart goes about it."""

    batch_size: int
    watch_secs: int
    max_per_instance_failures: int
    max_total_failures: int
    health_check_interval_seconds: int


class _KeyParts(NamedTuple):
    cluster: str
    role: str
    env: str
    name: str


class AuroraJobKey(_KeyParts):
    """The key of a job; as text it is CLUSTER/ROLE/ENV/NAME."""

    __slots__ = ()

    class Error(Exception):
        """A key that is none."""

    @classmethod
    def from_path(cls, path: str) -> "AuroraJobKey":
        parts = path.split("/")
        if len(parts) != 4 or not all(re.match(r"^[\w\-.]+$", part) for part in parts[1:]):
            raise cls.Error("%r is not of the form CLUSTER/ROLE/ENV/NAME" % path)
        return cls(*parts)

    @property
    def environment(self) -> str:
        return self.env

    def to_path(self) -> str:
        return "/".join(self)

    def __str__(self) -> str:
        return self.to_path()


class AuroraConfig:
    """A job of a file."""

    def __init__(self, job: Any, hooks: Iterable[Any] = ()) -> None:
        self._job = job
        self.hooks = list(hooks)

    @classmethod
    def of_json(cls, data: Any) -> "AuroraConfig":
        """The job of a JSON file, as the client has read it."""
        return cls(Job._coerce(data))

    def raw(self) -> Any:
        return self._job

    def job_key(self) -> AuroraJobKey:
        return AuroraJobKey(self.cluster(), self.role(), self.environment(), self.name())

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


class ResponseCode:
    """How a scheduler's reply says whether it did what it was asked."""

    INVALID_REQUEST = 0
    OK = 1
    ERROR = 2
    WARNING = 3
    AUTH_FAILED = 4
    JOB_UPDATING_ERROR = 5
    ERROR_TRANSIENT = 6

    _VALUES_TO_NAMES: Dict[int, str] = {}


ResponseCode._VALUES_TO_NAMES = {
    value: name for name, value in vars(ResponseCode).items() if isinstance(value, int)
}


class Reply(dict):  # type: ignore[type-arg]  # Python 3.6 has no other way
    """A struct of the API. Its fields are attributes, and None where they are not set."""

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return self.get(name)

    @property
    def message(self) -> Optional[str]:
        own = self.get("message")
        return own or ", ".join(detail.message or "" for detail in self.details or ())

    messageDEPRECATED = message  # noqa: N815


def reply(data: Any) -> Any:
    """Plain data with attributes."""
    if isinstance(data, dict):
        return Reply((name, reply(value)) for name, value in data.items())
    if isinstance(data, list):
        return [reply(value) for value in data]
    return data


class APIError(Exception):
    """A reply that is not OK."""

    def __init__(self, response: Any) -> None:
        super().__init__(response)
        self.response = response

    def __str__(self) -> str:
        code = ResponseCode._VALUES_TO_NAMES.get(self.response.responseCode, "UNKNOWN")
        return "APIError: %s: %s" % (code, self.response.message)


class NoReply(Exception):
    """The call of the scheduler failed, and there is no reply."""
