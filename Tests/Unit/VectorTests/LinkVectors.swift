// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshLink

/// Generates valid and invalid test vectors for the envelopes of link messages. Payloads that have
/// their own vectors are replaced by the placeholder `[1, 2, 3]`. In the file names, `want` is an
/// ack request and `holding` is an ack.
///
/// Raw bytes start with the message type: 46 is `leaving`, 58 is `window`, and 200 and 201 are
/// unassigned.
enum LinkVectors {
    static func write() throws {
        func write(_ name: String, _ expect: String, _ bytes: [UInt8], _ text: String) throws {
            try Vector(
                name: "link-message-\(name).txt", format: "link-message", expect: expect,
                bytes: bytes
            ).write(text)
        }
        func writeValid(_ name: String, _ message: LinkMessage, _ text: String) throws {
            try write(name, "ok", message.encoded, text)
        }
        try `The vectors`().writeValid("link-message", LinkMessage.ping(7).encoded, "A ping.")
        try writeValid("root-ok", .root([1, 2, 3]), "A root document (placeholder payload).")
        try writeValid("secret-ok", .secret([1, 2, 3]), "A new mesh secret (placeholder payload).")
        try writeValid("leaving-ok", .leaving(true), "The sender is leaving permanently.")
        try write(
            "leaving-neither", "refused \(WireError.invalid("leaving"))", [46, 2],
            "A Boolean flag with the value 2.")
        try writeValid("window-ok", .window(65_536), "A flow-control window of 65,536 bytes.")
        try write(
            "window-truncated", "refused \(WireError.truncated(wanted: 4, left: 3))",
            [58, 0, 0, 1],
            "A valid encoding with one truncated byte.")
        try writeValid("want-ok", .ackRequest([1, 2, 3]), "An ack request (placeholder payload).")
        try writeValid("holding-ok", .ack([1, 2, 3]), "An ack (placeholder payload).")
        try writeValid("unknown-even-ok", .unknown(200), "An unknown even type, which is skipped.")
        try write(
            "unknown-odd", "refused \(WireError.invalid("message type 201"))", [201],
            "An unknown odd type, which is refused.")
    }
}
