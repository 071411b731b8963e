# SPDX-License-Identifier: Apache-2.0
"""test_python.py runs these tests with the installed package, against the site in $SERVERS."""

import json
import os
import unittest
from importlib.metadata import distribution
from importlib.resources import files
from pathlib import Path
from unittest import mock

import httpx
from holdfast import HoldfastError, OutcomeUnknown, Queue, QueueFull, Refused, Site, Unreachable, increment, put


class Details(unittest.TestCase):
    def setUp(self):
        self.site = self.enterContext(Site(os.environ["SERVERS"], os.environ["TOKEN"], patience=30))

    def test_the_package_declares_its_types(self):
        self.assertTrue(files("holdfast").joinpath("py.typed").is_file())

    def test_the_package_has_its_licence(self):
        self.assertIn("Apache License", distribution("holdfast-client").read_text("licenses/LICENSE") or "")

    def test_values_and_keys_come_back_unchanged(self):
        values = {"v/a b+c?#": b"\x00\xff", "v/ä": b"text", "v/100%": 2**70, "v/null": None, "v/text": "\u2028"}
        for key, value in values.items():
            self.site.put("carts", key, value)
            self.assertEqual(self.site.get("carts", key).value, value)
        self.assertEqual({one.key: one.value for one in self.site.records("carts", prefix="v/")}, values)

    def test_calls_work_without_new_threads_as_when_the_interpreter_exits(self):
        with mock.patch("threading.Thread.start", side_effect=RuntimeError("can't create new thread")):
            self.site.put("carts", "till", "closed")
            self.assertEqual(self.site.get("carts", "till").value, "closed")

    def test_the_error_of_a_token_function_is_not_taken_for_a_missing_key(self):
        token = mock.Mock(side_effect=[Refused(404, {"code": "not_found"}), os.environ["TOKEN"]])
        site = self.enterContext(Site(os.environ["SERVERS"], token, patience=30))
        self.assertRaisesRegex(Unreachable, "the token function", site.get, "carts", "marker")
        self.assertEqual(site.get("carts", "marker").value, 1)

    def test_text_is_stored_without_quotes(self):
        self.site.put("carts", "text/a", "süß", content_type="text/plain")
        self.site.batch([put("carts", "text/b", "süß", content_type="text/plain")])
        self.assertEqual([one.value for one in self.site.records("carts", prefix="text/")], ["süß", "süß"])

    def test_a_batch_can_skip_unchanged_values(self):
        writes = [put("carts", "same", 1)]
        first = self.site.batch(writes).etags
        self.assertEqual(self.site.batch(writes, skip_unchanged=True).etags, first)

    def test_a_missing_etag_in_a_batch_fails_before_anything_is_sent(self):
        with self.assertRaisesRegex(TypeError, "no condition"):
            self.site.batch([put("carts", "etag", 1, if_match=None)])
        with self.assertRaisesRegex(TypeError, "no condition"):
            self.site.batch([{"op": "put", "namespace": "carts", "key": "etag", "value": 1, "if_match": None}])
        self.assertIsNone(self.site.get("carts", "etag"))
        self.site.batch([put("carts", "etag", 2, if_match=None, if_absent=True)])
        self.assertEqual(self.site.get("carts", "etag").value, 2)

    def test_bad_arguments_fail_before_anything_is_sent(self):
        for key, value, options, message in (
            ("bad/../x", 1, {}, "component"),
            ("bad/x", float("nan"), {}, "JSON"),
            ("bad/x", 1, {"tll": "1s"}, "unknown option 'tll'"),
            ("bad/x", 1, {"if_match": None}, "no condition"),
            ("bad/x", 1, {"wait": 2}, "duration"),
            ("bad/x", 1, {"idempotency_key": "a\nb"}, "printable"),
        ):
            with self.assertRaisesRegex((TypeError, ValueError), message):
                self.site.put("carts", key, value, **options)
        self.assertEqual(list(self.site.records("carts", prefix="bad")), [])

    def test_a_failed_download_keeps_the_old_file(self):
        Path("photo").write_bytes(b"old")
        self.assertRaises(Refused, self.site.get_file, "photos", "missing", "photo")
        self.assertEqual((Path("photo").read_bytes(), list(Path().glob(".*.part"))), (b"old", []))

    def test_a_live_query_reads_indented_values(self):
        results = self.site.live_query("items", {"cents": {"$gt": 0}}, sort=["cents"])
        self.assertEqual(next(results).records, [])
        for key, cents, expected in (("a", 5, "a"), ("b", 3, "ba"), ("c", 4, "bca"), ("b", 9, "cab"), ("a", 0, "cb")):
            self.site.put("items", key, b'{\n\n "cents": %d\r\n}\n' % cents, content_type="application/json")
            self.assertEqual("".join(record.key for record in next(results).records), expected)

    def test_the_queue_keeps_a_refused_batch_until_it_can_succeed(self):
        self.site.put("carts", "taken", 1)
        with Queue(self.site, "queue", max_bytes=1000) as queue:
            self.assertRaisesRegex(HoldfastError, "locked", Queue, self.site, "queue")
            self.assertRaises(QueueFull, queue.add, [put("carts", "large", "x" * 1000)])
            self.assertRaisesRegex(ValueError, "floor", queue.add, [increment("stock", "x", -1, floor=0)])
            queue.add([put("carts", "taken", 2, if_absent=True)], idempotency_key="fenced")
            self.assertTrue(queue.flush(60))
        self.site.delete("carts", "taken")
        with Queue(self.site, "queue") as queue:
            queue.requeue(*queue.refused())
            self.assertTrue(queue.flush(60))
            self.assertEqual((queue.refused(), self.site.get("carts", "taken").value), ([], 2))


class ScriptedServers(unittest.TestCase):
    """Responses that the real site cannot give on demand."""

    def site(self, respond, urls=("http://b",)):
        def route(request):
            listing = httpx.Response(200, json={"servers": [{"urls": urls}]})
            return listing if request.url.path == "/v1/servers" else respond(request)

        site = self.enterContext(Site("http://a", timeout=0))
        site._http = site._watchdog._http = httpx.Client(transport=httpx.MockTransport(route))
        return site

    def test_an_older_server_cannot_refuse_what_a_newer_one_may_have_stored(self):
        def respond(request):
            if request.url.host == "b":
                return httpx.Response(400, json={"code": "bad_json"})
            if is_paused:
                raise httpx.ReadTimeout("paused")
            return httpx.Response(200, json={"reached": True, "durable_on": ["a"], "etags": []})

        site, is_paused = self.site(respond), True
        with self.assertRaises(OutcomeUnknown) as caught:
            site.batch([put("orders", "1", {}, series="receipt")])
        is_paused = False
        self.assertEqual(site.retry(caught.exception).durable_on, ["a"])

    def test_what_an_older_server_does_not_know_goes_to_the_next(self):
        def write(code, status, body):
            responses = {"a": httpx.Response(400, json={"code": code}), "b": httpx.Response(status, json=body)}
            return self.site(lambda request: responses[request.url.host]).put("carts", "x", 1, ttl="1h")

        for code in ("unknown_parameter", "bad_json"):
            self.assertEqual(write(code, 200, {"reached": True, "durable_on": ["b"], "etags": []}).durable_on, ["b"])
            self.assertRaises(Unreachable, write, code, 503, {"code": "busy"})
            self.assertRaises(Refused, write, code, 400, {"code": code})

    def test_a_handler_for_an_unknown_outcome_still_catches_unavailable_stock(self):
        site = self.site(lambda _: httpx.Response(503, json={"code": "outcome_unknown"}))
        for options, outcome in (({}, "unavailable"), ({"idempotency_key": "earlier"}, "unknown")):
            with self.assertRaises(OutcomeUnknown) as caught:
                site.increment("stock", "pie", -1, floor=0, **options)
            self.assertEqual(caught.exception.outcome, outcome)

    def test_a_repeated_warning_is_logged_once_and_stays_in_every_result(self):
        body = {"records": [], "warnings": [{"message": "mixed types"}]}
        site = self.site(lambda _: httpx.Response(200, json=body, headers={"Mesh-Warning": "stale"}))
        with self.assertLogs("holdfast") as logs:
            self.assertEqual([len(site.query(name).warnings) for name in ("items", "carts")], [2, 2])
        self.assertEqual(len(logs.output), 2)

    def test_matches_differ_if_their_joined_records_do(self):
        records = [{"key": "a", "etag": "1", "joined": [{"key": "b", "etag": etag}]} for etag in "23"]
        self.assertNotEqual(*self.site(lambda _: httpx.Response(200, json={"records": records})).matches("items"))

    def test_a_malformed_url_is_left_out(self):
        site = self.site(lambda _: httpx.Response(404, json={"code": "not_found"}), ["http://b:x", 7, "http://c"])
        site.get("carts", "x")
        self.assertEqual(site.servers, ("http://a", "http://c"))

    def test_an_open_feed_learns_of_a_new_server(self):
        def lines():
            urls.append("http://c")
            yield b"\n"
            yield b'{"checkpoint":"end"}\n'

        urls = []
        site = self.site(lambda _: httpx.Response(200, content=lines()), urls)
        with mock.patch("holdfast._subscriptions.DISCOVERY_SECONDS", 0):
            self.assertEqual(next(site.changes("orders")).cursor, "end")
        self.assertEqual(site.servers, ("http://a", "http://c"))

    def test_a_feed_outlasts_a_long_run_of_filtered_changes(self):
        def scan(seconds):
            if seconds < 15:
                raise httpx.ReadTimeout("the heartbeat is not due yet")
            yield json.dumps({"checkpoint": "end"}).encode() + b"\n"

        def respond(request):
            waits.append(request.extensions["timeout"]["read"])
            self.assertLess(len(waits), 3)
            return httpx.Response(200, content=scan(waits[-1]))

        waits = []
        self.assertEqual(next(self.site(respond).changes("orders", prefix="rare/")).cursor, "end")


if __name__ == "__main__":
    unittest.main()
