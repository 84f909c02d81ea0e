# Run with `python3 -c` by jobfile/loader.rs. The first line of standard input is the size of what follows: a JSON
# object that maps the names of the loader's modules and data to their text. The lines after it are requests.
import sys

# Files in the working directory must not shadow modules. Python before 3.11 ignores PYTHONSAFEPATH.
if "" in sys.path:
    sys.path.remove("")

import importlib.machinery
import importlib.util  # Existing job files may use it after a bare `import importlib`.
import json
import os
import types

HIDDEN = "AURORA_HIDDEN_"
os.environ.pop("PYTHONSAFEPATH", None)
# PYTHONHASHSEED stays set unless the user has a value, so Python programs that a job file runs are deterministic too.
for variable in [name for name in os.environ if name.startswith(HIDDEN)]:
    os.environ[variable[len(HIDDEN) :]] = os.environ.pop(variable)


# Not derived from importlib.abc, whose import takes longer than starting Python.
class Embedded:
    def __init__(self, sources):
        self.sources = sources

    def find_spec(self, name, path=None, target=None):
        if name not in self.sources:
            return None
        return importlib.machinery.ModuleSpec(name, self, is_package="." not in name)

    def create_module(self, spec: importlib.machinery.ModuleSpec) -> None:
        return None

    def exec_module(self, module: types.ModuleType) -> None:
        exec(self.sources[module.__name__], vars(module))

    def get_source(self, name):
        return self.sources[name]

    def get_data(self, path):
        return self.sources[path].encode("utf-8")


if sys.version_info < (3, 6):
    sys.exit("job files need Python 3.6 or newer; this is %s" % sys.version.split()[0])


def take(size):
    taken = bytearray()
    while len(taken) < size:
        piece = sys.stdin.buffer.raw.read(size - len(taken))
        if not piece:
            sys.exit("the loader was started without its modules")
        taken += piece
    return bytes(taken)


def modules():
    # Read past all buffers: what follows is for the loader.
    size = b""
    while not size.endswith(b"\n"):
        size += take(1)
    return json.loads(take(int(size)).decode("utf-8"))


try:
    sys.meta_path.insert(0, Embedded(modules()))
    sys.dont_write_bytecode = True
    from aurora_loader.main import serve

    serve()
except KeyboardInterrupt:
    sys.exit(130)
