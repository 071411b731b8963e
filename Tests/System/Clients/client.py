# SPDX-License-Identifier: Apache-2.0
"""Uses a server through the client that openapi-python-client generates from its own description: test_openapi.py calls it."""
import io
import re
import sys
from urllib.parse import unquote

from holdfast_client import Client
from holdfast_client.api.default import (delete_records_namespace_key, get_acknowledgements_scope_place, get_changes, get_openapi_json, get_records_namespace,
                                         get_records_namespace_key, post_batch, post_records_namespace_key_increment, put_records_namespace_key)
from holdfast_client.models import Batch, GetChangesFollow, Increment, PutRecordsNamespaceKeyJsonBody
from holdfast_client.types import File


def expect(holds, words):
    if not holds:
        sys.exit(f"the generated client: {words}")


client = Client(base_url=sys.argv[1])
put = put_records_namespace_key.sync_detailed(
    "rec", "generated/1", client=client, body=File(io.BytesIO(b"soup"), mime_type="application/octet-stream"),
    idempotency_key="generated-1")
expect(put.status_code == 201 and put.parsed.reached, f"PUT: {put}")
again = put_records_namespace_key.sync_detailed(
    "rec", "generated/1", client=client, body=File(io.BytesIO(b"soup"), mime_type="application/octet-stream"),
    idempotency_key="generated-1")
expect(again.parsed.etags == put.parsed.etags, "a retry is another write")
got = get_records_namespace_key.sync_detailed("rec", "generated/1", client=client)
expect(got.status_code == 200 and got.content == b"soup", f"GET: {got}")
tag = f'"{put.parsed.etags[0]}"'
expect(get_records_namespace_key.sync_detailed("rec", "generated/1", client=client, if_none_match=tag).status_code == 304, "If-None-Match")
batch = post_batch.sync_detailed(client=client, body=Batch.from_dict({"namespace": "rec", "writes": [
    {"op": "put", "key": "generated/2", "value": {"cents": 450}}, {"op": "delete", "key": "generated/1"}]}))
expect(batch.status_code == 200 and len(batch.parsed.etags) == 2, f"batch: {batch}")
page = get_records_namespace.sync_detailed("rec", client=client, prefix="generated/", limit=10)
expect([record.key for record in page.parsed.records] == ["generated/2"], f"list: {page}")
stale = delete_records_namespace_key.sync_detailed("rec", "generated/2", client=client, if_match=tag)
expect(stale.status_code == 412 and stale.parsed.code == "precondition_failed", f"a stale If-Match: {stale}")
far = delete_records_namespace_key.sync_detailed("rec", "generated/2", client=client, ack="site:2", wait="0ms")
expect(far.status_code == 202 and not far.parsed.reached, f"202: {far}")
scope, place = far.parsed.ask.split("?")[0].split("/")[-2:]
later = get_acknowledgements_scope_place.sync_detailed(unquote(scope), place, client=client, ack="local")
expect(later.status_code == 200 and later.parsed.reached, f"an acknowledgement later: {later}")
for _ in range(2):
    count = post_records_namespace_key_increment.sync_detailed("count", "generated", client=client, body=Increment(by=-3), idempotency_key="sale-1")
    expect(count.status_code == 200 and count.parsed.values == [-3], f"increment: {count}")
for key in "ab":
    safe = put_records_namespace_key.sync_detailed("safe", key, client=client, body=PutRecordsNamespaceKeyJsonBody.from_dict({"cents": 450}), wait="0ms")
    expect(safe.status_code == 202 and safe.parsed.ack == "site:2", f"JSON, at the level of the namespace: {safe}")
token = get_records_namespace.sync("safe", client=client, select="cents", limit=1).to_dict()["page"]
parameters = get_openapi_json.sync(client=client)["paths"]["/v1/records/{namespace}"]["get"]["parameters"]
expect(all(re.search(one["schema"].get("pattern", ""), token) for one in parameters if one["name"] == "page"), "the description refuses a page token")
second = get_records_namespace.sync("safe", client=client, select="cents", limit=1, page=token)
expect([(record.key, record.value) for record in second.records] == [("b", {"cents": 450})], f"the second page: {second}")
feed = get_changes.sync_detailed(client=client, namespace="safe", follow=GetChangesFollow.FALSE)
expect(feed.content.count(b"event: change") == 2, f"the feed: {feed}")
print("the generated client: 13 kinds of calls did what they say")
