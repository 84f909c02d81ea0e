"""Runs job files: their namespace, include(), and the places of their errors."""

import ast
import builtins
import codecs
import errno
import functools
import os
import re
import sys
import types
import warnings

from . import containers, helpers, hints, place, quotient, refs, schema, structs, values
from .errors import FieldError, LoadError

_MODULE = "__aurora__"

_PYTHON_2 = re.compile(
    r"^\s*(print\s+[^\s(=]|exec\s+[^\s(=]|raise\s+\w+\s*,|except\s+[\w.]+\s*,|.*<>|.*`|[^*]*\b0\d[^*]*$)"
)


_WIDE = (
    # The first two marks begin alike.
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF32_BE, "utf-32"),
)


class MustacheParser(object):
    """Text with references, for files that resolve it themselves."""

    @staticmethod
    def resolve(text, *scopes):
        value, left = values.String(text).bind(*reversed(scopes)).interpolate()
        return value.get(), left


def _type_names():
    return {
        "Boolean": values.Boolean,
        "Choice": containers.Choice,
        "Default": structs.Default,
        "Empty": values.Empty,
        "Enum": values.Enum,
        "Environment": values.Environment,
        "Float": values.Float,
        "Integer": values.Integer,
        "List": containers.List,
        "Map": containers.Map,
        "MustacheParser": MustacheParser,
        "Namable": values.Object,
        "Ref": refs.Ref,
        "Required": structs.Required,
        "String": values.String,
        "Struct": structs.Struct,
        "Type": values.Object,
        "TypeCheck": values.TypeCheck,
        "TypeFactory": structs.StructMeta,
    }


def _python_2_names():
    """Builtins of Python 2 that job files use and that have a plain successor."""
    return {
        "basestring": str,
        "long": int,
        "print": _print,
        "raw_input": input,
        "reduce": functools.reduce,
        "unichr": chr,
        "unicode": str,
        "xrange": range,
    }


def _print(*words, **how):
    """Prints bytes as the text that they are."""
    text = [one.decode("utf-8", "replace") if isinstance(one, bytes) else one for one in words]
    print(*text, **how)


def namespace():
    """The globals a job file starts with."""
    names = {"__name__": _MODULE}
    names.update(_python_2_names())
    names.update(_type_names())
    names.update(schema.names())
    names.update(helpers.names())
    return names


def offer(modules):
    """Makes more modules importable, by their names and what is in them."""
    _MORE.update(modules)


_MORE = {}  # type: dict


def _offer_modules():
    """Makes upstream's modules importable. Most of their names are in the namespace anyway."""
    whole = namespace()
    offered = {
        "pystachio": _type_names(),
        "apache.aurora.config.schema.base": whole,
        "apache.thermos.config.schema": whole,
        "apache.thermos.config.schema_base": whole,
        "apache.thermos.config.schema_helpers": whole,
        "twitter.common.log": {
            level: (lambda name: lambda *args: log(name, *args))(level)
            for level in ("debug", "info", "warn", "warning", "error", "fatal")
        },
    }
    offered.update(_MORE)
    for name, members in offered.items():
        parts = name.split(".")
        for length in range(1, len(parts) + 1):
            full = ".".join(parts[:length])
            if full not in sys.modules:
                module = types.ModuleType(full)
                module.__path__ = []
                sys.modules[full] = module
            if length > 1:
                setattr(
                    sys.modules[".".join(parts[: length - 1])], parts[length - 1], sys.modules[full]
                )
        vars(sys.modules[name]).update(
            {key: value for key, value in members.items() if not key.startswith("__")}
        )


def log(level, message, *args):
    """Writes a line in the form of the client's own."""
    sys.stderr.write("%s] %s\n" % (level.upper()[:5].rjust(5), message % args if args else message))


class Runner(object):
    """Runs one job file and what it includes, all in one namespace."""

    def __init__(self):
        # dataclasses and typing look up the module of a class to resolve its string annotations.
        module = sys.modules[_MODULE] = types.ModuleType(_MODULE)
        self.names = vars(module)
        self.names.update(namespace())
        # As builtins, they cannot replace a file's own definitions by `import *`, and are not in globals().
        vars(builtins).update(schema.extension_types())
        self.names["include"] = self.include
        self.names[quotient.NAME] = quotient.divider(lambda text: log("warn", "%s", text))
        self._stack = []

    def run(self, file, source=None):
        """Runs `file`, or `source` under its name; raises LoadError."""
        _offer_modules()
        _refuse_bytes_as_text()
        try:
            self._execute(file, source)
        except LoadError:
            raise
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            raise located(error)
        return self.names

    def include(self, path):
        """Runs another file in the same namespace; the path starts at the including file."""
        if self._stack and self._stack[-1] is None:
            raise ValueError("include() needs a file to start from, and this text has none")
        base = os.path.dirname(self._stack[-1])
        target = os.path.join(base, os.fsdecode(path) if isinstance(path, bytes) else str(path))
        if target in self._stack:
            raise ValueError("%s includes itself" % target)
        self._execute(target, None)

    def _execute(self, file, source):
        included = bool(self._stack)
        if source is None:
            source = _read(file, included)
            directory = file
        else:
            directory = None
        place.remember(file, source)
        code = _compiled(source, file)
        self._stack.append(directory)
        outer = self.names.get("__file__")
        self.names["__file__"] = file
        try:
            exec(code, self.names)
        finally:
            self._stack.pop()
            self.names["__file__"] = outer


def _refuse_bytes_as_text():
    """Makes `'%s' % b'1.2'` an error where the user's files do it: under Python 3 it gives "b'1.2'".

    Python warns of it only when it was started with -b.
    """
    warnings.simplefilter("always", BytesWarning)
    warnings.showwarning = _show_warning


_show_others = warnings.showwarning


def _show_warning(message, category, filename, lineno, file=None, line=None):
    if not issubclass(category, BytesWarning):
        _show_others(message, category, filename, lineno, file, line)
    elif not _is_library(filename):
        raise BytesAsText(message)


def _is_library(file):
    known = (os.path.dirname(os.__file__), "site-packages", "dist-packages")
    return any(part in file for part in known)


class BytesAsText(ValueError):
    """Bytes that were about to become text, or were compared with it."""

    def __str__(self):
        doing = "becoming text" if "str()" in str(self.args[0]) else "compared with text"
        return (
            "bytes are %s, which Python 3 does not do as Python 2 did: write .decode() behind them, "
            "as in subprocess.check_output(...).decode().strip()" % doing
        )


class Unreadable(ValueError):
    """A file that cannot be read."""


def _read(file, included):
    try:
        with open(file, "rb") as stream:
            return _narrowed(stream.read(), file)
    except (IOError, OSError) as error:
        if error.errno == errno.ENOENT:
            reason = "there is no such file"
        elif error.errno == errno.EISDIR:
            reason = "cannot be read: it is a directory; name the .aurora file in it"
        elif error.errno == errno.EACCES:
            reason = "cannot be read: %s; give your user access with chmod or chown" % error.strerror
        else:
            reason = "cannot be read: %s" % (error.strerror or error)
        if included:
            raise Unreadable("include(%r): %s: %s" % (os.path.basename(file), file, reason))
        if error.errno == errno.ENOENT:
            reason += "; " + hints.for_missing_file(file)
        raise LoadError("not_found", reason, file)


def _narrowed(data, file):
    """Decodes UTF-16 and UTF-32, as Windows saves them. Python itself decodes all other files."""
    encoding = next((name for mark, name in _WIDE if data.startswith(mark)), None)
    if encoding is None and b"\0" in data[:2]:
        encoding = "utf-16-be" if data[:1] == b"\0" else "utf-16-le"
    if encoding is None:
        return data
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        reason = "looks like %s, but is not: %s; save it as UTF-8"
        raise LoadError("syntax", reason % (encoding.upper(), error.reason), file)


def _compiled(source, file):
    try:
        tree = compile(source, file, "exec", ast.PyCF_ONLY_AST, dont_inherit=True)
        _hide_probed_types(tree)
        return compile(quotient.marked(tree), file, "exec", dont_inherit=True)
    except SyntaxError:
        raise
    except ValueError as error:
        # Python 3.6 raises this for a NUL.
        raise SyntaxError(str(error), (file, None, None, None))


def _hide_probed_types(tree: ast.AST) -> None:
    """Lets `try: Secret` raise NameError, as it does upstream: such a file then defines its own."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Name):
            if node.value.id in schema.extension_types():
                vars(builtins).pop(node.value.id, None)


def _users_lines(trace):
    """(file, line) of the frames in the user's files, outermost first."""
    lines = []
    while trace is not None:
        file = trace.tb_frame.f_code.co_filename
        if place.is_users(file):
            lines.append((file, trace.tb_lineno))
        trace = trace.tb_next
    return lines


def located(error):
    """A LoadError for an exception that a file raised."""
    lines = _users_lines(error.__traceback__)
    field = None
    if isinstance(error, SyntaxError):
        kind, message = "syntax", _syntax_message(error)
        if error.filename is not None and place.is_users(error.filename):
            lines.append((error.filename, error.lineno))
    elif isinstance(error, FieldError):
        kind, message, field = "type", error.reason, error.field or None
    elif isinstance(error, Unreadable):
        kind, message = "not_found", str(error)
    elif isinstance(error, SystemExit):
        kind, message = "exception", "the file ended the program: SystemExit(%s)" % error.code
    else:
        kind, message = "exception", "%s: %s" % (type(error).__name__, error)
        message += _hint(error)
    innermost = lines[-1] if lines else (None, None)
    if isinstance(error, FieldError) and error.path:
        innermost = place.narrowed(innermost, error.path[0].lstrip(".")) if lines else innermost
    return LoadError(kind, message, innermost[0], innermost[1], field, _includes(lines))


def _includes(lines):
    """Where each file on the way to the innermost was included, innermost first."""
    chain = []
    for index in range(len(lines) - 1, 0, -1):
        if lines[index][0] != lines[index - 1][0]:
            chain.append("%s:%s" % lines[index - 1])
    return chain


def _syntax_message(error):
    message = "SyntaxError: %s" % error.msg
    text = (error.text or "").rstrip("\n")
    if "unicode error" in error.msg or "Non-UTF-8" in error.msg:
        remedy = "save the file as UTF-8, or name its encoding in the first line: # -*- coding: cp1252 -*-"
    elif _PYTHON_2.match(hints.code_of(text)) or "Missing parentheses" in error.msg:
        remedy = "job files are run by Python 3; this looks like Python 2"
    else:
        remedy = hints.for_syntax(text, error.msg)
    message += " (%s)" % remedy
    if text.strip():
        message += "\n    %s" % text.strip()
    return message


def _hint(error: BaseException) -> str:
    text = str(error)
    for old, new in (("iteritems", "items"), ("itervalues", "values"), ("has_key", "in")):
        if isinstance(error, AttributeError) and old in text:
            return " (job files are run by Python 3: use %s)" % new
    undefined = re.match(r"name '(\w+)' is not defined", text)
    if isinstance(error, NameError) and undefined:
        known = [*vars(sys.modules[_MODULE]), *schema.extension_types()]
        return " (%s)" % hints.for_name(undefined.group(1), known)
    if isinstance(error, KeyError) and re.fullmatch("'[A-Z][A-Z0-9_]+'", text):
        return " (if this is an environment variable, set it in your shell: export %s=...)" % text.strip("'")
    if isinstance(error, ImportError) and error.name == "aurora":
        return " (remove the import: Service, Job and the other types are predefined)"
    remedy = hints.for_exception(error)
    return " (%s)" % remedy if remedy else ""
