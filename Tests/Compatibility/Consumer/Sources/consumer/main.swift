// SPDX-License-Identifier: Apache-2.0

import MeshClient

let url = CommandLine.arguments[1]
guard let endpoint = Endpoint(url: url, token: nil) else { throw ClientError.badURL(url) }
let client = NodeClient(endpoint)
_ = try await client.put("menu", "soup", body: Array("tomato".utf8), contentType: "text/plain")
print(String(decoding: try await client.value("menu", "soup").body, as: UTF8.self))
