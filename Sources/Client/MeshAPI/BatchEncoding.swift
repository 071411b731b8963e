// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

extension BatchRequest {
    /// Returns the bytes of `MeshJSON.encode`, but faster. They must stay the same across releases,
    /// because a server recognises a retry by its idempotency key and its body.
    package func encoded() throws -> [UInt8] {
        let members: [(write: BatchWrite, value: String?)] = try writes.map { write in
            let json: Data? = try write.value.map { try MeshJSON.encode($0) }
            return (write, json.map { String(decoding: $0, as: UTF8.self) })
        }
        var writer = JSONWriter()
        writer.object { writer in
            writer.member("namespace", namespace)
            writer.member("site", site)
            writer.array("writes", members) { $1.write.write(value: $1.value, to: &$0) }
        }
        return writer.bytes
    }
}

extension BatchWrite {
    fileprivate func write(value json: String?, to writer: inout JSONWriter) {
        writer.object { writer in
            writer.member("base64", base64)
            writer.member("by", by)
            writer.member("content_type", contentType)
            writer.member("floor", floor)
            writer.member("holder", holder)
            writer.member("if_absent", ifAbsent)
            writer.member("if_match", ifMatch)
            writer.member("key", key)
            writer.member("namespace", namespace)
            writer.member("op", op)
            writer.member("rights", rights)
            writer.member("series", series)
            writer.member("text", text)
            writer.member("ttl", ttl)
            writer.member("value", json: json)
        }
    }
}
