# SPDX-License-Identifier: Apache-2.0
"""Runs tasks in a process each. Unlike `multiprocessing.Pool`, it notices a process that dies."""

import multiprocessing
import os
import signal
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress
from multiprocessing.connection import wait
from multiprocessing.process import BaseProcess

# An uncaught exception exits with 1.
TASK_FAILED = 3


def failures(tasks: Mapping[str, Callable[[], bool]], at_a_time: int) -> list[str]:
    """Return the names of the tasks that return False or end without a result."""
    waiting, passed = list(tasks), set[str]()
    running: list[BaseProcess] = []
    try:
        while waiting or running:
            while waiting and len(running) < at_a_time:
                name = waiting.pop(0)
                started = multiprocessing.get_context("fork").Process(target=work, args=(tasks[name],), name=name)
                started.start()
                running.append(started)
            ended = wait([worker.sentinel for worker in running])
            for worker in [worker for worker in running if worker.sentinel in ended]:
                running.remove(worker)
                if finish(worker):
                    passed.add(worker.name)
    finally:
        for worker in running:
            worker.terminate()
        for worker in running:
            finish(worker)
    return [name for name in tasks if name not in passed]


def work(task: Callable[[], bool]) -> None:
    os.setpgid(0, 0)
    sys.exit(0 if task() else TASK_FAILED)


def finish(worker: BaseProcess) -> bool:
    """Return whether the task has passed. If its worker died, kill the processes that it left in its group."""
    worker.join()
    status = worker.exitcode
    assert status is not None and worker.pid
    if status not in (0, TASK_FAILED):
        with suppress(ProcessLookupError):
            os.killpg(worker.pid, signal.SIGKILL)
        cause = f"was killed by signal {-status}" if status < 0 else f"exited with {status}"
        print(f"{worker.name}: FAILED without a result, because its worker {cause}", flush=True)
    return status == 0
