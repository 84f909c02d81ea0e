"""The schema of job files, built from schema.json, which the client's Rust rules also read.

In that file, each struct maps its attributes to "Type", "required Type" or ["Type", DEFAULT]. A type is either
a primitive or defined earlier; "[Type]" is a list, "{Type}" a map with string keys, and "One | Other" a choice.
"Type..." is one value or a list. A list in place of a struct is an Enum.

The prefix "extension" marks an attribute that Apache Aurora does not have. Its files use the same names for their
own bindings and attributes, so references never resolve to an extension. A struct that has only extensions takes
positional arguments, and an extension that is a list also takes a single value.
"""

from typing import Dict

from .containers import Choice, List, Map, ShortList
from .hints import read_data
from .structs import Default, ExtensionStruct, Field, Required, Struct, StructMeta
from .values import Boolean, Empty, Enum, Float, Integer, String

BYTES = 1
KB = 1024 * BYTES
MB = 1024 * KB
GB = 1024 * MB
TB = 1024 * GB

AURORA_EXECUTOR_NAME = "AuroraExecutor"


def _build_types(table):
    """Builds the types of a table, keyed by name."""
    types = {"Boolean": Boolean, "Float": Float, "Integer": Integer, "String": String}

    def kind(words):
        if words[0] == "[":
            return List(kind(words[1:-1]))
        if words[0] == "{":
            return Map(String, kind(words[1:-1]))
        if words.endswith("..."):
            return Choice([kind(words[:-3]), ShortList(kind(words[:-3]))])
        if " | " in words:
            return Choice([kind(one) for one in words.split(" | ")])
        return types[words]

    def field(key, declared):
        text, default = declared if isinstance(declared, list) else (declared, Empty)
        words = text.split(" ")
        name = " ".join(word for word in words if word not in ("extension", "required"))
        is_extension = "extension" in words
        # A string would look like a shell command, but name one program.
        is_short = is_extension and name[0] == "[" and key != "entrypoint"
        declared_type = ShortList(kind(name[1:-1])) if is_short else kind(name)
        return Field(declared_type, "required" in words, default, is_extension)

    for name, members in table.items():
        if isinstance(members, list):
            types[name] = Enum(name, members)
        else:
            fields = {key: field(key, declared) for key, declared in members.items()}
            is_extension = all(one.is_extension for one in fields.values())
            types[name] = StructMeta(name, (ExtensionStruct if is_extension else Struct,), fields)
    return types


_TYPES = _build_types(read_data("schema.json"))
Announcer = _TYPES["Announcer"]
Constraint = _TYPES["Constraint"]
HealthCheckConfig = _TYPES["HealthCheckConfig"]
Job = _TYPES["Job"]
LifecycleConfig = _TYPES["LifecycleConfig"]
Process = _TYPES["Process"]
Resources = _TYPES["Resources"]
Task = _TYPES["Task"]


class ThermosContext(Struct):
    ports = Map(String, Integer)
    task_id = String
    user = String


class MesosContext(Struct):
    instance = Required(Integer)
    hostname = Required(String)


class MesosTaskInstance(Struct):
    task = Required(Task)
    instance = Required(Integer)
    role = Required(String)
    announce = Announcer
    environment = Required(String)
    health_check_config = Default(HealthCheckConfig, HealthCheckConfig())
    lifecycle = LifecycleConfig


def extension_types() -> Dict[str, type]:
    """Returns the types that Apache Aurora does not have."""
    return {name: kind for name, kind in _TYPES.items() if issubclass(kind, ExtensionStruct)}


def names():
    """Returns the schema's names for a job file's namespace, excluding `extension_types`."""
    found = {
        "AURORA_EXECUTOR_NAME": AURORA_EXECUTOR_NAME,
        "BYTES": BYTES,
        "KB": KB,
        "MB": MB,
        "GB": GB,
        "TB": TB,
        "DefaultHealthChecker": _TYPES["HealthCheckerConfig"](http={}),
        "DefaultLifecycleConfig": LifecycleConfig(http={}),
        "DisableLifecycle": LifecycleConfig(),
        "MesosContext": MesosContext,
        "MesosJob": Job,
        "MesosTaskInstance": MesosTaskInstance,
        "Service": Job(service=True),
        "ThermosContext": ThermosContext,
        "VolumeMode": _TYPES["Mode"],
    }
    found.update(item for item in _TYPES.items() if not issubclass(item[1], ExtensionStruct))
    return found
