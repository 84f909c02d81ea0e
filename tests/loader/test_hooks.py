"""Binding of hook arguments for all supported signatures."""

from __future__ import annotations

import unittest
from collections.abc import Callable
from typing import Any

import support
from loader import given, hooks, main

KEY = ["west", "www", "prod", "hello"]
SETTINGS = {
    "batch_size": 2,
    "watch_secs": 30,
    "max_per_instance_failures": 0,
    "max_total_failures": 0,
    "health_check_interval_seconds": 3,
}


def call(method: str = "kill_job", **values: Any) -> hooks.Call:
    return hooks.Call(method, dict({"job_key": KEY}, **values), None)


def seen(
    function: Callable[..., Any],
    one: hooks.Call | None = None,
    event: str = "pre",
    result: Any = None,
) -> Any:
    """Returns the arguments that a hook is called with."""
    name = "%s_%s" % (event, (one or call()).method)
    hook = type("Hook", (), {name: staticmethod(function)})()
    return (one or call(instances=[1], message="why")).run(hook, event, result)


class Arguments(unittest.TestCase):
    def test_upstream_documented_and_actual_names_are_accepted(self) -> None:
        key = given.AuroraJobKey(*KEY)
        self.assertEqual((key, [1]), seen(lambda job_key, shards=None: (job_key, shards)))
        self.assertEqual(
            (key, [1], "why"),
            seen(
                lambda job_key, instances=None, config=None, message=None: (
                    job_key,
                    instances,
                    message,
                )
            ),
        )
        restart = call("restart", shards=[0], restart_settings=SETTINGS)
        self.assertEqual(
            ([0], 2, 3),
            seen(
                lambda job_key, shards, update_config, health_check_interval_seconds: (
                    shards,
                    update_config.batch_size,
                    health_check_interval_seconds,
                ),
                restart,
            ),
        )

    def test_variadic_parameters_receive_remaining_arguments(self) -> None:
        args, kw = seen(lambda *args, **kw: (args, kw))
        self.assertEqual(("west/www/prod/hello",), tuple(str(one) for one in args))
        self.assertEqual({"instances": [1], "config": None, "message": "why"}, kw)
        self.assertEqual({"config": None, "message": "why"}, seen(lambda job_key, shards, **kw: kw))

    def test_unknown_parameter_name_binds_positionally(self) -> None:
        self.assertEqual("west/www/prod/hello", str(seen(lambda job: job)))
        with self.assertRaises(TypeError):
            seen(lambda job, other: job)

    def test_results_come_first(self) -> None:
        shown = seen(lambda result, job_key: (result, job_key.name), event="post", result="OK")
        self.assertEqual(("OK", "hello"), shown)

    def test_generic_hooks_get_both_kinds_of_arguments(self) -> None:
        def documented(
            self: Any, hook_config: Any, event: str, method_name: str, result: Any, *args: Any, **kw: Any
        ) -> Any:
            return event, method_name, len(args), sorted(kw)

        def written(
            self: Any, hook_config: Any, event: str, method_name: str, result: Any, args: Any, kw: Any
        ) -> Any:
            return event, method_name, len(args), sorted(kw)

        expected = ("pre", "kill_job", 1, ["config", "instances", "message"])
        for function in (documented, written):
            hook = type("Hook", (), {"generic_hook": function})()
            self.assertEqual(expected, call().run(hook, "pre", None))

    def test_generic_hook_without_result_allows_command(self) -> None:
        log = []
        quiet = type("Quiet", (), {"generic_hook": lambda self, *args, **kw: None})()
        silent = type("Silent", (), {"pre_kill_job": lambda self, **kw: None})()
        objections = hooks.run(call(), "pre", None, [quiet, silent], lambda *told: log.append(told))
        self.assertEqual(["Silent"], objections)
        self.assertIn("returned nothing", log[0][1])


class Files(support.LoaderTest):
    def test_hooks_are_instantiated_only_if_enabled(self) -> None:
        picky = "class Picky(object):\n  def __init__(self, why):\n    pass\nhooks = [Picky]\n"
        self.assertEqual([], self.job(picky + support.JOB)["hooks"])
        loader = main.Loader()
        answer = loader.answer_to(support.request("a.aurora", source=picky + support.JOB))
        self.assertEqual(["Picky"], answer["hooks"])
        ask = {"do": "hook", "version": 1, "event": "pre", "method": "create_job", "job": 0}
        ask.update(values={}, enabled=True, skipped=[])
        self.assertIn("missing 1 required", loader.answer_to(ask)["error"]["message"])

    def test_hooks_are_a_list(self) -> None:
        error = self.error("class Lone(object): pass\nhooks = Lone\n" + support.JOB)
        self.assertIn("write hooks = [...]", error["message"])
