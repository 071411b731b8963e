// SPDX-License-Identifier: Apache-2.0

import MeshBridgeCore
import Testing

/// Record keys can be personal data, so they are removed from a target's error messages. Each
/// example is a key, a message, and the expected result for the event id 7.
struct KeyRedactionTests {
    @Test(arguments: [
        ["a/zoë b", "no a/zoë b, a/zoë b", "no <7>, <7>"],
        ["a/zoë b", "GET /x?k=a%2Fzo%c3%ab+b", "GET /x?k=<7>"],
        ["a/zoë b", #"{"k":"a\/zo\u00eb b"}"#, #"{"k":"<7>"}"#],
        ["o'neil", "'o''neil'", "'<7>'"],
        ["50%25", "50%25 or 50%2525", "<7> or <7>"],
        ["ted@example", "unknown: ted@ex…", "unknown: <7>…"],
        ["ted", "rejected all%2Fted", "rejected all%2F<7>"],
        ["a", "a queue is full", "a queue is full"],  // Too short to redact.
    ])
    func `a key in an error is replaced by the event id in any encoding`(example: [String]) {
        #expect(KeyRedaction(key: example[0], id: "7").applied(to: example[1]) == example[2])
    }
}
