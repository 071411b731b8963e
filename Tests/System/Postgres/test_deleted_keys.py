# SPDX-License-Identifier: Apache-2.0
"""A list reads a long run of deleted keys in steps, because this store cannot skip them."""

import pytest
from harness import eventually

from .suite import StoreTest, put

DELETED = 33_000


@pytest.mark.release
class DeletedKeys(StoreTest):
    def test_they_end_a_page_but_never_leave_it_empty(self):
        _, holder = self.serve()

        def apply(writes):
            batch = {"namespace": "menu", "writes": writes}
            eventually(lambda: holder.http("POST", "/v1/batch", batch).status == 200, "a batch")

        for shape in ({"op": "put", "value": 1}, {"op": "delete"}):
            for start in range(0, DELETED, 1000):
                apply([shape | {"key": f"b/{number}"} for number in range(start, start + 1000)])

        def page(query):
            def attempt():
                response = holder.http("GET", f"/v1/records/menu{query}")
                return response.status == 200 and response.json()

            result = eventually(attempt, "a page")
            return [record["key"] for record in result["records"]], result.get("next")

        self.assertEqual(page(""), ([], None))
        put(holder, "menu/c", 1)
        self.assertEqual(page(""), (["c"], None))
        put(holder, "menu/a", 1)
        self.assertEqual(page("?after=a"), (["c"], None))
        self.assertEqual(page(""), (["a"], "a"))
