"""Struct: values with named attributes. Users declare their own the way the schema does."""

import sys
from typing import Any, Dict, List, Sequence, Tuple

from . import hints, place, refs
from .errors import FieldError, UnknownAttribute
from .values import Empty, Object, described


class Field(object):
    """Declaration of an attribute."""

    __slots__ = ("type", "required", "default", "is_extension")

    def __init__(self, kind, required=False, default=Empty, is_extension: bool = False):
        if not (isinstance(kind, type) and issubclass(kind, Object)):
            raise ValueError("%s is not a type of the schema" % described(kind))
        self.type = kind
        self.required = required
        self.is_extension = is_extension
        self.default = default if default is Empty else kind._coerce(default)


def Required(kind):
    """An attribute that has to be given."""
    return Field(kind, required=True)


def Default(kind, value):
    """An attribute with a default."""
    return Field(kind, default=value)


class StructMeta(type):
    """Collects the attributes a class declares, after those of its bases."""

    def __new__(mcs, name, bases, namespace):
        fields = {}
        for base in reversed(bases):
            fields.update(getattr(base, "_fields", {}))
        kept = {}
        for key, value in namespace.items():
            if isinstance(value, type) and issubclass(value, Object) and not key.startswith("__"):
                value = Field(value)
            if isinstance(value, Field):
                if key in fields and fields[key].is_extension:
                    # The class's own attribute keeps its position in json_dumps().
                    del fields[key]
                fields[key] = value
            else:
                kept[key] = value
        kept["_fields"] = fields
        return super().__new__(mcs, name, bases, kept)


class Struct(Object, metaclass=StructMeta):
    """A value with named attributes."""

    _is_struct = True

    def __init__(self, *args, **kw):
        self._values = {name: field.default for name, field in type(self)._fields.items()}
        self._places = {}
        self._place = place.of_caller()
        self._set(args, kw)

    def _set(self, args, kw):
        for arg in args:
            if isinstance(arg, Struct):
                arg = {name: value for name, value in arg._values.items() if value is not Empty}
            if not isinstance(arg, dict):
                reason = "expected a dictionary, got %s; pass each attribute by name, as in %s=..."
                first = next(iter(type(self)._fields), "name")
                raise FieldError(reason % (described(arg), first), (), type(self).__name__)
            self._set_all(arg)
        self._set_all(kw)

    def _set_all(self, given):
        cls = type(self)
        for name, value in given.items():
            field = cls._fields.get(name)
            if field is None:
                raise UnknownAttribute(cls._unknown(name), (".%s" % name,), cls.__name__)
            if value is None and field.is_extension:
                value = field.default
            if value is not Empty:
                try:
                    value = field.type._coerce(value)
                except FieldError as error:
                    remedy = None if error.path else hints.equivalent(cls.__name__, name)
                    if remedy:
                        error.reason += "; " + remedy
                    raise error.inside("." + name, cls.__name__)
            self._values[name] = value
            self._places[name] = self._place

    @classmethod
    def _unknown(cls, name):
        remedy = (
            hints.equivalent(cls.__name__, str(name))
            or hints.nearest(str(name), cls._fields)
            or "remove it, or choose from " + ", ".join(sorted(cls._fields))
        )
        return "%s has no attribute %r; %s" % (cls.__name__, name, remedy)

    @classmethod
    def _coerce(cls, value):
        if cls._is_type_of(value):
            return value
        if isinstance(value, dict):
            return cls(value)
        if isinstance(value, Object):
            got = "a " + type(value).__name__
        elif isinstance(value, type):
            got = "the type %s; call it to make one" % value.__name__
        else:
            got = described(value)
        raise FieldError("expected a %s, got %s" % (cls.__name__, got))

    @classmethod
    def _is_type_of(cls, value):
        """Types with one name and the same attributes are the same: a file may be run twice."""
        if isinstance(value, cls):
            return True
        other = type(value)
        if not isinstance(value, Struct) or other.__name__ != cls.__name__:
            return False
        return other._signature() == cls._signature()

    @classmethod
    def _signature(cls) -> List[Tuple[str, str]]:
        """Omits extensions, so that a file's own copy of an upstream type still matches."""
        fields = cls._fields.items()
        return [(name, field.type.__name__) for name, field in fields if not field.is_extension]

    @classmethod
    def _known_part(cls, data):
        if not isinstance(data, dict):
            return data
        known = {}
        for key, value in data.items():
            field = cls._fields.get(key)
            if field is not None and field.is_extension:
                # Files of Apache Aurora rely on such a key being dropped as unknown.
                text = " WARN] %s.json_load ignores %r; pass strict=True to read it\n"
                sys.stderr.write(text % (cls.__name__, key))
            elif field is not None:
                known[key] = field.type._known_part(value)
        return known

    def __call__(self, *args, **kw):
        twin = self._clone()
        twin._values = dict(self._values)
        twin._places = dict(self._places)
        twin._place = place.of_caller()
        twin._set(args, kw)
        return twin

    def __getattr__(self, name):
        fields = type(self)._fields
        if name in fields:
            return lambda: self._attribute(name)
        if name.startswith("has_") and name[4:] in fields:
            return lambda: self._values[name[4:]] is not Empty
        raise AttributeError("%s has no attribute %r" % (type(self).__name__, name))

    def _attribute(self, name):
        from .values import Run

        value = self._values[name]
        if value is Empty:
            return Empty
        return value._render(Run(), refs.NOTHING.within(self))

    def _missing(self):
        """The first required attribute that is not set, or None."""
        for name, field in type(self)._fields.items():
            if field.required and self._values[name] is Empty:
                return name
        return None

    def _render(self, run, chain):
        inner = chain.within(self)
        twin = self._clone()
        twin._values = {}
        for name, field in type(self)._fields.items():
            value = self._values[name]
            run.path.append("." + name)
            if value is not Empty:
                value = value._render(run, inner)
            elif field.required:
                run.problem("is required and not set")
            run.path.pop()
            twin._values[name] = value
        return twin

    def _step(self, kind, name, chain, run):
        value = self._values.get(name, Empty) if kind == "." else Empty
        return None if value is Empty or type(self)._fields[name].is_extension else value

    def get(self):
        return {name: value.get() for name, value in self._values.items() if value is not Empty}

    def _plain(self):
        return {name: value._plain() for name, value in self._values.items() if value is not Empty}

    def __eq__(self, other):
        if not isinstance(other, Struct) or not type(self)._is_type_of(other):
            return False
        return self._rendered()._plain() == other._rendered()._plain()

    def __hash__(self):
        return hash(self.json_dumps(sort_keys=True))

    def __repr__(self):
        return "%s(%s)" % (
            type(self).__name__,
            ", ".join("%s=%r" % item for item in self._values.items() if item[1] is not Empty),
        )


_TEXT_REMEDIES = {
    "Secret": "give it its own variable, as in env={'PASSWORD': Secret('db')}, or write {{secret[db]}} in env",
    "Build": "use the path of its output, which is relative to the sandbox",
    "Data": "use {{data[NAME]}} for its path",
    "Files": "use its path, which is relative to the sandbox",
    "Expose": "use {{thermos.ports[NAME]}} for the task's port",
    "Notify": "pass it as the job's notify",
}


class ExtensionStruct(Struct):
    """A struct that also takes its attributes by position."""

    def _set(self, args: Sequence[Any], kw: Dict[str, Any]) -> None:
        # Any other struct in the first position is a template to copy.
        is_url = "url" in type(self)._fields and any(type(one).__name__ == "Secret" for one in args[:1])
        if not args or (isinstance(args[0], (dict, Struct)) and not is_url):
            super()._set(args, kw)
            return
        cls = type(self)
        if len(args) > len(cls._fields):
            reason = "got %d positional arguments; the attributes are: %s"
            raise FieldError(reason % (len(args), ", ".join(cls._fields)), (), cls.__name__)
        given = dict(zip(cls._fields, args))
        for name in given:
            if name in kw:
                raise FieldError("is given both by position and by name", ("." + name,), cls.__name__)
        super()._set((given,), kw)

    def __str__(self) -> str:
        """Fails, because formatting would silently put the declaration where the user expects its value."""
        name = type(self).__name__
        raise FieldError("a %s cannot be part of a string; %s" % (name, _TEXT_REMEDIES[name]))

    @classmethod
    def _known_part(cls, data: Any) -> Any:
        return data
