"""Source locations in the user's files: the running line, and the line that sets an attribute."""

import ast
import sys

_files = {}
"""Source of each file that was run, by the name it was compiled under."""

_narrowed = {}
"""Cache for `narrowed`, since many values come from the same line."""


def remember(file, source):
    """Registers `file` as a user file."""
    _files[file] = (source, None)


def forget_all():
    _files.clear()
    _narrowed.clear()


def source_of(file: str) -> str:
    """Returns the text of a user file, which is empty if it could not be read."""
    source = _files.get(file, ("", None))[0]
    return source.decode("utf-8-sig", "replace") if isinstance(source, bytes) else str(source)


def is_users(file):
    return file in _files


def of_caller():
    """Returns (file, line) of the innermost frame in the user's files, or None."""
    if not _files:
        return None
    frame = sys._getframe(1)
    while frame is not None:
        if frame.f_code.co_filename in _files:
            return frame.f_code.co_filename, frame.f_lineno
        frame = frame.f_back
    return None


def narrowed(where, attribute):
    """Returns the line that passes `attribute` in the call at `where`, or `where` if that is not unique.

    A call may span many lines, but a frame reports only one.
    """
    if where is None or not attribute:
        return where
    file, line = where
    known = _narrowed.get((file, line, attribute))
    if known is None:
        calls = _calls(file).get(attribute, ())
        lines = {own for first, last, own in calls if first <= line <= last}
        known = _narrowed[file, line, attribute] = lines.pop() if len(lines) == 1 else line
    return file, known


def _calls(file):
    """Maps each keyword to (first line, last line, keyword line) of every call that passes it."""
    source, calls = _files.get(file, ("", {}))
    if calls is None:
        try:
            tree = ast.parse(source)
        except (SyntaxError, ValueError):
            tree = ast.Module(body=[])
        calls = {}
        for node in ast.walk(tree):
            if isinstance(node, ast.Call) and node.keywords:
                last = max(getattr(inner, "lineno", node.lineno) for inner in ast.walk(node))
                for word in node.keywords:
                    if word.arg:
                        own = (node.lineno, last, word.value.lineno)
                        calls.setdefault(word.arg, []).append(own)
        _files[file] = (source, calls)
    return calls
