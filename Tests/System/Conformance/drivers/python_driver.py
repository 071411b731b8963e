# SPDX-License-Identifier: Apache-2.0
"""Exposes the Python package to the conformance suite. The argument is `sync` or `async`."""

import asyncio
import dataclasses
import json
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from datetime import datetime
from functools import partial

import holdfast

OPTIONS = {name: name for name in ("ack", "wait", "idempotency_key", "ttl", "series", "floor", "holder", "rights")}
OPTIONS |= {"match": "if_match", "type": "content_type"}
output = threading.Lock()


def say(line):
    with output:
        print(json.dumps(line), flush=True)


def failure(error):
    match error:
        case holdfast.Unavailable():
            return {"error": "unavailable"}
        case holdfast.Refused():
            return {"error": "refused", "code": error.code}
        case holdfast.OutcomeUnknown():
            return {"error": "unknown", "idempotency_key": error.idempotency_key}
    return {"error": "other", "detail": repr(error)}


def event(item):
    match item:
        case holdfast.Checkpoint():
            return {"checkpoint": item.cursor}
        case holdfast.Page():
            return {"keys": [record.key for record in item.records]}
    return {"key": item.key, "deleted": item.deleted}


def visible(value):
    """What a caller sees of a result. An attribute hides the member of `raw` with its name."""
    if hasattr(value, "raw") or dataclasses.is_dataclass(value):
        attributes = {name: getattr(value, name) for name in dir(value) if not name.startswith("_")}
        if isinstance(value, list):
            attributes["records"] = list(value)
        raw = attributes.pop("raw", {})
        return raw | {name: visible(one) for name, one in attributes.items() if not callable(one)}
    if isinstance(value, list):
        return list(map(visible, value))
    if isinstance(value, datetime):
        return value.isoformat().replace("+00:00", "Z")
    return value.hex() if isinstance(value, bytes) else value


def built(op, namespace, key, **members):
    """Make a write with its builder, if that takes the value in this form."""
    if members.keys() & {"text", "base64"}:
        return {"op": op, "namespace": namespace, "key": key, **members}
    values = [members.pop("value")] if "value" in members else []
    return getattr(holdfast, op)(namespace, key, *values, **members)


def token_function(tokens):
    def token():
        say({"id": "token"})
        time.sleep(0.1)
        return tokens.pop(0) if len(tokens) > 1 else tokens[0]

    return token


def handle(id, event):
    say({"id": id, "key": event.key, "writer": event.writer, "repeat": event.repeat, "fence": event.fence})
    time.sleep(event.value.get("sleep_ms", 0) / 1000)
    if "fail" in event.value:
        raise RuntimeError(event.value["fail"])
    return event.value.get("writes")


def hold(id, lease, stop):
    say({"id": id, "fence": lease.fence})
    while lease.held:
        if stop.wait(0.02):
            return
    say({"id": id, "lost": True})


class Blocking:
    """Runs the methods of an AsyncSite on one event loop."""

    def __init__(self, site):
        self.site, self.loop = site, asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def __getattr__(self, name):
        def call(*arguments, **options):
            result = getattr(self.site, name)(*arguments, **options)
            return self.items(result) if hasattr(result, "__anext__") else self.wait(result)

        return call

    def wait(self, awaitable):
        async def result():
            return await awaitable

        return asyncio.run_coroutine_threadsafe(result(), self.loop).result()

    @contextmanager
    def lease(self, name, **options):
        manager = self.site.lease(name, **options)
        try:
            yield self.wait(manager.__aenter__())
        finally:
            self.wait(manager.__aexit__(None, None, None))

    def consume(self, name, namespace, handler, stop, **options):
        async def serve():
            coroutine_function = partial(asyncio.to_thread, handler)
            task = asyncio.create_task(self.site.consume(name, namespace, coroutine_function, **options))
            while not (stop.is_set() or task.done()):
                await asyncio.sleep(0.02)
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task

        self.wait(serve())

    def items(self, stream):
        while item := self.wait(anext(stream, None)):
            yield item


class Driver:
    def open(self, servers, patience_ms, timeout_ms, token=None, tokens=None, queue=None):
        self.services = {}
        token = token_function(tokens) if tokens else token
        times = {"patience": patience_ms / 1000, "timeout": timeout_ms / 1000}
        self.site = holdfast.Site(servers, token, **times)
        self.queue = queue and holdfast.Queue(self.site, queue)
        if sys.argv[1] == "async":
            self.site = Blocking(holdfast.AsyncSite(servers, token, **times))

    def call(self, call, options, **arguments):
        if call == "batch":
            arguments["writes"] = [built(**write) for write in arguments["writes"]]
        parameters = options.pop("params", [])
        result = getattr(self.site, call)(*arguments.values(), *parameters, **options)
        if call == "changes":
            result = next(one for one in result if isinstance(one, holdfast.Record))
        return visible(result)

    def get(self, namespace, key):
        record = self.site.get(namespace, key)
        return record and {"value": record.value, "etag": f'"{record.etag}"'}

    def write(self, op, queue=True, **members):
        options = {OPTIONS[name]: members.pop(name) for name in members.keys() & OPTIONS.keys()}
        if op == "put_file":
            members["source"] = members.pop("path")
        elif self.queue and queue:
            shared = {name: options.pop(name) for name in options.keys() & {"ack", "wait", "idempotency_key"}}
            self.queue.add(members.get("writes") or [getattr(holdfast, op)(**members, **options)], **shared)
            return {"queued": True}
        return getattr(self.site, op)(**members, **options).raw

    def list(self, namespace, prefix):
        return [record.key for record in self.site.records(namespace, prefix=prefix)]

    def query(self, namespace, field, below, limit):
        return [
            record.key for record in self.site.matches(namespace, {field: {"$lt": below}}, sort=[field], limit=limit)
        ]

    def get_file(self, namespace, key, path):
        self.site.get_file(namespace, key, path)

    def get_files(self, namespace, keys, folder):
        with ThreadPoolExecutor(len(keys)) as pool:
            list(pool.map(lambda key: self.get_file(namespace, key, f"{folder}/{key}"), keys))

    def feed(self, id, namespace, since=None):
        self.subscribe(id, self.site.changes(namespace, since=since))

    def live(self, id, namespace, field, below):
        self.subscribe(id, self.site.live_query(namespace, {field: {"$lt": below}}, sort=[field]))

    def lease(self, id, name, **options):
        def work(stop):
            with self.site.lease(name, **options) as lease:
                hold(id, lease, stop)

        self.serve(id, work)

    def consume(self, id, name, namespace, **options):
        self.serve(id, lambda stop: self.site.consume(name, namespace, partial(handle, id), stop=stop, **options))

    def serve(self, id, work):
        def run():
            try:
                work(stop)
            except Exception as error:
                say({"id": id, **failure(error)})

        stop, thread = threading.Event(), threading.Thread(target=run, daemon=True)
        self.services[id] = stop, thread
        thread.start()

    def stop(self, id):
        stop, thread = self.services.pop(id)
        stop.set()
        thread.join()

    def flush(self):
        self.queue.flush()

    def subscribe(self, id, items):
        def follow():
            try:
                for item in items:
                    say({"id": id, **event(item)})
            except Exception as error:
                say({"id": id, **failure(error)})

        threading.Thread(target=follow, daemon=True).start()


driver = Driver()
for request in map(json.loads, sys.stdin):
    op = request.pop("op")
    try:
        say({"ok": getattr(driver, op)(**request) if hasattr(driver, op) else driver.write(op, **request)})
    except Exception as error:
        say(failure(error))
