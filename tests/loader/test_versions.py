"""The loader runs on the system's Python: 3.6 on RHEL 8, and 3.9 on macOS."""

import ast
import unittest
from pathlib import Path

from support import ROOT


class OldPython(unittest.TestCase):
    def test_syntax_and_annotations_are_old_enough(self) -> None:
        for path in Path(ROOT, "src/client/loader").glob("*.py"):
            for node in ast.walk(ast.parse(path.read_text(), path.name, feature_version=(3, 6))):
                # These parse, but fail when they are evaluated.
                if annotation := getattr(node, "annotation", None) or getattr(node, "returns", None):
                    self.assertNotRegex(ast.unparse(annotation), r"\||\b(dict|list|set|tuple|type)\[", path.name)
